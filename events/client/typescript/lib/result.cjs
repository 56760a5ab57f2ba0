"use strict";

const { advise, meanings } = require("./advice.cjs");

/** @typedef {import("../index.js").Result} Result */

/** Maps a refusal reason to its error code, for the cases where the two names differ. */
const codes = { approval_denied: "policy_denied", withdrawn: "revoked", superseded: "revoked", reissued: "revoked", contradicted: "revoked", business_key_outdated: "operation_retired" };

/** The error codes after which the caller cannot reuse the same run and step, even though no effect was created. */
const used = new Set(["binding_mismatch", "unknown_run", "run_cancelled", "run_finished"]);

/**
 * The error codes with which the ledger can refuse a request before it has looked up the step. Such
 * a refusal does not reveal whether an earlier request for the same step took effect.
 */
const beforeLookup = new Set(["forbidden", "quota_exceeded", "capacity_exhausted", "not_dispatching", "clock_untrusted", "ledger_untrusted"]);

/** The advice for an action that has happened, or may have. */
const afterAction = new Set(["done", "accepted", "ask_operator", "check_first"]);

const next = {
  later: "retry the same step later",
  undecided: "retry the same step later. An earlier request for this step may still have taken effect",
  paused: "this request was not sent; repeat it under the same step after an operator has lifted the pause",
  correct: "fix the problem described in the error message and retry the same step",
  unmet:
    "the request does not meet a condition that the operation's owner has set; if the payload is wrong, correct it and retry the same step. Do not perform the action in another way",
  mismatch:
    "the step's newest queued request was denied, because the step already has the effect of a different request; check that effect, and use a new step only for a different action",
  notReplaced: "the open attempt was not replaced, and can still be sent; withdraw it, or fix the cause and repeat the replacement",
  foreign: "replaces must name an attempt of the same run and step; look up the step, and do not submit the action under another step",
  superseded: "this payload has been superseded, so do not submit it again; check the step's latest attempt, and do not submit the action under another step",
  tooLate: "the correction came too late, and was not applied; for the step's earlier request, ",
  stopped: "a correction has stopped the step's request, and this request was not applied; see the error message, and do not submit the action under another step",
  replace: "the step has a different request; if this one corrects it, submit it under the same step with replaces set to ",
  look: "check the outcomes of this run's effects first, and use another run or step only for actions that have not been submitted before",
};

/**
 * Returns the result for the current state of an effect.
 *
 * @param {import("../wire.js").Effect} effect
 * @returns {Result}
 */
function resultOf(effect) {
  const advised = advise(effect);
  switch (effect.state) {
    case "settled":
      return {
        kind: "settled",
        outcome: /** @type {import("../wire.js").Outcome} */ (effect.outcome),
        means: effect.means,
        reason: effect.reason,
        providerRef: effect.provider_ref,
        cost: effect.cost ?? {},
        charged: effect.charged ?? {},
        contradicted: effect.contradicted ?? [],
        corrections: effect.corrections ?? [],
        ...advised,
        ...(effect.result !== undefined && { result: effect.result }),
        ...(effect.returned && { returned: effect.returned }),
        ...(effect.retryable && { retryable: true }),
        effect,
      };
    case "unknown":
      return { kind: "unknown", reason: effect.unknown?.reason ?? "", ...advised, effect };
    case "refused": {
      const reason = effect.reason ?? "illegal_transition"; // the reason is not available once the effect's record has been collected
      const code = codes[/** @type {keyof typeof codes} */ (reason)] ?? reason;
      const reserved =
        reason === "duplicate_effect" &&
        effect.key_reserved &&
        `a revoked step holds the business key; if its work was not done by hand, an operator can free the key (effectd revoke ${effect.reserved_by ?? "REVOKED_EFFECT"} --release-key)`;
      const why = [effect.reason, effect.refusal?.reason, reserved].map((part) => (part ? `: ${part}` : "")).join("");
      return refusedBy({ code: /** @type {import("../wire.js").Code} */ (code), message: `the effect was refused before it was sent${why}`, effect });
    }
    case "prepared":
      return { kind: "waiting", approvers: effect.permit?.approvers ?? [], until: effect.expires_at, ...advised, effect };
    case "permitted":
      if (effect.admit_error) return refusedBy({ ...effect.admit_error, effect });
  }
  return { kind: "underway", ...advised, effect };
}

/**
 * Converts a refusal into a result that includes advice on what to do next.
 *
 * @param {import("../wire.js").Error} error
 * @returns {import("../index.js").Refused}
 */
function refusedBy({ code, message, field, limit, retry_after_ms, effect, request, mismatch, not_replaced }) {
  const replacement = { ...(mismatch && { mismatch }), ...(not_replaced && { notReplaced: not_replaced }) };
  const exceeded = { ...(limit && { limit }), ...(retry_after_ms && { retryAfterMs: retry_after_ms }) };
  /** @param {boolean} again @param {string} words */
  const refused = (again, words) => {
    const next = request && again ? `${words}. Never use a new step for this action` : words;
    return /** @type {const} */ ({ kind: "refused", code, message, field, again, next, ...exceeded, ...replacement, ...(request && { request }), effect });
  };
  if (request?.advice) return { ...refused(false, meanings.ask_operator), advice: "ask_operator" };
  if (request?.code === "binding_mismatch") return refused(false, next.mismatch);
  // After a binding mismatch or a denial, the effect and its advice belong to a different request.
  if (!effect || code === "binding_mismatch" || request) {
    const cause = request?.code ?? code;
    if (not_replaced) return refused(!used.has(cause), next.notReplaced);
    if (code === "binding_mismatch" && field === "replaces") return refused(false, next.foreign);
    if (mismatch?.superseded) return refused(false, next.superseded);
    if (mismatch?.stopped && afterAction.has(mismatch.advice)) return refused(false, next.tooLate + meanings[mismatch.advice]);
    if (mismatch?.replaceable && !mismatch.members?.includes("operation")) return refused(false, next.replace + mismatch.latest_attempt);
    if (mismatch?.stopped) return refused(false, next.stopped);
    if (cause === "paused") return refused(true, next.paused);
    if (cause === "condition_unmet") return refused(true, next.unmet);
    if (used.has(cause)) return refused(false, next.look);
    return refused(true, beforeLookup.has(cause) ? next.undecided : next.correct);
  }
  const { next: words, ...advised } = advise(effect);
  const { advice } = advised;
  const unadmitted = (advice === "wait" || advice === "repeat") && (effect.state === "prepared" || effect.state === "permitted");
  return { ...refused(unadmitted || advice === "retry", unadmitted ? next.later : words), ...advised };
}

module.exports = { beforeLookup, refusedBy, resultOf };
