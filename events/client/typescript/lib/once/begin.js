import { InProgress, Mismatch, NeedsApproval, NoAnswer, Refusal, Unreachable } from "../errors.js";
import { resultOf } from "../result.js";
import { startNode } from "./link.js";
import { Backoff, isUndecided, patience, replyTimeout } from "./resend.js";

/** @typedef {import("../../wire.js").Effect} Effect */

/** How long to look for a node that this call has never reached, in milliseconds. */
const firstContact = 1000;

/** Repeats `effect.begin` until the key is granted, done or in doubt. */
export class Begin {
  #call;
  #end;
  #askedAt = 0;
  #replies = 0;
  /** @type {string | undefined} */
  #replaces;
  /** The attempt that this call last saw waiting for its claim. @type {string | undefined} */
  #waiting;

  /** @param {import("./once.js").Call} call */
  constructor(call) {
    this.#call = call;
    this.#end = performance.now() + (call.options.wait ?? 30_000);
  }

  /** The time in milliseconds since the latest request was first sent. */
  get elapsed() {
    return performance.now() - this.#askedAt;
  }

  /** @returns {Promise<Effect>} */
  async run() {
    const backoff = new Backoff();
    for (; ; this.#replies++) {
      const reply = await this.#ask();
      if (reply instanceof Refusal) {
        if (!reply.mismatch && reply.effect?.advice === "ask_operator") return reply.effect;
        this.#replaces = this.#replaceRefused(reply);
        continue;
      }
      if (reply.granted) return reply;
      switch (reply.advice) {
        case "wait":
        case "repeat":
          this.#checkCanWait(reply);
          await backoff.pause(this.#end, this.#call.options.signal);
          break;
        case "retry":
        case "new_step":
        case "stop":
          this.#replaces = this.#replaceEnded(reply);
          break;
        default:
          return reply;
      }
    }
  }

  /**
   * Returns the node's decision. An abort does not interrupt a request that may have been granted, because only
   * its reply lets the call release the claim (invariant O3).
   */
  async #ask() {
    const { link, request, label, options } = this.#call;
    const backoff = new Backoff();
    this.#askedAt = performance.now();
    for (let mayBeGranted = false; ; ) {
      if (!mayBeGranted) options.signal?.throwIfAborted();
      try {
        return await link.call("effect.begin", { ...request, replaces: this.#replaces }, { timeout: replyTimeout });
      } catch (cause) {
        if (!isUndecided(cause)) {
          if (cause instanceof Refusal) return cause;
          throw cause;
        }
        mayBeGranted ||= !(cause instanceof Unreachable);
        const end = this.#resendUntil(mayBeGranted);
        if (performance.now() >= end) throw noDecision(label, /** @type {Error} */ (cause), mayBeGranted);
        await backoff.pause(end);
      }
    }
  }

  /** @param {boolean} mayBeGranted */
  #resendUntil(mayBeGranted) {
    if (!mayBeGranted && this.#replies === 0) return this.#askedAt + firstContact;
    return Math.max(this.#askedAt + patience, this.#call.options.signal?.aborted ? 0 : this.#end);
  }

  /**
   * Returns the attempt to replace, or throws. Only the first reply can lead to a replacement, so that two
   * callers do not keep replacing each other's arguments, and a fresh denial stands.
   *
   * @param {Refusal} refusal
   */
  #replaceRefused(refusal) {
    const { code, effect, mismatch } = refusal;
    const isFirst = this.#replies === 0;
    if (mismatch) {
      if (isFirst && mismatch.replaceable) return mismatch.latest_attempt;
      throw new Mismatch({ code, message: `${this.#call.label}: ${describeMismatch(bareMessage(refusal), mismatch)}`, effect, mismatch });
    }
    const hasEnded = effect?.state === "refused" || effect?.state === "settled";
    if (isFirst && hasEnded && effect.replaceable && effect.repeat) return effect.effect_id;
    throw this.#refusal({ ...refusal, message: bareMessage(refusal) });
  }

  /** @param {import("../../wire.js").Error} error */
  #refusal(error) {
    return new Refusal({ ...error, message: `${this.#call.label}: ${addReasons(error.message, error.effect)}` });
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
    const result = resultOf(effect);
    const code = /** @type {import("../../wire.js").Code} */ (result.kind === "refused" ? result.code : "illegal_transition");
    const why = [effect.outcome, reason].filter(Boolean).join(", ");
    throw this.#refusal({ code, effect, message: `the attempt has ended (${why}); see effectd get ${effect_id}, and do not use another key` });
  }

  /** @param {Effect} effect */
  #checkCanWait(effect) {
    const { effect_id, state, admit_error, approval_url, held_until, deadline } = effect;
    if (state === "permitted" && admit_error) throw this.#refusal({ ...admit_error, effect });
    this.#waiting = state === "dispatched" ? undefined : effect_id;
    if (performance.now() < this.#end) return;
    const { label } = this.#call;
    if (state === "prepared") throw new NeedsApproval(`${label} needs approval; call again with the same key afterward: ${approval_url ?? `effectd approve ${effect_id}`}`, effect);
    const why = held_until ? `is delayed until ${held_until}` : "is in progress elsewhere";
    const limit = state === "dispatched" && deadline ? `; without a result, the outcome is unknown after ${deadline}` : "";
    throw new InProgress(`${label} ${why} (effect ${effect_id})${limit}; call again later with the same key`, effect);
  }
}

/**
 * @param {string} label
 * @param {Error} cause
 * @param {boolean} mayBeGranted
 */
function noDecision(label, cause, mayBeGranted) {
  if (mayBeGranted) return new NoAnswer(`${label} was not run by this call, but its key may be claimed; call again with the same key (${cause.message}). ${startNode}`, { cause });
  return new Unreachable(`${label} was not run: ${cause.message}. ${startNode}`, { cause });
}

/**
 * Appends the reasons for which the key is stopped, unless the message has them.
 *
 * @param {string} message
 * @param {Effect} [effect]
 */
export function addReasons(message, effect) {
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
 */
function describeMismatch(message, { replaceable, advice }) {
  if (replaceable) message = message.split("; effect ")[0]; // the rest explains the protocol
  else if (["stop", "new_step", "retry"].includes(advice)) return `${message}; the key is stopped, and you must not use another for the same action`;
  return `${message}; pass the same arguments, and use another key only for a different action`;
}
