"use strict";

const { chainOf } = require("./causes.cjs");

const maxLength = 2000;
const maxCauses = 4;

/**
 * Describes anything that was thrown, with its causes, as a short text that the node accepts. It leaves out other
 * properties, in which SDKs store requests and their credentials. It never throws.
 *
 * @param {any} error
 */
function errorText(error) {
  const parts = [];
  try {
    do {
      parts.push(isError(error) ? String(error) : String(error?.message ?? error));
      error = error?.cause;
    } while (error && parts.length <= maxCauses);
  } catch {
    parts.push("an error that cannot be converted to text");
  }
  return parts.join(": ").slice(0, maxLength).toWellFormed();
}

/**
 * Returns the text for the ledger. It begins with the type of the root cause, by which operators group unknown calls.
 *
 * @param {unknown} error
 * @param {boolean} [hasSent] whether a send was observed
 * @param {string} [status] such as "HTTP 502", which divides the group
 */
function reportedText(error, hasSent = false, status = "") {
  const type = rootType(error);
  const text = errorText(error);
  const rest = text.startsWith(`${type}: `) ? text.slice(type.length + 2) : text;
  const prefix = status && !`${rest}:`.startsWith(`${status}:`) ? `${status}: ` : "";
  return `${type}${hasSent ? "+sent" : ""}: ${prefix}${rest}`.slice(0, maxLength).toWellFormed();
}

/** @param {unknown} error */
function rootType(error) {
  try {
    const root = chainOf(error).findLast((link) => isError(link) || typeof link.code === "string");
    // nodemailer replaces the codes of both a refusal and a reset with ESOCKET. Many subclasses inherit the name "Error".
    const labels = [root?.originalCode, root?.code, root?.name, root?.constructor?.name];
    return labels.find((label) => typeof label === "string" && label !== "Error" && /^[\w.-]{1,64}$/.test(label)) ?? "Error";
  } catch {
    return "Error";
  }
}

/**
 * Also recognizes the errors of another realm, as under Jest.
 *
 * @param {unknown} value
 */
function isError(value) {
  return value instanceof Error || Object.prototype.toString.call(value) === "[object Error]";
}

module.exports = { errorText, reportedText };
