"use strict";

const { clearTimer, setTimer } = require("../clock.cjs");

/** The time between signs of life, and the timeout of each, in milliseconds. */
const interval = 1000;
const timeout = 2000;

/**
 * Tells the node regularly that a slow function is still running, and returns a function that stops doing so. The
 * signs never fail the call, and do not keep the process alive (invariant O8).
 *
 * @param {import("./once.cjs").Call} call
 * @param {import("../../wire.js").Effect} grant
 */
function sendSigns({ link, request }, { effect_id, alive_after_ms = 0 }) {
  const send = () => {
    timer = setTimer(send, interval).unref();
    link.call("effect.finish", { effect_id, claim: request.claim, outcome: "running" }, { timeout }).catch(() => {});
  };
  let timer = setTimer(send, alive_after_ms).unref();
  return () => clearTimer(timer);
}

module.exports = { sendSigns };
