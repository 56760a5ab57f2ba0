"use strict";

const { readFileSync, statSync } = require("node:fs");
const { join } = require("node:path");
const { Unreachable } = require("./errors.cjs");

/**
 * Reads node.json in a data directory.
 *
 * @param {string} data
 * @param {string} [advice] added to the error if there is no such file
 */
function readNodeFile(data, advice = "") {
  let text;
  try {
    text = readFileSync(join(data, "node.json"), "utf8");
  } catch (cause) {
    throw new Unreachable(`no node is running on ${data}${advice}`, { cause });
  }
  const info = JSON.parse(text);
  if (isDifferentDirectory(info.data, data)) throw new Unreachable(`no node is running on ${data}, which is a copy of ${info.data}`);
  return info;
}

/**
 * Reports whether two paths refer to different directories. Comparing the paths is not enough,
 * because a container may mount the same directory elsewhere.
 *
 * @param {string} home the directory recorded by the node
 * @param {string} data
 */
function isDifferentDirectory(home, data) {
  try {
    const recorded = statSync(home, { bigint: true });
    const own = statSync(data, { bigint: true });
    return recorded.ino !== own.ino || recorded.dev !== own.dev;
  } catch {
    return false; // the recorded path does not exist here
  }
}

module.exports = { readNodeFile };
