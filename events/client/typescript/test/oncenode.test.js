import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { promisify } from "node:util";
import { Declined, Found, Mismatch, NothingDone, once, open, OutcomeUnknown } from "@effectd/client";

// These tests use the directory of a running `effectd dev`.
const data = process.env.EFFECTD_TEST_DEV;

const never = () => assert.fail("the function ran");
const pay = (key, cents, fn, options) => once("pay", key, { cents }, fn, { connect: { data }, ...options });

/** Evaluates an expression in a process that must end by itself, and returns its value as text. */
async function evaluate(expression, cwd, env) {
  const program = `import { once } from ${JSON.stringify(import.meta.resolve("@effectd/client"))}; process.stdout.write(String(await ${expression}))`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program], { cwd, env, timeout: 25_000 });
  return stdout;
}

describe("effectd dev", { skip: !data && "needs effectd dev: EFFECTD_TEST_DEV" }, () => {
  test("is found in every way, and lets the process end", async () => {
    const { api_url, nats_url } = JSON.parse(readFileSync(join(data, "node.json"), "utf8"));
    const call = (value, connect) => `once("pay", "found", {}, () => ${value}, ${JSON.stringify({ connect })})`;
    assert.equal(await evaluate(call(1), join(data, "operations"), {}), "1");
    assert.equal(await evaluate(call(2), ".", { EFFECTD_DATA: data }), "1");
    assert.equal(await evaluate(call(3), ".", { EFFECTD_DATA: "none", EFFECTD_URL: api_url, EFFECTD_TOKEN: readFileSync(join(data, "token"), "utf8") }), "1");
    assert.equal(await evaluate(call(4, { keyFile: join(data, "keys", "producer.nk") }), ".", { EFFECTD_URL: nats_url }), "1");
  });

  test("runs one of many concurrent calls", async (t) => {
    const client = await open({ data, user: "producer" });
    t.after(() => client.close());
    const ways = [client, { data, user: "producer" }, { data }, { data, token: readFileSync(join(data, "token"), "utf8") }];
    let runs = 0;
    const values = await Promise.all([...ways, ...ways].map((connect) => pay("race", 1, () => ++runs, { connect })));
    assert.deepEqual(values, Array(8).fill(1));
    await assert.rejects(pay("race", 2, never, { connect: client }), Mismatch);
  });

  test("returns equal values", async () => {
    for (const [key, value] of [undefined, null, false, "", {}, [], 0.1, "é".repeat(4095)].entries()) {
      await pay(key, 1, () => value);
      assert.deepEqual(await pay(key, 1, never), value);
    }
  });

  test("names the member that is too large", async () => {
    for (const connect of [{ data }, { data, user: "producer" }]) {
      for (const size of [80_000, 3_000_000]) {
        await assert.rejects(once("pay", "large", { cents: 1, html: "x".repeat(size) }, never, { connect }), { code: "record_too_large", message: /payload\.html.*Leave it out/ });
      }
    }
  });

  test("compares dates as instants, and explains a time with an offset", async () => {
    const call = (at, fn) => once("pay", "zones", { cents: 1, order: { at } }, fn, { connect: { data } });
    await call(new Date("2026-03-01T10:00:00Z"), () => 1);
    assert.equal(await call(new Date("2026-03-01T11:00:00+01:00"), never), 1);
    await assert.rejects(call("2026-03-01T11:00:00+01:00", never), /Mismatch.*every time zone/);
  });

  test("runs again only if nothing was done", async () => {
    for (const [type, cents] of [[NothingDone, 1], [Declined, 2]]) {
      await assert.rejects(pay(type.name, 1, () => Promise.reject(new type("no"))), type);
      assert.equal(await pay(type.name, cents, () => "paid"), "paid");
    }
  });

  test("lets check settle the call of a process that failed", async () => {
    await assert.rejects(evaluate(`once("pay", "failed", { cents: 1 }, () => { throw new Error("reset") })`, data, {}), /Error: reset/);
    await assert.rejects(pay("failed", 1, never), OutcomeUnknown);
    assert.equal(await pay("failed", 1, never, { check: () => new Found("paid") }), "paid");
    assert.equal(await pay("failed", 1, never), "paid");
  });
});
