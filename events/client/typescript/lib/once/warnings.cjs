"use strict";

/** The name of the named function that each operation last ran in this process. @type {Map<string, string>} */
const functionNames = new Map();

/** @type {Set<string>} */
const given = new Set();

/** @param {string} message */
function warn(message) {
  process.emitWarning(message, "EffectdWarning");
}

/** @param {string} message */
function warnOnce(message) {
  if (!given.has(message)) warn(message);
  given.add(message);
}

/**
 * Warns if a test has discovered the project's ledger, in which its mocks' results would stay.
 *
 * @param {string} data
 */
function warnInTest(data) {
  if (isTest()) warnOnce(`a test uses the project's own ledger in ${data}, so the application will get the test's results; call node() from @effectd/client/testing to give the test an empty ledger`);
}

function isTest() {
  const { JEST_WORKER_ID, NODE_ENV, NODE_TEST_CONTEXT, VITEST } = process.env;
  if (JEST_WORKER_ID || VITEST || NODE_TEST_CONTEXT || NODE_ENV === "test") return true;
  // A file that uses node:test can also be run directly, which sets no variable.
  return Boolean(Reflect.get(process, "moduleLoadList")?.includes("NativeModule test"));
}

/** @param {import("./once.cjs").Call} call */
function rememberFunction({ request, fn }) {
  if (fn.name) functionNames.set(request.operation, fn.name);
}

/**
 * Warns if a function is skipped because another one shares its operation. An inline function is new in each call, so
 * only names are compared.
 *
 * @param {import("./once.cjs").Call} call
 */
function warnOfSharedName({ request: { operation }, fn }) {
  const other = functionNames.get(operation);
  if (!other || !fn.name || other === fn.name) return;
  warnOnce(`the functions ${other} and ${fn.name} share the name "${operation}", so only one of them runs for each key; give each action its own name`);
}

module.exports = { rememberFunction, warn, warnInTest, warnOfSharedName };
