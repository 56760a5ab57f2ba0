import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { chownSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { runInNewContext } from "node:vm";
import { AlreadyDone, Declined, Found, InProgress, NoAnswer, NotFound, NothingDone, once, OutcomeUnknown, TryLater, Unreachable } from "@effectd/client";
import { nkeys } from "@nats-io/transport-node";
import { fakeNode, setUp } from "./fakenode.js";
import { closedPort, host, silentPort } from "./services.js";

const never = () => assert.fail("the function ran");
const throwing = (error) => () => Promise.reject(error);

/** Makes four seconds pass with each reading of the clock. */
function hurry(t) {
  let now = performance.now();
  t.mock.method(performance, "now", () => (now += 4000));
}

function dataDirectory(t) {
  const data = mkdtempSync(join(tmpdir(), "once-"));
  t.after(() => rmSync(data, { recursive: true }));
  writeFileSync(join(data, "token"), "effectd.main.producer.secret\n");
  return { data, announce: (node, ledger_id) => writeFileSync(join(data, "node.json"), JSON.stringify({ api_url: node.connect.url, console_local_url: "http://", ledger_id, data })) };
}

test("a bad argument is named before any request", async (t) => {
  const { connect, asked } = await setUp(t);
  const generator = async function* () {};
  const bad = [
    ["name", { name: "Pay" }],
    ...[undefined, "", 1.5, NaN, 2 ** 53, true, [], ["a/b"], "a\n", "\ud800", "é".repeat(126), `order-${{}}`].map((key) => ["key", { key }]),
    ["key.1", { key: ["a", null] }],
    ...[undefined, null, [], "a"].map((payload) => ["payload", { payload }]),
    ...[NaN, 2 ** 60, new Map(), /a/, Promise.resolve(), new URLSearchParams("a=1"), never].map((a) => ["payload.a", { payload: { a } }]),
    ...[Promise.resolve(), function* () {}, generator, generator.bind(null)].map((fn) => ["fn", { fn }]),
    ...[Error, TypeError, class APIConnectionError {}, never].flatMap((type) => ["nothingDone", "declined"].map((option) => [option, { [option]: [type] }])),
    ["declined", { declined: "CardError" }],
    ["wait", { wait: NaN }],
    ["timeout", { timeout: 1 }],
  ];
  for (const [field, given] of bad) {
    const { name, key, payload, fn, ...options } = { name: "pay", key: "k", payload: {}, fn: never, connect, ...given };
    await assert.rejects(once(name, key, payload, fn, options), { name: "InvalidRequest", field });
  }
  assert.deepEqual(asked, []);
});

test("the key is escaped, and the payload is copied", async (t) => {
  const { connect, asked } = await setUp(t);
  const payload = { at: new Date(0), cents: 5n, id: 2n ** 60n, note: undefined };
  const call = once("pay", ["a/b", "%2F", 7], payload, () => {}, { connect });
  payload.cents = 6n;
  await call;
  assert.deepEqual([asked[0].key, asked[0].payload], ["a%2Fb/%252F/7", { at: "1970-01-01T00:00:00.000Z", cents: 5, id: "1152921504606846976" }]);
  await once("pay", ["5%"], {}, () => {}, { connect });
  assert.equal(asked[2].key, "5%");
});

test("a repeat returns an equal value", async (t) => {
  const { call, warnings } = await setUp(t);
  for (const [key, value] of [undefined, null, false, 0, "", { a: [1.5] }, [-(2n ** 60n)], "a".repeat(8190)].entries()) {
    assert.equal(await call(key, () => value), value);
    assert.deepEqual(await call(key, never), value);
  }
  assert.deepEqual(warnings, []);
});

test("a value that JSON would change is a success with a warning", async (t) => {
  const { call, warnings } = await setUp(t);
  const cycle = [];
  cycle.push(cycle);
  for (const [key, value] of [{ at: new Date() }, 1n, new Map(), NaN, [undefined], cycle, "\ud800", "a".repeat(8191), { $undefined: true }, { $bigint: "1".repeat(20) }].entries()) {
    assert.equal(await call(key, () => value), value);
    assert.equal(warnings.length, key + 1);
    await assert.rejects(call(key, never), AlreadyDone);
    assert.equal(await call(key, never, { discardResult: true }), undefined);
  }
});

test("work that has yet to run is not a success", async (t) => {
  const { call, reports } = await setUp(t);
  for (const [key, value] of [(function* () {})(), (async function* () {})(), never, { sent: [Promise.resolve()] }, new Map([[1, Promise.resolve()]])].entries()) {
    await assert.rejects(call(key, () => value), OutcomeUnknown);
    assert.equal(reports[key].outcome, "unknown");
  }
});

test("only a proof settles an error", async (t) => {
  const { call, reports } = await setUp(t);
  class SdkError extends Error {}
  class SdkConnectionError extends SdkError {}
  const errors = [new SdkError(), new SdkConnectionError(), new SdkError("", { cause: { code: "ECONNRESET" } }), undefined, Object.create(null)];
  errors.push(new SdkError("", { cause: new TypeError("", { cause: new AggregateError([{ code: "ECONNRESET" }]) }) }));
  for (const [key, error] of errors.entries()) {
    await assert.rejects(call(key, throwing(error), { nothingDone: [SdkError] }), (got) => got === error);
    assert.equal(reports[key].outcome, key === 0 ? "no_effect" : "unknown");
  }
});

test("an error proves nothing about a nested call", async (t) => {
  const { call, reports } = await setUp(t);
  let pending;
  const nested = {
    escaped: () => call(1, throwing(new NothingDone())),
    performed: () => call(2, () => {}),
    unknown: () => call(3, throwing(new Error())).catch(() => {}),
    pending: () => void (pending = call(4, () => {})),
    declined: () => call(5, throwing(new Declined(""))).catch(() => {}),
  };
  for (const [key, inner] of Object.entries(nested)) {
    await assert.rejects(call(key, () => Promise.resolve(inner()).then(throwing(new NothingDone()))), NothingDone);
    assert.equal(reports[key].outcome, key === "declined" ? "no_effect" : "unknown", key);
  }
  await pending;
  assert.equal(reports[1].outcome, "no_effect");
});

test("a key is in progress only inside its own call", async (t) => {
  const { call } = await setUp(t);
  let later;
  const first = call("k", async () => {
    await call("between", () => assert.rejects(call("k", never), InProgress));
    later = first.then(() => call("k", never));
    return 7;
  });
  await first;
  assert.equal(await later, 7);
});

test("an abort releases a grant whose reply was lost", async (t) => {
  const stop = new AbortController();
  const { call, reports, asked } = await setUp(t, () => {
    stop.abort();
    return asked.length === 1 && { lose: true };
  });
  for (const key of ["during", "before"]) await assert.rejects(call(key, never, { signal: stop.signal }), { name: "AbortError" });
  assert.deepEqual([reports.during.outcome, asked.length], ["no_effect", 3]);
});

test("an abort ends a wait", async (t) => {
  const stop = new AbortController();
  const { call } = await setUp(t, () => {
    stop.abort();
    return { reply: { effect_id: "k", state: "prepared", advice: "wait" } };
  });
  await assert.rejects(call("k", never, { signal: stop.signal }), { name: "AbortError" });
});

test("an abort does not hide a success", async (t) => {
  const stop = new AbortController();
  const { call, reports } = await setUp(t);
  await call("k", () => stop.abort(), { signal: stop.signal });
  assert.equal(reports.k.outcome, "succeeded");
});

test("a stalled process does not use an expired grant", async (t) => {
  const grant = { granted: true, alive_after_ms: 3_600_000, sent_at: "2020-01-01T00:00:00Z", deadline: "2020-01-01T00:10:00Z" };
  const { call, reports } = await setUp(t, ({ key }) => {
    if (key === "stalled") t.mock.method(performance, "now", () => 1e9);
    return key && { reply: { effect_id: key, ...grant } };
  });
  assert.equal(await call("clock is ahead", () => 7), 7);
  await assert.rejects(call("stalled", never), { code: "expired" });
  assert.equal(reports.stalled.outcome, "no_effect");
});

test("a check settles only with a finished Found", async (t) => {
  const { call, reports } = await setUp(t);
  await assert.rejects(call("k", throwing(new Error())));
  for (const check of [() => [], throwing(new NothingDone()), () => new Found(Promise.resolve()), () => new Found(NotFound), throwing(NotFound), () => call("k", never)]) {
    await assert.rejects(call("k", never, { check }), { name: "OutcomeUnknown", message: /check failed.*do not use another key/ });
  }
  assert.equal(reports.k.outcome, "unknown");
});

test("a lost node does not hide the value", async (t) => {
  const { call, stop, warnings } = await setUp(t);
  hurry(t);
  assert.equal(await call("k", () => stop() ?? 7), 7);
  assert.match(warnings[0], /effectd settle k --outcome succeeded/);
  await assert.rejects(call("k", never), (error) => error instanceof TryLater && !error.message.includes("effectd dev"));
});

test("a call follows its node to another port, but not to another ledger", async (t) => {
  const [first, second] = [await setUp(t), await fakeNode(t, () => ({ reply: { effect_id: "moved", ledger_id: "B" } }))];
  const { data, announce } = dataDirectory(t);
  hurry(t);
  await assert.rejects(first.call("k", never, { connect: { data } }), { name: "Unreachable", message: /effectd dev/ });
  for (const [key, ledger] of [["moved", "A"], ["replaced", "B"]]) {
    announce(first, "A");
    await first.call(key, () => announce(second, ledger), { connect: { data } });
  }
  announce(second, "A");
  await assert.rejects(first.call("stale", never, { connect: { data, token: "of-B" } }), { name: "Denied", message: /another ledger/ });
  assert.deepEqual(second.asked.map(({ verb }) => verb), ["effect.finish", "ledger.status"]);
});

test("an unreported decline is settled as no_effect", async (t) => {
  const { call, stop, warnings } = await setUp(t);
  hurry(t);
  await assert.rejects(call("k", () => stop() ?? Promise.reject(new Declined(""))), Declined);
  assert.match(warnings[0], /--outcome no_effect/);
});

test("the search refuses another user's directory", async (t) => {
  const before = process.cwd();
  t.after(() => process.chdir(before));
  process.chdir(dataDirectory(t).data);
  mkdirSync("effectd-data");
  if (process.getuid() === 0) chownSync("effectd-data", 1, 1);
  else t.mock.method(process, "getuid", () => 0);
  await assert.rejects(once("pay", "k", {}, never), { name: "Unreachable", message: /another user/ });
});

test("a cause from another realm counts", async (t) => {
  const { call, reports } = await setUp(t);
  class SdkError extends Error {}
  const cause = runInNewContext("try { JSON.parse('{') } catch (error) { error }");
  await assert.rejects(call("k", throwing(new SdkError("", { cause })), { nothingDone: [SdkError] }), SdkError);
  assert.equal(reports.k.outcome, "unknown");
  assert.match(reports.k.error, /SyntaxError/);
});

test("an error that hides earlier requests, or cannot be read, proves nothing", async (t) => {
  const { call, reports } = await setUp(t);
  class SdkError extends Error {}
  const endless = () => ({ get cause() { return endless(); } });
  const unreadable = { get status() { throw new Error("closed"); } };
  const causes = [{ $metadata: { httpStatusCode: 400, attempts: 2 } }, { $metadata: { httpStatusCode: 500 } }, { code: 503 }, { status: "504" }, endless(), unreadable];
  for (const [key, cause] of [{ $metadata: { httpStatusCode: 400, attempts: 1 } }, ...causes].entries()) {
    await assert.rejects(call(key, throwing(new SdkError("", { cause })), { nothingDone: [SdkError] }), SdkError);
    assert.equal(reports[key].outcome, key === 0 ? "no_effect" : "unknown", `cause ${key}`);
  }
});

test("declined matches only the listed class, and then falls back on nothingDone", async (t) => {
  const { call, reports } = await setUp(t);
  class SdkError extends Error {}
  class CardError extends SdkError {}
  const limited = Object.assign(new CardError(), { status: 429 });
  const cases = [
    [new CardError(), { declined: [SdkError] }, "unknown"],
    [new CardError(), { declined: [CardError], nothingDone: [SdkError] }, "failed"],
    [limited, { declined: [CardError], nothingDone: [SdkError] }, "no_effect"],
    [undefined, { declined: [CardError] }, "unknown"],
  ];
  for (const [key, [error, options, want]] of cases.entries()) {
    await assert.rejects(call(key, throwing(error), options), (got) => got === error);
    assert.equal(reports[key].outcome, want, `case ${key}`);
  }
});

test("a call is abandoned if its work may go on", async (t) => {
  const { call, reports } = await setUp(t);
  const stop = new AbortController();
  let release, pending, child;
  t.after(() => child?.kill());
  const blocked = new Promise((resolve) => (release = resolve));
  const starts = {
    raised: () => {},
    finished: () => call(1, () => {}),
    exited: () => promisify(execFile)("true"),
    child: () => void (child = execFile("cat")),
    aborted: () => stop.abort(),
    running: () => void (pending = call(2, () => blocked)),
    "nested lazy": () => call(3, () => [blocked]).catch(() => {}),
  };
  for (const [key, start] of Object.entries(starts)) {
    await assert.rejects(call(key, () => Promise.resolve(start()).then(throwing(new RangeError())), { signal: key === "aborted" ? stop.signal : undefined }), RangeError);
    assert.equal(reports[key].ending, ["raised", "finished", "exited"].includes(key) ? "complete" : "abandoned", key);
  }
  assert.equal(reports[3].ending, "abandoned");
  release();
  await pending;
});

test("a decline proves nothing while a child runs", async (t) => {
  const { call, reports } = await setUp(t);
  let child;
  t.after(() => child?.kill());
  await assert.rejects(call("k", () => Promise.resolve(void (child = execFile("cat"))).then(throwing(new Declined()))), Declined);
  assert.deepEqual([reports.k.outcome, reports.k.ending], ["unknown", "abandoned"]);
});

test("NotFound counts in every form", async (t) => {
  const { call, reports } = await setUp(t);
  for (const [key, check] of [() => NotFound, () => NotFound(), () => new NotFound(), async () => NotFound].entries()) {
    await assert.rejects(call(key, throwing(new RangeError())), RangeError);
    await call(key, never, { check, discardResult: true });
    assert.equal(reports[key].not_found_at, "now");
  }
});

test("signs of life repeat while the function runs", async (t) => {
  let signs = 0;
  let release;
  const { call } = await setUp(t, ({ key, outcome }) => {
    if (key) return { reply: { effect_id: key, granted: true, alive_after_ms: 1 } };
    if (outcome !== "running") return undefined;
    if (++signs === 2) release(7);
    return new Promise(() => {}); // the next sign must not wait for this one
  });
  assert.equal(await call("k", () => new Promise((resolve) => (release = resolve))), 7);
});

test("signs of life do not keep the process alive", async (t) => {
  const { connect } = await setUp(t, ({ key }) => (key ? { reply: { effect_id: key, granted: true, alive_after_ms: 1 } } : new Promise(() => {})));
  const program = `require("@effectd/client").once("pay", "k", {}, () => new Promise(() => setTimeout(() => {}, 50)), ${JSON.stringify({ connect })})`;
  await promisify(execFile)(process.execPath, ["--eval", program], { cwd: new URL("..", import.meta.url), timeout: 25_000 });
});

test("a node that is expected gets 30 seconds", async (t) => {
  const node = await setUp(t);
  const { data, announce } = dataDirectory(t);
  announce(node, "A");
  await node.call("k", () => 7, { connect: { data } });
  node.stop();
  await assert.rejects(fetch(node.connect.url)); // the idle connections have closed
  hurry(t);
  const nats = { url: node.connect.url.replace("http", "nats"), user: "producer", seed: `SU${"A".repeat(56)}` };
  for (const connect of [node.connect, { data }, nats]) {
    const start = performance.now();
    await assert.rejects(node.call("k", never, { connect }), (error) => error instanceof TryLater && !error.message.includes("effectd dev"));
    assert.ok(performance.now() - start > 30_000, `gave up early on ${JSON.stringify(connect)}`);
  }
});

test("fake timers do not stop a call", async (t) => {
  const { call, asked } = await setUp(t, () => asked.length === 1 && { lose: true });
  t.mock.timers.enable();
  assert.equal(await call("k", () => 7), 7);
});

test("two named functions with one name cause a warning", async (t) => {
  const { connect, warnings } = await setUp(t);
  const sendMail = () => "mail";
  const sendText = () => "text";
  for (const fn of [sendMail, sendMail, sendText, sendText]) assert.equal(await once("notify", "k", {}, fn, { connect }), "mail");
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], /sendMail and sendText/);
});

