"use strict";

const { now } = require("../clock.cjs");
const { AlreadySent, InProgress, InvalidRequest, Mismatch, NeedsApproval, NoAnswer, Refusal, Unreachable } = require("../errors.cjs");
const { resultOf } = require("../result.cjs");
const { startNode } = require("./link.cjs");
const { Backoff, isUndecided, patience, replyTimeout } = require("./resend.cjs");
const { describeLargest } = require("./values.cjs");

/** @typedef {import("../../wire.js").Effect} Effect */
/** @typedef {import("../../wire.js").Code} Code */

/** How long to look for a node that is not configured and has never answered, in milliseconds. */
const firstContact = 2000;

/** The time that a try has to connect, however short `EFFECTD_NODE_WAIT` is, in milliseconds. */
const minConnectTimeout = 1000;


/** Repeats `effect.begin` until the key is granted, done or in doubt. */
class Begin {
  #call;
  #end;
  #askedAt = 0;
  #isReached;
  /** Whether no reply has been acted on. Replies that only wait for a living function do not count. */
  #isFirst = true;
  /** @type {string | undefined} */
  #replaces;
  /** The attempt that this call last saw waiting for its claim. @type {string | undefined} */
  #waiting;

  /** @param {import("./once.cjs").Call} call */
  constructor(call) {
    this.#call = call;
    this.#isReached = call.link.isExpected;
    this.#end = now() + (call.options.wait ?? 30_000);
  }

  /** The time in milliseconds since the latest request was first sent. */
  get elapsed() {
    return now() - this.#askedAt;
  }

