// Requests one payment for each order in the existing stream ORDERS.
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, nkeyAuthenticator } from "@nats-io/transport-node";

// The orders are in your own account, so they need a connection with your own credentials.
const persistent = { maxReconnectAttempts: -1, ignoreAuthErrorAbort: true, pingInterval: 5000 };
const shop = await connect({ ...persistent, servers: process.env.ORDERS_URL.split(",") });
const seed = readFileSync("effectd-data/keys/producer.nk", "utf8").trim();
const ledger = await connect({
  ...persistent,
  servers: process.env.NATS_URL.split(","),
  authenticator: nkeyAuthenticator(Buffer.from(seed)),
  inboxPrefix: "_INBOX.main.producer",
});

const manager = await jetstreamManager(shop, { timeout: 10_000 });
await manager.consumers.add("ORDERS", { durable_name: "payments", ack_policy: "explicit", deliver_policy: "all" });
const consumer = await manager.jetstream().consumers.get("ORDERS", "payments");

for await (const message of await consumer.consume({ max_messages: 100, expires: 10_000 })) {
  try {
    await queue(toRequest(message.json()), message);
    message.ack();
  } catch (error) {
    console.error(`cannot queue message ${message.seq}: ${error.message}`);
    message.nak(60_000); // it stays unacknowledged, and the other orders go on
  }
}
throw new Error("the consumer has stopped");

// The request depends only on the order, so an order that is delivered or published twice is one step.
function toRequest({ id, account, amount }) {
  if (typeof id !== "string" || !id) throw new Error("the order's id must be a string");
  return { task_id: "shop", operation: "charge", run_id: "orders", causal_id: id, payload: { account, amount } };
}

// Publishes until the queue has the request. A full queue, an outage or a lost reply is a reason to wait.
async function queue(request, message) {
  for (;;) {
    try {
      const ack = await jetstream(ledger).publish("effects.requests.main.producer", JSON.stringify(request));
      if (ack.stream !== "EFFECT_REQUESTS") throw new Error("the acknowledgement is from another stream");
      return;
    } catch (error) {
      if (error.code === 10054 || error.name === "InvalidArgumentError") throw error; // the request is too large
      console.error("waiting:", error.message);
      message.working();
      await setTimeout(250);
    }
  }
}
