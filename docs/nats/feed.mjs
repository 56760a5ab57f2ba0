// Prints every event, starting at the sequence number in the argument. After a restore, the events
// come again under higher numbers, so deduplicate them by ID.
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

// With a subject, the server returns the first message at or after the sequence number.
const get = (seq) => retry(() => streams.getMessage("EFFECT_FEED", { seq, next_by_subj: "effects.event.>" }));

for (let last; ; ) {
  const message = await get(next);
  if (!message) {
    await setTimeout(250);
    continue;
  }
  const position = message.header.get("Effectd-Position");
  if (message.seq !== next && position !== "1.0") {
    throw new Error(`the feed now starts at number ${message.seq}, position ${position}; read older events from the log`);
  }
  // A ledger whose whole disk was rolled back may not notice, and then reuses numbers.
  const before = last && (await get(last.seq));
  if (before && before.seq === last.seq && before.string() !== last.string()) {
    throw new Error(`event ${last.seq} is no longer in the log; start again at 1`);
  }
  console.log(message.seq, position, message.string());
  [last, next] = [message, message.seq + 1];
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
