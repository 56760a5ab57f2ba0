// Prints every event, starting at the sequence number in the argument. It records the last one in
// printed.json, to notice a restore between two runs, so give each reader its own directory.
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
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
// A server that was rolled back with its whole disk has its old epoch, but a new ID.
const epochOf = (feed) => `${feed.config.metadata.effectd_epoch} ${nc.info?.server_id}`;
let last = next > 1 && existsSync("printed.json") ? JSON.parse(readFileSync("printed.json", "utf8")) : undefined;
let epoch;

for (;;) {
  const message = await get(next);
  const feed = await retry(() => streams.info("EFFECT_FEED")); // after the message, which has no epoch
  if (epochOf(feed) !== epoch) {
    epoch = await checkHistory(feed);
  } else if (!message) {
    await setTimeout(250);
  } else if (message.seq !== next) {
    throw new Error(`the feed now starts at event ${message.seq}; read older events from the log`);
  } else {
    record(message);
    console.log(next++, message.header.get("Effectd-Position"), message.string());
  }
}

// The log is a chain, so if it still has the last event, it has all earlier ones under the same numbers.
async function checkHistory(feed) {
  const checked = epochOf(feed);
  if (next > 1 && !epoch && !last && next - 1 <= feed.state.last_seq) {
    record(await get(next - 1)); // the first run has only the number
  } else if (next > 1 && !(last && (await isInLog(last)))) {
    throw new Error(`the ledger may have lost events before ${next} in a restore; start again at 1, and deduplicate by ID`);
  }
  return checked;
}

function record(message) {
  if (!message) return;
  last = { position: message.header.get("Effectd-Position"), id: message.header.get("ce-id") };
  writeFileSync(`printed.${process.pid}`, JSON.stringify(last));
  renameSync(`printed.${process.pid}`, "printed.json");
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