test("a test that discovers the project's ledger gets a warning", async (t) => {
  const node = await setUp(t);
  const { data, announce } = dataDirectory(t);
  const project = dataDirectory(t).data;
  const before = process.cwd();
  t.after(() => process.chdir(before));
  announce(node, "A");
  symlinkSync(data, join(project, "effectd-data"));
  process.chdir(project);
  await once("pay", "named", {}, () => 7, { connect: { data } });
  assert.deepEqual(node.warnings, []);
  for (const key of [1, 2]) await once("pay", key, {}, () => 7);
  assert.equal(node.warnings.length, 1);
  assert.match(node.warnings[0], /@effectd\/client\/testing/);
});

test("a response with the ID of another request counts as lost", async (t) => {
  const stray = [{ reply: { effect_id: "k", advice: "done", result: "other" }, headers: { "effectd-request-id": "other" } }];
  const { call } = await setUp(t, () => stray.pop());
  assert.equal(await call("k", () => "own"), "own");
});

function setNodeWait(t, text) {
  process.env.EFFECTD_NODE_WAIT = text;
  t.after(() => delete process.env.EFFECTD_NODE_WAIT);
}

test("EFFECTD_NODE_WAIT sets the wait for a missing node", async (t) => {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const call = async () => {
    now += 20_000;
    throw new Unreachable("away");
  };
  for (const [text, want] of Object.entries({ 0: 20_000, "500ms": 20_000, "": 40_000, "1m0.5s": 80_000 })) {
    setNodeWait(t, text);
    now = 0;
    await assert.rejects(once("pay", 1, {}, never, { connect: { call } }), Unreachable);
    assert.equal(now, want, text);
  }
  for (const text of ["2", "-1s", "soon", "1s2"]) {
    setNodeWait(t, text);
    await assert.rejects(once("pay", 1, {}, never, { connect: { call } }), { name: "InvalidRequest", field: "EFFECTD_NODE_WAIT" });
  }
});

