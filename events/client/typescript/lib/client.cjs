"use strict";

const { followChanges } = require("./changes.cjs");
const { NoAnswer, Refusal, Unreachable } = require("./errors.cjs");
const { encode } = require("./json.cjs");
const { processHeaders } = require("./process.cjs");
const { StepCall } = require("./stepcall.cjs");
const { encodeRequest, encodeStep } = require("./request.cjs");
const { withRetries } = require("./retry.cjs");
const { serve } = require("./serve.cjs");
const { unlessStray } = require("./stray.cjs");
const { Deadline } = require("./deadline.cjs");

/** @typedef {import("../index.js").Client} Declared */

/** @implements {Declared} */
class Client {
  #connection;

  /** @param {import("./connection.cjs").Connection} connection */
  constructor(connection) {
    this.#connection = connection;
  }

  get nats() {
    return this.#connection.nats;
  }

  /**
   * @param {import("../index.js").Request} request
   * @param {import("../index.js").Options} [options]
   */
  async do(request, options) {
    return this.#repeat("effect.submit", encodeRequest(request), options, request.retry ? "retry" : request.replaces ? "replace" : "do");
  }

  /**
   * @param {import("../index.js").Step} step
   * @param {import("../index.js").Options} [options]
   */
  async step(step, options) {
    return this.#repeat("effect.get", encodeStep(step), options, "look");
  }

  /**
   * @param {import("../index.js").Step} step
   * @param {import("../index.js").Options} [options]
   */
  async wait(step, options) {
    return this.#repeat("effect.get", encodeStep(step), options, "wait");
  }

  /** @param {import("../index.js").ChangesOptions} [options] */
  changes(options) {
    return followChanges(this.#connection, this.#subject("effect.changes"), options);
  }

  /**
   * @param {keyof import("../wire.js").Verbs} verb
   * @param {string} body
   * @param {import("../index.js").Options | undefined} options
   * @param {import("./stepcall.cjs").Purpose} purpose
   */
  async #repeat(verb, body, options, purpose) {
    const until = new Deadline(options);
    try {
      const once = () => new StepCall(this.#connection, until, purpose, (v) => this.#subject(v)).run(verb, body, options);
      return await (purpose === "retry" ? withRetries(until, once) : once());
    } finally {
      until.done();
    }
  }

  /**
   * @template {keyof import("../wire.js").Verbs} V
   * @param {V} verb
   * @param {import("../wire.js").Verbs[V]["request"]} request
   * @param {import("../index.js").Options} [options]
   * @returns {Promise<import("../wire.js").Verbs[V]["reply"]>}
   */
  async call(verb, request, options) {
    const until = new Deadline(options);
    try {
      const body = encode("request", request);
      const received = await this.#connection.request(this.#subject(verb), body, { ...options, timeout: until.left, signal: until.signal, headers: processHeaders(verb) });
      const answer = unlessStray(verb, JSON.parse(body), received);
      if ("reply" in answer) return answer.reply;
      if ("refusal" in answer) throw new Refusal(answer.refusal);
      if ("lost" in answer) throw new NoAnswer(`${verb}: no reply was received, so the action may have been done; retry the same request`, { cause: answer.lost });
      throw new Unreachable(`${verb}: no node processed the request, so nothing was done`, { cause: answer.undelivered });
    } finally {
      until.done();
    }
  }

  /**
   * @param {import("../wire.js").TaskAmendRequest} request
   * @param {import("../index.js").Options} [options]
   */
  async amendTask(request, options) {
    const revision = request.revision ?? (await this.call("task.get", { task_id: request.task_id }, options)).revision;
    return this.call("task.amend", { ...request, revision }, options);
  }

  /**
   * @param {number} from
   * @param {import("../index.js").Options} [options]
   */
  async *readLog(from, options) {
    for (;;) {
      const { items } = await this.call("log.read", { from, limit: 500 }, options);
      if (items.length === 0) return;
      yield* /** @type {import("../index.js").LogEntry[]} */ (items);
      from += items.length;
    }
  }

  /**
   * @template P
   * @param {string} operation
   * @param {(job: import("../index.js").Job<P>) => unknown} work
   */
  async serve(operation, work) {
    return serve(this.#connection, operation, work);
  }

  async close() {
    await this.#connection.nats.close();
  }

  async [Symbol.asyncDispose]() {
    await this.close();
  }

  /** @param {string} verb */
  #subject(verb) {
    return `effects.api.${this.#connection.tenant}.${this.#connection.user}.${verb}`;
  }
}

module.exports = { Client };
