// The client's errors. The class of an error indicates what happened to the request.

/** No node processed the request, so the call had no effect. */
export class Unreachable extends Error {
  name = "Unreachable";
}

/** The reply was lost, so the request may have been processed. */
export class NoAnswer extends Error {
  name = "NoAnswer";
}

/** The server rejected the user's key or token, or denied permission. */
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

/** The ledger refused a request sent with `call` or `once`. */
export class Refusal extends Error {
  name = "Refusal";

  /** @param {import("../wire.js").Error} error */
  constructor({ code, message, field, effect, request, mismatch }) {
    super(field ? `${code}: ${field}: ${message}` : `${code}: ${message}`);
    this.code = code;
    this.field = field;
    this.effect = effect;
    this.request = request;
    this.mismatch = mismatch;
  }
}

/** Thrown by an executor or inside `once` when it is certain that the job had no effect. */
export class NothingDone extends Error {
  name = "NothingDone";
}

/** Thrown by an executor or inside `once` when the service declined the action, which means that the effect failed. */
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

/** A call of `once` has no value to return, because of the state of its key. */
class KeyError extends Error {
  /**
   * @param {string} message
   * @param {import("../wire.js").Effect} [effect]
   * @param {ErrorOptions} [options]
   */
  constructor(message, effect, options) {
    super(message, options);
    /** @type {import("../wire.js").Effect | undefined} */
    this.effect = effect;
    Object.defineProperty(this, "effect", { enumerable: false }); // it would bury the message in a printed error
  }
}

/** The action has been done, and has no stored value that this producer may read. */
export class AlreadyDone extends KeyError {
  name = "AlreadyDone";
}

/** The key is in use by another call, or its next attempt is delayed. */
export class InProgress extends KeyError {
  name = "InProgress";
}

/** The action may have happened. */
export class OutcomeUnknown extends KeyError {
  name = "OutcomeUnknown";
}

/** A person has yet to approve the action. */
export class NeedsApproval extends KeyError {
  name = "NeedsApproval";
  approvalUrl = this.effect?.approval_url;
}

/** The key belongs to a call with other arguments. */
export class Mismatch extends Refusal {
  name = "Mismatch";
}
