"use strict";

/** The backoff between the attempts of a step, in milliseconds. */
const backoff = { first: 500, most: 30_000 };

/** The minimum time that an attempt needs, in milliseconds. */
const margin = 500;

/**
 * Calls `submit` until its result is not retryable, or until there is no time for another attempt.
 *
 * @param {import("./deadline.cjs").Deadline} until
 * @param {() => Promise<import("../index.js").Result>} submit
 * @returns {Promise<import("../index.js").Result>}
 */
async function withRetries(until, submit) {
  let previous;
  for (let least = backoff.first; ; least = Math.min(2 * least, backoff.most)) {
    const result = await submit();
    const { effect } = result;
    // A refusal of the request itself is final, even if the effect attached to the refusal is retryable.
    if (!effect || result.advice !== "retry" || (result.kind === "refused" && result.code !== "expired")) return result;
    if (effect.effect_id === previous) return result; // the ledger did not create a new attempt
    previous = effect.effect_id;
    const delay = Math.max(least, effect.retry_after_ms ?? 0) + (Math.random() * least) / 2;
    if (until.left - margin < delay) return result;
    await until.pause(delay);
    if (until.signal.aborted) return result;
  }
}

module.exports = { withRetries };
