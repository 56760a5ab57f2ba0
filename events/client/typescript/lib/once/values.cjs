"use strict";

// Converts payloads and results to JSON, and refuses those that JSON would change.

const { InvalidRequest } = require("../errors.cjs");
const { encode, isLarge } = require("../json.cjs");

const maxResultBytes = 8 << 10;

/** Stands for `undefined`, which a repeat must distinguish from `null` and from a value that was not stored. The other libraries recognize it. */
const storedUndefined = '{"$undefined":true}';

/** @param {unknown} payload */
function copyPayload(payload) {
  const text = encode("payload", payload, String);
  checkVisible("payload", payload);
  if (!text.startsWith("{")) throw new InvalidRequest("payload", "must be an object, such as { orderId, cents }");
  return JSON.parse(text);
}

/**
 * Returns the end of the message for a payload that is too large.
 *
 * @param {object} payload
 */
function describeLargest(payload) {
  const members = Object.entries(payload).map(([name, value]) => ({ name, bytes: Buffer.byteLength(JSON.stringify(value)) }));
  const [largest] = members.sort((a, b) => b.bytes - a.bytes);
  return largest ? `; the largest member is payload.${largest.name}, with ${largest.bytes} bytes. Leave it out, or pass its ID or digest; the function can still use it` : "";
}

/**
 * Refuses objects whose content JSON does not show, because different arguments would then look the same.
 *
 * @param {string} path
 * @param {any} value
 */
function checkVisible(path, value) {
  if (!isObject(value) || typeof value.toJSON === "function") return;
  const members = Object.entries(value);
  const hasFields = members.length > 0 && Object.prototype.toString.call(value) === "[object Object]";
  if (!isPlain(value) && !hasFields) throw new InvalidRequest(path, `JSON does not show the content of this ${value.constructor?.name}; convert it to an object, an array or a string`);
  for (const [name, member] of members) checkVisible(`${path}.${name}`, member);
}

/**
 * Returns the JSON value to store, or throws the reason why there is none (invariant O6).
 *
 * @param {unknown} value
 */
function toStored(value) {
  if (value === undefined) return JSON.parse(storedUndefined);
  const text = encode("result", value, (digits) => ({ $bigint: digits }));
  if (Buffer.byteLength(text) > maxResultBytes) throw new InvalidRequest("result", "is longer than 8 KiB");
  if (text === storedUndefined) throw new InvalidRequest("result", "would come back as undefined");
  checkUnchanged("result", value);
  return JSON.parse(text);
}

/** @param {unknown} result */
function fromStored(result) {
  const text = JSON.stringify(result);
  if (text === storedUndefined) return undefined;
  return JSON.parse(text, (_, member) => (isStoredInteger(member) ? BigInt(member.$bigint) : member));
}

/**
 * Reports whether a value stands for an integer that the ledger's JSON cannot hold. Python writes the same form.
 *
 * @param {any} value
 */
function isStoredInteger(value) {
  return typeof value?.$bigint === "string" && /^-?\d{16,}$/.test(value.$bigint) && Object.keys(value).length === 1;
}

/**
 * @param {string} path
 * @param {any} value
 */
function checkUnchanged(path, value) {
  if (typeof value === "bigint" && !isLarge(value)) throw new InvalidRequest(path, "a small bigint would come back as a number");
  if (isStoredInteger(value)) throw new InvalidRequest(path, "would come back as a bigint");
  if (!isObject(value)) return;
  if (!isPlain(value) || typeof value.toJSON === "function") throw new InvalidRequest(path, `this ${value.constructor?.name} would not come back equal from JSON`);
  for (const [name, member] of Object.entries(value)) checkUnchanged(`${path}.${name}`, member);
}

/**
 * Reports whether a value is work that may have yet to run, such as the result of `items.map(send)`.
 *
 * @param {any} value
 */
function isLazy(value) {
  if (typeof value === "function") return true;
  try {
    const pending = new Set([value]);
    for (const item of pending) {
      if (!isObject(item)) continue;
      if (typeof item.then === "function" || isIterator(item)) return true;
      if (item instanceof Map || item instanceof Set) item.forEach((member) => pending.add(member));
      if (isPlain(item)) Object.values(item).forEach((member) => pending.add(member));
    }
  } catch {} // a getter has thrown, which only prevents storing the value
  return false;
}

/** @param {any} value */
function isIterator(value) {
  const isIterable = Symbol.iterator in value || Symbol.asyncIterator in value;
  return isIterable && typeof value.next === "function";
}

/** @param {unknown} value */
function isObject(value) {
  return Boolean(value) && typeof value === "object";
}

/**
 * Also recognizes the objects of another realm, as under Jest.
 *
 * @param {object} value
 */
function isPlain(value) {
  const prototype = Object.getPrototypeOf(value);
  return prototype === null || Array.isArray(prototype) || Object.getPrototypeOf(prototype) === null;
}

module.exports = { copyPayload, describeLargest, fromStored, isLazy, isPlain, toStored };
