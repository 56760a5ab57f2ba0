"use strict";

const { randomBytes } = require("node:crypto");
const { InvalidRequest } = require("../errors.cjs");
const { checkListed } = require("./outcome.cjs");
const { copyPayload } = require("./values.cjs");

const maxKeyBytes = 250;

/** @type {Record<string, number>} */
const milliseconds = { ns: 1e-6, us: 1e-3, µs: 1e-3, ms: 1, s: 1000, m: 60_000, h: 3_600_000 };

/** The valid values of each option. @type {Record<string, [string, (value: any) => boolean]>} */
const optionTypes = {
  task: ["a non-empty string", (v) => typeof v === "string" && v !== ""],
  wait: ["a number of milliseconds", (v) => typeof v === "number" && v >= 0],
  signal: ["an AbortSignal", (v) => typeof v?.throwIfAborted === "function"],
  check: ["a function", (v) => typeof v === "function"],
  nothingDone: ["an array of error classes", isClassList],
  declined: ["an array of error classes", isClassList],
  discardResult: ["true or false", (v) => typeof v === "boolean"],
  connect: ["a client or its settings", (v) => typeof v === "object" && v !== null],
};

/**
 * Validates the arguments of `once`, and builds its request (invariant O2).
 *
 * @param {string} name
 * @param {unknown} key
 * @param {unknown} payload
 * @param {(attempt: import("../../index.js").Attempt) => unknown} fn
 * @param {import("../../index.js").OnceOptions<unknown>} options
 */
function readArguments(name, key, payload, fn, options) {
  if (typeof name !== "string" || !/^[a-z0-9_-]{1,64}$/.test(name)) throw new InvalidRequest("name", "must have 1 to 64 lower-case letters, digits, hyphens or underscores");
  if (typeof fn !== "function") throw new InvalidRequest("fn", "must be a function, such as () => send(); a promise has already started, without protection");
  if (Object.prototype.toString.call(fn).includes("Generator")) throw new InvalidRequest("fn", "must not be a generator, whose body would run after the call has ended");
  checkOptions(options);
  const request = {
    operation: name,
    key: formatKey(key),
    payload: copyPayload(payload),
    claim: randomBytes(32).toString("hex"),
    task_id: options.task || process.env.EFFECTD_TASK || "default",
  };
  return { request, label: `${name} ${JSON.stringify(request.key)}`, fn, options: { ...options }, nodeWait: readNodeWait() };
}

/** Returns `EFFECTD_NODE_WAIT` in milliseconds, if it is set. */
function readNodeWait() {
  const text = process.env.EFFECTD_NODE_WAIT;
  if (!text) return undefined;
  const part = /(\d+\.?\d*|\.\d+)(ns|us|µs|ms|s|m|h)/g;
  if (text !== "0" && text.replace(part, "")) throw new InvalidRequest("EFFECTD_NODE_WAIT", "must be a duration, such as 500ms, 2s or 1m30s");
  return [...text.matchAll(part)].reduce((sum, [, number, unit]) => sum + Number(number) * milliseconds[unit], 0);
}

/** @param {import("../../index.js").OnceOptions<unknown>} options */
function checkOptions(options) {
  if (typeof options !== "object" || options === null) throw new InvalidRequest("options", "must be an object");
  for (const [name, value] of Object.entries(options)) {
    if (!Object.hasOwn(optionTypes, name)) throw new InvalidRequest(name, `unknown option; valid options are ${Object.keys(optionTypes).join(", ")}`);
    const [wanted, isValid] = optionTypes[name];
    if (value !== undefined && !isValid(value)) throw new InvalidRequest(name, `must be ${wanted}`);
  }
  checkListed("nothingDone", options.nothingDone);
  checkListed("declined", options.declined);
}

/** @param {unknown} value */
function isClassList(value) {
  return Array.isArray(value) && value.every((type) => typeof type === "function" && type.prototype);
}

/** @param {unknown} key */
function formatKey(key) {
  const text = Array.isArray(key) ? joinParts(key) : formatPart("key", key);
  if (text === "" || Buffer.byteLength(text) > maxKeyBytes) throw new InvalidRequest("key", `must have 1 to ${maxKeyBytes} bytes`);
  return text;
}

/**
 * Gives the same key as Python's templates "{a}", "{a}/{b}" and so on, of which the first escapes nothing.
 *
 * @param {unknown[]} key
 */
function joinParts(key) {
  const parts = Array.from(key, (part, i) => formatPart(`key.${i}`, part));
  if (parts.length !== 1) return parts.map((part) => part.replace(/[%/]/g, encodeURIComponent)).join("/");
  if (parts[0].includes("/")) throw new InvalidRequest("key", 'a single part with "/" could equal an array of several; pass it as a string, or add a part');
  return parts[0];
}

/**
 * @param {string} field
 * @param {unknown} part
 */
function formatPart(field, part) {
  if (typeof part === "bigint" || Number.isSafeInteger(part)) return String(part);
  if (typeof part !== "string" || part === "") throw new InvalidRequest(field, "must be a non-empty string or an integer");
  if (/[\p{Cc}\p{Cs}]/u.test(part)) throw new InvalidRequest(field, "must not contain control characters or lone surrogates");
  if (/\[object \w+\]/.test(part)) throw new InvalidRequest(field, "contains an object that was converted to a string; use its ID");
  return part;
}

module.exports = { readArguments };
