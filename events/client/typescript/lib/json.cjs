"use strict";

const { InvalidRequest } = require("./errors.cjs");

/**
 * Encodes a value as JSON without loss, or throws an error that identifies the offending member.
 *
 * @param {string} name the name to use for the value in error messages
 * @param {unknown} value
 * @param {(digits: string) => unknown} [spell] gives a substitute for a bigint beyond 2^53−1, which is otherwise refused
 * @returns {string}
 */
function encode(name, value, spell) {
  /** @type {Map<unknown, string>} */
  const paths = new Map();
  /**
   * @this {any}
   * @param {string} key
   * @param {unknown} member
   */
  function check(key, member) {
    if (spell && isLarge(member)) return spell(String(member));
    const path = paths.has(this) ? `${paths.get(this)}.${key}` : name;
    const problem = primitiveError(member) ?? objectError(this[key]) ?? (key.isWellFormed() ? undefined : "a member name contains a lone surrogate");
    if (problem) throw new InvalidRequest(path, problem);
    if (member === undefined && (Array.isArray(this) || path === name)) throw new InvalidRequest(path, "the value is undefined");
    if (typeof member === "object" && member !== null) paths.set(member, path);
    return typeof member === "bigint" ? Number(member) : member;
  }
  try {
    return JSON.stringify(value, check);
  } catch (error) {
    throw error instanceof InvalidRequest ? error : new InvalidRequest(name, `the value cannot be encoded as JSON: ${error instanceof Error ? error.message : error}`);
  }
}

/** @param {unknown} value */
function isLarge(value) {
  return typeof value === "bigint" && !Number.isSafeInteger(Number(value));
}

/**
 * Returns the reason why JSON cannot represent a primitive value exactly, if there is one.
 *
 * @param {unknown} value
 * @returns {string | undefined}
 */
function primitiveError(value) {
  switch (typeof value) {
    case "number":
      if (!Number.isFinite(value)) return `${value} is not a valid JSON number`;
      if (Number.isInteger(value) && !Number.isSafeInteger(value)) return "an integer beyond 2^53−1 loses precision; send it as a string";
      return undefined;
    case "bigint":
      return isLarge(value) ? "an integer beyond 2^53−1 loses precision; send it as a string" : undefined;
    case "string":
      return value.isWellFormed() ? undefined : "the string contains a lone surrogate";
    case "function":
    case "symbol":
      return `a ${typeof value} cannot be encoded as JSON`;
  }
  return undefined;
}

/**
 * Returns an error message for objects that JSON.stringify would silently mangle.
 *
 * @param {unknown} value
 */
function objectError(value) {
  if (value instanceof Date && Number.isNaN(value.getTime())) return "the value is an invalid date";
  const odd = value instanceof Map || value instanceof Set || ArrayBuffer.isView(value);
  return odd ? `a ${value.constructor.name} cannot be encoded as JSON; convert it to an object, an array or a string` : undefined;
}

module.exports = { encode, isLarge };
