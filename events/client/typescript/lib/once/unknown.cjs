"use strict";

// Resolves an attempt whose outcome is unknown, with the caller's `check`.

const { asTryLater, InvalidRequest, NotConnected, OutcomeUnknown, TryLater } = require("../errors.cjs");
const { errorText } = require("../errortext.cjs");
const { Found, NotFound } = require("./answers.cjs");
const { addReasons, describeRunning } = require("./begin.cjs");
const { finish, resend, resultMember, settleCommand } = require("./finish.cjs");
const { findFailure } = require("./returned.cjs");
const { isLazy } = require("./values.cjs");
const { warn } = require("./warnings.cjs");

/** @typedef {import("../../wire.js").Effect} Effect */
/** @typedef {import("./once.cjs").Call} Call */

const notConnectedHint = "After a failure to connect, nothingDone: [NotConnected] can free the keys of future calls. " +
  "By listing `NotConnected`, you state that the function makes one request. Load data before it, and notify after it";

/** The IDs of the latest unknown effects that failed to connect. A producer cannot read that in the ledger. @type {string[]} */
const unconnected = [];
const maxUnconnected = 1000;

/**
 * Suggests `NotConnected`, unless it is listed, now and when this process repeats the call.
 *
 * @param {Call} call
 * @param {Effect} effect
 */
function suggestNotConnected({ label, options }, { effect_id }) {
  if (unconnected.push(effect_id) > maxUnconnected) unconnected.shift();
  if (!options.nothingDone?.includes(NotConnected)) warn(`${label} failed, and its outcome is unknown. ${notConnectedHint}`);
}

/**
 * Returns the value that `check` has found, or nothing if the node has accepted `NotFound` and the call should begin
 * again. Otherwise it throws `OutcomeUnknown`.
 *
 * @param {Call} call
 * @param {Effect} effect the reply that precedes the check
 * @param {boolean} hasChecked
 */
async function resolveUnknown(call, effect, hasChecked) {
  const { check, signal } = call.options;
  if (effect.state !== "unknown") {
    throw new OutcomeUnknown(`${call.label} ${addReasons("is in doubt, and may have been performed", effect)}; do not use another key. Ask an operator to look at: effectd get ${effect.effect_id}`, effect);
  }
  if (!check) throw unknownError(call, effect, "an earlier call did not prove its outcome");
  if (hasChecked) throw asTryLater(new OutcomeUnknown(`${call.label} may have been performed by another call since the check; call again later with the same key`, effect));
  signal?.throwIfAborted();
  let answer;
  try {
    answer = checkAnswer(await call.scope.run(check, effect));
  } catch (cause) {
    const why = cause === NotFound ? "it must return NotFound, not throw it" : errorText(cause);
    throw unknownError(call, effect, `check failed (${why})`, { cause });
  }
  if (!answer) throw unknownError(call, effect, "check returned nothing, which proves nothing");
  if (!(answer instanceof Found)) return reportNotFound(call, effect);
  try {
    await finish(call, { effect_id: effect.effect_id, found: true, outcome: "succeeded" }, resultMember(call, answer.value));
  } catch (cause) {
    throw unconfirmedError(call, effect, "check found the action", cause);
  }
  return answer;
}

/** @param {unknown} answer */
function checkAnswer(answer) {
  if (!answer || answer === NotFound) return answer;
  if (!(answer instanceof Found) || answer.value === NotFound) throw new InvalidRequest("check", "must return new Found(value), NotFound, or nothing");
  if (isLazy(answer.value)) throw new InvalidRequest("check", "must await the value before it returns Found");
  const failure = findFailure(answer.value);
  if (failure) throw new InvalidRequest("check", `${failure.description}, which proves nothing`);
  return answer;
}

/**
 * @param {Call} call
 * @param {Effect} effect
 * @returns {Promise<undefined>}
 */
async function reportNotFound(call, effect) {
  const { effect_id, check } = effect;
  const why = "check returned NotFound, which does not count";
  if (!check) throw unknownError(call, effect, `${why} because the node is too old to accept it; upgrade it to 0.10.0 or later`);
  if (check.wait_ms) {
    const next = `call again with the same key in ${Math.ceil(check.wait_ms / 1000)} s`;
    throw asTryLater(new OutcomeUnknown(`${call.label} may have been performed: ${why} yet, because ${check.obstacle}; ${next}, and do not use another key`, effect));
  }
  if (check.obstacle) throw unknownError(call, effect, `${why} because ${check.obstacle}`);
  try {
    await resend(call, { effect_id, not_found_at: check.at, outcome: "no_effect" });
  } catch (cause) {
    throw unconfirmedError(call, effect, "check returned NotFound", cause);
  }
}

/**
 * @param {Call} call
 * @param {Effect} effect
 * @param {string} finding
 * @param {unknown} cause
 */
function unconfirmedError(call, effect, finding, cause) {
  const why = `${finding}, but the node did not confirm the report (${errorText(cause)})`;
  if (!(cause instanceof TryLater)) return unknownError(call, effect, why, { cause });
  return asTryLater(new OutcomeUnknown(`${call.label} may have been performed: ${why}; call again later with the same key`, effect, { cause }));
}

/**
 * @param {Call} call
 * @param {Effect} effect
 * @param {string} why
 * @param {ErrorOptions} [options]
 */
function unknownError(call, effect, why, options) {
  const sentences = [`${call.label} may have been performed: ${why}; do not use another key`];
  if (effect.may_be_running) sentences.push(describeRunning(effect));
  if (unconnected.includes(effect.effect_id) && !call.options.nothingDone?.includes(NotConnected)) sentences.push(notConnectedHint);
  sentences.push(`An operator can check the service's records, and then run: ${settleCommand(effect, "OUTCOME")}`);
  return new OutcomeUnknown(sentences.join(". "), effect, options);
}

module.exports = { resolveUnknown, suggestNotConnected, unknownError };
