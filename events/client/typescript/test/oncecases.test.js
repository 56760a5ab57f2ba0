import assert from "node:assert/strict";
import { test } from "node:test";
import { AlreadyDone, Declined, Found, InProgress, Mismatch, NeedsApproval, NotFound, NothingDone, once, OutcomeUnknown, Refusal, TryLater } from "@effectd/client";
import { captureWarnings, fakeNode, setUp } from "./fakenode.js";
import { listing, readTable } from "./tables.js";

// Runs the cases that all clients share. The README.md next to once.json links to their formats.
const { call, cases } = readTable("once.json");

const answers = { found: new Found("re_0"), conclusive: NotFound };
const failures = { raises: new Error("boom"), nothing_done: new NothingDone("boom"), declined: new Declined("boom") };
const kinds = { already_done: AlreadyDone, in_progress: InProgress, outcome_unknown: OutcomeUnknown, mismatch: Mismatch, needs_approval: NeedsApproval, refused: Refusal };

for (const c of cases) {
  test(c.name, async (t) => {
    const asked = [];
    const processes = [];
    let sign, signed;
    const hasSign = new Promise((resolve) => (signed = resolve));
    const node = await fakeNode(t, (request, headers) => {
      const isSign = request.outcome === "running";
      if (isSign && sign) return sign;
      if (request.verb === "effect.begin") processes.push(headers["effectd-process"]);
      const answer = c.ledger[asked.push(request) - 1] ?? c.ledger.at(-1);
      if (isSign) signed((sign = answer));
      return answer;
    });
    const warnings = captureWarnings(t);
    const got = { kind: "value", runs: 0, checks: 0 };
    const fn = async ({ idempotencyKey }) => {
      got.runs++;
      got.idempotency_key = idempotencyKey;
      if (c.function === "slow") await hasSign;
      else if (c.function) throw failures[c.function];
      return "re_1";
    };
    const check = () => {
      got.checks++;
      return answers[c.check];
    };
    try {
      got.value = await once(call.operation, call.key, call.payload, fn, { connect: node.connect, task: call.task_id, wait: c.wait_ms, check: c.check && check });
    } catch (error) {
      const kind = error === failures[c.function] ? "raised" : kindOf(error);
      Object.assign(got, { kind, code: error.code, approval_url: error.approvalUrl, try_later: error instanceof TryLater });
      got.message_has = error.message.includes(c.result.message_has) ? c.result.message_has : error.message;
    }
    got.warns = warnings.length > 0;
    assert.deepEqual(got, { ...got, runs: 0, checks: 0, warns: false, ...c.result });
    checkRequests(c.ledger, asked);
    for (const header of processes) assert.match(header, new RegExp(`^${process.pid}@[\\w.-]{1,253}$`));
  });
}

test("an error proves what the shared table says", async (t) => {
  const node = await setUp(t);
  class Listed extends Error {}
  const build = (type, { cause, detail, errors, ...members }) =>
    Object.assign(new type(), members, { cause: cause && build(Error, cause), detail: detail && build(Error, detail), errors: errors?.map((part) => build(Error, part)) });
  for (const [key, c] of readTable("once_errors.json").cases.entries()) {
    await assert.rejects(node.call(key, () => Promise.reject(build(Listed, c.error)), listing(c, Listed)), Listed);
    assert.equal(node.reports[key].outcome, c.outcome, c.name);
  }
});

test("a protocol's code proves what the shared table says", async (t) => {
  const node = await setUp(t);
  class Listed extends Error {}
  const stages = { greeting: ["EPROTOCOL", "CONN", "Invalid greeting"], login: ["EAUTH", "AUTH PLAIN"], sender: ["EENVELOPE", "MAIL FROM"], recipients: ["EENVELOPE", "RCPT TO"], data: ["EMESSAGE", "DATA"], quit: ["EPROTOCOL", "CONN"] };
  const build = ({ grpc, curl, smtp }) => {
    if (grpc) return { code: grpc, details: "", metadata: {} };
    if (curl) return { code: curl, message: "Command failed: curl -s" };
    const [code, command, message] = smtp.reply ? stages[smtp.at] : ["ECONNECTION", "CONN"];
    return { code, command, message, responseCode: smtp.reply || undefined };
  };
  for (const c of readTable("once_codes.json").cases) {
    await assert.rejects(node.call(c.name, () => Promise.reject(new Listed("", { cause: build(c) })), listing(c, Listed)), Listed);
    assert.equal(node.reports[c.name].outcome, c.outcome, c.name);
  }
});

test("Twirp's name of a gRPC code proves the same, and hides no status", async (t) => {
  const node = await setUp(t);
  class Listed extends Error {}
  const named = readTable("once_codes.json").cases.filter((c) => c.grpc);
  const cases = [
    ...named.map((c) => ({ ...c, code: c.name.split(" ").at(-1).toLowerCase().replace("cancelled", "canceled") })),
    { name: "a refusal's name with 500", code: "not_found", status: 500, listed: "nothing_done", outcome: "unknown" },
    { name: "an RPC code with 429", code: "resource_exhausted", status: 429, listed: "nothing_done", outcome: "unknown" },
    { name: "another code with 429", code: "slow_down", status: 429, listed: "nothing_done", outcome: "no_effect" },
  ];
  for (const { code, status, ...c } of cases) {
    await assert.rejects(node.call(c.name, () => Promise.reject(Object.assign(new Listed(), { code, status })), listing(c, Listed)), Listed);
    assert.equal(node.reports[c.name].outcome, c.outcome, c.name);
  }
});

function kindOf(error) {
  if (error instanceof AlreadyDone && error instanceof Refusal) return "already_sent";
  return Object.keys(kinds).find((name) => error instanceof kinds[name]) ?? error.stack;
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
    const isCheck = finish.found || finish.not_found_at;
    assert.deepEqual(asked[i], { verb: "effect.finish", ...finish, ...(!isCheck && { claim }), ...(finish.error && { error }) });
  }
}
