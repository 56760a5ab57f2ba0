// Queues a note for each argument, and prints what becomes of each step.
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { jetstream } from "@nats-io/jetstream";
import { connect, nkeyAuthenticator } from "@nats-io/transport-node";

const run = "notes";
const timeout = 10_000;
const seed = readFileSync("effectd-data/keys/producer.nk", "utf8").trim();
const nc = await connect({
  servers: process.env.NATS_URL.split(","),
  authenticator: nkeyAuthenticator(Buffer.from(seed)),
  inboxPrefix: "_INBOX.main.producer",
  maxReconnectAttempts: -1,
  ignoreAuthErrorAbort: true,
  pingInterval: 5000,
});

// The cursor is stored together with the statuses, so that it is never ahead of them.
const stored = existsSync("state.json") ? JSON.parse(readFileSync("state.json", "utf8")) : {};
const statuses = new Map(Object.entries(stored.status ?? {}));
const unpublished = process.argv.slice(2).filter((step) => !statuses.has(step) || statuses.get(step) === "repeat");

let mayBeLost = true; // a queued request, or its denial
for (let cursor = stored.cursor; ; ) {
  // Publishing in portions keeps a large burst from delaying the results.
  for (const step of unpublished.splice(0, 200)) await publish(step);
  const page = await call("effect.changes", { after: cursor, limit: 500, timeout_ms: 1000 });
  const { items, denied = [] } = page;
  for (const effect of items) {
    // After a binding mismatch, the effect belongs to a different request.
    if (effect.run_id !== run || effect.latest_attempt || statuses.get(effect.step) === "denied: binding_mismatch") continue;
    record(effect.step, effect.request ? describe(effect.request) : effect.advice);
  }
  for (const denial of denied) {
    // Keep the status of a step that has an effect, or had one before a restore.
    if (denial.run_id !== run || denial.effect_id || statuses.get(denial.causal_id) === "done") continue;
    record(denial.causal_id, describe(denial));
  }
  mayBeLost ||= page.denied_incomplete;
  const checksQueued = mayBeLost && items.length + denied.length === 0;
  for (const [step, status] of statuses) {
    if (page.incomplete || (checksQueued && status === "queued")) await lookUp(step, page.incomplete);
  }
  if (checksQueued) mayBeLost = false;
  cursor = page.cursor;
  writeFileSync("state.new", JSON.stringify({ cursor, status: Object.fromEntries(statuses) }));
  renameSync("state.new", "state.json");
}

// Publishes until the queue has the request. A full queue or a lost reply is a reason to wait, and a second copy is harmless.
async function publish(step) {
  const request = {
    task_id: "press", operation: "note", run_id: run, causal_id: step,
    payload: { name: step, text: "Hello." },
  };
  for (;;) {
    try {
      const ack = await jetstream(nc).publish("effects.requests.main.producer", JSON.stringify(request), { timeout });
      if (ack.stream !== "EFFECT_REQUESTS") throw new Error("the acknowledgement is from another stream");
      return record(step, statuses.get(step) ?? "queued"); // a repeat may cause no change
    } catch (error) {
      if (error.code === 10054) throw error; // the request is too large
      await pause(error.message);
    }
  }
}

// Asks about a step whose ending the changes may lack.
async function lookUp(step, incomplete) {
  const reply = await call("effect.get", { run_id: run, causal_id: step, wait: "admitted", timeout_ms: 100 });
  const effect = reply.error ? reply.error.effect : reply;
  if (effect && (effect.run_id !== run || effect.step !== step)) {
    await pause("the reply is about another step");
    return lookUp(step, incomplete);
  }
  const { request } = effect ?? reply.error;
  if (!effect && statuses.get(step) !== "queued") return; // keep a result that the ledger no longer has
  if (request) return record(step, request.state === "denied" ? describe(request) : "queued");
  if (!effect && incomplete) return record(step, "ask_operator"); // the ledger may have lost its effect
  if (!effect) return publish(step); // nothing is proven
  record(step, effect.advice);
}

// Repeats a read until a node answers it.
async function call(verb, request) {
  for (;;) {
    const reply = await nc.request(`effects.api.main.producer.${verb}`, JSON.stringify(request), { timeout }).then(
      (message) => message.json(),
      (error) => ({ error: { code: "ledger_unavailable", message: error.message } }),
    );
    const { code, message, effect } = reply.error ?? {};
    if (!code || code === "unknown_effect" || effect) return reply;
    if (!["ledger_unavailable", "quota_exceeded", "wait_timeout"].includes(code)) throw new Error(`${verb}: ${code}: ${message}`);
    await pause(message);
  }
}

// A denial has advice if the step may have happened nevertheless.
function describe(denial) {
  return denial.advice ?? `denied: ${denial.code}`;
}

function record(step, status) {
  if (statuses.get(step) !== status) console.log(step, status);
  statuses.set(step, status);
}

async function pause(reason) {
  console.error("waiting:", reason);
  await setTimeout(250);
}
