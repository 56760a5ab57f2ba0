// Decides what an error of the caller's function proves.

import { Declined, InvalidRequest, NothingDone } from "../errors.js";

/** The classes with which Node and fetch report a lost connection, a timeout or a truncated response. */
const generalClasses = new Set(["Object", "Error", "TypeError", "SyntaxError", "AggregateError", "DOMException"]);

/** Matches the names and codes of errors after which a request may have arrived. */
const interruption = /Connection(Reset|Closed|Lost)?Error|Timeout|Abort|SocketError|NoAnswer|OutcomeUnknown|ECONNRESET|ETIMEDOUT|EPIPE/i;

/** @param {Function} type */
export function checkNothingDone({ name }) {
  if (generalClasses.has(name) || interruption.test(name)) {
    throw new InvalidRequest("nothingDone", `${name} can be thrown after the service has acted; list only errors that prove that it has not`);
  }
}

/**
 * @param {any} error
 * @param {readonly Function[]} [nothingDone]
 */
export function outcomeOf(error, nothingDone = []) {
  if (error instanceof NothingDone) return "no_effect";
  if (error instanceof Declined) return "failed";
  if (!nothingDone.some((type) => error instanceof type)) return "unknown";
  // The list may have an SDK's base class, whose subclasses cannot be known in advance.
  const chain = new Set([error]);
  for (const link of chain) [link?.cause, link?.errors].flat().forEach((cause) => chain.add(cause));
  const names = [...chain].flatMap((e) => [e?.constructor?.name, e?.name, e?.code]);
  return names.some((name) => typeof name === "string" && interruption.test(name)) ? "unknown" : "no_effect";
}
