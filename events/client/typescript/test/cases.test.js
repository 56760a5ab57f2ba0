import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { after, before, describe, test } from "node:test";
import timers from "node:timers/promises";
import { InvalidRequest, NoAnswer, open, Unreachable } from "@effectd/client";
import { connect, headers, nkeys } from "@nats-io/transport-node";

// Runs the conformance cases shared by all clients, on a NATS server without authentication. The
// README.md next to cases.json links to the format.
const { EFFECTD_TEST_CASES: file, EFFECTD_TEST_NATS: url } = process.env;

/** The names that cases.json uses for request and result members. */
const members = { max_cost: "maxCost", expires_at: "expiresAt", host_binding: "hostBinding", provider_ref: "providerRef" };
const ours = (object) => Object.fromEntries(Object.entries(object).map(([name, value]) => [members[name] ?? name, value]));

const kinds = { unreachable: Unreachable, no_answer: NoAnswer, invalid: InvalidRequest };

/** A fake ledger that replies as the case specifies and records the requests. */
function scripted(nats, answers) {
  const asked = [];
  const callback = (_, message) => {
    const answer = answers[asked.length] ?? (answers.at(-1)?.always ? answers.at(-1) : undefined);
    asked.push(message.string());
    if (answer?.reply) for (let n = 0; n < (answer.times ?? 1); n++) message.respond(JSON.stringify(answer.reply));
    if (answer?.refuse) {
      const h = headers();
      h.set("Nats-Service-Error-Code", String(answer.status));
      h.set("Nats-Service-Error", answer.refuse.code);
      message.respond(JSON.stringify({ error: answer.refuse }), { headers: h });
    }
  };
  return { asked, listen: () => nats.subscribe("effects.api.main.agent.effect.submit", { callback }) };
}

/**
 * Replaces the clock and the timers until the test ends, so that a stalled machine cannot make a
 * reply late. The clock starts at 0, and `advance` moves it to the next timer and fires that timer.
 */
function fakeClock(t) {
  const pending = new Set();
  const clearReal = clearTimeout;
  let now = 0;
  t.mock.method(performance, "now", () => now);
  t.mock.method(globalThis, "setTimeout", (fire, ms) => {
    const timer = { at: now + Math.max(1, ms), fire };
    pending.add(timer);
    return timer;
  });
  t.mock.method(globalThis, "clearTimeout", (timer) => pending.delete(timer) || timer?.fire || clearReal(timer));
  t.mock.method(timers, "setTimeout", (ms, _, { signal }) => {
    const stop = new AbortController();
    return new Promise((resolve) => {
      setTimeout(resolve, ms);
      if (signal.aborted) resolve();
      else signal.addEventListener("abort", resolve, { signal: stop.signal });
    }).finally(() => stop.abort());
  });
  syncBuiltinESMExports();
  t.after(() => {
    t.mock.restoreAll();
    syncBuiltinESMExports();
  });
  return {
    advance() {
      const [next] = [...pending].sort((a, b) => a.at - b.at);
      assert.ok(next, "the call has no result, and no timer is pending");
      pending.delete(next);
      now = next.at;
      next.fire();
    },
  };
}

describe("every client", { skip: !url && "needs a NATS server: EFFECTD_TEST_NATS" }, () => {
  const list = url ? JSON.parse(readFileSync(file, "utf8")) : { cases: [] };
  let nats, client;
  before(async () => {
    nats = await connect({ servers: url });
    client = await open({ url, user: "agent", seed: new TextDecoder().decode(nkeys.createUser().getSeed()) });
  });
  after(async () => {
    await client.close();
    await nats.close();
  });

  for (const c of list.cases) {
    test(c.name, (t) => run(c, c.within_ms ?? 10_000, fakeClock(t)));
  }

  /** Returns the result of a call. The clock advances only while no message is on its way. */
  async function finish(call, ledger, clock) {
    let ended;
    const end = (value) => (ended = { value });
    call.then(end, end);
    for (;;) {
      const asked = ledger.asked.length;
      // A request reaches the server and the ledger, and its reply reaches the server and the client.
      for (const connection of [client.nats, nats, nats, client.nats]) {
        await timers.setImmediate();
        await connection.flush();
      }
      await timers.setImmediate();
      if (ended) return ended.value;
      if (ledger.asked.length === asked) clock.advance();
    }
  }

  async function run(c, timeout, clock) {
    const ledger = scripted(nats, c.ledger);
    let subscription;
    const timer = c.nobody_for_ms ? setTimeout(() => (subscription = ledger.listen()), c.nobody_for_ms) : undefined;
    if (!c.nobody_for_ms) subscription = ledger.listen();
    try {
      await nats.flush();

      const result = await finish(client.do(ours(c.ask ?? list.ask), { timeout }), ledger, clock);
      assert.ok(performance.now() <= timeout + 1, `the call took ${performance.now()} ms, want at most ${timeout}`);

      if (c.result.error) {
        assert.ok(result instanceof kinds[c.result.error], `want ${c.result.error}, not ${result.kind ?? result.stack}`);
        if (c.result.error_has) assert.ok(result.message.includes(c.result.error_has), result.message);
        if (c.result.field) assert.equal(result.field, c.result.field);
      } else {
        if (result instanceof Error) throw result;
        const { effect_id, next_has, ...want } = ours(c.result);
        const member = (name) => (Array.isArray(result[name]) ? result[name].length : (result[name] ?? null));
        assert.deepEqual(Object.fromEntries(Object.keys(want).map((name) => [name, member(name)])), want);
        if (next_has) assert.ok(result.next.includes(next_has), result.next);
        if (effect_id) assert.equal(result.effect.effect_id, effect_id);
      }

      if (c.ledger.at(-1)?.always) assert.ok(ledger.asked.length >= c.ledger.length - 1, "it asks again");
      else assert.equal(ledger.asked.length, c.ledger.length, "it asks as often as there are answers");
      for (const text of ledger.asked) {
        const { wait, timeout_ms, ...request } = JSON.parse(text);
        assert.deepEqual(request, c.request ?? list.request);
        assert.equal(wait, "terminal");
        assert.ok(Number.isInteger(timeout_ms) && timeout_ms >= 1 && timeout_ms < timeout, `timeout_ms ${timeout_ms}`);
      }
      assert.ok(new Set(ledger.asked.map((text) => text.replace(/"timeout_ms":\d+/, ""))).size <= 1, "a repetition has the same bytes");
    } finally {
      clearTimeout(timer);
      subscription?.unsubscribe();
    }
  }
});
