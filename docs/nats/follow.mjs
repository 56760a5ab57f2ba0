// Queues a note for each argument, and prints what becomes of each request.
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { jetstream } from "@nats-io/jetstream";
import { connect, nkeyAuthenticator } from "@nats-io/transport-node";

const run = "notes";
const seed = readFileSync("effectd-data/keys/producer.nk", "utf8").trim();
const nc = await connect({
  servers: process.env.NATS_URL,
  authenticator: nkeyAuthenticator(Buffer.from(seed)),
  inboxPrefix: "_INBOX.main.producer",
});

// The cursor is stored together with the statuses, so that it is never ahead of them.
const stored = existsSync("state.json") ? JSON.parse(readFileSync("state.json", "utf8")) : {};
const statuses = new Map(Object.entries(stored.status ?? {}));

for (const step of process.argv.slice(2)) {
  if (!statuses.has(step) || statuses.get(step) === "repeat") await publish(step);
}
for (let cursor = stored.cursor; ; ) {
  const page = await call("effect.changes", { after: cursor, timeout_ms: 1000 });
  for (const effect of page.items) {
    if (effect.run_id === run) record(effect.causal_id, effect.advice);
  }
  for (const [step, status] of statuses) {
    if (page.incomplete || (page.items.length === 0 && status === "queued")) await lookUp(step, page.incomplete);
  }
  cursor = page.cursor;
  writeFileSync("state.new", JSON.stringify({ cursor, status: Object.fromEntries(statuses) }));
  renameSync("state.new", "state.json");
}

async function publish(step) {
  const request = {
    task_id: "press", operation: "note", run_id: run, causal_id: step,
    payload: { name: step, text: "Hello." },
  };
  await jetstream(nc).publish("effects.requests.main.producer", JSON.stringify(request), { timeout: 60_000 });
  record(step, "queued");
}

// Finds denials, which create no effect and are therefore not among the changes.
async function lookUp(step, incomplete) {
  const { advice, error } = await call("effect.get", { run_id: run, causal_id: step });
  if (!error) return record(step, advice);
  if (statuses.get(step) !== "queued") return; // keep a result that the ledger no longer has
  if (!error.request && incomplete) return record(step, "ask_operator"); // the ledger may have lost its effect
  if (!error.request) return publish(step); // nothing is proven, and a second copy is harmless
  if (error.request.advice) return record(step, error.request.advice); // it may have happened in spite of the denial
  if (error.request.state === "denied") record(step, `denied: ${error.request.code}`);
}

async function call(verb, request) {
  const message = await nc.request(`effects.api.main.producer.${verb}`, JSON.stringify(request), { timeout: 60_000 });
  const reply = message.json();
  if (reply.error && reply.error.code !== "unknown_effect") {
    throw new Error(`${verb}: ${reply.error.code}: ${reply.error.message}`);
  }
  return reply;
}

function record(step, status) {
  if (statuses.get(step) !== status) console.log(step, status);
  statuses.set(step, status);
}