test("a stopping node leaves no key in doubt", async (t) => {
  setNodeWait(t, "0");
  const { call } = await setUp(t, () => ({ refuse: { code: "ledger_unavailable", message: "the node is stopping" }, status: 503 }));
  await assert.rejects(call("k", never), { name: "Unreachable", message: /the node is stopping\. Call again later/ });
});

test("EFFECTD_NODE_WAIT also limits connecting", async (t) => {
  setNodeWait(t, "0");
  const call = (connect) => once("pay", 1, {}, never, { connect });
  const silent = `${host}:${await silentPort(t)}`;
  await assert.rejects(call({ url: `http://${host}:${await closedPort(t)}`, token: "t" }), Unreachable);
  await assert.rejects(call({ url: `http://${silent}`, token: "t" }), /Unreachable.*the connection timed out/);
  await assert.rejects(call({ url: `nats://${silent}`, user: "producer", seed: Buffer.from(nkeys.createUser().getSeed()).toString() }), /Unreachable.*NATS server timed out/);
});

test("EFFECTD_NODE_WAIT shortens neither an unanswered claim nor a report", async (t) => {
  setNodeWait(t, "0");
  const away = new Unreachable("away");
  const answers = [new NoAnswer("lost"), away, away, { granted: true, alive_after_ms: 3_600_000 }, away, away, {}];
  const call = () => (answers[0] instanceof Error ? Promise.reject(answers.shift()) : answers.shift());
  assert.equal(await once("pay", 1, {}, () => "paid", { connect: { call } }), "paid");
  assert.deepEqual(answers, []);
});
