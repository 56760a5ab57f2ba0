"use strict";

const { unlinkSync } = require("node:fs");
const { basename } = require("node:path");

/** Removes the marker file of each `effectd once` inside which this process runs, so that no exit code frees its key. */
function tellEnclosingCommands() {
  for (const marker of readMarkers()) {
    try {
      unlinkSync(marker);
    } catch {} // an earlier call may have removed it
  }
}

/** @returns {string[]} */
function readMarkers() {
  try {
    /** @type {{ marker?: string }[]} */
    const calls = JSON.parse(process.env.EFFECTD_ONCE_CALLS || "[]");
    return calls.map(({ marker = "" }) => marker).filter((marker) => basename(marker).startsWith("effectd-once-"));
  } catch {
    return []; // effectd has not set it
  }
}

module.exports = { tellEnclosingCommands };
