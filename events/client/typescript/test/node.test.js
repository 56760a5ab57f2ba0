import assert from "node:assert/strict";
import { once } from "node:events";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createConnection, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { Declined, Denied, NothingDone, open, Refusal, Unreachable } from "@effectd/client";
import { httpService } from "./services.js";
import { nkeys } from "@nats-io/transport-node";

// These tests use a running node. Its operation "charge" needs approval for 10.00 or more, and its
// operation "ship" is performed by executors.
const data = process.env.EFFECTD_TEST_DATA;

describe("a ledger", { skip: !data && "needs a ledger: EFFECTD_TEST_DATA" }, () => {
  const users = {};
  before(async () => {
    for (const user of ["producer", "operator", "approver", "executor"]) users[user] = await open({ data, user });
    await users.operator.call("task.open", {
      task_id: "shop", budgets: { usd_cents: 10_000 }, holders: ["main/producer"], expires_at: new Date(Date.now() + 3_600_000).toISOString(),
    });
  });
  after(() => Promise.all(Object.values(users).map((user) => user.close())));

  const charge = (step, amount) => ({ task: "shop", run: "r", step, operation: "charge", payload: { account: "alice", amount } });
  const ship = (step) => ({ task: "shop", run: "r", step, operation: "ship", payload: { order: step } });

  test("performs an effect once", async () => {
    const first = await users.producer.do(charge("once", 100));
    assert.equal(first.kind, "settled");
    assert.equal(first.outcome, "succeeded");
    assert.deepEqual(first.cost, { usd_cents: 100 });
    const again = await users.producer.do(charge("once", 100));
    assert.equal(again.effect.effect_id, first.effect.effect_id);
    assert.ok(again.effect.repeat);
    assert.equal((await users.producer.step({ run: "r", step: "once" })).outcome, "succeeded");
  });

  test("lets only an auditor read the log", async () => {
    users.auditor = await open({ data, user: "auditor" });
    const { effect } = await users.producer.do(charge("logged", 1));
    const entries = [];
    for await (const entry of users.auditor.readLog(1)) entries.push(entry);
    assert.deepEqual(entries.map((entry) => entry.seq), entries.map((_, i) => i + 1));
    assert.ok(entries.some((entry) => entry.events.some((event) => event.type === "settled" && event.effect_id === effect.effect_id)));
    await assert.rejects(users.producer.readLog(1).next(), Denied);
  });

  test("reports whether a refused step can be retried", async () => {
    await users.producer.do(charge("mismatch", 1));
    const mismatch = await users.producer.do(charge("mismatch", 2));
    assert.deepEqual([mismatch.kind, mismatch.code, mismatch.again], ["refused", "binding_mismatch", false]);
    const wrong = await users.producer.do({ ...charge("wrong", 1), payload: { account: "alice" } });
    assert.deepEqual([wrong.kind, wrong.code, wrong.field, wrong.again], ["refused", "input_schema_violation", "payload", true]);
    assert.equal((await users.producer.do(charge("wrong", 1))).kind, "settled", "the ids are not used up");
    const nothing = await users.producer.wait({ run: "r", step: "nobody asked" });
    assert.deepEqual([nothing.kind, nothing.code], ["refused", "unknown_effect"]);
    await assert.rejects(users.producer.call("run.finish", { run_id: "none", outcome: "succeeded" }), (error) => error instanceof Refusal && error.code === "unknown_run");
  });

  test("follows published requests", async () => {
    const publish = (causal_id, task_id) =>
      users.producer.nats.request("effects.requests.main.producer", JSON.stringify({ task_id, run_id: "published", causal_id, operation: "charge", payload: { account: "bob", amount: 1 } }), { timeout: 60_000 });
    const followUntil = async (step, after) => {
      const seen = new Set();
      for await (const page of users.producer.changes({ after })) {
        for (const effect of page.items) seen.add(effect.causal_id);
        if (page.items.some((effect) => effect.causal_id === step && effect.state === "settled")) return { seen, cursor: page.cursor };
      }
    };
    await publish("first", "shop");
    const { cursor } = await followUntil("first");
    await users.operator.call("ledger.pause", { reason: "test" });
    await publish("second", "shop");
    await publish("denied", "none");
    const queued = await users.producer.step({ run: "published", step: "denied" });
    await users.operator.call("ledger.resume", {});
    assert.deepEqual([queued.kind, queued.effect.state, queued.advice], ["underway", "queued", "wait"]);
    const denied = await users.producer.wait({ run: "published", step: "denied" });
    assert.deepEqual([denied.kind, denied.code, denied.request.code], ["refused", "unknown_effect", "unknown_task"]);
    assert.deepEqual([...(await followUntil("second", cursor)).seen], ["second"]);
    for await (const page of users.producer.changes({ after: cursor })) {
      if (page.denied.length === 0) continue;
      assert.deepEqual(page.denied.map((d) => [d.causal_id, d.code]), [["denied", "unknown_task"]]);
      break;
    }
    await publish("first", "another");
    const reused = await users.producer.wait({ run: "published", step: "first" });
    assert.deepEqual([reused.kind, reused.code, reused.again, reused.advice, reused.effect.advice], ["refused", "binding_mismatch", false, undefined, "done"]);

    await assert.rejects(users.producer.changes({ after: "1.0" }).next(), { code: "invalid_request", field: "after" });
    const stop = new AbortController();
    const ended = users.producer.changes({ after: cursor, signal: stop.signal }).next();
    stop.abort();
    assert.ok((await ended).done);
  });

  test("names the limit that an oversized request exceeds", async () => {
    const sized = (bytes) => ({ ...charge("oversized", 1), payload: { account: "a".repeat(bytes), amount: 1 } });
    const refused = await users.producer.do(sized(1 << 20));
    assert.equal(refused.code, "record_too_large");
    assert.match(refused.message, /limit of 65536 bytes/);
    const unsent = { name: "InvalidRequest", code: "record_too_large", message: /^record_too_large: .*limit of 2097152 bytes/ };
    await assert.rejects(users.producer.do(sized(3 << 20)), unsent);
    await assert.rejects(users.producer.call("effect.prepare", { payload: sized(3 << 20).payload }), unsent);
  });

  test("amends a task, and reports its limit", async () => {
    const limits = [{ unit: "usd_cents", max: 100, window: "24h" }];
    await users.operator.call("task.open", { task_id: "daily", budgets: { usd_cents: 1000 }, holders: ["main/producer"], expires_in_ms: 3_600_000, limits });
    const daily = (step) => ({ ...charge(step, 100), task: "daily" });
    assert.equal((await users.producer.do(daily("within"))).kind, "settled");
    const over = await users.producer.do(daily("beyond"));
    assert.deepEqual([over.code, over.again, over.limit.used, over.retryAfterMs > 0], ["limit_exceeded", true, 100, true]);
    assert.equal((await users.operator.amendTask({ task_id: "daily", limits: [] })).revision, 2);
    await assert.rejects(users.operator.amendTask({ task_id: "daily", limits, revision: 1 }), { code: "revision_mismatch" });
    assert.equal((await users.producer.do(daily("beyond"))).kind, "settled");
  });

  test("waits for approval", async () => {
    const waiting = await users.producer.do(charge("large", 2000));
    assert.equal(waiting.kind, "waiting");
    assert.deepEqual(waiting.approvers, ["main/approver"]);
    assert.ok(Date.parse(waiting.until) > Date.now());
    assert.equal((await users.producer.step({ run: "r", step: "large" })).kind, "waiting");
    const over = users.producer.wait({ run: "r", step: "large" }, { timeout: 60_000 });

    const key = nkeys.fromSeed(new TextEncoder().encode(readFileSync(join(data, "keys", "approver.nk"), "utf8").trim()));
    const { pending } = await users.approver.call("permit.pending", { effect_id: waiting.effect.effect_id });
    const [{ effect_id, statement }] = pending;
    const signature = Buffer.from(key.sign(new TextEncoder().encode(statement))).toString("base64");
    await users.approver.call("permit.approve", { effect_id, statement, signature, public_key: key.getPublicKey() });
    assert.equal((await over).outcome, "succeeded");
  });

  test("delivers jobs to executors", async () => {
    const executor = await users.executor.serve("ship", async (job) => {
      assert.ok(job.deadline > new Date());
      assert.ok((await job.authority()).stands);
      switch (job.payload.order) {
        case "declined":
          throw new Declined("no such address");
        case "nothing":
          throw new NothingDone("the store is closed");
        case "broken":
          throw new Error("who knows");
      }
      return { parcel: job.idempotencyKey };
    });
    const sent = await users.producer.do(ship("sent"));
    assert.equal(sent.outcome, "succeeded");
    assert.equal(sent.providerRef, sent.effect.idempotency_key);
    assert.equal((await users.producer.do(ship("declined"))).outcome, "failed");
    assert.equal((await users.producer.do(ship("nothing"))).outcome, "no_effect");
    const warned = once(process, "warning");
    const broken = await users.producer.do(ship("broken"));
    assert.equal(broken.kind, "unknown");
    assert.match((await users.operator.call("effect.response", { effect_id: broken.effect.effect_id })).body, /"error":"Error: who knows"/);
    assert.match((await warned)[0].message, /ship.*who knows/s);
    await executor.stop();
    assert.equal((await users.producer.do(ship("nobody"))).outcome, "no_effect");
  });

  test("doubts an executor whose service may have acted", async (t) => {
    t.mock.method(process, "emitWarning", () => {});
    const { url } = await httpService(t, (response, request) => response.writeHead(Number(request.url.slice(1)), { location: "/429" }).end());
    const executor = await users.executor.serve("ship", async ({ payload: { order } }) => {
      if (order === "timeout") throw new NothingDone("", { cause: new DOMException("", "TimeoutError") });
      if (order === "returned") return fetch(`${url}503`);
      if (order === "lazy") return { mails: [Promise.resolve()] };
      for (const status of order.split("-")) await fetch(url + status);
      throw new NothingDone("");
    });
    t.after(() => executor.stop());
    assert.equal((await users.producer.do(ship("200-429"))).outcome, "no_effect");
    for (const order of ["timeout", "returned", "lazy", "499-429", "500-429", "303"]) assert.equal((await users.producer.do(ship(order))).kind, "unknown", order);
  });

  test("rejects a copied data directory", async (t) => {
    const copy = mkdtempSync(join(tmpdir(), "copy-"));
    t.after(() => rmSync(copy, { recursive: true }));
    for (const part of ["node.json", "keys"]) cpSync(join(data, part), join(copy, part), { recursive: true });
    await assert.rejects(open({ data: copy, user: "producer" }), (error) => error instanceof Unreachable && /copy/.test(error.message));
  });

  test("follows a node to another port", async (t) => {
    const { nats_url, tls_cert, tls_name } = JSON.parse(readFileSync(join(data, "node.json"), "utf8"));
    const dir = mkdtempSync(join(tmpdir(), "moved-"));
    t.after(() => rmSync(dir, { recursive: true }));
    cpSync(join(data, "keys"), join(dir, "keys"), { recursive: true });
    const announce = (url) => writeFileSync(join(dir, "node.json"), JSON.stringify({ nats_url: url, data: dir, tls_cert, tls_name }));
    const { hostname, port } = new URL(nats_url);
    const sockets = [];
    const former = createServer((socket) => {
      const upstream = createConnection(Number(port), hostname);
      sockets.push(socket, upstream);
      socket.pipe(upstream).pipe(socket);
    }).listen(0, "127.0.0.1");
    await once(former, "listening");
    announce(`nats://127.0.0.1:${former.address().port}`);
    const client = await open({ data: dir, user: "producer" });
    t.after(() => client.close());
    announce(nats_url);
    former.close();
    for (const socket of sockets) socket.destroy();
    assert.equal((await client.do(charge("moved", 1))).outcome, "succeeded");
  });

  test("rejects impersonation of another user", async () => {
    await assert.rejects(users.operator.do(charge("stolen", 1)), Denied);
    await assert.rejects(users.producer.serve("ship", () => {}), Denied);
    const url = JSON.parse(readFileSync(join(data, "node.json"), "utf8")).nats_url;
    const liar = await open({ url, user: "operator", keyFile: join(data, "keys", "producer.nk") });
    await assert.rejects(liar.call("ledger.status", {}), Denied);
    await liar.close();
    await assert.rejects(open({ url, user: "producer", seed: new TextDecoder().decode(nkeys.createUser().getSeed()) }), Denied);
  });
});
