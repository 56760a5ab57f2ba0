"use strict";

const { hostname } = require("node:os");

/**
 * Returns the headers that a verb's request needs. A claim records the caller's process, so that an operator can find
 * a function that is still running.
 *
 * @param {string} verb
 * @returns {Record<string, string>}
 */
function processHeaders(verb) {
  if (verb !== "effect.begin") return {};
  const host = hostname().replace(/[^\w.-]/g, "_").slice(0, 253) || "_";
  return { "Effectd-Process": `${process.pid}@${host}` };
}

module.exports = { processHeaders };
