"use strict";

// Judges HTTP statuses, and reads the codes of gRPC, Twirp, SMTP and curl from the properties of an error.

const { isConnectFailure } = require("../causes.cjs");

/**
 * The service has `refused` the action, has turned the request away `unjudged`, or the outcome is `open`.
 *
 * @typedef {"refused" | "unjudged" | "open"} Verdict
 */

/**
 * The gRPC codes that precede an action. A client can produce RESOURCE_EXHAUSTED and UNIMPLEMENTED from a response.
 *
 * @type {Record<number, Verdict>}
 */
const grpcVerdicts = {
  3: "refused", // INVALID_ARGUMENT
  5: "refused", // NOT_FOUND
  7: "unjudged", // PERMISSION_DENIED
  9: "refused", // FAILED_PRECONDITION
  11: "refused", // OUT_OF_RANGE
  16: "unjudged", // UNAUTHENTICATED
};

/** Twirp's names of the gRPC codes, in order from 1. */
const twirpCodes = [
  "canceled", "unknown", "invalid_argument", "deadline_exceeded", "not_found", "already_exists", "permission_denied", "resource_exhausted",
  "failed_precondition", "aborted", "out_of_range", "unimplemented", "internal", "unavailable", "data_loss", "unauthenticated",
];

/** Matches the statuses that grpc-js and grpc-web derive from a reset stream, a proxy's page or a failed login. */
const grpcOwnMessage = /^(Protocol not secure enough|Received HTTP status code|Http response at|Getting metadata from plugin failed)/;

const nodemailerCodes = new Set(["EAUTH", "EENVELOPE", "EMESSAGE", "EPROTOCOL", "ESTREAM", "ETLS"]);

/** A timeout, a conflict, a failed dependency or a cancellation can follow the action. */
const inconclusiveStatuses = new Set([408, 409, 424, 444, 460, 499]);

/** Reports whether an HTTP status shows that the service did not act. @param {number} status */
function isRejection(status) {
  return status >= 400 && status < 500 && !inconclusiveStatuses.has(status);
}

/**
 * Returns nothing for an error of another protocol.
 *
 * @param {any} link
 * @returns {Verdict | undefined}
 */
function verdictOf(link) {
  if (isCurl(link)) return "open"; // even a failure to connect can follow a resend or a redirect
  if (isGrpc(link)) return (isFromService(link) && grpcVerdicts[link.code]) || "open";
  return isSmtp(link) && !isConnectFailure(link) ? smtpVerdict(link) : undefined;
}

/**
 * Other libraries use these names too, so a refusal here must not excuse any other doubt.
 *
 * @param {any} link
 * @returns {Verdict | undefined}
 */
function twirpVerdictOf({ code, meta }) {
  if (meta?.http_error_from_intermediary) return "open";
  const name = typeof code === "string" ? code.toLowerCase() : "";
  const number = twirpCodes.indexOf(name.replace("dataloss", "data_loss").replace("cancelled", "canceled")) + 1;
  return number === 0 ? undefined : (grpcVerdicts[number] ?? "open");
}

/** @param {any} link */
function isCurl({ isCurlError, name, message }) {
  return isCurlError || /^Curl\w*Error$/.test(name) || /^Command failed.*\bcurl\b|\bcurl: \(\d+\)/.test(message);
}

/** @param {any} link */
function isGrpc({ code, details, metadata }) {
  const isStatus = Number.isInteger(code) && code >= 0 && code <= 16;
  return isStatus && (typeof details === "string" || metadata !== undefined);
}

/**
 * Reports whether the client has received a gRPC code. Connect also reports INVALID_ARGUMENT for a response that it
 * cannot decode.
 *
 * @param {any} link
 */
function isFromService({ code, details, isWireError, message, metadata, name, rawMessage }) {
  if (name !== "ConnectError" && rawMessage === undefined) return !grpcOwnMessage.test(typeof details === "string" ? details : message);
  if (typeof isWireError === "boolean") return isWireError;
  // An older version gives the response's headers only to a received error, and to one for an HTTP status.
  if (/^HTTP \d+$/.test(rawMessage)) return false;
  return metadata?.get?.("grpc-status") === String(code) || /^application\/(json|connect\+)/.test(metadata?.get?.("content-type"));
}

/** @param {any} link */
function isSmtp({ code, command, responseCode }) {
  if (code === "ECONNECTION" || code === "ESOCKET") return true;
  return typeof command === "string" && (nodemailerCodes.has(code) || responseCode !== undefined);
}

/**
 * @param {any} link
 * @returns {Verdict}
 */
function smtpVerdict(link) {
  const { command, recipient, responseCode } = link;
  const isRefusal = responseCode >= 400 && responseCode < 600;
  if (!isRefusal || recipient) return "open"; // the other recipients may have the mail
  if (/^(EHLO|HELO|LHLO|AUTH)\b/.test(command) || isGreeting(link)) return "unjudged";
  if (!["MAIL FROM", "RCPT TO", "DATA"].includes(command)) return "open";
  return responseCode < 500 || responseCode === 530 ? "unjudged" : "refused"; // 530 asks for a login
}

/** Reports whether the server refused the connection in its greeting. @param {any} link */
function isGreeting(link) {
  return isSmtp(link) && String(link.message).startsWith("Invalid greeting");
}

/**
 * @param {any} link
 * @returns {number | undefined}
 */
function smtpReplyOf(link) {
  return isSmtp(link) && /^[2-5]\d\d$/.test(link.responseCode) ? link.responseCode : undefined;
}

module.exports = { isGreeting, isRejection, smtpReplyOf, twirpVerdictOf, verdictOf };
