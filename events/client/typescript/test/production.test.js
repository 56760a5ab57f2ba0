import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import { Found, InProgress, NotFound, NothingDone, once, OutcomeUnknown, TryLater } from "@effectd/client";
import { node } from "@effectd/client/testing";

const skip = !process.env.EFFECTD_TEST_IN_PATH && "needs effectd in the PATH: EFFECTD_TEST_IN_PATH";
const never = () => assert.fail("the function ran");
const timeout = () => Promise.reject(new DOMException("timed out", "TimeoutError"));

/** Repeats a call as an application would: for as long as its error is a `TryLater`. */
async function repeat(call) {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof TryLater)) throw error;
    }
  }
}

describe("a temporary node", { skip, timeout: 100_000 }, () => {
  let ledger;
  const effectd = (...args) => promisify(execFile)("effectd", [...args, "--data", ledger.data], { env: { PATH: process.env.PATH } });
  const define = (name, lines) => writeFileSync(join(ledger.data, "operations", `${name}.yaml`), `name: ${name}\nversion: 1\npayload: plain\nadapter: {kind: caller}\n${lines}\n`);

  before(async () => {
    process.env.EFFECTD_TASK = "of-another-ledger";
    ledger = await node();
    define("refund", "reconcile: {by_caller: true, not_found_is_conclusive: true, settling_window: 100ms}");
    define("export", "timeout: 1s\nreconcile: {by_caller: true}");
  });

  after(async () => {
    await ledger.stop();
    assert.deepEqual([existsSync(ledger.data), process.env.EFFECTD_URL, process.env.EFFECTD_TASK], [false, undefined, "of-another-ledger"]);
  });

  test("check finishes calls that timed out, each once", async () => {
    const count = Number(process.env.EFFECTD_TEST_CALLS ?? 20);
    const refunds = [];
    const finish = async (key) => {
      const send = ({ idempotencyKey }) => (refunds.push(idempotencyKey), idempotencyKey);
      const check = ({ idempotencyKey }) => (refunds.includes(idempotencyKey) ? new Found(idempotencyKey) : NotFound);
      let first;
      const fail = (attempt) => {
        first = key % 2 ? send(attempt) : attempt.idempotencyKey;
        return timeout();
      };
      await assert.rejects(once("refund", key, {}, fail, { check }), { name: "TimeoutError" });
      assert.equal(await repeat(() => once("refund", key, {}, send, { check })), first);
    };
    await Promise.all(Array.from({ length: count }, (_, key) => finish(key)));
    assert.deepEqual([refunds.length, new Set(refunds).size], [count, count]);
  });

  test("a long delay names the command that ends it", async () => {
    const call = (fn) => once("delayed", "k", {}, fn, { wait: 0 }).catch((error) => error);
    const fail = () => Promise.reject(new NothingDone("down"));
    for (let attempts = 0; attempts < 11; ) {
      if ((await call(fail)) instanceof NothingDone) attempts++;
      else await effectd("resume", "--operation", "delayed");
    }
    const [, command] = (await call(never)).message.match(/effectd (resume --operation delayed)$/);
    await effectd(...command.split(" "));
    assert.equal(await call(() => "sent"), "sent");
  });

  test("NotFound does not count after an abort, or without the owner's consent", async () => {
    const stop = new AbortController();
    await assert.rejects(once("refund", "aborted", {}, () => (stop.abort(), timeout()), { signal: stop.signal }), { name: "TimeoutError" });
    await assert.rejects(once("mail", "m-1", {}, timeout), { name: "TimeoutError" });
    await assert.rejects(repeat(() => once("refund", "aborted", {}, never, { check: () => NotFound })), OutcomeUnknown);
    await assert.rejects(repeat(() => once("mail", "m-1", {}, never, { check: () => NotFound })), { name: "OutcomeUnknown", message: /not_found_is_conclusive/ });
  });

  test("a decline changes the idempotency key", async () => {
    class CardError extends Error {}
    const decline = ({ idempotencyKey }) => Promise.reject(new CardError(idempotencyKey));
    const { message: first } = await once("charge", "c-1", { card: "a" }, decline, { declined: [CardError] }).catch((error) => error);
    assert.notEqual(await once("charge", "c-1", { card: "b" }, ({ idempotencyKey }) => idempotencyKey), first);
  });

  test("a mismatch explains values that look the same", async () => {
    await once("pay", "p-1", { amount: "14" }, () => "paid");
    await assert.rejects(once("pay", "p-1", { amount: "14.00" }, never), { name: "Mismatch", message: /compared as JSON/ });
  });

  for (const way of ["HTTP", "NATS"]) {
    test(`a function that outlives its timeout keeps its key, over ${way}`, async (t) => {
      const connect = way === "NATS" ? { data: ledger.data, user: "producer" } : undefined;
      let started, finish;
      const hasStarted = new Promise((resolve) => (started = resolve));
      const slow = once("export", way, {}, () => new Promise((resolve) => started((finish = resolve))), { connect });
      t.after(() => finish?.());
      await Promise.race([hasStarted, slow]);
      let error;
      do error = await once("export", way, {}, never, { wait: 100, check: never }).catch((error) => error);
      while (error.effect?.state === "dispatched");
      assert.ok(error instanceof InProgress, `got ${error}, want InProgress`);
      assert.match(error.message, new RegExp(`process ${process.pid} on`));
      await assert.rejects(effectd("settle", error.effect.effect_id, "--outcome", "no_effect", "--source", "service", "--reference", "none", "--yes"), { stderr: /illegal_transition/ });
      finish("exported");
      assert.deepEqual([await slow, await once("export", way, {}, never)], ["exported", "exported"]);
    });
  }
});

test("node() reports a missing command", async (t) => {
  const { PATH } = process.env;
  t.after(() => (process.env.PATH = PATH));
  process.env.PATH = "/nonexistent";
  await assert.rejects(node(), /cannot run the effectd command/);
});
