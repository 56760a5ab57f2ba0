"use strict";

// Finds the evidence in a function's value that the service has not accepted the action. A bundler renames
// classes, so responses are recognized by properties that an application's own value does not have.

const { isPlain } = require("./values.cjs");

/**
 * @typedef {object} Failure
 * @property {string} description completes "the function ..."
 * @property {unknown} [response]
 * @property {number} [status] of HTTP
 */

/**
 * Returns nothing if the value counts as a success. It never throws.
 *
 * @param {unknown} value
 * @param {import("./watch.cjs").Watch} [watch]
 * @returns {Failure | undefined}
 */
function findFailure(value, watch) {
  const responses = findResponses(value);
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
}

/**
 * Searches collections and plain objects at any depth. An instance may lead to a client's earlier responses, so only
 * its own fields count.
 *
 * @param {unknown} value
 * @returns {any[]}
 */
function findResponses(value) {
  const responses = [];
  const parts = new Set([value]);
  for (const part of parts) {
    if (!part || typeof part !== "object" || ArrayBuffer.isView(part)) continue;
    if (isResponse(part)) responses.push(part);
    else for (const member of membersOf(part)) parts.add(member);
  }
  return responses;
}

/** @param {object} part */
function membersOf(part) {
  try {
    if (part instanceof Map || part instanceof Set) return [...part.values()];
    const fields = Object.values(Object.getOwnPropertyDescriptors(part)).map(({ value }) => value);
    return isPlain(part) ? fields : fields.filter(isResponse);
  } catch {
    return []; // a proxy has thrown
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
