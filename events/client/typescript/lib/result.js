/** @typedef {import("../index.js").Result} Result */

/** The codes of refusals whose reason has another name. */
const codes = { approval_denied: "policy_denied", withdrawn: "revoked" };

/** Refusals without an effect, after which the same ids lead nowhere. */
const used = new Set(["binding_mismatch", "unknown_run", "run_cancelled", "run_finished"]);

/** What is refused before the ledger looks for the effect: it says nothing about a request whose answer was lost. */
export const unseeing = new Set(["forbidden", "quota_exceeded", "capacity_exhausted", "not_dispatching", "clock_untrusted", "ledger_untrusted"]);

const next = {
  later: "ask again later, with the same ids",
  correct: "correct what the message says, and ask again with the same ids",
  anew: "it was never sent: if it is still wanted, ask for it as a new step",
  retry: "it was not sent; to try again, submit the same request under the same step with retry",
  look: "see first what became of the effects of this run; only what is new gets new ids",
};

/**
 * What the state of an effect means for the program that asked for it.
 *
 * @param {import("../wire.js").Effect} effect
 * @returns {Result}
 */
export function resultOf(effect) {
  switch (effect.state) {
    case "settled":
      return {
        kind: "settled",
        outcome: /** @type {import("../wire.js").Outcome} */ (effect.outcome),
        means: effect.means,
        reason: effect.reason,
        providerRef: effect.provider_ref,
        cost: effect.cost ?? {},
        ...(effect.result !== undefined && { result: effect.result }),
        ...(effect.retryable && { retryable: true }),
        effect,
      };
    case "unknown":
      return { kind: "unknown", reason: effect.unknown?.reason ?? "", effect };
    case "refused": {
      const reason = effect.reason ?? "illegal_transition"; // of one that is long over it is not kept
      const code = codes[/** @type {keyof typeof codes} */ (reason)] ?? reason;
      return refusedBy({ code: /** @type {import("../wire.js").Code} */ (code), message: "it ended before it was sent", effect });
    }
    case "prepared":
      return { kind: "waiting", approvers: effect.permit?.approvers ?? [], until: effect.expires_at, effect };
    case "permitted":
      if (effect.admit_error) return refusedBy({ ...effect.admit_error, effect });
  }
  return { kind: "underway", effect };
}

/**
 * What a refusal means.
 *
 * @param {import("../wire.js").Error} error
 * @returns {import("../index.js").Refused}
 */
export function refusedBy({ code, message, field, effect }) {
  /** @param {boolean} again @param {string} next */
  const refused = (again, next) => /** @type {const} */ ({ kind: "refused", code, message, field, again, next, effect });
  switch (effect?.state) {
    case undefined:
      if (used.has(code)) return refused(false, next.look);
      return refused(true, unseeing.has(code) ? next.later : next.correct);
    case "prepared":
    case "permitted":
      return refused(true, next.later);
    case "refused":
      return effect.retryable && code === "expired" ? refused(true, next.retry) : refused(false, next.anew);
  }
  return refused(false, next.look);
}
