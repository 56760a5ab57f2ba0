"use strict";

// The real clock and timers, also while a test has installed fake ones.

const { performance } = require("node:perf_hooks");
const timers = require("node:timers");

/** Vitest also fakes `node:timers`, possibly before this file is loaded. Its clock keeps the real functions. */
const fake = Reflect.get(timers.setTimeout, "clock");
const start = /** @type {typeof timers.setTimeout} */ (fake?._setTimeout ?? timers.setTimeout);
const clearTimer = /** @type {typeof timers.clearTimeout} */ (fake?._clearTimeout ?? timers.clearTimeout);
const startImmediate = /** @type {typeof timers.setImmediate} */ (fake?._setImmediate ?? timers.setImmediate);

/** Returns the monotonic time in milliseconds. */
function now() {
  return performance.now();
}

/**
 * @param {() => void} callback
 * @param {number} ms is limited to the longest delay that Node supports, which is 24 days
 */
function setTimer(callback, ms) {
  return start(callback, Math.min(ms, 2 ** 31 - 1));
}

/**
 * @param {number} ms
 * @param {AbortSignal} [signal] ends the sleep early, without an error
 * @returns {Promise<void>}
 */
function sleep(ms, signal) {
  return new Promise((resolve) => {
    const wake = () => {
      clearTimer(timer);
      signal?.removeEventListener("abort", wake);
      resolve();
    };
    const timer = setTimer(wake, ms);
    if (signal?.aborted) wake();
    else signal?.addEventListener("abort", wake);
  });
}

/** Waits for the promises and ticks that need neither I/O nor a timer. @returns {Promise<void>} */
function nextTurn() {
  return new Promise((resolve) => startImmediate(resolve));
}

module.exports = { clearTimer, nextTurn, now, setTimer, sleep };
