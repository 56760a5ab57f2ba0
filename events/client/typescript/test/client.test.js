import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { NoAnswer, open, Unreachable } from "@effectd/client";
import { connect, headers, nkeys } from "@nats-io/transport-node";

// Tests of behavior that the shared cases do not cover. They use a NATS server without
// authentication, and a reserved address with no listener.
const { EFFECTD_TEST_NATS: url, EFFECTD_TEST_NOBODY: nobody } = process.env;
const seed = new TextDecoder().decode(nkeys.createUser().getSeed());
const settled = JSON.stringify({ effect_id: "E", state: "settled", outcome: "succeeded", position: "1.0", repeat: false });

describe("the client", { skip: !url && "needs a NATS server: EFFECTD_TEST_NATS" }, () => {
  let nats;
  before(async () => (nats = await connect({ servers: url })));
  after(() => nats.close());

  /** Creates a client whose requests are handled by a function, and a request to send. */
  async function asking(t, user, callback) {
    const subscription = nats.subscribe(`effects.api.main.${user}.effect.submit`, { callback: (_, message) => callback(message) });
    await nats.flush();
    const client = await open({ url, user, seed });
    t.after(async () => {
      subscription.unsubscribe();
      await client.close();
    });
    return client;
  }
  const request = { task: "t", run: "r", step: "s", operation: "pay", payload: { cents: 1 } };

  test("takes a reply of JetStream for a lost one", async (t) => {
    const stored = headers();
    stored.set("Nats-Stream", "EFFECT_FEED");
    const replies = [['{"stream":"EFFECT_REQUESTS","seq":7}'], ['{"error":{"code":503},"stream":"EFFECT_REQUESTS"}'], ['{"type":"io.nats.jetstream.api.v1.x"}'],
      ["{}", { headers: stored }], ["{}", { reply: "$JS.ACK.EFFECT_FEED.c.1.1.1.1.0" }]];
    const client = await asking(t, "strayed", (message) => nats.publish(message.reply, ...replies.pop()));
    while (replies.length > 0) await assert.rejects(client.call("effect.submit", {}), NoAnswer);
  });

  test("stops when its signal is aborted", async (t) => {
    const stop = new AbortController();
    const reason = "";
    const client = await asking(t, "stopped", () => stop.abort(reason));
    await assert.rejects(client.do(request, { signal: stop.signal }), (error) => error instanceof NoAnswer && error.cause === reason);
    await assert.rejects(client.do(request, { signal: stop.signal }), (error) => error instanceof Unreachable && error.cause === reason);
  });

  test("fails requests in flight when it is closed", async (t) => {
    const client = await asking(t, "closed", () => client.close());
    const began = performance.now();
    await assert.rejects(client.do(request), NoAnswer);
    await assert.rejects(client.do(request), Unreachable);
    assert.ok(performance.now() - began < 20_000, "it does not wait for its time");
  });

  test("treats a malformed reply as lost", async (t) => {
    let asked = 0;
    const client = await asking(t, "garbled", (message) => message.respond(asked++ ? settled : "<html>"));
    assert.equal((await client.do(request)).kind, "settled");
    assert.equal(asked, 2);
  });

  test("does not resend when the reply could not arrive in time", async (t) => {
    let asked = 0;
    const refusal = headers();
    refusal.set("Nats-Service-Error-Code", "503");
    refusal.set("Nats-Service-Error", "ledger_unavailable");
    const client = await asking(t, "late", async (message) => {
      asked++;
      await late;
      message.respond(JSON.stringify({ error: { code: "ledger_unavailable", message: "no node leads at present" } }), { headers: refusal });
    });
    const asks = client.do(request, { timeout: 2000 });
    const late = new Promise((resolve) => setTimeout(resolve, 1760));
    await assert.rejects(asks);
    assert.ok(asked <= 1, `${asked} requests`);
  });

  test("ignores later changes to the request object", async (t) => {
    const payload = { cents: 1 };
    const heard = [];
    const client = await asking(t, "changed", (message) => {
      payload.cents++;
      message.respond(heard.push(message.json().payload.cents) < 3 ? "<html>" : settled);
    });
    await client.do({ ...request, payload });
    assert.deepEqual(heard, [1, 1, 1]);
  });

  test("sends the traceparent header", async (t) => {
    const traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    const heard = [];
    const client = await asking(t, "traced", (message) => {
      heard.push(message.headers?.get("traceparent"), message.headers?.get("tracestate"));
      message.respond(settled);
    });
    await client.do(request, { traceparent, tracestate: "vendor=1" });
    await client.do(request);
    assert.deepEqual(heard, [traceparent, "vendor=1", undefined, undefined]);
  });

  test("runs many requests concurrently", async (t) => {
    const warnings = [];
    const warn = (warning) => warnings.push(warning);
    process.on("warning", warn);
    t.after(() => process.off("warning", warn));
    let open = 0;
    let most = 0;
    const client = await asking(t, "busy", (message) => {
      most = Math.max(most, ++open);
      setTimeout(() => {
        open--;
        message.respond(settled);
      }, 10);
    });
    const results = await Promise.all(Array.from({ length: 2000 }, (_, n) => client.do({ ...request, step: `s${n}` })));
    assert.ok(results.every((result) => result.kind === "settled"));
    assert.ok(most > 1 && most <= 512, `${most} at a time; the ledger refuses 1,024 of a user`);
    assert.deepEqual(warnings, []);
  });

  test("applies the timeout to queued requests", async (t) => {
    let held = [];
    const client = await asking(t, "crowded", (message) => held?.push(message) ?? message.respond(settled));
    const crowd = Array.from({ length: 512 }, (_, n) => client.do({ ...request, step: `s${n}` }));
    await assert.rejects(client.do({ ...request, step: "late" }, { timeout: 100 }), Unreachable);
    const release = held;
    held = undefined;
    for (const message of release) message.respond(settled);
    assert.ok((await Promise.all(crowd)).every((result) => result.kind === "settled"));
    assert.equal((await client.do({ ...request, step: "late" })).kind, "settled");
  });

  test("fails immediately if there is no server", async () => {
    const began = performance.now();
    await assert.rejects(open({ url: nobody, user: "agent", seed }), Unreachable);
    assert.ok(performance.now() - began < 5000);
  });
});
