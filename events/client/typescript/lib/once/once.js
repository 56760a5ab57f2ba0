// Runs a caller's function at most once for each key.
//
// Invariants:
//
//  O1  The function runs only after a grant for this call's own secret, and at most once.
//  O2  Invalid arguments throw before any request. The payload is copied before the first await.
//  O3  Every grant is reported. If the function has not started, the outcome is no_effect.
//  O4  Once the function has started, the call ends as the function does. An abort or a failure to
//      report never hides its value or its error. Only a lazy value is turned into an error.
//  O5  An error proves that nothing was done only for the innermost call, and only if no nested
//      call was performed or is still under way.
//  O6  A value is stored only if it would come back equal. Neither it nor an error's text can cost
//      the report its outcome.
//  O7  A call that has run `check` never runs the function.
//  O8  Without a call in progress, nothing keeps the process alive.

import { AlreadyDone, InProgress, InvalidRequest, OutcomeUnknown, Refusal } from "../errors.js";
import { errorText } from "../errortext.js";
import { readArguments } from "./arguments.js";
import { addReasons, Begin } from "./begin.js";
import { finish, report, settleCommand, warn } from "./finish.js";
import { openLink } from "./link.js";
import { outcomeOf } from "./outcome.js";
import { Scope } from "./scope.js";
import { fromStored, isLazy, toStored } from "./values.js";

/** @typedef {import("../../wire.js").Effect} Effect */
/** @typedef {ReturnType<typeof readArguments> & { link: import("./link.js").Link, scope: Scope }} Call */

/** The value that `check` has found at the service. */
export class Found {
  /** @param {unknown} value */
  constructor(value) {
    this.value = value;
  }
}

/**
 * @param {string} name
 * @param {import("../../index.js").Key} key
 * @param {object} payload
 * @param {(attempt: import("../../index.js").Attempt) => unknown} fn
 * @param {import("../../index.js").OnceOptions<unknown>} [options]
 */
export async function once(name, key, payload, fn, options = {}) {
  const given = readArguments(name, key, payload, fn, options);
  const scope = new Scope(given.label);
  let link;
  try {
    if (scope.isRecursive) throw new InProgress(`${given.label} was called from inside its own call, so it cannot wait for the result`);
    options.signal?.throwIfAborted();
    link = await openLink(options.connect);
    return await run({ ...given, link, scope });
  } catch (error) {
    scope.markEscaped(error);
    throw error;
  } finally {
    scope.end();
    link?.release();
  }
}

/** @param {Call} call */
async function run(call) {
  const begin = new Begin(call);
  const effect = await begin.run();
  if (effect.granted) return perform(call, effect, begin.elapsed);
  if (effect.advice !== "done" && effect.advice !== "accepted") return resolveUnknown(call, effect);
  if (call.options.discardResult) return undefined;
  if (effect.result !== undefined) return fromStored(effect.result);
  const why = "An operator or a webhook may have settled it, another producer may have run it, or the value was too large or otherwise not kept";
  throw new AlreadyDone(`${call.label} has already been done (effect ${effect.effect_id}), so do not use another key, but no value is available. ${why}. If you need no value, set discardResult`, effect);
}

/**
 * @param {Call} call
 * @param {Effect} effect
 * @param {number} elapsed an upper bound on the age of the claim, in milliseconds
 */
async function perform(call, effect, elapsed) {
  try {
    call.options.signal?.throwIfAborted();
    if (hasExpired(effect, elapsed)) throw new Refusal({ code: "expired", message: `${call.label}: the operation's timeout passed before the function could start; call again with the same key` });
  } catch (error) {
    await report(call, effect, "no_effect", { error: errorText(error) });
    throw error;
  }
  let value;
  call.scope.isPerformed = true;
  try {
    value = await call.scope.run(call.fn, attemptOf(effect));
  } catch (error) {
    const outcome = call.scope.canProveNothingDone(error) ? outcomeOf(error, call.options.nothingDone) : "unknown";
    call.scope.isPerformed = outcome === "unknown";
    await report(call, effect, outcome, { error: errorText(error) });
    throw error;
  }
  if (isLazy(value)) {
    const error = unknownError(call, effect, "the function returned an iterator, a function or promises, which it must run or await itself");
    await report(call, effect, "unknown", { error: errorText(error) });
    throw error;
  }
  await report(call, effect, "succeeded", resultMember(call, value));
  return call.options.discardResult ? undefined : value;
}

/**
 * Both clocks must agree, because this machine's wall clock may be ahead of the node's.
 *
 * @param {Effect} effect
 * @param {number} elapsed
 */
function hasExpired({ deadline = "", sent_at = "" }, elapsed) {
  const end = Date.parse(deadline);
  return Date.now() >= end && elapsed >= end - Date.parse(sent_at);
}

/**
 * @param {Call} call
 * @param {Effect} effect
 */
async function resolveUnknown(call, effect) {
  const { check, discardResult, signal } = call.options;
  if (effect.state !== "unknown") {
    throw new OutcomeUnknown(`${call.label} ${addReasons("is in doubt, and may have been performed", effect)}; do not use another key. Ask an operator to look at: effectd get ${effect.effect_id}`, effect);
  }
  if (!check) throw unknownError(call, effect, "an earlier call did not prove its outcome");
  signal?.throwIfAborted();
  let found;
  try {
    found = await call.scope.run(check, attemptOf(effect));
    if (found && !(found instanceof Found)) throw new InvalidRequest("check", "must return new Found(value), or nothing");
    if (found && isLazy(found.value)) throw new InvalidRequest("check", "must await the value before it returns Found");
  } catch (cause) {
    throw unknownError(call, effect, `check failed (${errorText(cause)})`, { cause });
  }
  if (!found) throw unknownError(call, effect, "check did not find the action, which proves nothing");
  try {
    await finish(call, { effect_id: effect.effect_id, found: true, outcome: "succeeded" }, resultMember(call, found.value));
  } catch (cause) {
    throw unknownError(call, effect, `check found the action, but the node did not confirm the report (${errorText(cause)})`, { cause });
  }
  return discardResult ? undefined : found.value;
}

/**
 * @param {Call} call
 * @param {unknown} value
 */
function resultMember(call, value) {
  if (call.options.discardResult) return {};
  try {
    return { result: toStored(value) };
  } catch (error) {
    warn(`${call.label} succeeded, but its value is not stored, so a repeat throws AlreadyDone (${errorText(error)}); return plain JSON, such as an ID`);
    return {};
  }
}

/**
 * @param {Call} call
 * @param {Effect} effect
 * @param {string} why
 * @param {ErrorOptions} [options]
 */
function unknownError(call, effect, why, options) {
  const next = `An operator can check the service's records, and then run: ${settleCommand(effect, "OUTCOME")}`;
  return new OutcomeUnknown(`${call.label} may have been performed: ${why}; do not use another key. ${next}`, effect, options);
}

/**
 * @param {Effect} effect
 * @returns {import("../../index.js").Attempt}
 */
function attemptOf(effect) {
  return {
    effect,
    get idempotencyKey() {
      // A search for an empty key could find some other action.
      if (!effect.idempotency_key) throw new Error("the idempotency key of another producer's attempt is not available");
      return effect.idempotency_key;
    },
  };
}
