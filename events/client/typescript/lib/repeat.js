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
 * What is asked: to do it; to do it, as a new attempt if the step is retryable; to see how it stands; or to wait until it is over, also for a person.
 *
 * @typedef {"do" | "retry" | "look" | "wait"} Purpose
 */

/**
 * Asks about one effect until there is an answer, or the time is over. Requests with the
 * same ids are one effect, so it may ask as often as it likes.
 */
export class Repetition {
  /** How the effect stood last. @type {import("../index.js").Result | undefined} */
  #known;
  /** Whether a request was served, or may have been. */
  #served = false;
  /** Why the last request has no answer. @type {unknown} */
  #why;
  /** The attempt to read instead of sending the request again. @type {{effect_id: string, min_position: string} | undefined} */
  #attempt;
  #subject;
  #line;
  #until;
  #purpose;

  /**
   * @param {import("./line.js").Line} line
   * @param {import("./until.js").Until} until
   * @param {Purpose} purpose
   * @param {(verb: string) => string} subject
   */
  constructor(line, until, purpose, subject) {
    this.#subject = subject;
    this.#line = line;
    this.#until = until;
    this.#purpose = purpose;
  }

  get #submits() {
    return this.#purpose === "do" || this.#purpose === "retry";
  }

  /**
   * @param {string} verb
   * @param {string} body of every request, but for how long the ledger is to wait
   * @param {string} [traceparent]
   * @returns {Promise<import("../index.js").Result>}
   */
  async run(verb, body, traceparent) {
    const needed = Math.min(lastChance, this.#until.left / 4);
    for (let longest = wait.first, rest = pause.first; this.#until.left > (this.#known ? 50 : 1); ) {
      const answer = await this.#once(longest, (timeout) => {
        const subject = this.#subject(this.#attempt ? "effect.get" : verb);
        const text = extend(this.#attempt ? JSON.stringify(this.#attempt) : body, { wait: this.#purpose === "look" ? "none" : "terminal", timeout_ms: timeout });
        return this.#line.ask(subject, text, { timeout: timeout + grace, signal: this.#until.signal, traceparent });
      });
      const result = this.#resultOf(answer);
      if (result) return result;
      if ("reply" in answer && answer.reply.latest_attempt) continue;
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
      if (this.#served) this.#fail(error);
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
    this.#served ||= "lost" in answer;
    this.#why = "lost" in answer ? answer.lost : answer.nobody;
    if ("nobody" in answer && answer.closed) this.#fail();
    return undefined;
  }

  /** @param {import("../wire.js").Effect} effect */
  #seen(effect) {
    this.#served = true;
    if (effect.latest_attempt) {
      this.#known = undefined;
      this.#attempt = { effect_id: effect.latest_attempt, min_position: effect.position };
      return undefined;
    }
    // Polling with the request would start the next attempt without any backoff.
    if (this.#purpose === "retry") this.#attempt = { effect_id: effect.effect_id, min_position: effect.position };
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
    const unproven = !this.#submits || this.#served;
    const undecided = code === "commit_unknown" || code === "wait_timeout" || code === "ledger_unavailable";
    if (!undecided && !(unproven && unseeing.has(code))) return refusedBy(refusal);
    this.#served ||= code === "commit_unknown" || code === "wait_timeout";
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
    if (!this.#submits) throw new NoAnswer(`how the effect stands is not known: ${why}`, { cause });
    if (this.#served) throw new NoAnswer(`there is no answer, and it may have been done: ask again, with the same ids (${why})`, { cause });
    throw new Unreachable(`nothing was done, because nobody decided it: ${why}`, { cause });
  }
}
