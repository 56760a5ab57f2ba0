import { NoAnswer, Unreachable } from "./errors.js";
import { extend } from "./request.js";
import { refusedBy, resultOf, unseeing } from "./result.js";

/** How long the ledger waits for the end of an effect before it says how it stands, in milliseconds: at first, and at most. */
const wait = { first: 1000, most: 8000 };

/** How long after that an answer may still come: a node that fails is replaced within it. */
const grace = 5000;

/** Pauses before a repetition, in milliseconds. */
const pause = { first: 100, most: 2000 };

/**
 * How much of the caller's time a repetition needs, in milliseconds, and a quarter of it at most. A later
 * one would not be answered in time, and so turn "nothing was done" into "it may have been done".
 */
const lastChance = 250;

/**
 * What is asked: to do it; to see how it stands; or to wait until it is over, also for a person.
 *
 * @typedef {"do" | "look" | "wait"} Purpose
 */

/**
 * Asks about one effect until there is an answer, or the time is over. Requests with the
 * same ids are one effect, so it may ask as often as it likes.
 */
export class Repetition {
  /** How the effect stood last. @type {import("../index.js").Result | undefined} */
  #known;
  /** A request may have been served though nobody said so. */
  #lost = false;
  /** Why the last request has no answer. @type {unknown} */
  #why;
  #line;
  #until;
  #purpose;

  /**
   * @param {import("./line.js").Line} line
   * @param {import("./until.js").Until} until
   * @param {Purpose} purpose
   */
  constructor(line, until, purpose) {
    this.#line = line;
    this.#until = until;
    this.#purpose = purpose;
  }

  /**
   * @param {string} subject
   * @param {string} body of every request, but for how long the ledger is to wait
   * @param {string} [traceparent]
   * @returns {Promise<import("../index.js").Result>}
   */
  async run(subject, body, traceparent) {
    const needed = Math.min(lastChance, this.#until.left / 4);
    for (let longest = wait.first, rest = pause.first; this.#until.left > (this.#known ? 50 : 1); ) {
      const answer = await this.#once(longest, (timeout) => {
        const text = extend(body, { wait: this.#purpose === "look" ? "none" : "terminal", timeout_ms: timeout });
        return this.#line.ask(subject, text, { timeout: timeout + grace, signal: this.#until.signal, traceparent });
      });
      const result = this.#resultOf(answer);
      if (result) return result;
      if ("refusal" in answer && answer.refusal.code === "wait_timeout" && this.#known) {
        longest = Math.min(2 * longest, wait.most);
        rest = pause.first;
        continue;
      }
      await this.#until.pause(Math.min(rest * (0.5 + Math.random() / 2), this.#until.left));
      rest = Math.min(2 * rest, pause.most);
      if (!this.#known && this.#until.left < needed) {
        await this.#until.pause(Math.max(0, this.#until.left));
        break;
      }
    }
    return this.#known ?? this.#fail();
  }

  /**
   * Sends one request, when it is its turn.
   *
   * @param {number} longest that the ledger is to wait
   * @param {(timeout: number) => Promise<import("./line.js").Answer>} ask
   * @returns {Promise<import("./line.js").Answer>}
   */
  async #once(longest, ask) {
    if (!(await this.#line.turns.take(this.#until.signal))) return { nobody: new Error("too many requests of this client are under way") };
    try {
      const left = this.#until.left;
      return await ask(Math.max(1, Math.floor(Math.min(longest, left - Math.min(200, left / 5))))); // its answer has to come in time
    } catch (error) {
      if (this.#lost) this.#fail(error);
      throw error;
    } finally {
      this.#line.turns.give();
    }
  }

  /**
   * The result, if the answer is one; else it is kept for when the time is over.
   *
   * @param {import("./line.js").Answer} answer
   * @returns {import("../index.js").Result | undefined}
   */
  #resultOf(answer) {
    if ("reply" in answer) return this.#seen(answer.reply);
    if ("refusal" in answer) return this.#refused(answer.refusal);
    this.#lost ||= "lost" in answer;
    this.#why = "lost" in answer ? answer.lost : answer.nobody;
    if ("nobody" in answer && answer.closed) this.#fail();
    return undefined;
  }

  /** @param {import("../wire.js").Effect} effect */
  #seen(effect) {
    const result = resultOf(effect);
    const goesOn = result.kind === "underway" || (result.kind === "waiting" && this.#purpose === "wait");
    if (!goesOn || this.#purpose === "look") return result;
    this.#known = result;
    return undefined;
  }

  /** @param {import("../wire.js").Error} refusal */
  #refused(refusal) {
    const { code, message, effect } = refusal;
    if (code === "wait_timeout" && effect) return this.#seen(effect);
    const unproven = this.#purpose !== "do" || this.#lost || this.#known;
    const undecided = code === "commit_unknown" || code === "wait_timeout" || code === "ledger_unavailable";
    if (!undecided && !(unproven && unseeing.has(code))) return refusedBy(refusal);
    this.#lost ||= code === "commit_unknown" || code === "wait_timeout";
    this.#why = new Error(`${code}: ${message}`);
    return undefined;
  }

  /**
   * Says what the program may conclude without an answer.
   *
   * @param {unknown} [cause]
   * @returns {never}
   */
  #fail(cause = this.#why ?? this.#until.signal.reason) {
    const why = cause instanceof Error ? cause.message : String(cause);
    if (this.#purpose !== "do") throw new NoAnswer(`how the effect stands is not known: ${why}`, { cause });
    if (this.#lost) throw new NoAnswer(`there is no answer, and it may have been done: ask again, with the same ids (${why})`, { cause });
    throw new Unreachable(`nothing was done, because nobody decided it: ${why}`, { cause });
  }
}
