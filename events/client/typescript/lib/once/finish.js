import { Refusal } from "../errors.js";
import { errorText } from "../errortext.js";
import { Backoff, isUndecided, patience, replyTimeout } from "./resend.js";

/** @typedef {import("./once.js").Call} Call */
/** @typedef {import("../../wire.js").Effect} Effect */
/** @typedef {import("../../wire.js").FinishRequest} FinishRequest */
/** @typedef {{ result?: unknown, error?: string }} Details */

/** The refusals that a report's details cannot have caused. */
const finalCodes = new Set(["forbidden", "illegal_transition", "unknown_effect"]);

/** The refusals that can pass while a report is resent. */
const passingCodes = new Set(["quota_exceeded", "capacity_exhausted", "clock_untrusted"]);

/** An operator's `failed` would charge the maximum cost. @type {Record<string, string>} */
const settledAs = { unknown: "OUTCOME", failed: "no_effect" };

/**
 * Reports the outcome of a granted attempt. It warns instead of throwing (invariant O4).
 *
 * @param {Call} call
 * @param {Effect} effect
 * @param {FinishRequest["outcome"]} outcome
 * @param {Details} details
 */
export async function report(call, effect, outcome, details) {
  const { effect_id } = effect;
  try {
    const reply = await finish(call, { effect_id, claim: call.request.claim, outcome }, details);
    if (reply.contradicted?.length) warn(`${call.label} ended as ${outcome}, and its recorded outcome is contradicted; ask an operator to look at: effectd get ${effect_id}`);
  } catch (error) {
    const command = settleCommand(effect, settledAs[outcome] ?? outcome);
    warn(`${call.label} ended as ${outcome}, but the node did not confirm the report (${errorText(error)}). If the effect becomes unknown, an operator can run: ${command}`);
  }
}

/**
 * Sends `effect.finish`, and leaves out the details if the node refuses them (invariant O6).
 *
 * @param {Call} call
 * @param {FinishRequest} request
 * @param {Details} details
 */
export async function finish(call, request, details) {
  try {
    return await resend(call, { ...request, ...details });
  } catch (error) {
    if (!(error instanceof Refusal) || canPass(error) || finalCodes.has(error.code)) throw error;
    const reply = await resend(call, request);
    if ("result" in details) warn(`${call.label} succeeded, but the node refused its value, so a repeat throws AlreadyDone (${error.message})`);
    return reply;
  }
}

/**
 * @param {Call} call
 * @param {FinishRequest} request
 */
async function resend({ link }, request) {
  const end = performance.now() + patience;
  for (const backoff = new Backoff(); ; ) {
    try {
      return await link.call("effect.finish", request, { timeout: Math.min(replyTimeout, Math.max(500, end - performance.now())) });
    } catch (error) {
      if (!canPass(error) || performance.now() >= end) throw error;
      await backoff.pause(end);
    }
  }
}

/** @param {any} error */
function canPass(error) {
  return isUndecided(error) || passingCodes.has(error.code);
}

/**
 * @param {Effect} effect
 * @param {string} outcome
 */
export function settleCommand(effect, outcome) {
  return `effectd settle ${effect.effect_id} --outcome ${outcome} --source TEXT --reference TEXT`;
}

/** @param {string} message */
export function warn(message) {
  process.emitWarning(message, "EffectdWarning");
}
