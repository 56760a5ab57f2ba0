"use strict";

// Decides what an error of the caller's function proves. No HTTP library is imported, and a bundler
// renames classes, so the evidence comes from the properties of the error and of its causes.

const { causesOf, chainOf, isConnectFailure } = require("../causes.cjs");
const { Declined, InvalidRequest, NotConnected, NothingDone } = require("../errors.cjs");
const { isGreeting, isRejection, smtpReplyOf, twirpVerdictOf, verdictOf } = require("./protocols.cjs");

/** @typedef {import("./once.cjs").Call} Call */

/**
 * @typedef {object} Proof
 * @property {"no_effect" | "failed" | "unknown"} outcome
 * @property {boolean} [isNotConnected] whether the call throws `NotConnected`
 * @property {boolean} [couldList] whether the function failed to connect before any send, although the outcome is unknown
 * @property {string} [doubt] why a claim or a listed error leaves the outcome unknown
 */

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

/** Matches the message with which a gRPC gateway answers 429 for a response that is too large. */
const oversizedMessage = /message larger than max/;

/** The statuses with which a service refuses a request before it has considered the action. */
const unjudgedStatuses = [401, 403, 429];

const otherSend = "the function lists NotConnected, but made more than one request";

/**
 * @param {string} option
 * @param {readonly Function[]} [types]
 */
function checkListed(option, types = []) {
  if (option === "declined" && types.includes(NotConnected)) throw new InvalidRequest(option, "NotConnected is no refusal by the service; list it in nothingDone");
  for (const { name } of types) {
    if (generalClasses.has(name) || interruption.test(name)) {
      throw new InvalidRequest(option, `${name} can be thrown after the service has acted; list only errors that prove that it has not`);
    }
  }
}

/**
 * Returns what an error of the function proves. It never throws.
 *
 * @param {any} error
 * @param {Call} call
 * @returns {Proof}
 */
function proofOf(error, call) {
  try {
    const canProve = call.scope.canProveNothingDone(error);
    const chain = chainOf(error);
    const listsNotConnected = call.options.nothingDone?.includes(NotConnected);
    if (error instanceof NothingDone || error instanceof Declined) {
      let doubt = findContradiction(error, call.watch);
      if (error instanceof Declined) doubt ||= doubtDecline(call.watch);
      if (listsNotConnected && hasOtherSend(chain, call.watch)) doubt ||= otherSend;
      if (!canProve || doubt) return { outcome: "unknown", doubt };
      return { outcome: error instanceof Declined ? "failed" : "no_effect" };
    }
    const outcome = canProve ? listedOutcome(chain, call.options) : "unknown";
    const isUnconnected = canProve && hasNeverConnected(chain, call.watch);
    if (listsNotConnected && isUnconnected) return { outcome: "no_effect", isNotConnected: true };
    if (outcome === "unknown" && !listsNotConnected) return { outcome, couldList: isUnconnected };
    if (!chain.some(isNotConnected) && !call.watch.hasFailedAfterSend) {
      if (outcome === "unknown") return { outcome };
      const doubt = listsNotConnected && hasOtherSend(chain, call.watch) ? otherSend : describeOtherRequest(call.watch);
      return doubt ? { outcome: "unknown", doubt } : { outcome };
    }
    const doubt = canProve ? describeSends(call.watch) : "the function made a nested call, or left work running";
    if (!doubt && outcome !== "unknown") return { outcome };
    if (doubt) return { outcome: "unknown", doubt };
    return { outcome: "unknown", couldList: true, doubt: "the library did not observe the failed try, so it cannot rule out an earlier send" };
  } catch {
    return { outcome: "unknown" }; // the causes cannot be read
  }
}

/**
 * @param {any[]} chain
 * @param {Call["options"]} options
 */
function listedOutcome(chain, { nothingDone = [], declined = [] }) {
  const [error] = chain;
  if (chain.some(mayHaveActed)) return "unknown";
  if (declined.some((type) => Object.getPrototypeOf(error) === type.prototype) && !chain.some(isUnjudged)) return "failed";
  return nothingDone.some((type) => type !== NotConnected && error instanceof type) ? "no_effect" : "unknown";
}

/** Returns why the observed response is no decline. @param {Call["watch"]} watch */
function doubtDecline({ decidingStatus = 0 }) {
  return unjudgedStatuses.includes(decidingStatus) ? `the status ${decidingStatus} is never a decline` : undefined;
}

/**
 * @param {any[]} chain
 * @param {Call["watch"]} watch
 */
function hasNeverConnected(chain, watch) {
  const roots = chain.filter((link) => causesOf(link).length === 0);
  if (roots.length === 0 || describeSends(watch)) return false;
  return roots.every((root) => watch.explains(root)) || (watch.proxyStatus !== undefined && chain.some((link) => isResponseOf(link, watch.proxyStatus)));
}

/**
 * @param {any} link
 * @param {number | undefined} status
 */
function isResponseOf(link, status) {
  return statusesOf(link).some((own) => own === status) || matches(link.message, /^Invalid JSON received from/); // stripe-node drops the status
}

