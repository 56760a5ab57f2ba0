"use strict";

// Finds the evidence in a function's value that the service has not accepted the action. A bundler renames
// classes, so responses are recognized by properties that an application's own value does not have.

const { isPlain } = require("./values.cjs");

/**
 * @typedef {object} Failure
 * @property {string} description completes "the function ..."
 * @property {unknown} [response]
 * @property {number} [status] of HTTP
 * @property {boolean} [isRunning] whether a request can still reach the service
 */

/** @type {Failure} */
const unanswered = { description: "returned without waiting for the response to its request", isRunning: true };

/**
 * Returns nothing if the value counts as a success. It never throws.
 *
 * @param {unknown} value
 * @param {import("./watch.cjs").Watch} [watch]
 * @returns {Failure | undefined}
 */
function findFailure(value, watch) {
  const parts = findParts(value, new Set([...(watch?.writeStatuses ?? [])].filter((status) => status >= 300)));
  const responses = parts.filter(isResponse);
  for (const response of responses) {
    const status = response.statusCode ?? response.status;
    if (isMail(response)) {
      if (response.rejected.length > 0) return { description: "returned a mail that some of its recipients have refused", response };
    } else if (status < 200 || status > 299) {
      return { description: `returned an HTTP response with status ${status}`, response, status };
    }
  }
  // Some services act and then answer 302, so a function that has read the next page may know better.
  const status = watch?.replacingRedirect;
  if (status === 301 || (status && responses.length > 0)) {
    return { description: `had its request redirected with status ${status}, and did not send it to the new address`, response: responses[0], status };
  }
  if (watch?.awaitsAction || parts.some(isUnansweredRequest)) return unanswered;
}

/**
 * Returns the responses and the unanswered requests in a value. An instance inside an instance may be a client that keeps
 * its earlier responses. So there, only a status counts with which one of the function's own writes has failed.
 *
 * @param {unknown} value
 * @param {Set<number>} failed
 * @returns {any[]}
 */
function findParts(value, failed) {
  const found = [];
  const seen = new Set();
  /** @type {any[]} */
  let parts = [value];
  for (let depth = 0; parts.length > 0; depth++) {
    /** @type {unknown[]} */
    const fields = [];
    for (const part of parts) {
      if (!part || typeof part !== "object" || ArrayBuffer.isView(part) || seen.has(part)) continue;
      seen.add(part);
      if (isResponse(part)) {
        if (depth < 2 || failed.has(part.statusCode ?? part.status)) found.push(part);
      } else if (depth === 0 && isUnansweredRequest(part)) {
        found.push(part);
      } else if (isCollection(part)) {
        for (const member of membersOf(part)) parts.push(member);
      } else if (depth === 0 || failed.size > 0) {
        for (const member of membersOf(part)) fields.push(member);
      }
    }
    parts = fields;
  }
  return found;
}

/** @param {object} part */
function isCollection(part) {
  try {
    return part instanceof Map || part instanceof Set || isPlain(part);
  } catch {
    return false; // a proxy has thrown
  }
}

/** @param {object} part */
function membersOf(part) {
  try {
    if (part instanceof Map) return [...part.keys(), ...part.values()];
    if (part instanceof Set) return [...part];
    return Object.values(Object.getOwnPropertyDescriptors(part)).map(({ value }) => value);
  } catch {
    return []; // a proxy has thrown
  }
}

/** Recognizes a request of node:http. @param {any} part */
function isUnansweredRequest(part) {
  try {
    return typeof part.flushHeaders === "function" && part.res === null;
  } catch {
    return false; // a getter has thrown
  }
}

/** @param {any} part */
function isResponse(part) {
  try {
    if (isMail(part)) return true;
    if (!Number.isInteger(part.statusCode ?? part.status) || !part.headers) return false;
    const isOfFetch = typeof part.arrayBuffer === "function"; // also ky, node-fetch and undici
    const isOfNode = Array.isArray(part.rawHeaders ?? part.res?.rawHeaders); // also got and superagent
    const isOfAxios = "statusText" in part && Boolean(part.config);
    const isOfUndici = "trailers" in part && "body" in part;
    return isOfFetch || isOfNode || isOfAxios || isOfUndici;
  } catch {
    return false; // it is null, or a getter has thrown
  }
}

/** Recognizes the result of nodemailer. @param {any} part */
function isMail(part) {
  return Array.isArray(part.accepted) && Array.isArray(part.rejected) && Boolean(part.envelope);
}

module.exports = { findFailure };
