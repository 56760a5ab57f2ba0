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
const unpublished = new Set(process.argv.slice(2).filter((step) => !statuses.has(step) || statuses.get(step) === "repeat"));

for (let cursor = stored.cursor; ; ) {
  // Publishing in portions keeps a large burst from delaying the results.
  for (const step of [...unpublished].slice(0, 200)) await publish(step);
  const page = await call("effect.changes", { after: cursor, limit: 500, timeout_ms: 1000 });
  for (const effect of page.items) {
    if (effect.run_id !== run || effect.latest_attempt) continue;
    // The second attempt of STEP is named STEP#2.
    const step = effect.retry_number ? effect.causal_id.replace(/#\d+$/, "") : effect.causal_id;
    if (unpublished.has(step)) continue;
    // Until the newest request is known to be accepted, the effect may belong to an earlier one.
    if (/^(queued|denied)/.test(statuses.get(step))) await lookUp(step, page.incomplete);
    else record(step, effect.advice);
  }
  for (const [step, status] of statuses) {
    if (page.incomplete || (page.items.length === 0 && status === "queued")) await lookUp(step, page.incomplete);
  }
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
      unpublished.delete(step);
      return record(step, "queued");
    } catch (error) {
      if (error.code === 10054) throw error; // the request is too large
      await pause(error.message);
    }
  }
}

// Finds denials, which create no effect and are therefore not among the changes.
async function lookUp(step, incomplete) {
  const reply = await call("effect.get", { run_id: run, causal_id: step, wait: "admitted", timeout_ms: 100 });
  const effect = reply.error ? reply.error.effect : reply;
  if (effect && (effect.run_id !== run || ![effect.causal_id, effect.causal_id.replace(/#\d+$/, "")].includes(step))) {
    await pause("the reply is about another step");
    return lookUp(step, incomplete);
  }
  const { request } = effect ?? reply.error;
  if (!effect && statuses.get(step) !== "queued") return; // keep a result that the ledger no longer has
  if (request?.advice) return record(step, request.advice); // it may have happened in spite of the denial
  if (request) return record(step, request.state === "denied" ? `denied: ${request.code}` : "queued");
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

function record(step, status) {
  if (statuses.get(step) !== status) console.log(step, status);
  statuses.set(step, status);
}

async function pause(reason) {
  console.error("waiting:", reason);
  await setTimeout(250);
}
