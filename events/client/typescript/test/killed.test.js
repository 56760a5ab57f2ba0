import assert from "node:assert/strict";
import { test } from "node:test";
import { open } from "@effectd/client";

// The test driver kills the node during this test and restarts it at the same address.
const { EFFECTD_TEST_KILLED: url, EFFECTD_TEST_KEY: keyFile, EFFECTD_TEST_PAYMENTS: payments } = process.env;

test("every payment gets a result although the node is killed", { skip: !url && "needs a ledger that is killed: EFFECTD_TEST_KILLED" }, async () => {
  const effectd = await open({ url, keyFile });
  const pay = (_, n) =>
    effectd.do({ task: "shop", run: "killed", step: `pay-${n}`, operation: "charge", payload: { account: "alice", amount: 1 } }, { timeout: 240_000 });
  const results = await Promise.all(Array.from({ length: Number(payments) }, pay));
  await effectd.close();
  const ends = new Set(results.map((result) => (result.kind === "settled" ? result.outcome : result.kind)));
  for (const expected of ["succeeded", "unknown", "no_effect"]) ends.delete(expected);
  assert.deepEqual([...ends], []);
});
