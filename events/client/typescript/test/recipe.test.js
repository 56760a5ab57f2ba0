import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { connect } from "node:net";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { describe, test } from "node:test";
import { promisify } from "node:util";
import { NothingDone, once, open } from "@effectd/client";
import { node } from "@effectd/client/testing";
import { createProject, skip } from "./project.js";
import { closedPort, host, httpService, listen, smtpService } from "./services.js";
import { httpRecipe, range, recipe, startServer, startShop, until } from "./shop.js";

const env = { PATH: process.env.PATH };
const commandFor = (data) => (...args) => promisify(execFile)("effectd", [...args, "--data", data], { env });
const define = (data, lines) => writeFileSync(join(data, "operations", "receipt.yaml"), `name: receipt\nversion: 1\npayload: plain\nadapter: {kind: caller}\n${lines}\n`);
const ordersOf = (t) => range(30).map((i) => `${t.name}-${i}`.replaceAll(" ", "-"));

/** Returns a mail server that refuses at one stage with `fault.reply`, for as long as that is set. */
async function mailServer(t, fault = {}) {
  const subjects = [];
  const { port } = await smtpService(t, (stage, line) => {
    if (stage === fault.at && fault.reply !== undefined) return fault.reply;
    if (stage === "subject" && fault.reply === undefined) subjects.push(line.replace("Subject: ", ""));
  });
  return { port, subjects };
}

async function checkDelivered(shop, subjects, orders) {
  assert.deepEqual(await shop.finish(), {});
  assert.deepEqual(subjects.sort(), orders.map((order) => `Receipt ${order}`).sort());
}

describe("the recipe for BullMQ", { skip, timeout: 280_000 }, () => {
  const project = skip || createProject();

  async function behindHAProxy(t) {
    const [front, socket] = [await closedPort(t), await closedPort(t)];
    const { port, subjects } = await mailServer(t);
    const config = join(project.dir, "haproxy.cfg");
    writeFileSync(config, `global\n maxconn 100\n stats socket ${host}:${socket} level admin\nlisten mail\n mode tcp\n bind ${host}:${front}\n server only ${host}:${port} disabled\n`);
    await startServer(t, front, process.env.EFFECTD_TEST_HAPROXY ?? "haproxy", ["-db", "-f", config]);
    const shop = await startShop(t, project, recipe, front, ordersOf(t));
    await shop.untilAll(/^NotConnected/);
    connect(socket, host).end("enable server mail/only\n").resume();
    await checkDelivered(shop, subjects, ordersOf(t));
  }

  async function throughRefusals(t, fault, error) {
    const { port, subjects } = await mailServer(t, fault);
    const shop = await startShop(t, project, recipe, port, ordersOf(t));
    await shop.untilAll(error);
    fault.reply = undefined;
    await checkDelivered(shop, subjects, ordersOf(t));
  }

  async function throughThrottling(t) {
    const subjects = [];
    let status = 429;
    const { port } = await listen(t, createServer({ keepAliveTimeout: 0 }, async (request, response) => {
      const { subject } = await json(request);
      if (status === 200) subjects.push(subject);
      response.writeHead(status).end();
    }));
    const shop = await startShop(t, project, httpRecipe, port, ordersOf(t));
    await shop.untilAll(/answered 429/);
    status = 200;
    await checkDelivered(shop, subjects, ordersOf(t));
  }

  test("delivers each mail once, without a command", { concurrency: true }, async (t) => {
    t.after((await node()).stop);
    await Promise.all([
      t.test("HAProxy", behindHAProxy),
      t.test("421 as the greeting", (t) => throughRefusals(t, { at: "greeting", reply: 421 }, /^NotConnected/)),
      t.test("421 for the sender", (t) => throughRefusals(t, { at: "sender", reply: 421 }, /421 reply/)),
      t.test("450 for the recipient", (t) => throughRefusals(t, { at: "recipients", reply: 450 }, /450 reply/)),
      t.test("429", throughThrottling),
    ]);
  });

  test("leaves a redirected call unknown", async (t) => {
    t.after((await node()).stop);
    const requests = [];
    const { port } = await httpService(t, (response, { method, url }) => {
      requests.push(`${method} ${url}`);
      response.writeHead(url === "/" ? 301 : 200, { location: "/moved" }).end();
    });
    const shop = await startShop(t, project, httpRecipe, port, ["moved"]);
    await until(t, () => requests.length > 1 || shop.errors.get("moved")?.name === "OutcomeUnknown");
    assert.deepEqual(requests, ["POST /"]);
  });

  test("keeps its jobs until the token, the operation and the budget are right", async (t) => {
    const data = join(project.dir, "ledger");
    const effectd = commandFor(data);
    const api = await closedPort(t);
    await effectd("init");
    await startServer(t, api, "effectd", ["serve", "--data", data, "--listen", `${host}:0`, "--api", `${host}:${api}`], env);
    const issue = async () => (await effectd("user", "token", "producer")).stdout.trim();
    await effectd("task", "open", "default", "--budget", "mails=0", "--holder", "main/producer");
    const token = await issue();
    Object.assign(process.env, { EFFECTD_URL: `http://${host}:${api}`, EFFECTD_TOKEN: token.slice(0, -8) + "A".repeat(8) });
    const { port, subjects } = await mailServer(t);
    const orders = range(30);
    const shop = await startShop(t, project, recipe, port, orders);
    await shop.untilAll(/^Denied/);
    process.env.EFFECTD_TOKEN = token;
    await shop.untilAll(/unknown_operation/);
    mkdirSync(join(data, "operations"), { recursive: true });
    define(data, 'cost: {mails: "1"}');
    await effectd("policy", "apply");
    await shop.untilAll(/budget_exceeded/);
    await effectd("task", "amend", "default", "--budget", "mails=30");
    await checkDelivered(shop, subjects, orders);
  });

  test("fails a job whose key cannot run", async (t) => {
    const ledger = await node();
    t.after(ledger.stop);
    const effectd = commandFor(ledger.data);
    define(ledger.data, 'exposes: [to]\nunique: {key: "${payload.to}"}');
    const call = (key, fn, to = "anna@example.com") => once("receipt", key, { to }, fn, { wait: 0 }).catch((error) => error);
    const nothing = () => Promise.reject(new NothingDone("down"));
    const operator = await open({ data: ledger.data, user: "operator" });
    t.after(() => operator.close());
    for (let attempts = 0; attempts < 100; ) {
      const error = await call("spent", nothing);
      if (error instanceof NothingDone) attempts++;
      else await operator.call("ledger.resume", { operation: "receipt" });
    }
    const { port, subjects } = await mailServer(t);
    const { spent } = await (await startShop(t, project, recipe, port, ["spent"])).finish();
    assert.match(spent, /all 100 attempts/);
    await call("revoked", nothing);
    await effectd("revoke", "--run-id", "once:receipt", "--step", "revoked", "--yes");
    await call("other", () => 1, "ben@example.com");
    await call("first", () => 1);
    const want = { revoked: /revoked/, other: /binding_mismatch/, second: /duplicate_effect/, "": /^key: / };
    const failures = await (await startShop(t, project, recipe, port, [...Object.keys(want), "first"])).finish();
    assert.deepEqual(Object.keys(failures).sort(), Object.keys(want).sort());
    for (const [order, reason] of Object.entries(want)) assert.match(failures[order], reason);
    assert.deepEqual(subjects, []);
  });
});
