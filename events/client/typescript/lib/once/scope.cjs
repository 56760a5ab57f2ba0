"use strict";

const { AsyncLocalStorage } = require("node:async_hooks");
const { subscribe } = require("node:diagnostics_channel");

/** @type {AsyncLocalStorage<Scope>} */
const current = new AsyncLocalStorage();

/** Relates one call of `once` to the calls that enclose it (invariant O5). */
class Scope {
  /** Whether the call's function may have performed its action. */
  isPerformed = false;
  /** Whether the call has ended although its work may go on. */
  isAbandoned = false;
  #label;
  #isRunning = false;
  /** @type {Scope[]} */
  #enclosing;
  /** The number of nested calls that are under way, or were performed. */
  #nested = 0;
  /** The number of nested calls that are under way, or were abandoned. */
  #unfinished = 0;
  /** The errors that nested calls have thrown. */
  #escaped = new Set();
  /** The processes that the function has started. @type {Set<import("node:child_process").ChildProcess>} */
  #children = new Set();

  static {
    subscribe("child_process", (/** @type {any} */ { process: child }) => {
      const innermost = current.getStore();
      if (!innermost) return;
      for (const scope of [innermost, ...innermost.#enclosing].filter((scope) => scope.#isRunning)) scope.#children.add(child);
    });
  }

  /** @param {string} label identifies the operation and the key */
  constructor(label) {
    const parent = current.getStore();
    this.#label = label;
    // A timer or a socket keeps the scope in which it was created, even after that call has ended.
    this.#enclosing = parent ? [parent, ...parent.#enclosing].filter((scope) => scope.#isRunning) : [];
    for (const scope of this.#enclosing) {
      scope.#nested++;
      scope.#unfinished++;
    }
  }

  /** Whether a nested call or a child process is still running. Other work, such as a pending promise, cannot be seen. */
  get hasUnfinishedWork() {
    return this.#unfinished > 0 || [...this.#children].some(isRunning);
  }

  get isRecursive() {
    return this.#enclosing.some((scope) => scope.#label === this.#label);
  }

  /**
   * @template R
   * @param {(attempt: import("../../index.js").Attempt) => R} fn
   * @param {import("../../wire.js").Effect} effect
   */
  async run(fn, effect) {
    this.#isRunning = true;
    try {
      // A lazy thenable, such as a query builder, starts when it is awaited, which must be inside the scope.
      return await current.run(this, async () => await fn(attemptOf(effect)));
    } finally {
      this.#isRunning = false;
    }
  }

  /** @param {unknown} error */
  canProveNothingDone(error) {
    return this.#nested === 0 && !this.hasUnfinishedWork && !this.#escaped.has(error);
  }

  /** @param {unknown} error */
  markEscaped(error) {
    for (const scope of this.#enclosing) scope.#escaped.add(error);
  }

  end() {
    for (const scope of this.#enclosing) {
      if (!this.isPerformed) scope.#nested--;
      if (!this.isAbandoned) scope.#unfinished--;
    }
  }
}

/** @param {import("node:child_process").ChildProcess} child */
function isRunning({ pid, exitCode, signalCode }) {
  return pid !== undefined && exitCode === null && signalCode === null;
}

/**
 * @param {import("../../wire.js").Effect} effect
 * @returns {import("../../index.js").Attempt}
 */
function attemptOf(effect) {
  return {
    effect,
    get idempotencyKey() {
      // A search for an empty key could find some other action.
      if (!effect.idempotency_key) throw new Error("the idempotency key of another producer's attempt is not available");
      return effect.idempotency_key;
    },
  };
}

module.exports = { Scope };
