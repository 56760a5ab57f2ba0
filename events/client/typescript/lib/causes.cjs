"use strict";

/** The properties in which libraries keep an underlying error. */
const causeNames = ["cause", "detail", "errors", "raw", "exception", "originalError", "error", "suppressed"];

const maxLinks = 1000;

/** Matches the codes of failed name lookups, refused connections and rejected certificates. */
const connectCodes = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|EDNS|UND_ERR_CONNECT_TIMEOUT|ERR_TLS_CERT_ALTNAME_INVALID|INVALID_CA|INVALID_PURPOSE)$|^CERT_|^UNABLE_TO_(GET|VERIFY)_|SELF_SIGNED_CERT/;

/**
 * Returns an error's direct causes. It does not use `instanceof`, because under Jest, Node's own errors come from
 * another realm.
 *
 * @param {any} link
 * @returns {any[]}
 */
function causesOf(link) {
  return causeNames.flatMap((name) => link?.[name]).filter((cause) => cause && typeof cause === "object");
}

/**
 * Returns the error and all its causes, the deepest last. It throws if a getter does, or if the chain is too long.
 *
 * @param {any} error
 * @returns {any[]}
 */
function chainOf(error) {
  const chain = new Set([error]);
  for (const link of chain) {
    if (chain.size > maxLinks) throw new RangeError("the error has too many causes");
    for (const cause of causesOf(link)) chain.add(cause);
  }
  return [...chain];
}

/** @param {any} link */
function isConnectFailure(link) {
  const code = link?.originalCode ?? link?.code; // nodemailer replaces the code
  if (typeof code === "string" && connectCodes.test(code)) return true;
  return ["connect", "getaddrinfo"].includes(link?.syscall ?? link?.erroredSysCall ?? link?.errors?.[0]?.syscall);
}

module.exports = { causesOf, chainOf, isConnectFailure };
