import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { setMaxListeners } from "node:events";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { NotConnected, once, TryLater } from "@effectd/client";
import { node } from "@effectd/client/testing";
import { createProject, skip } from "./project.js";
import { closedPort, host } from "./services.js";
import { range, recipe, startServer, startShop, until } from "./shop.js";

const mailpit = process.env.EFFECTD_TEST_MAILPIT;
const outage = 60_000;

/** An HTTP service that lists the keys of its POSTs. In this busy process, it would accept connections too slowly. */
const recorder = `
  const keys = [];
  http.createServer({ keepAliveTimeout: 0 }, ({ method, headers }, response) => {
    if (method === "POST") keys.push(headers["idempotency-key"]);
    response.end(JSON.stringify(method === "POST" ? {} : keys));
  }).listen(process.argv[1], "${host}")`;

/** Queues the jobs while the mail server is down. */
async function startOutage(t, project, program, orders) {
  const [smtp, api] = await Promise.all(range(2).map(() => closedPort(t)));
  const { errors, finish } = await startShop(t, project, program, smtp, orders);
  return {
    errors,
    startMail: () => startServer(t, api, mailpit, ["--smtp", `${host}:${smtp}`, "--listen", `${host}:${api}`, "--disable-version-check", "--smtp-disable-rdns"]),
    async checkDelivered(want) {
      assert.deepEqual(await finish(), {});
      const { messages } = await (await fetch(`http://${host}:${api}/api/v1/messages?limit=1000`)).json();
      assert.deepEqual(messages.map((message) => message.Subject).sort(), want.map((order) => `Receipt ${order}`).sort());
    },
  };
}

async function deliversAfterOutage(t, project) {
  const orders = range(100);
  const shop = await startOutage(t, project, recipe, orders);
  await Promise.all([sleep(outage), until(t, () => shop.errors.size === orders.length)]);
  await shop.startMail();
  await shop.checkDelivered(orders);
}

async function finishesAfterSettlement(t, project, data) {
  const orders = range(57).map((i) => `unlisted-${i}`);
  const shop = await startOutage(t, project, recipe.replace("[NotConnected, Throttled]", "[]"), orders);
  await until(t, () => orders.every((order) => shop.errors.get(order)?.name === "OutcomeUnknown"));
  await shop.startMail();
  const effectd = (...args) => promisify(execFile)("effectd", [...args, "--data", data], { env: { PATH: process.env.PATH } });
  const ids = orders.map((order) => shop.errors.get(order).effect.effect_id);
  assert.match((await effectd("response", ids[0])).stdout, /ECONNREFUSED: /);
  for (const [i, id] of ids.entries()) {
    await effectd("settle", id, "--outcome", i === 0 ? "succeeded" : "no_effect", "--source", "mail log", "--reference", "outage", "--yes");
  }
  await shop.checkDelivered(orders.slice(1));
}

async function postsAfterOutage(t, createClient) {
  const port = await closedPort(t);
  const keys = range(100).map((i) => `${t.name}-${i}`);
  const post = createClient(port);
  setMaxListeners(0, t.signal);
  const job = async (key) => {
    for (;;) {
      try {
        return await once("post", key, {}, () => post(key), { nothingDone: [NotConnected], discardResult: true, wait: 0 });
      } catch (error) {
        if (!(error instanceof TryLater)) throw error;
        await sleep(10_000, undefined, { signal: t.signal });
      }
    }
  };
  await Promise.all([...keys.map(job), sleep(outage, undefined, { signal: t.signal }).then(() => startServer(t, port, process.execPath, ["--eval", recorder, port]))]);
  const received = await (await fetch(`http://${host}:${port}`)).json();
  assert.deepEqual(received.sort(), keys.sort());
}

describe("an outage", { skip: skip || (!mailpit && "needs Mailpit: EFFECTD_TEST_MAILPIT") }, () => {
  const project = skip || createProject();
  const clients = {
    fetch: (port) => (key) => fetch(`http://${host}:${port}`, { method: "POST", headers: { "idempotency-key": key } }).then((response) => response.json()),
    axios: (port) => (key) => project.require("axios").post(`http://${host}:${port}`, {}, { proxy: false, headers: { "idempotency-key": key } }),
    stripe(port) {
      const stripe = project.require("stripe")("sk_test_123", { host, port, protocol: "http", telemetry: false });
      return (key) => stripe.refunds.create({ charge: "ch_123" }, { idempotencyKey: key });
    },
  };

  test("loses and repeats nothing", { concurrency: true, timeout: 280_000 }, async (t) => {
    const ledger = await node();
    t.after(ledger.stop);
    await Promise.all([
      t.test("BullMQ with NotConnected", (t) => deliversAfterOutage(t, project)),
      t.test("BullMQ with an operator", (t) => finishesAfterSettlement(t, project, ledger.data)),
      ...Object.entries(clients).map(([name, createClient]) => t.test(name, (t) => postsAfterOutage(t, createClient))),
    ]);
  });
});
