"use strict";

// Puts the ledger's advice and verdict into words. Only the ledger decides whether a retry or a new step is safe.

/** @typedef {import("../wire.js").Effect} Effect */
/** @typedef {import("../index.js").Advice} Advice */

const sameStep = "do not submit the action under another step";

/** @type {Record<Advice, string>} */
const meanings = {
  check_first: "the action may have happened, so check what happened first; a corrected request needs a new step and a new approval",
  ask_operator: `the action may have happened, or partly happened; ${sameStep} or perform it in any other way, and ask an operator to check the service's records`,
  accepted: `the service has accepted the job, which can still fail; ${sameStep}`,
  done: `the action has happened; ${sameStep}`,
  wait: `the effect has no outcome yet; ask again later, and ${sameStep}`,
  repeat: "the effect has not been sent; submit the same request under the same step again later",
  retry: "the action did not happen; to try again, submit the same request under the same step with retry set (in the queue, retry_of)",
  stop: `${sameStep}, and do not try another way`,
  new_step: "the action did not happen, or was undone; if you still need it, fix the cause, and keep the step if the effect is replaceable; otherwise submit it as a new step, but only after an operator has confirmed that no step has performed it",
};

/** @type {Record<string, string>} */
const prerequisites = {
  resume: "an operator has lifted the pause",
  policy: "the policy allows the request",
  room: "the task's budgets and limits have room",
  task: "the request names another open task",
  allow: "the owner has allowed the operation after the gap in the history",
  correction: "the payload has been corrected",
};

/**
 * Returns the ledger's advice, or `ask_operator` if this version does not define it.
 *
 * @param {Effect} effect
 * @returns {Advice}
 */
function adviceOf({ advice }) {
  return advice && Object.hasOwn(meanings, advice) ? advice : "ask_operator";
}

/**
 * Returns the advice for an effect, and words that also say why the reply may not describe the present.
 *
 * @param {Effect} effect
 * @returns {import("../index.js").Advised}
 */
function advise(effect) {
  const advice = adviceOf(effect);
  const refused = effect.state === "refused";
  let caveat = "";
  if (effect.undone && effect.returned) {
    caveat = "the service has reported that the action was returned; ";
  } else if (effect.undone) {
    caveat = "an operator has recorded that the action was undone; ";
  } else if (effect.contradicted?.length) {
    caveat = "later evidence contradicts the recorded result; ";
  } else if (effect.repeat && (refused || advice === "stop" || advice === "new_step")) {
    caveat = `this is the stored ${refused ? "refusal" : "result"} of the step, which a repeat returns even if the cause has gone; `;
  }
  if (effect.verdict?.superseded && effect.fate !== "superseded") caveat += "a correction has not been applied, so this is the state of the earlier request; ";
  return { advice, ...(effect.fate && { fate: effect.fate }), next: caveat + describe(advice, effect) };
}

/**
 * Returns a clause with the conditions of the producer's recommended remedy, or "".
 *
 * @param {Effect["verdict"]} verdict
 */
function describePrerequisites(verdict) {
  const after = verdict?.remedies?.find(({ verb }) => verb === "effect.submit")?.after ?? [];
  return after.length ? `, once ${after.map((name) => prerequisites[name] ?? name).join(" and ")}` : "";
}

/**
 * @param {Advice} advice
 * @param {Effect} effect
 */
function describe(advice, { effect_id, fate, verdict, replaceable, not_replaceable }) {
  if (advice === "wait" && fate === "unknown") return `the action may have happened, and the node is asking the service; ask again later, and ${sameStep}`;
  if (advice === "ask_operator" && fate !== "unknown" && not_replaceable) {
    return `the effect cannot be replaced, because ${not_replaceable}; ${sameStep}, and ask an operator to review it`;
  }
  const superseded = "a correction has stopped this request, so do not submit its payload again";
  if (fate === "superseded" && replaceable) return `${superseded}; to continue the step, submit the correction with replaces set to ${effect_id}`;
  if (fate === "superseded") return `${superseded}; ${sameStep}`;
  const once = describePrerequisites(verdict);
  if (replaceable && advice === "new_step") return `if you still need the action, fix the cause and submit it under the same step with replaces set to ${effect_id}${once}`;
  if (replaceable && advice === "retry") return `${meanings.retry}${once}; to correct the request instead, set replaces to ${effect_id}`;
  if (not_replaceable && advice === "new_step") {
    return `the effect cannot be replaced, because ${not_replaceable}; do not submit the action under another step until an operator has confirmed that no step has performed it`;
  }
  return not_replaceable ? `${meanings[advice]}; the effect cannot be replaced, because ${not_replaceable}` : meanings[advice];
}

module.exports = { advise, meanings };
