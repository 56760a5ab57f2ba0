import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { InvalidRequest, open } from "@effectd/client";
import { encode } from "../lib/json.cjs";
import { encodeRequest } from "../lib/request.cjs";

const request = { task: "t", run: "r", step: "s", operation: "pay", payload: {} };

/** Returns the field that an error identifies. */
function fieldOf(run) {
  try {
    run();
  } catch (error) {
    assert.ok(error instanceof InvalidRequest, error.stack);
    return error.field;
  }
  assert.fail("it is taken");
}

test("a payload is encoded unchanged", () => {
  const payload = { a: [0, -1.5, 2 ** 53 - 1, "ü\u0000😀", null, true, {}], at: new Date(0), none: undefined, big: 12n };
  assert.equal(encode("payload", payload), '{"a":[0,-1.5,9007199254740991,"ü\\u0000😀",null,true,{}],"at":"1970-01-01T00:00:00.000Z","big":12}');
});

test("values that JSON would alter are rejected with their path", () => {
  const cyclic = {};
  cyclic.again = cyclic;
  for (const [value, field] of [
    [{ cents: NaN }, "payload.cents"],
    [{ cents: [1, Infinity] }, "payload.cents.1"],
    [{ cents: 2 ** 53 }, "payload.cents"],
    [{ cents: 2n ** 53n }, "payload.cents"],
    [{ to: { name: "\ud800" } }, "payload.to.name"],
    [{ "\ud800": 1 }, "payload.\ud800"],
    [{ to: new Map([["a", 1]]) }, "payload.to"],
    [{ to: Buffer.from("a") }, "payload.to"],
    [{ to: () => 1 }, "payload.to"],
    [{ at: new Date("soon") }, "payload.at"],
    [[undefined], "payload.0"],
    [undefined, "payload"],
    [cyclic, "payload"],
  ]) {
    assert.equal(fieldOf(() => encode("payload", value)), field);
  }
});

test("a request is encoded with wire names", () => {
  assert.deepEqual(JSON.parse(encodeRequest({ ...request, maxCost: { cents: 1 }, expiresAt: new Date(0), subject: undefined })), {
    task_id: "t", run_id: "r", causal_id: "s", operation: "pay", payload: {}, max_cost: { cents: 1 }, expires_at: "1970-01-01T00:00:00Z",
  });
});

test("times have a canonical encoding", () => {
  const text = (ms) => JSON.parse(encodeRequest({ ...request, expiresAt: new Date(ms) })).expires_at;
  assert.deepEqual([0, 120, 123, 600_000].map(text), ["1970-01-01T00:00:00Z", "1970-01-01T00:00:00.12Z", "1970-01-01T00:00:00.123Z", "1970-01-01T00:10:00Z"]);
  assert.equal(fieldOf(() => encodeRequest({ ...request, expiresAt: new Date("soon") })), "expiresAt");
});

test("a request with missing or unknown members is rejected", () => {
  assert.equal(fieldOf(() => encodeRequest({ ...request, max_cost: { cents: 1 } })), "max_cost");
  assert.equal(fieldOf(() => encodeRequest({ ...request, step: undefined })), "step");
  assert.equal(fieldOf(() => encodeRequest({ ...request, payload: undefined })), "payload");
});

test("open requires a user and a key", async () => {
  await assert.rejects(open({}), { field: "keyFile" });
  await assert.rejects(open({ seed: "SUA" }), { field: "user" });
  await assert.rejects(open({ seed: "SUA", user: "agent" }), { field: "seed" });
  await assert.rejects(open({ keyFile: "nowhere.nk" }), { field: "keyFile", message: /nowhere\.nk.*effectd user add/ });
});

test("a UTF-16 key file is reported as such", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "effectd-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const keyFile = join(dir, "agent.nk");
  writeFileSync(keyFile, "\ufeffSUA\r\n", "utf16le");
  await assert.rejects(open({ keyFile }), { field: "keyFile", message: /agent\.nk is encoded as UTF-16/ });
});
