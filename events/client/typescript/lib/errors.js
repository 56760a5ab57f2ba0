// The client's errors. The class of an error indicates what happened to the request.

/** No node processed the request, so the call had no effect. */
export class Unreachable extends Error {
  name = "Unreachable";
}

/** The reply was lost, so the request may have been processed. */
export class NoAnswer extends Error {
  name = "NoAnswer";
}

/** The NATS server rejected the user's key or denied permission. */
export class Denied extends Error {
  name = "Denied";
}

/** The request is invalid and was not sent. */
export class InvalidRequest extends TypeError {
  name = "InvalidRequest";

  /**
   * @param {string} field
   * @param {string} message
   * @param {string} [code]
   */
  constructor(field, message, code) {
    super(code ? `${code}: ${field}: ${message}` : `${field}: ${message}`);
    this.field = field;
    this.code = code;
  }
}

/** The ledger refused a request sent with `call`. */
export class Refusal extends Error {
  name = "Refusal";

  /** @param {import("../wire.js").Error} error */
  constructor({ code, message, field, effect, request }) {
    super(field ? `${code}: ${field}: ${message}` : `${code}: ${message}`);
    this.code = code;
    this.field = field;
    this.effect = effect;
    this.request = request;
  }
}

/** Thrown by an executor when it is certain that the job had no effect. */
export class NothingDone extends Error {
  name = "NothingDone";
}

/** Thrown by an executor when the service declined the action, which means that the effect failed. */
export class Declined extends Error {
  name = "Declined";

  /**
   * @param {string} message
   * @param {unknown} [result]
   */
  constructor(message, result = { message }) {
    super(message);
    this.result = result;
  }
}
