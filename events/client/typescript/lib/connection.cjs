"use strict";

const { Denied, InvalidRequest } = require("./errors.cjs");
const { natsLibrary } = require("./load.cjs");
const { Semaphore } = require("./semaphore.cjs");
const { isFromJetStream, jetStreamReply } = require("./stray.cjs");

/**
 * The outcome of one request. `undelivered` means that the request was not sent or that no node
 * received it. If `closed` is also set, retrying cannot succeed. `lost` means that the request may
 * have been processed.
 *
 * @typedef {{ reply: any } | { refusal: import("../wire.js").Error } | { undelivered: unknown, closed?: boolean } | { lost: unknown }} Answer
 */

/** @typedef {{ timeout: number, signal: AbortSignal, traceparent?: string, tracestate?: string, headers?: Record<string, string> }} Options */

/** One user's connection. A request is sent immediately or not at all, and is never buffered. */
class Connection {
  /** Limits concurrent requests, because the ledger refuses new ones once a user has 1,024 in flight. */
  slots = new Semaphore(512);
  /** The callbacks that reject in-flight requests when the connection drops. @type {Set<(why: Error) => void>} */
  #waiting = new Set();
  /** Set while the client is disconnected. @type {Error | undefined} */
  #disconnectError;

  /**
   * @param {import("@nats-io/transport-node").NatsConnection} nats
   * @param {string} tenant
   * @param {string} user
   */
  constructor(nats, tenant, user) {
    this.nats = nats;
    this.tenant = tenant;
    this.user = user;
    void this.#watch();
  }

  /**
   * Tracks disconnects. The NATS library would otherwise wait for replies that cannot arrive, and
   * buffer requests while it is disconnected.
   */
  async #watch() {
    const { errors } = natsLibrary();
    for await (const status of this.nats.status()) {
      if (status.type === "reconnect") this.#disconnectError = undefined;
      // The library reconnects only after it has flushed the silent socket, which never ends if that is full.
      if (status.type === "staleConnection") Reflect.get(this.nats, "protocol")?.transport?.socket?.destroy();
      if (status.type === "disconnect") {
        this.#disconnectError ??= new Error("not connected to the NATS server");
        for (const end of this.#waiting) end(new Error("connection lost"));
      }
      if (status.type === "error" && status.error instanceof errors.AuthorizationError) {
        this.#disconnectError = new Error(`the NATS server no longer accepts the key of ${this.tenant}/${this.user}`, { cause: status.error });
      }
    }
  }

  /**
   * Sends one request and waits for the reply.
   *
   * @param {string} subject
   * @param {string} body
   * @param {Options} options
   * @returns {Promise<Answer>}
   */
  async request(subject, body, options) {
    if (this.nats.isClosed()) return { undelivered: new Error("the client is closed"), closed: true };
    if (this.#disconnectError) return { undelivered: this.#disconnectError };
    /** @type {import("@nats-io/transport-node").Msg} */
    let message;
    try {
      message = await this.#reply(subject, body, options);
    } catch (error) {
      return this.#failed(subject, error);
    }
    try {
      const reply = message.json();
      if (!message.headers?.has("Nats-Service-Error-Code")) return isFromJetStream(message, reply) ? { lost: new Error(jetStreamReply) } : { reply };
      const code = message.headers.get("Nats-Service-Error");
      return { refusal: /** @type {any} */ (reply).error ?? { code, message: "the ledger refused the request without giving a reason" } };
    } catch (error) {
      return { lost: error };
    }
  }

  /**
   * @param {string} subject
   * @param {string} body
   * @param {Options} options
   * @returns {Promise<import("@nats-io/transport-node").Msg>}
   */
  #reply(subject, body, { timeout, signal, traceparent, tracestate, headers: given }) {
    /** @type {import("@nats-io/transport-node").MsgHdrs | undefined} */
    let sent;
    for (const [name, value] of Object.entries({ ...given, ...(traceparent && { traceparent, tracestate }) })) {
      if (value) (sent ??= natsLibrary().headers()).set(name, value);
    }
    return new Promise((resolve, reject) => {
      const stop = () => reject(signal.reason);
      const cleanup = () => {
        this.#waiting.delete(reject);
        signal.removeEventListener("abort", stop);
      };
      this.#waiting.add(reject);
      signal.addEventListener("abort", stop, { once: true });
      this.nats.request(subject, body, { timeout, headers: sent }).then(resolve, reject).finally(cleanup);
    });
  }

  /**
   * @param {string} subject
   * @param {unknown} error
   * @returns {Answer}
   */
  #failed(subject, error) {
    const { errors } = natsLibrary();
    const cause = error instanceof errors.RequestError && error.cause ? error.cause : error;
    if (cause instanceof errors.NoRespondersError) return { undelivered: new Error("no node is serving the ledger") };
    if (cause instanceof errors.ClosedConnectionError || cause instanceof errors.DrainingConnectionError) return { undelivered: cause, closed: true };
    if (cause instanceof errors.PermissionViolationError) {
      throw new Denied(`${this.tenant}/${this.user} is not allowed to use ${cause.subject || subject}; check that the key belongs to this user`, { cause });
    }
    if (cause instanceof errors.InvalidArgumentError) {
      throw new InvalidRequest("payload", `the request exceeds the limit of ${this.nats.info?.max_payload} bytes; a payload must also fit in the ledger's record size limit, which is 65536 bytes by default`, "record_too_large");
    }
    return { lost: error };
  }
}

module.exports = { Connection };
