// Stores each event of the auditor's consumer once, as the file events/SEQUENCE.json.
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { jetstream } from "@nats-io/jetstream";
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
const consumer = await jetstream(nc, { timeout: 10_000 }).consumers.get("EFFECT_FEED", "audit-main-auditor");
(async () => {
  for await (const { type, error } of nc.status()) if (type === "disconnect" || error) console.error("waiting:", error?.message ?? type);
})();

mkdirSync("events", { recursive: true });
const isStored = (seq) => existsSync(`events/${seq}.json`);
function store(seq, event) {
  writeFileSync("event.tmp", event, { flush: true });
  renameSync("event.tmp", `events/${seq}.json`);
}

for await (const message of await consumer.consume({ expires: 10_000 })) {
  if (!isStored(message.seq)) store(message.seq, message.data);
  message.ack();
}
throw new Error("the consumer has stopped");
