"use strict";

const { NoAnswer, Unreachable } = require("./errors.cjs");
const { extend, withoutRetry } = require("./request.cjs");
const { refusedBy, resultOf, beforeLookup } = require("./result.cjs");
const { unlessStray } = require("./stray.cjs");

/**
 * The initial and maximum time that the ledger waits for an outcome before it replies, in
 * milliseconds.
 */
const wait = { first: 1000, most: 8000 };

/** The extra time allowed for a reply to arrive after the wait ends, in milliseconds. It is long enough for a failover. */
const grace = 5000;

/** The backoff before a request is resent, in milliseconds. */
const pause = { first: 100, most: 2000 };

/**
 * A request is resent only if at least this many milliseconds remain, or a quarter of the timeout
 * if that is less. A request sent any later would time out, and the client would have to report "it
 * may have happened" instead of "nothing happened".
 */
const minResendTime = 250;

/**
 * "do" submits the step, and "retry" also starts a new attempt if the step is retryable. "replace"
 * submits a replacement. "look" reads the current state, and "wait" waits for the outcome, including any approval.
 *
 * @typedef {"do" | "retry" | "replace" | "look" | "wait"} Purpose
 */

/**
 * Submits or reads one step, and resends its request until there is a result or time runs out.
 * Resending is safe because requests with the same IDs refer to the same effect.
 */
class StepCall {
  /** The last known state of the effect. @type {import("../index.js").Result | undefined} */
  #known;
  /** Whether an earlier request may have been processed. */
  #served = false;
  /** Why the last request produced no result. @type {unknown} */
  #lastError;
  /** The attempt to read instead of sending the request again. @type {{effect_id: string, min_position: string} | undefined} */
  #attempt;
  /** Whether another request has started a later attempt, which this call must not retry. */
  #overtaken = false;
  #subject;
  #connection;
  #until;
  #purpose;

  /**
   * @param {import("./connection.cjs").Connection} connection
   * @param {import("./deadline.cjs").Deadline} until
   * @param {Purpose} purpose
   * @param {(verb: string) => string} subject
   */
  constructor(connection, until, purpose, subject) {
    this.#subject = subject;
    this.#connection = connection;
    this.#until = until;
    this.#purpose = purpose;
  }

