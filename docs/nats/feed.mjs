// Prints every event, starting at the sequence number in the argument.
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect, nkeyAuthenticator } from "@nats-io/transport-node";

let next = Number(process.argv[2]);
if (!(next >= 1)) throw new Error("usage: feed.mjs SEQUENCE, where the first event is 1");

const seed = readFileSync("effectd-data/keys/auditor.nk", "utf8").trim();
const nc = await connect({
  servers: process.env.NATS_URL.split(","),
  authenticator: nkeyAuthenticator(Buffer.from(seed)),
  inboxPrefix: "_INBOX.main.auditor",
  maxReconnectAttempts: -1,
  ignoreAuthErrorAbort: true,
  pingInterval: 5000,
});
const { streams } = await jetstreamManager(nc, { checkAPI: false, timeout: 10_000 });

for (;;) {
  // With a subject, the server returns the first message at or after the sequence number.
  const message = await streams
    .getMessage("EFFECT_FEED", { seq: next, next_by_subj: "effects.event.>" })
    .catch((error) => console.error("waiting:", error.message));
  if (!message) {
    await setTimeout(250);
  } else if (message.seq !== next) {
    throw new Error(`the feed now starts at event ${message.seq}; read older events from the log`);
  } else {
    console.log(next++, message.header.get("Effectd-Position"), message.string());
  }
}
