import { AsyncLocalStorage } from "node:async_hooks";

/** @type {AsyncLocalStorage<Scope>} */
const current = new AsyncLocalStorage();

/** Relates one call of `once` to the calls that enclose it (invariant O5). */
export class Scope {
  /** Whether the call's function may have performed its action. */
  isPerformed = false;
  #label;
  #isRunning = false;
  /** @type {Scope[]} */
  #enclosing;
  /** The number of nested calls that are under way, or were performed. */
  #nested = 0;
  /** The errors that nested calls have thrown. */
  #escaped = new Set();

  /** @param {string} label identifies the operation and the key */
  constructor(label) {
    const parent = current.getStore();
    this.#label = label;
    // A timer or a socket keeps the scope in which it was created, even after that call has ended.
    this.#enclosing = parent ? [parent, ...parent.#enclosing].filter((scope) => scope.#isRunning) : [];
    for (const scope of this.#enclosing) scope.#nested++;
  }

  get isRecursive() {
    return this.#enclosing.some((scope) => scope.#label === this.#label);
  }

  /**
   * @template A, R
   * @param {(argument: A) => R} fn
   * @param {A} argument
   */
  async run(fn, argument) {
    this.#isRunning = true;
    try {
      // A lazy thenable, such as a query builder, starts when it is awaited, which must be inside the scope.
      return await current.run(this, async () => await fn(argument));
    } finally {
      this.#isRunning = false;
    }
  }

  /** @param {unknown} error */
  canProveNothingDone(error) {
    return this.#nested === 0 && !this.#escaped.has(error);
  }

  /** @param {unknown} error */
  markEscaped(error) {
    for (const scope of this.#enclosing) scope.#escaped.add(error);
  }

  end() {
    if (this.isPerformed) return;
    for (const scope of this.#enclosing) scope.#nested--;
  }
}
