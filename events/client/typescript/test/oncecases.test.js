import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { AlreadyDone, Declined, Found, InProgress, Mismatch, NeedsApproval, NothingDone, once, OutcomeUnknown, Refusal } from "@effectd/client";
import { captureWarnings, fakeNode } from "./fakenode.js";

// Runs the cases that all clients share. The README.md next to once.json describes the format.
const { call, cases } = JSON.parse(readFileSync(process.env.EFFECTD_TEST_ONCE_CASES ?? new URL("../../testdata/cases/once.json", import.meta.url), "utf8"));

const failures = { raises: new Error("boom"), nothing_done: new NothingDone("boom"), declined: new Declined("boom") };
const kinds = { already_done: AlreadyDone, in_progress: InProgress, outcome_unknown: OutcomeUnknown, mismatch: Mismatch, needs_approval: NeedsApproval, refused: Refusal };

for (const c of cases) {
  test(c.name, async (t) => {
    const node = await fakeNode(t, () => c.ledger[node.asked.length - 1] ?? c.ledger.at(-1));
    const warnings = captureWarnings(t);
    const got = { kind: "value", runs: 0, checks: 0 };
    const fn = ({ idempotencyKey }) => {
      got.runs++;
      got.idempotency_key = idempotencyKey;
      if (c.function) throw failures[c.function];
      return "re_1";
    };
    const check = () => {
      got.checks++;
      return c.check === "found" ? new Found("re_0") : undefined;
    };
    try {
      got.value = await once(call.operation, call.key, call.payload, fn, { connect: node.connect, task: call.task_id, wait: c.wait_ms, check: c.check && check });
    } catch (error) {
      const kind = error === failures[c.function] ? "raised" : Object.keys(kinds).find((name) => error instanceof kinds[name]);
      Object.assign(got, { kind: kind ?? error.stack, code: error.code, approval_url: error.approvalUrl });
      got.message_has = error.message.includes(c.result.message_has) ? c.result.message_has : error.message;
    }
    got.warns = warnings.length > 0;
    assert.deepEqual(got, { ...got, runs: 0, checks: 0, warns: false, ...c.result });
    checkRequests(c.ledger, node.asked);
  });
}

function checkRequests(ledger, asked) {
  if (!ledger.at(-1).always) assert.equal(asked.length, ledger.length, "the number of requests");
  const { claim } = asked[0];
  assert.match(claim, /^[0-9a-f]{64}$/);
  let replacement;
  for (const [i, { begin, finish }] of ledger.entries()) {
    if (begin) {
      replacement = { ...replacement, ...begin };
      assert.deepEqual(asked[i], { verb: "effect.begin", ...call, claim, ...replacement });
      continue;
    }
    const { error } = asked[i];
    if (finish.error) assert.ok(error.includes(finish.error), error);
    assert.deepEqual(asked[i], { verb: "effect.finish", ...finish, ...(!finish.found && { claim }), ...(finish.error && { error }) });
  }
}
