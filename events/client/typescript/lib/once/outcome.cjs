"use strict";

// Decides what an error of the caller's function proves. No HTTP library is imported, and a bundler
// renames classes, so the evidence comes from the properties of the error and of its causes.

const { Declined, InvalidRequest, NothingDone } = require("../errors.cjs");
const { verdictOf } = require("./protocols.cjs");

/** The classes with which Node and fetch report a lost connection, a timeout or a truncated response. */
const generalClasses = new Set(["Object", "Error", "TypeError", "SyntaxError", "AggregateError", "DOMException"]);

/** Matches the names and codes of errors after which a request may have arrived. */
const interruption = /Connection(Reset|Closed|Lost)?Error|Timeout|Abort|SocketError|NoAnswer|OutcomeUnknown|ECONNRESET|ETIMEDOUT|EPIPE/i;

/** Matches further names, codes and types that leave the outcome open. */
const inconclusive = [
  /^(approval_required|idempotency_error|StripeIdempotencyError)$/, // Stripe may act later, or has acted under this key
  /^(SyntaxError|ParseError|ReadError|invalid-json|max-size|ERR_BODY_PARSE_FAILURE|ERR_BAD_RESPONSE)$/,
  /^(HPE_|Z_|ERR__ERROR_|ZSTD_)/, // the HTTP parser, and decompression
  /^(UND_ERR_(SOCKET|RES_|HEADERS_|CLOSED|DESTROYED|INFO|REQ_RETRY)|ERR_(HTTP2_|STREAM_|SOCKET_CLOSED|NETWORK|CANCELED))/,
  /-redirect$|_REDIRECT/,
  /^(ENETRESET|ESOCKETTIMEDOUT|DEADLINE_EXCEEDED|NetworkError|NetworkingError)$/,
];

/** Matches the messages of the few such errors that have no code: node-fetch's, fetch's and stripe-node's. */
const inconclusiveMessage = /^(Premature close|socket hang up|terminated$|Invalid JSON received from)/;

/** Matches the codes of errors that precede a request. */
const notConnected = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|ERR_INVALID_URL|ERR_TLS_CERT_ALTNAME_INVALID)$|^CERT_|^UNABLE_TO_(GET|VERIFY)_|SELF_SIGNED_CERT/;

/** The properties in which libraries keep an underlying error. */
const causeNames = ["cause", "detail", "errors", "raw", "exception", "originalError", "error", "suppressed"];

/** A chain that is longer proves nothing. */
const maxLinks = 1000;

/**
 * @param {string} option
 * @param {readonly Function[]} [types]
 */
function checkListed(option, types = []) {
  for (const { name } of types) {
    if (generalClasses.has(name) || interruption.test(name)) {
      throw new InvalidRequest(option, `${name} can be thrown after the service has acted; list only errors that prove that it has not`);
    }
  }
}

/**
 * Returns the outcome that an error proves. It never throws.
 *
 * @param {any} error
 * @param {import("../../index.js").OnceOptions<unknown>} options
 */
function outcomeOf(error, { nothingDone = [], declined = [] }) {
  try {
    if (error instanceof NothingDone) return "no_effect";
    if (error instanceof Declined) return "failed";
    const isNothingDone = nothingDone.some((type) => error instanceof type);
    const isDeclined = declined.some((type) => Object.getPrototypeOf(error) === type.prototype);
    if (!isNothingDone && !isDeclined) return "unknown";
    const chain = chainOf(error);
    if (chain.length > maxLinks || chain.some(mayHaveActed)) return "unknown";
    if (isDeclined && !chain.some(isUnjudged)) return "failed";
    return isNothingDone ? "no_effect" : "unknown";
  } catch {
    return "unknown"; // a getter has thrown
  }
}

/**
 * Returns the error and all its causes. It does not use `instanceof`, because under Jest, Node's own errors come from
 * another realm.
 *
 * @param {any} error
 * @returns {any[]}
 */
function chainOf(error) {
  const chain = new Set([error]);
  for (const link of chain) {
    if (chain.size > maxLinks) break;
    for (const cause of causeNames.flatMap((name) => link[name])) {
      if (cause && typeof cause === "object") chain.add(cause);
    }
  }
  return [...chain];
}

/** @param {any} link */
function mayHaveActed(link) {
  if (statusesOf(link).some((status) => !isRejection(status))) return true;
  if (labelsOf(link).some(isInconclusive) || matches(link.message, inconclusiveMessage)) return true;
  if (followsAnotherRequest(link) || verdictOf(link) === "open") return true;
  return isTransportFailure(link) && !chainOf(link).some(isNotConnected);
}

/** @param {string} label */
function isInconclusive(label) {
  return interruption.test(label) || inconclusive.some((pattern) => pattern.test(label));
}

/** @param {number} status */
function isRejection(status) {
  return status >= 400 && status < 500 && status !== 408 && status !== 409;
}

/**
 * Reports whether the request failed before the service judged the action, so that the error is no final refusal.
 *
 * @param {any} link
 */
function isUnjudged(link) {
  if (verdictOf(link) === "unjudged") return true;
  return statusesOf(link).some((status) => [401, 403, 429].includes(status)) || link.code === "rate_limit"; // Stripe can send it with 400
}

/** @param {any} link */
function isNotConnected(link) {
  return matches(link.code, notConnected) || ["connect", "getaddrinfo"].includes(link.syscall ?? link.erroredSysCall);
}

/**
 * Reports whether the request failed without a response, whatever the error's code is.
 *
 * @param {any} link
 */
function isTransportFailure(link) {
  const wasStarted = link.isAxiosError ? link.request : link.timings; // axios and got
  if (wasStarted && !link.response) return true;
  return link.type === "system" || link.message === "fetch failed"; // node-fetch and fetch
}

/**
 * Reports whether the library has retried or followed a redirect. The error then describes only its last request.
 *
 * @param {any} link
 */
function followsAnotherRequest({ $metadata, config, request, response }) {
  const retries = [$metadata?.attempts - 1, request?.retryCount, config?.["axios-retry"]?.retryCount, config?.retryConfig?.currentRetryAttempt];
  const redirects = [response?.redirected, request?.redirectUrls?.length, (request?._redirectable ?? request)?._redirectCount];
  return [...retries, ...redirects].some((count) => count > 0);
}

/**
 * Returns the HTTP statuses of an error. Smaller numbers are exit codes, and some libraries use 0 for "no response".
 *
 * @param {any} link
 */
function statusesOf(link) {
  const stated = [link, link.response, link.$metadata].flatMap((part) => [part?.status, part?.statusCode, part?.status_code, part?.httpStatus, part?.httpStatusCode]);
  if (matches(link.code, /^[45]\d\d$/)) stated.push(link.code);
  return stated.filter((status) => matches(status, /^(0|[1-9]\d\d)$/)).map(Number);
}

/**
 * @param {unknown} value
 * @param {RegExp} pattern
 */
function matches(value, pattern) {
  return ["string", "number"].includes(typeof value) && pattern.test(String(value));
}

/**
 * @param {any} link
 * @returns {string[]}
 */
function labelsOf(link) {
  const body = link.response?.data?.error; // Stripe's answer, if the caller uses axios
  const labels = [link.name, link.code, link.type, link.rawType, body?.code, body?.type];
  for (let prototype = Object.getPrototypeOf(link); prototype; prototype = Object.getPrototypeOf(prototype)) labels.push(prototype.constructor?.name);
  return labels.filter((label) => typeof label === "string");
}

module.exports = { checkListed, outcomeOf };
