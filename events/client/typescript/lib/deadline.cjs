"use strict";

const timers = require("node:timers/promises");

/** Combines the caller's timeout and abort signal. */
class Deadline {
  #end;
  #controller = new AbortController();
  #timer;
  #signal;
  #stop = () => this.#controller.abort(this.#signal?.reason);

  /** @param {import("../index.js").Options} [options] */
  constructor({ timeout = 30_000, signal } = {}) {
    this.#end = performance.now() + timeout;
    this.#signal = signal;
    this.#timer = setTimeout(() => this.#controller.abort(new DOMException("the call timed out", "TimeoutError")), Math.min(timeout, 2 ** 31 - 1));
    if (signal?.aborted) this.#stop();
    else signal?.addEventListener("abort", this.#stop, { once: true });
  }

  /** A signal that is aborted when the timeout expires or the caller's signal is aborted. */
  get signal() {
    return this.#controller.signal;
  }

  /** The remaining time in milliseconds. */
  get left() {
    return this.#controller.signal.aborted ? 0 : this.#end - performance.now();
  }

  /** @param {number} ms */
  async pause(ms) {
    await timers.setTimeout(ms, undefined, { signal: this.#controller.signal }).catch(() => {});
  }

  /** Releases the timer and the signal listener. */
  done() {
    clearTimeout(this.#timer);
    this.#signal?.removeEventListener("abort", this.#stop);
  }
}

module.exports = { Deadline };