/**
 * Reports whether the function sent anything besides the request that its error describes, and rejected tries.
 *
 * @param {any[]} chain
 * @param {Call["watch"]} watch
 */
function hasOtherSend(chain, { connectionCount, hasDelegated, hasRejection, requestCount, streamCount }) {
  if (hasDelegated) return true;
  if (chain.some(smtpReplyOf)) return requestCount + streamCount > 0 || connectionCount > 1;
  const others = Math.max(connectionCount, streamCount); // a stream may be on one of those connections
  if (chain.some(verdictOf)) return requestCount > 0 || others > 1;
  return requestCount + others > (hasRejection ? 0 : 1);
}

/** Returns why a request may have acted, whatever the last response was. @param {Call["watch"]} watch */
function describeOtherRequest({ hasOtherWrite, hasRequestInFlight, hasWaitingRequest, openRequest }) {
  if (openRequest) return openRequest;
  if (hasRequestInFlight || hasWaitingRequest) return "a request of the function is still running";
  return hasOtherWrite ? "the function made another request, which the service may have accepted" : undefined;
}

/**
 * Reports whether a request can still reach the service after the function has ended, as after `Promise.race`.
 *
 * @param {any} error
 * @param {Call["watch"]} watch
 */
function hasRunningRequest(error, { hasRequestInFlight, hasWaitingRequest }) {
  if (hasRequestInFlight || !hasWaitingRequest) return hasRequestInFlight;
  try {
    return !chainOf(error).some(({ name }) => name === "AbortError" || name === "TimeoutError");
  } catch {
    return true; // the causes cannot be read
  }
}

/** @param {Call["watch"]} watch */
function describeSends({ hasDelegated, hasSent, mayStillSend, openRequest }) {
  if (hasSent || openRequest) return "the function also reached a host, and may have sent a request";
  if (hasDelegated) return "the function started a process or a thread, which may have sent a request";
  return mayStillSend ? "another request of the function may have been sent, or may still be" : undefined;
}

/**
 * Returns the reply that an error or the function's last request got, such as "HTTP 502". It never throws.
 *
 * @param {unknown} error
 * @param {Call["watch"]} watch
 */
function describeStatus(error, { lastStatus }) {
  try {
    for (const link of chainOf(error)) {
      if (smtpReplyOf(link)) return `SMTP ${smtpReplyOf(link)}`;
      if (verdictOf(link)) return undefined;
      const status = statusesOf(link).find((status) => status >= 100 && status < 600);
      if (status) return `HTTP ${status}`;
    }
  } catch {} // the causes cannot be read
  return lastStatus ? `HTTP ${lastStatus}` : undefined;
}

/** @param {any} link */
function mayHaveActed(link) {
  if (statusesOf(link).some((status) => !isRejection(status))) return true;
  if (labelsOf(link).some(isInconclusive) || matches(link.message, inconclusiveMessage)) return true;
  if ([link.message, link.response?.data?.message, link.response?.body].some((text) => matches(text, oversizedMessage))) return true;
  if (followsAnotherRequest(link) || verdictOf(link) === "open") return true;
  const isOpen = isTransportFailure(link) || twirpVerdictOf(link) === "open";
  return isOpen && !chainOf(link).some(isNotConnected);
}

/** @param {string} label */
function isInconclusive(label) {
  return interruption.test(label) || inconclusive.some((pattern) => pattern.test(label));
}

/**
 * Reports whether the request failed before the service judged the action, so that the error is no final refusal.
 *
 * @param {any} link
 */
function isUnjudged(link) {
  if (verdictOf(link) === "unjudged" || twirpVerdictOf(link) === "unjudged" || isNotConnected(link)) return true;
  return statusesOf(link).some((status) => unjudgedStatuses.includes(status)) || link.code === "rate_limit"; // Stripe can send it with 400
}

/** @param {any} link */
function isNotConnected(link) {
  return isConnectFailure(link) || isGreeting(link) || link.code === "ERR_INVALID_URL";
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

/**
 * Returns why a function or a job may have acted, although it has thrown `NothingDone` or `Declined`.
 *
 * @param {Error} error
 * @param {Call["watch"]} watch
 * @param {unknown[]} [harmless] the errors of the job's requests to the ledger
 */
function findContradiction(error, watch, harmless = []) {
  const excused = harmless.flatMap(chainOf);
  const { response, status, statusCode } = /** @type {any} */ (error); // its name is the application's, and shows nothing
  const causes = [{ response, status, statusCode }, ...chainOf(error).slice(1).filter((link) => !excused.includes(link))];
  if (causes.some(mayHaveActed)) return watch.openRequest || "its cause or its response shows that the service may have acted";
  if (error instanceof Declined && causes.some(isUnjudged)) return "its cause or its response shows that the service has not judged the action";
  const hasFailedToConnect = watch.hasFailedAfterSend || causes.some(isNotConnected);
  return (hasFailedToConnect && describeSends(watch)) || describeOtherRequest(watch);
}

module.exports = { checkListed, describeStatus, findContradiction, hasRunningRequest, proofOf };
