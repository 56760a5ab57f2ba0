"use strict";

const { now } = require("../clock.cjs");
const { Refusal } = require("../errors.cjs");
const { errorText } = require("../errortext.cjs");
const { Backoff, isUndecided, patience, replyTimeout } = require("./resend.cjs");
const { toStored } = require("./values.cjs");
const { warn } = require("./warnings.cjs");

/** @typedef {import("./once.cjs").Call} Call */
/** @typedef {import("../../wire.js").Effect} Effect */
/** @typedef {import("../../wire.js").FinishRequest} FinishRequest */
/** @typedef {{ result?: unknown, error?: string, ending?: FinishRequest["ending"] }} Details */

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
async function report(call, effect, outcome, details) {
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
async function finish(call, request, details) {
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
 * Sends `effect.finish` until the node has decided it, or for as long as `patience` allows.
 *
 * @param {Call} call
 * @param {FinishRequest} request
 */
async function resend({ link }, request) {
  const end = now() + patience;
  for (const backoff = new Backoff(); ; ) {
    try {
      return await link.call("effect.finish", request, { timeout: Math.min(replyTimeout, Math.max(500, end - now())) });
    } catch (error) {
      if (!canPass(error) || now() >= end) throw error;
      await backoff.pause(end);
    }
  }
}

/**
 * Returns the details that store a value, or warns that it cannot be stored.
 *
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

/** @param {any} error */
function canPass(error) {
  return isUndecided(error) || passingCodes.has(error.code);
}

/**
 * @param {Effect} effect
 * @param {string} outcome
 */
function settleCommand(effect, outcome) {
  return `effectd settle ${effect.effect_id} --outcome ${outcome} --source TEXT --reference TEXT`;
}

module.exports = { finish, report, resend, resultMember, settleCommand };
