"use strict";

// The client's errors. The class of an error indicates what happened to the request.

/** The second class of each error that has two, which JavaScript's inheritance cannot express. @type {WeakMap<object, Function>} */
const secondClass = new WeakMap();

/**
 * @this {Function}
 * @param {any} error
 */
function hasInstance(error) {
  return Function.prototype[Symbol.hasInstance].call(this, error) || secondClass.get(error) === this;
}

/** The same call may succeed later. */
class TryLater extends Error {
  static [Symbol.hasInstance] = hasInstance;
  name = "TryLater";
}

/**
 * Makes an error also an instance of `TryLater`.
 *
 * @template {Error} E
 * @param {E} error
 */
function asTryLater(error) {
  secondClass.set(error, TryLater);
  return error;
}

/** The refusals that have the status 429 or 503. */
const temporaryCodes = new Set(["capacity_exhausted", "quota_exceeded", "commit_unknown", "ledger_unavailable", "ledger_untrusted", "clock_untrusted", "not_dispatching", "paused"]);

/** No node processed the request, so the call had no effect. */
class Unreachable extends TryLater {
  name = "Unreachable";
}

/** The reply was lost, so the request may have been processed. */
class NoAnswer extends TryLater {
  name = "NoAnswer";
}

/** The function of a `once` call could not connect to its service, and sent nothing. */
class NotConnected extends TryLater {
  name = "NotConnected";
}

/** The server rejected the user's key or token, or denied permission. */
class Denied extends Error {
  name = "Denied";
}

/** The request is invalid and was not sent. */
class InvalidRequest extends TypeError {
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
class Refusal extends Error {
  name = "Refusal";

  /** @param {import("../wire.js").Error} error */
  constructor({ code, message, field, effect, request, mismatch, retry_after_ms }) {
    super(field ? `${code}: ${field}: ${message}` : `${code}: ${message}`);
    this.code = code;
    this.field = field;
    this.effect = effect;
    this.request = request;
    this.mismatch = mismatch;
    this.retryAfterMs = retry_after_ms;
    if (temporaryCodes.has(code) || retry_after_ms) asTryLater(this);
  }
}

/** Thrown by an executor or inside `once` when it is certain that the job had no effect. */
class NothingDone extends Error {
  name = "NothingDone";
}

/** Thrown by an executor or inside `once` when the service declined the action, which means that the effect failed. */
class Declined extends Error {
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
class AlreadyDone extends KeyError {
  static [Symbol.hasInstance] = hasInstance;
  name = "AlreadyDone";
}

/** An operator has listed the key as already sent after a restore. The error is also an `AlreadyDone`. */
class AlreadySent extends Refusal {
  name = "AlreadyDone";

  /** @param {import("../wire.js").Error} error */
  constructor(error) {
    super(error);
    secondClass.set(this, AlreadyDone);
  }
}

/** The key is in use by another call, or its next attempt is delayed. */
class InProgress extends KeyError {
  name = "InProgress";

  /** @param {ConstructorParameters<typeof KeyError>} args */
  constructor(...args) {
    super(...args);
    asTryLater(this);
  }
}

/** The action may have happened. */
class OutcomeUnknown extends KeyError {
  name = "OutcomeUnknown";
}

/** A person has yet to approve the action. */
class NeedsApproval extends KeyError {
  name = "NeedsApproval";
  approvalUrl = this.effect?.approval_url;

  /** @param {ConstructorParameters<typeof KeyError>} args */
  constructor(...args) {
    super(...args);
    asTryLater(this);
  }
}

/** The key belongs to a call with other arguments. */
class Mismatch extends Refusal {
  name = "Mismatch";
}

module.exports = { AlreadyDone, AlreadySent, asTryLater, Declined, Denied, InProgress, InvalidRequest, Mismatch, NeedsApproval, NoAnswer, NotConnected, NothingDone, OutcomeUnknown, Refusal, TryLater, Unreachable };
