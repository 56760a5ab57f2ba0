// Stores each event of the auditor's consumer once, as the file events/ID.json, also across a restore.
// It stops with an error if the feed has dropped an event that it lacks. To go on, fill events/ from the log:
//
//   effectd export | jq -r '.events[] | .id, tojson' | awk '{ f = "events/" $0 ".json"; getline; print > f; close(f) }'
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
let next = existsSync("next.txt") ? Number(readFileSync("next.txt", "utf8")) : 1;

for await (const message of await consumer.consume({ expires: 10_000 })) {
  while (next < message.seq) store(await get(next)); // the consumer skips what it has delivered before
  store(message);
  message.ack();
}
throw new Error("the consumer has stopped");

// Events are stored in order, so a known ID proves that all earlier events are stored, whatever its number.
function store({ seq, headers, header = headers, data }) {
  const [file, position] = [`events/${header.get("ce-id")}.json`, header.get("Effectd-Position")];
  if (!existsSync(file)) {
    if (seq !== next && position !== "1.0") throw new Error(`events before position ${position} may be missing; read older events from the log`);
    write(file, data);
    if (JSON.parse(Buffer.from(data)).data.history_missing) console.log("the ledger was restored, and may lack some stored events");
  }
  next = seq + 1;
  write("next.txt", String(next));
}

function write(file, data) {
  writeFileSync("event.tmp", data, { flush: true });
  renameSync("event.tmp", file);
}

// With a subject, the server returns the first message at or after the sequence number.
async function get(seq) {
  for (;;) {
    try {
      const message = await manager.streams.getMessage("EFFECT_FEED", { seq, next_by_subj: "effects.event.>" });
      if (message) return message;
    } catch (error) {
      if (nc.isClosed()) throw error;
      console.error("waiting:", error.message);
    }
    await setTimeout(250);
  }
}
