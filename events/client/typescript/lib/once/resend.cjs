"use strict";

const { now, sleep } = require("../clock.cjs");
const { NoAnswer, Refusal, Unreachable } = require("../errors.cjs");

/** How long a request is resent, in milliseconds. It is long enough for a failover or a restart. */
const patience = 30_000;

/** How long to wait for one reply, in milliseconds. */
const replyTimeout = 5000;

const undecidedCodes = new Set(["commit_unknown", "ledger_unavailable", "wait_timeout", "not_dispatching"]);

/**
 * Reports whether an error leaves a request undecided, so that it should be sent again.
 *
 * @param {unknown} error
 */
function isUndecided(error) {
  if (error instanceof Refusal) return undecidedCodes.has(error.code);
  return error instanceof NoAnswer || error instanceof Unreachable;
}

/** Growing pauses between requests. */
class Backoff {
  #next = 20;

  /**
   * @param {number} end the latest end of the pause, on the clock of `now`
   * @param {AbortSignal} [signal] ends the pause early
   */
  async pause(end, signal) {
    const ms = Math.min(this.#next * (0.5 + Math.random() / 2), end - now());
    this.#next = Math.min(2 * this.#next, 500);
    await sleep(Math.max(1, ms), signal);
  }
}

module.exports = { Backoff, isUndecided, patience, replyTimeout };
