"use strict";

const { setTimeout: sleep } = require("node:timers/promises");
const { Refusal, Unreachable } = require("./errors.cjs");

/** How long the ledger waits for a change, and the extra time allowed for its reply, in milliseconds. */
const wait = 8000;
const grace = 5000;

/** The backoff before a request is resent, in milliseconds. */
const pause = { first: 100, most: 2000 };

/** The error codes after which the same request may succeed. */
const temporary = new Set(["ledger_unavailable", "quota_exceeded", "commit_unknown"]);

/**
 * Yields the pages of `effect.changes` that have items or denials, or are incomplete, until the signal is aborted.
 *
 * @param {import("./connection.cjs").Connection} connection
 * @param {string} subject
 * @param {import("../index.js").ChangesOptions} [options]
 * @returns {AsyncGenerator<import("../wire.js").Changes, void, void>}
 */
async function* followChanges(connection, subject, { after, signal = new AbortController().signal } = {}) {
  for (let rest = pause.first; !signal.aborted; ) {
    const body = JSON.stringify({ after: after || undefined, limit: 500, timeout_ms: wait });
    const answer = await connection.request(subject, body, { timeout: wait + grace, signal });
    if (signal.aborted) return;
    if ("reply" in answer) {
      after = answer.reply.cursor;
      rest = pause.first;
      const { items, denied = [], incomplete, denied_incomplete } = answer.reply;
      if (items.length > 0 || denied.length > 0 || incomplete || denied_incomplete) yield answer.reply;
      continue;
    }
    if ("refusal" in answer && !temporary.has(answer.refusal.code)) throw new Refusal(answer.refusal);
    if ("undelivered" in answer && answer.closed) throw new Unreachable("effect.changes: the connection is closed", { cause: answer.undelivered });
    await sleep(rest * (0.5 + Math.random() / 2), undefined, { signal }).catch(() => {});
    rest = Math.min(2 * rest, pause.most);
  }
}

module.exports = { followChanges };
