"use strict";

const { InvalidRequest } = require("./errors.cjs");
const { encode } = require("./json.cjs");

/** Maps each request property to its JSON name in the API. */
const names = {
  task: "task_id",
  operation: "operation",
  payload: "payload",
  run: "run_id",
  step: "causal_id",
  version: "version",
  maxCost: "max_cost",
  require: "require",
  precondition: "precondition",
  expiresAt: "expires_at",
  subject: "subject",
  service: "service",
  session: "session",
  process: "process",
  hostBinding: "host_binding",
  retry: "retry",
  replaces: "replaces",
};

/**
 * Encodes a request once, so that exactly the same bytes are used whenever it is resent.
 *
 * @param {import("../index.js").Request} request
 * @returns {string}
 */
function encodeRequest(request) {
  const members = [];
  for (const [member, value] of Object.entries(request)) {
    if (!Object.hasOwn(names, member)) throw new InvalidRequest(member, `unknown request member; valid members are ${Object.keys(names).join(", ")}`);
    if (value === undefined || (member === "retry" && value === false)) continue;
    const text = encode(member, value);
    members.push(`${JSON.stringify(names[/** @type {keyof typeof names} */ (member)])}:${value instanceof Date ? trimFraction(text) : text}`);
  }
  for (const member of /** @type {const} */ (["task", "run", "step", "operation", "payload"])) {
    if (request[member] === undefined) throw new InvalidRequest(member, "is required");
  }
  return `{${members.join(",")}}`;
}

/**
 * Formats a time in the same way as the other clients, because a retry must send the same string no
 * matter which client it comes from.
 *
 * @param {string} time such as "2026-03-01T10:00:00.000Z", in quotes
 */
function trimFraction(time) {
  return time.replace(/\.?0*Z"$/, 'Z"');
}

/**
 * Encodes the IDs that identify a step.
 *
 * @param {import("../index.js").Step} step
 */
function encodeStep({ run, step }) {
  return encode("step", { run_id: run, causal_id: step });
}

/**
 * Appends members to an encoded JSON object.
 *
 * @param {string} body
 * @param {Record<string, string | number>} more
 */
function extend(body, more) {
  return `${body.slice(0, -1)},${JSON.stringify(more).slice(1)}`;
}

/**
 * Removes `retry` from an encoded request.
 *
 * @param {string} body
 */
function withoutRetry(body) {
  return JSON.stringify({ ...JSON.parse(body), retry: undefined });
}

module.exports = { encodeRequest, encodeStep, extend, withoutRetry };
