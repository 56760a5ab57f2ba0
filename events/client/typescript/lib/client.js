import { NoAnswer, Refusal, Unreachable } from "./errors.js";
import { encode } from "./json.js";
import { Repetition } from "./repeat.js";
import { encodeRequest, encodeStep } from "./request.js";
import { withRetries } from "./retry.js";
import { serve } from "./serve.js";
import { Until } from "./until.js";

/** @typedef {import("../index.js").Client} Declared */

/** @implements {Declared} */
export class Client {
  #line;

  /** @param {import("./line.js").Line} line */
  constructor(line) {
    this.#line = line;
  }

  get nats() {
    return this.#line.nats;
  }

  /**
   * @param {import("../index.js").Request} request
   * @param {import("../index.js").Options} [options]
   */
  async do(request, options) {
    return this.#repeat("effect.submit", encodeRequest(request), options, request.retry ? "retry" : "do");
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

  /**
   * @param {keyof import("../wire.js").Verbs} verb
   * @param {string} body
   * @param {import("../index.js").Options | undefined} options
   * @param {import("./repeat.js").Purpose} purpose
   */
  async #repeat(verb, body, options, purpose) {
    const until = new Until(options);
    try {
      const once = () => new Repetition(this.#line, until, purpose, (v) => this.#subject(v)).run(verb, body, options?.traceparent);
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
    const until = new Until(options);
    try {
      const answer = await this.#line.ask(this.#subject(verb), encode("request", request), { ...options, timeout: until.left, signal: until.signal });
      if ("reply" in answer) return answer.reply;
      if ("refusal" in answer) throw new Refusal(answer.refusal);
      if ("lost" in answer) throw new NoAnswer(`${verb}: no answer, and it may have been done: repeat the same request`, { cause: answer.lost });
      throw new Unreachable(`${verb}: nobody decided it, so nothing was done`, { cause: answer.nobody });
    } finally {
      until.done();
    }
  }

  /**
   * @template P
   * @param {string} operation
   * @param {(job: import("../index.js").Job<P>) => unknown} work
   */
  async serve(operation, work) {
    return serve(this.#line, operation, work);
  }

  async close() {
    await this.#line.nats.close();
  }

  async [Symbol.asyncDispose]() {
    await this.close();
  }

  /** @param {string} verb */
  #subject(verb) {
    return `effects.api.${this.#line.tenant}.${this.#line.user}.${verb}`;
  }
}
