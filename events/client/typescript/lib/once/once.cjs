"use strict";

// Runs a caller's function at most once for each key.
//
// Invariants:
//
//  O1  The function runs only after a grant for this call's own secret, and at most once.
//  O2  Invalid arguments throw before any request. The payload is copied before the first await.
//  O3  Every grant is reported. If the function has not started, the outcome is no_effect.
//  O4  Once the function has started, the call ends as the function does. An abort or a failure to
//      report never hides its value or its error. Only a lazy value or a failed response is
//      turned into an error, and only `NotConnected` wraps one.
//  O5  An error proves that nothing was done only for the innermost call, and only if no nested
//      call was performed or is still under way.
//  O6  A value is stored only if it would come back equal. Neither it nor an error's text can cost
//      the report its outcome.
//  O7  A call runs `check` at most once. It then runs the function only if the node has accepted
//      `NotFound`, and has granted a new attempt.
//  O8  Without a call in progress, nothing keeps the process alive.
//  O9  A listed failure to connect frees no key after an observed send. `NotConnected` also requires
//      that the failed try was observed. With that listing, no other listed error frees a key after
//      a second request that the service may have accepted.
//  O10 Evidence overrules the function: a returned response that is not 2xx is no success, nor is a
//      return before the action's response, and no error frees a key while an observed request may
//      have acted.

const { AlreadyDone, asTryLater, InProgress, NotConnected, OutcomeUnknown, Refusal } = require("../errors.cjs");
const { errorText, reportedText } = require("../errortext.cjs");
const { readArguments } = require("./arguments.cjs");
const { Begin, isDone } = require("./begin.cjs");
const { tellEnclosingCommands } = require("./command.cjs");
const { report, resultMember, settleCommand } = require("./finish.cjs");
const { openLink } = require("./link.cjs");
const { describeStatus, hasRunningRequest, proofOf } = require("./outcome.cjs");
const { findFailure } = require("./returned.cjs");
const { Scope } = require("./scope.cjs");
const { sendSigns } = require("./signs.cjs");
const { resolveUnknown, suggestNotConnected, unknownError } = require("./unknown.cjs");
const { fromStored, isLazy } = require("./values.cjs");
const { rememberFunction, warn, warnOfSharedName } = require("./warnings.cjs");
const { unwatched, Watch } = require("./watch.cjs");

/** @typedef {import("../../wire.js").Effect} Effect */
/** @typedef {ReturnType<typeof readArguments> & { link: import("./link.cjs").Link, scope: Scope, watch: Watch }} Call */

/**
 * @param {string} name
 * @param {import("../../index.js").Key} key
 * @param {object} payload
 * @param {(attempt: import("../../index.js").Attempt) => unknown} fn
 * @param {import("../../index.js").OnceOptions<unknown>} [options]
 */
async function once(name, key, payload, fn, options = {}) {
  const given = readArguments(name, key, payload, fn, options);
  const scope = new Scope(given.label);
  let link;
  try {
    if (scope.isRecursive) throw new InProgress(`${given.label} was called from inside its own call, so it cannot wait for the result`);
    options.signal?.throwIfAborted();
    link = openLink(options.connect);
    return await run({ ...given, link: unwatched(link), scope, watch: new Watch() });
  } catch (error) {
    scope.markEscaped(error);
    throw error;
  } finally {
    scope.end();
    link?.release?.();
  }
}

/**
 * @param {Call} call
 * @param {boolean} [hasChecked]
 * @returns {Promise<unknown>}
 */
async function run(call, hasChecked = false) {
  const begin = new Begin(call);
  const effect = await begin.run();
  if (effect.granted) return perform(call, effect, begin.elapsed);
  if (isDone(effect)) return storedValue(call, effect);
  const found = await resolveUnknown(call, effect, hasChecked);
  if (!found) return run({ ...call, link: { ...call.link, isExpected: true } }, true);
  return call.options.discardResult ? undefined : found.value;
}

/**
 * @param {Call} call
 * @param {Effect} effect
 */
function storedValue(call, effect) {
  warnOfSharedName(call);
  if (call.options.discardResult) return undefined;
  if (effect.result !== undefined) return fromStored(effect.result);
  const why = "Values expire after 30 days. Otherwise an operator or a webhook may have settled it, another producer may have run it, or the value could not be stored";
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
    if (hasExpired(effect, elapsed)) throw asTryLater(new Refusal({ code: "expired", message: `${call.label}: the operation's timeout passed before the function could start; call again with the same key` }));
  } catch (error) {
    await report(call, effect, "no_effect", { error: reportedText(error) });
    throw error;
  }
  let value;
  call.scope.isPerformed = true;
  rememberFunction(call);
  tellEnclosingCommands();
  const stopSigns = sendSigns(call, effect);
  try {
    value = await call.watch.run(() => call.scope.run(call.fn, effect)).finally(stopSigns);
  } catch (error) {
    const { outcome, isNotConnected, couldList, doubt } = proofOf(error, call);
    call.scope.isPerformed = outcome === "unknown";
    call.scope.isAbandoned = call.scope.isPerformed && wasInterrupted(call, error);
    if (doubt) warn(`${call.label} failed with an error that would free its key, but its outcome is unknown, because ${doubt}`);
    if (couldList) suggestNotConnected(call, effect);
    await reportError(call, effect, { outcome, doubt }, error);
    if (isNotConnected) throw new NotConnected(`${call.label} could not connect, so nothing was done; call again later with the same key (${errorText(error)})`, { cause: error });
    throw error;
  }
  if (isLazy(value)) {
    const error = unknownError(call, effect, "the function returned an iterator, a function or promises, which it must run or await itself");
    call.scope.isAbandoned = true;
    await reportError(call, effect, { outcome: "unknown" }, error);
    throw error;
  }
  const failure = findFailure(value, call.watch);
  if (failure) throw await reportFailure(call, effect, failure);
  await report(call, effect, "succeeded", resultMember(call, value));
  return call.options.discardResult ? undefined : value;
}

/**
 * Reports a function that has returned although it failed, and returns the call's error (invariant O10).
 *
 * @param {Call} call
 * @param {Effect} effect
 * @param {import("./returned.cjs").Failure} failure
 */
async function reportFailure(call, effect, { description, response, status, isRunning }) {
  const reported = Object.assign(new OutcomeUnknown(`the function ${description}`), { status });
  call.scope.isAbandoned = isRunning || wasInterrupted(call, undefined);
  await reportError(call, effect, { outcome: "unknown" }, reported);
  const remedy = `An operator can check the service's records, and then run: ${settleCommand(effect, "OUTCOME")}`;
  const error = new OutcomeUnknown(`${call.label} may have been performed: ${reported.message}; do not use another key. ${remedy}`, effect);
  return Object.defineProperty(error, "response", { value: response }); // not enumerable, because it can hold credentials
}

/**
 * @param {Call} call
 * @param {unknown} error
 */
function wasInterrupted({ options, scope, watch }, error) {
  return Boolean(options.signal?.aborted) || scope.hasUnfinishedWork || hasRunningRequest(error, watch);
}

/**
 * @param {Call} call
 * @param {Effect} grant
 * @param {import("./outcome.cjs").Proof} proof
 * @param {unknown} error
 */
function reportError(call, grant, { outcome, doubt }, error) {
  const ending = call.scope.isAbandoned ? "abandoned" : "complete";
  const text = reportedText(error, call.watch.hasSent, describeStatus(error, call.watch)) + (doubt ? `; the outcome is unknown, because ${doubt}` : "");
  return report(call, grant, outcome, { error: text, ...(outcome === "unknown" && { ending }) });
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

module.exports = { once };
