"use strict";

/** A first-in, first-out semaphore that limits the number of requests in flight. */
class Semaphore {
  #free;
  /** @type {Set<() => void>} */
  #waiting = new Set();

  /** @param {number} slots */
  constructor(slots) {
    this.#free = slots;
  }

  /**
   * Waits for a slot. Resolves to false if the signal is aborted first.
   *
   * @param {AbortSignal} signal
   * @returns {Promise<boolean>}
   */
  acquire(signal) {
    if (signal.aborted) return Promise.resolve(false);
    if (this.#free > 0) {
      this.#free--;
      return Promise.resolve(true);
    }
    return new Promise((resolve) => {
      const go = () => {
        signal.removeEventListener("abort", stop);
        resolve(true);
      };
      const stop = () => {
        this.#waiting.delete(go);
        resolve(false);
      };
      this.#waiting.add(go);
      signal.addEventListener("abort", stop, { once: true });
    });
  }

  /** Passes the slot to the oldest waiter, or frees it. */
  release() {
    const [next] = this.#waiting;
    if (!next) {
      this.#free++;
      return;
    }
    this.#waiting.delete(next);
    next();
  }
}

module.exports = { Semaphore };