  get #submits() {
    return this.#purpose === "do" || this.#startsAttempt;
  }

  get #startsAttempt() {
    return this.#purpose === "retry" || this.#purpose === "replace";
  }

  /**
   * @param {string} verb
   * @param {string} body the encoded request, without the `wait` and `timeout_ms` fields
   * @param {{ traceparent?: string, tracestate?: string }} [trace]
   * @returns {Promise<import("../index.js").Result>}
   */
  async run(verb, body, { traceparent, tracestate } = {}) {
    const needed = Math.min(minResendTime, this.#until.left / 4);
    const { run_id, causal_id } = JSON.parse(body);
    for (let longest = wait.first, rest = pause.first; this.#until.left > (this.#known ? 50 : 1); ) {
      const received = await this.#once(longest, (timeout) => {
        const subject = this.#subject(this.#attempt ? "effect.get" : verb);
        const request = this.#overtaken ? withoutRetry(body) : body;
        const text = extend(this.#attempt ? JSON.stringify(this.#attempt) : request, { wait: this.#purpose === "look" ? "none" : "terminal", timeout_ms: timeout });
        return this.#connection.request(subject, text, { timeout: timeout + grace, signal: this.#until.signal, traceparent, tracestate });
      });
      const answer = unlessStray(verb, { run_id, causal_id }, received);
      const result = this.#resultOf(answer);
      if (result) return result;
      if ("reply" in answer && answer.reply.latest_attempt && this.#attempt) continue;
      if ("refusal" in answer && answer.refusal.code === "wait_timeout") {
        longest = Math.min(2 * longest, wait.most);
        rest = pause.first;
        if (this.#known) continue;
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
   * Sends one request as soon as the concurrency limit allows it.
   *
   * @param {number} longest the maximum time for the ledger to wait
   * @param {(timeout: number) => Promise<import("./connection.cjs").Answer>} ask
   * @returns {Promise<import("./connection.cjs").Answer>}
   */
  async #once(longest, ask) {
    if (!(await this.#connection.slots.acquire(this.#until.signal))) return { undelivered: new Error("this client has too many requests in flight") };
    try {
      const left = this.#until.left;
      return await ask(Math.max(1, Math.floor(Math.min(longest, left - Math.min(200, left / 5))))); // leave time for the reply
    } catch (error) {
      if (this.#served) this.#fail(error);
      throw error;
    } finally {
      this.#connection.slots.release();
    }
  }

  /**
   * Returns the result if the reply is conclusive. Otherwise, saves the reply so that it can be reported if time runs out.
   *
   * @param {import("./connection.cjs").Answer} answer
   * @returns {import("../index.js").Result | undefined}
   */
  #resultOf(answer) {
    if ("reply" in answer) return this.#handleEffect(answer.reply);
    if ("refusal" in answer) return this.#handleRefusal(answer.refusal);
    this.#served ||= "lost" in answer;
    this.#lastError = "lost" in answer ? answer.lost : answer.undelivered;
    if ("undelivered" in answer && answer.closed) this.#fail();
    return undefined;
  }

  /** @param {import("../wire.js").Effect} effect */
  #handleEffect(effect) {
    this.#served = true;
    // An empty `charged` would be a wrong amount.
    if (!effect.advice && (effect.cost || effect.completion)) this.#fail(new Error("the node is too old to report what is charged; upgrade it to 0.10.0 or later"));
    // The effect of an earlier request is not the result of the newest one.
    const { request } = effect;
    if (request?.code) return refusedBy({ code: request.code, message: request.message ?? "", field: request.field, effect, request });
    if (request) return this.#handleQueued();
    if (effect.latest_attempt) {
      this.#known = undefined;
      // Only the ledger knows whether the newer attempt still has this call's request.
      this.#overtaken = this.#submits;
      this.#attempt = this.#submits ? undefined : { effect_id: effect.latest_attempt, min_position: effect.position };
      return undefined;
    }
    // Poll by effect ID, because resending the request would start the next attempt without any backoff.
    if (this.#startsAttempt) this.#attempt = { effect_id: effect.effect_id, min_position: effect.position };
    const result = resultOf(effect);
    const pending = result.kind === "underway" || (result.kind === "waiting" && this.#purpose === "wait");
    if (!pending || this.#purpose === "look") return result;
    this.#known = result;
    return undefined;
  }

  /**
   * A queued request has no effect yet, so its result has only the members that every caller reads.
   *
   * @returns {import("../index.js").Result | undefined}
   */
  #handleQueued() {
    return this.#handleEffect(/** @type {any} */ ({ state: "queued", advice: "wait" }));
  }

  /** @param {import("../wire.js").Error} refusal */
  #handleRefusal(refusal) {
    const { code, message, effect } = refusal;
    if (code === "wait_timeout" && effect) return this.#handleEffect(effect);
    if (effect?.latest_attempt) return this.#handleEffect(effect);
    if (refusal.request?.state === "queued") return this.#handleQueued();
    const unproven = !this.#submits || this.#served;
    const undecided = code === "commit_unknown" || code === "wait_timeout" || code === "ledger_unavailable";
    if (!undecided && !(unproven && beforeLookup.has(code))) return refusedBy(refusal);
    this.#served ||= code === "commit_unknown" || code === "wait_timeout";
    this.#lastError = new Error(`${code}: ${message}`);
    return undefined;
  }

  /**
   * Throws an error whose class indicates whether the request may have been processed.
   *
   * @param {unknown} [cause]
   * @returns {never}
   */
  #fail(cause = this.#lastError ?? this.#until.signal.reason) {
    const why = cause instanceof Error ? cause.message : String(cause);
    if (!this.#submits) throw new NoAnswer(`cannot read the state of the effect: ${why}`, { cause });
    if (this.#served) throw new NoAnswer(`no result was received, so the action may have been done; retry with the same run and step, and do not change the request; the last try failed with: ${why}`, { cause });
    throw new Unreachable(`nothing was done, because no node processed the request: ${why}`, { cause });
  }
}

module.exports = { StepCall };
