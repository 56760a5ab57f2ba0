"use strict";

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
 * Also recognizes the errors of another realm, as under Jest.
 *
 * @param {unknown} value
 */
function isError(value) {
  return value instanceof Error || Object.prototype.toString.call(value) === "[object Error]";
}

module.exports = { errorText };
