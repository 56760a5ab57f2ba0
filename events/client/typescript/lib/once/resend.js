import { setTimeout as sleep } from "node:timers/promises";
import { NoAnswer, Refusal, Unreachable } from "../errors.js";

/** How long a request is resent, in milliseconds. It is long enough for a failover. */
export const patience = 10_000;

/** How long to wait for one reply, in milliseconds. */
export const replyTimeout = 5000;

const undecidedCodes = new Set(["commit_unknown", "ledger_unavailable", "wait_timeout", "not_dispatching"]);

/**
 * Reports whether an error leaves a request undecided, so that it should be sent again.
 *
 * @param {unknown} error
 */
export function isUndecided(error) {
  if (error instanceof Refusal) return undecidedCodes.has(error.code);
  return error instanceof NoAnswer || error instanceof Unreachable;
}

/** Growing pauses between requests. */
export class Backoff {
  #next = 20;

  /**
   * @param {number} end the latest end of the pause, on the clock of `performance.now`
   * @param {AbortSignal} [signal] ends the pause early
   */
  async pause(end, signal) {
    const ms = Math.min(this.#next * (0.5 + Math.random() / 2), end - performance.now());
    this.#next = Math.min(2 * this.#next, 500);
    await sleep(Math.max(1, ms), undefined, { signal }).catch(() => {});
  }
}
