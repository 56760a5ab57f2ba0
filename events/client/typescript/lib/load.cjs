"use strict";

/**
 * Loads modules that require Node's own. An ESM bundle has no `require` for those, and esbuild then looks for a global
 * one, which this function provides until it returns.
 *
 * @template T
 * @param {() => T} requireModules
 */
function load(requireModules) {
  if ("require" in globalThis || !process.getBuiltinModule) return requireModules();
  Reflect.set(globalThis, "require", process.getBuiltinModule);
  try {
    return requireModules();
  } finally {
    Reflect.deleteProperty(globalThis, "require");
  }
}

/** @type {typeof import("@nats-io/transport-node") | undefined} */
let nats;

/** Loads the NATS library on first use, because `once` over HTTP does not need it. */
function natsLibrary() {
  return (nats ??= load(() => require("@nats-io/transport-node")));
}

module.exports = { load, natsLibrary };
