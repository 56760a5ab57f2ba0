"use strict";

// Recognizes a reply that is about another request.

const strayReply = "the reply is about another request; check any proxy";
const jetStreamReply = "the reply is not from the ledger; run effectd doctor";

/** The keys whose step has a "#" appended, because they could be taken for an attempt of another key. */
const likeAttempt = /#([2-9]|[1-9][0-9]|100)#*$/;

/**
 * Reports whether an effect contradicts the names in its request.
 *
 * @param {string} verb
 * @param {{ effect_id?: string, run_id?: string, causal_id?: string, operation?: string, key?: string }} request
 * @param {Partial<import("../wire.js").Effect> | undefined} effect
 */
function isStray(verb, { effect_id, run_id, causal_id, operation, key = "" }, effect) {
  if (!effect?.effect_id || !effect.state) return false;
  if (verb === "effect.begin") return isOfOtherStep(effect, `once:${operation}`, likeAttempt.test(key) ? `${key}#` : key);
  if (!effect_id) return isOfOtherStep(effect, run_id, causal_id);
  const mayBeLaterAttempt = effect.retry_number && verb !== "effect.finish";
  return effect.effect_id !== effect_id && !mayBeLaterAttempt;
}

/**
 * @param {Partial<import("../wire.js").Effect>} effect
 * @param {string} [run]
 * @param {string} [name] of a step, or of one of its attempts
 */
function isOfOtherStep({ run_id, causal_id, retry_number }, run, name) {
  if (!causal_id || !name) return false;
  const isLaterAttempt = retry_number && [name, name.replace(/#\d+$/, "")].includes(causal_id.replace(/#\d+$/, ""));
  return run_id !== run || (causal_id !== name && !isLaterAttempt);
}

/**
 * Reports whether a message that is no refusal is a stored message, an acknowledgement or a reply of the JetStream API.
 *
 * @param {import("@nats-io/transport-node").Msg} message
 * @param {any} body
 */
function isFromJetStream({ headers, reply }, body) {
  return Boolean(headers?.has("Nats-Stream") || reply?.startsWith("$JS.ACK.") || Object.keys(body)[0] === "stream" || body.error?.code > 0 || body.type?.startsWith("io.nats."));
}

/**
 * Returns the answer, or counts it as lost if it is about another request.
 *
 * @param {string} verb
 * @param {object} request
 * @param {import("./connection.cjs").Answer} answer
 * @returns {import("./connection.cjs").Answer}
 */
function unlessStray(verb, request, answer) {
  const effect = "refusal" in answer ? answer.refusal.effect : Reflect.get(answer, "reply");
  return isStray(verb, request, effect) ? { lost: new Error(strayReply) } : answer;
}

module.exports = { isFromJetStream, isStray, jetStreamReply, strayReply, unlessStray };