  /** @returns {Promise<Effect>} */
  async run() {
    const backoff = new Backoff();
    for (;;) {
      const reply = await this.#ask();
      this.#isReached = true;
      const isRefused = reply instanceof Refusal;
      if (!isRefused && isFinal(reply)) return reply;
      const effect = isRefused ? reply.effect : reply;
      if (effect?.already_sent) throw this.#alreadySent(effect, isRefused ? reply.code : codeOf(effect));
      if (effect?.alive) {
        this.#checkCanWaitForFunction(effect);
        await backoff.pause(this.#end, this.#call.options.signal);
        continue;
      }
      if (isRefused) {
        if (!reply.mismatch && effect?.advice === "ask_operator") return effect;
        this.#replaces = this.#replaceRefused(reply);
      } else if (reply.advice === "wait" || reply.advice === "repeat") {
        this.#checkCanWait(reply);
        await backoff.pause(this.#end, this.#call.options.signal);
      } else if (["retry", "new_step", "stop"].includes(reply.advice ?? "")) {
        this.#replaces = this.#replaceEnded(reply);
      } else {
        return reply;
      }
      this.#isFirst = false;
    }
  }

  /**
   * Returns the node's decision. An abort does not interrupt a request that may have been granted, because only
   * its reply lets the call release the claim (invariant O3).
   */
  async #ask() {
    const { link, request, options } = this.#call;
    const backoff = new Backoff();
    this.#askedAt = now();
    for (let mayBeGranted = false; ; ) {
      if (!mayBeGranted) options.signal?.throwIfAborted();
      try {
        return await link.call("effect.begin", { ...request, replaces: this.#replaces }, { timeout: replyTimeout, connectTimeout: this.#connectTimeout(mayBeGranted) });
      } catch (cause) {
        if (!isUndecided(cause)) {
          if (cause instanceof Refusal) return cause;
          if (cause instanceof InvalidRequest && cause.code === "record_too_large") cause.message += describeLargest(request.payload);
          throw cause;
        }
        const isRefused = cause instanceof Refusal;
        const isUnprocessed = isRefused ? cause.code === "ledger_unavailable" : cause instanceof Unreachable;
        this.#isReached ||= isRefused;
        mayBeGranted ||= !isUnprocessed;
        const end = this.#resendUntil(mayBeGranted);
        if (now() >= end) throw this.#noDecision(/** @type {Error} */ (cause), mayBeGranted);
        await backoff.pause(end);
      }
    }
  }

  /** @param {boolean} mayBeGranted */
  #connectTimeout(mayBeGranted) {
    const { nodeWait } = this.#call;
    return mayBeGranted || nodeWait === undefined ? undefined : Math.max(minConnectTimeout, nodeWait - this.elapsed);
  }

  /** @param {boolean} mayBeGranted */
  #resendUntil(mayBeGranted) {
    const { nodeWait, options } = this.#call;
    if (!mayBeGranted && nodeWait !== undefined) return this.#askedAt + nodeWait;
    if (!mayBeGranted && !this.#isReached) return this.#askedAt + firstContact;
    return Math.max(this.#askedAt + patience, options.signal?.aborted ? 0 : Math.max(this.#end, this.#askedAt + (nodeWait ?? 0)));
  }

  /**
   * @param {Error} cause
   * @param {boolean} mayBeGranted
   */
  #noDecision(cause, mayBeGranted) {
    const { label } = this.#call;
    if (mayBeGranted) return new NoAnswer(`${label} was not run by this call, but its key may be claimed; call again later with the same key; the last try failed with: ${cause.message}`, { cause });
    return new Unreachable(`${label} was not run: ${cause.message}. ${this.#isReached ? "Call again later with the same key" : startNode}`, { cause });
  }

  /**
   * @param {Effect} effect
   * @param {Code} code
   */
  #alreadySent(effect, code) {
    const message = `${this.#call.label} has already been done: an operator listed the key as already sent after a restore, so no value is available. Do not use another key; see effectd get ${effect.effect_id}`;
    return new AlreadySent({ code, message, effect });
  }

  /**
   * Returns the attempt to replace, or throws. Only the first reply can lead to a replacement, so that two
   * callers do not keep replacing each other's arguments, and a fresh denial stands.
   *
   * @param {Refusal} refusal
   */
  #replaceRefused(refusal) {
    const { code, effect, mismatch } = refusal;
    if (mismatch) {
      if (this.#isFirst && mismatch.replaceable) return mismatch.latest_attempt;
      throw new Mismatch({ code, message: `${this.#call.label}: ${describeMismatch(bareMessage(refusal), mismatch, this.#call.request.payload)}`, effect, mismatch });
    }
    const hasEnded = effect?.state === "refused" || effect?.state === "settled";
    if (this.#isFirst && hasEnded && effect.replaceable && effect.repeat) return effect.effect_id;
    throw this.#refusal({ ...refusal, message: bareMessage(refusal), retry_after_ms: refusal.retryAfterMs });
  }

  /** @param {import("../../wire.js").Error} error */
  #refusal(error) {
    let message = `${this.#call.label}: ${addReasons(error.message, error.effect)}`;
    if (error.code === "record_too_large") message += describeLargest(this.#call.request.payload);
    return new Refusal({ ...error, message });
  }

  /**
   * Returns the attempt to replace, or throws.
   *
   * @param {Effect} effect
   */
  #replaceEnded(effect) {
    const { effect_id, reason } = effect;
    const wasStopped = effect_id === this.#waiting && reason !== "reported";
    if (effect.replaceable && !wasStopped && effect_id !== this.#replaces) return effect_id;
    const why = [effect.outcome, reason].filter(Boolean).join(", ");
    throw this.#refusal({ code: codeOf(effect), effect, message: `the attempt has ended (${why}); see effectd get ${effect_id}, and do not use another key` });
  }

  /** @param {Effect} effect */
  #checkCanWaitForFunction(effect) {
    this.#waiting = undefined;
    if (now() < this.#end) return;
    throw new InProgress(`${this.#call.label} is in progress elsewhere (effect ${effect.effect_id}); call again later with the same key. ${describeRunning(effect)}`, effect);
  }

  /** @param {Effect} effect */
  #checkCanWait(effect) {
    const { effect_id, state, admit_error, approval_url, held_until, held_detail, deadline } = effect;
    if (state === "permitted" && admit_error) throw this.#refusal({ ...admit_error, effect });
    this.#waiting = state === "dispatched" ? undefined : effect_id;
    if (now() < this.#end) return;
    const { label } = this.#call;
    if (state === "prepared") throw new NeedsApproval(`${label} needs approval; call again with the same key afterward: ${approval_url ?? `effectd approve ${effect_id}`}`, effect);
    const why = held_until ? `is delayed until ${held_until}` : "is in progress elsewhere";
    const limit = state === "dispatched" && deadline ? `; without a result, the outcome is unknown after ${deadline}` : "";
    const running = effect.may_be_running ? `. ${describeRunning(effect)}` : "";
    const remedy = held_detail ? `; ${held_detail}` : ""; // comes last, so that its command can be copied
    throw new InProgress(`${label} ${why} (effect ${effect_id})${limit}; call again later with the same key${running}${remedy}`, effect);
  }
}

/** @param {Effect} effect */
function isFinal(effect) {
  return effect.granted || isDone(effect);
}

/** @param {Effect} effect */
function isDone({ advice }) {
  return advice === "done" || advice === "accepted";
}

/**
 * Returns the code of the refusal for an attempt that has ended.
 *
 * @param {Effect} effect
 */
function codeOf(effect) {
  const result = resultOf(effect);
  return /** @type {Code} */ (result.kind === "refused" ? result.code : "illegal_transition");
}

/** @param {Effect} effect */
function describeRunning({ process }) {
  const where = process ? ` in process ${process.pid} on ${process.host}` : "";
  return `The function may still be running${where}, and nobody may settle it as not done before that process has ended`;
}

/**
 * Appends the reasons for which the key is stopped, unless the message has them.
 *
 * @param {string} message
 * @param {Effect} [effect]
 */
function addReasons(message, effect) {
  const given = (effect?.step_ended ?? effect)?.detail;
  if (given && !message.endsWith(`: ${given}`)) message += `; the reason given: ${given}`;
  const obstacle = effect?.not_replaceable ?? "";
  return message.includes(obstacle) ? message : `${message}; the key gets no further attempt, because ${obstacle}`;
}

/** @param {Refusal} refusal */
function bareMessage({ code, field, message }) {
  return message.replace(field ? `${code}: ${field}: ` : `${code}: `, "");
}

/**
 * @param {string} message
 * @param {import("../../wire.js").Mismatch} mismatch
 * @param {unknown} payload
 */
function describeMismatch(message, { replaceable, advice, members, keys_used_up }, payload) {
  if (keys_used_up) return `${message}; this key cannot run again, whatever the arguments`;
  if (replaceable) message = `the key has already been used with another ${members?.join(" and ") ?? "payload"}`; // the node's message explains the protocol
  else if (["stop", "new_step", "retry"].includes(advice)) return `${message}; the key is stopped, and you must not use another for the same action`;
  const hasSubtleValue = /:null|"-?\d+(\.\d+)?"/.test(JSON.stringify(payload));
  if (members?.includes("payload") && hasSubtleValue) message += '; payloads are compared as JSON, so "14" differs from "14.00", and null from a missing member';
  const hasZonedTime = /T[\d:.]+[+-]\d\d:\d\d/.test(JSON.stringify(payload));
  if (members?.includes("payload") && hasZonedTime) message += "; a time with an offset is compared as text, whereas a Date is the same in every time zone";
  return `${message}; pass the same arguments, and use another key only for a different action`;
}

module.exports = { addReasons, Begin, describeRunning, isDone };
