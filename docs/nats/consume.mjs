// Stores each event of the auditor's consumer once, as the file events/SEQUENCE.json. It stops with an
// error if an event is missing, or is no longer in the log. To go on, move events/ away, and fill it from the log:
//
//   mkdir events && effectd export | jq -c '.events[]' | awk '{ f = "events/" NR ".json"; print > f; close(f) }'
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect, nkeyAuthenticator } from "@nats-io/transport-node";

const seed = readFileSync("effectd-data/keys/auditor.nk", "utf8").trim();
const nc = await connect({
  servers: process.env.NATS_URL.split(","),
  authenticator: nkeyAuthenticator(Buffer.from(seed)),
  inboxPrefix: "_INBOX.main.auditor",
  maxReconnectAttempts: -1,
  ignoreAuthErrorAbort: true,
  pingInterval: 5000,
});
const manager = await jetstreamManager(nc, { checkAPI: false, timeout: 10_000 });
const consumer = await manager.jetstream().consumers.get("EFFECT_FEED", "audit-main-auditor");
(async () => {
  for await (const { type, error } of nc.status()) if (type === "disconnect" || error) console.error("waiting:", error?.message ?? type);
})();

mkdirSync("events", { recursive: true });
const read = (file) => (existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : undefined);
const storedID = (seq) => read(`events/${seq}.json`)?.id;
let newest = read("newest.json");
if (newest && storedID(newest.seq) !== newest.id) newest = undefined; // events/ has been replaced
let epoch;
watchForLosses();

for await (const message of await consumer.consume({ expires: 10_000 })) {
  await checkEpoch(); // after the message, which has no epoch
  store(message);
  message.ack();
}
throw new Error("the consumer has stopped");

// A message is a duplicate only if the event that is stored under its number has the same ID.
function store({ seq, headers, data }) {
  const [id, stored] = [headers.get("ce-id"), storedID(seq)];
  if (stored && stored !== id) throw new Error(`events/${seq}.json is no longer in the log; the ledger was restored`);
  if (!stored) write(`events/${seq}.json`, data);
  if (newest?.seq >= seq) return;
  newest = { seq, id, position: headers.get("Effectd-Position") };
  write("newest.json", JSON.stringify(newest));
}

function write(file, data) {
  writeFileSync("event.tmp", data, { flush: true });
  renameSync("event.tmp", file);
}

// The log is a chain, so if it still has the newest event, it has all earlier ones under the same numbers.
async function checkEpoch() {
  const feed = await retry(() => manager.streams.info("EFFECT_FEED"));
  // A server that was rolled back with its whole disk has its old epoch, but a new ID.
  const current = `${feed.config.metadata.effectd_epoch} ${nc.info?.server_id}`;
  if (current !== epoch && newest && !(await isInLog(newest))) {
    throw new Error(`events/${newest.seq}.json is no longer in the log; the ledger was restored`);
  }
  epoch = current;
  return feed;
}

// A consumer silently skips the events that the feed has dropped, or that another reader has acknowledged.
async function watchForLosses() {
  for (let missing = 1; ; await setTimeout(1000)) {
    const { state } = await checkEpoch();
    const { ack_floor } = await retry(() => consumer.info());
    while (existsSync(`events/${missing}.json`)) missing++;
    if (missing < state.first_seq || missing <= ack_floor.stream_seq) {
      throw new Error(`the consumer has skipped event ${missing}; read older events from the log`);
    }
  }
}

async function isInLog({ position, id }) {
  const { items } = await retry(async () => {
    const request = JSON.stringify({ from: parseInt(position), limit: 1 });
    const reply = (await nc.request("effects.api.main.auditor.log.read", request, { timeout: 10_000 })).json();
    if (reply.error) throw new Error(reply.error.message);
    return reply;
  });
  return items[0]?.events.some((event) => event.id === id);
}

async function retry(request) {
  for (;;) {
    try {
      return await request();
    } catch (error) {
      if (nc.isClosed()) throw error;
      console.error("waiting:", error.message);
      await setTimeout(250);
    }
  }
}
