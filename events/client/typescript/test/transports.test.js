import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import http from "node:http";
import https from "node:https";
import net from "node:net";
import { createInterface } from "node:readline";
import { describe, test } from "node:test";
import { promisify } from "node:util";
import { NotConnected } from "@effectd/client";
import { setUp } from "./fakenode.js";
import { createProject, skip } from "./project.js";
import { testSends } from "./sendcases.js";
import { closedPort, host, httpService, listen, silentPort } from "./services.js";
import { listing, readTable } from "./tables.js";

class Listed extends Error {}

const codeCases = readTable("once_codes.json").cases;
const everything = { nothingDone: [Listed, NotConnected], declined: [Listed] };
const notConnected = { nothingDone: [NotConnected] };

/** Returns a function that checks the outcome of a failing action, whose error becomes the cause of a `Listed`. */
async function checker(t) {
  const node = await setUp(t);
  return async (name, action, options, want) => {
    await assert.rejects(node.call(name, () => action().catch((cause) => Promise.reject(new Listed("", { cause }))), options));
    const { outcome, error } = node.reports[name];
    assert.equal(outcome, want, `${name}: ${outcome}, want ${want}: ${error}`);
    return error;
  };
}

/** `replyTo(stage, line)` returns a code, 0 to hang up, -1 to stay silent, or nothing to accept. */
function smtpService(t, replyTo) {
  const stages = { AUTH: ["login", 235], MAIL: ["sender", 250], RCPT: ["recipients", 250], DATA: ["start", 354], ".": ["data", 250] };
  return listen(t, net.createServer((socket) => {
    const answer = ([stage, usual], line) => {
      const code = replyTo(stage, line) ?? usual;
      if (code === 0) socket.destroy();
      if (code > 0) socket.write(`${code} reply\r\n`);
    };
    answer(["greeting", 220]);
    createInterface(socket).on("error", () => {}).on("line", (line) => {
      const verb = line.slice(0, 4);
      if (verb === "EHLO") socket.write("250-test\r\n250 AUTH PLAIN\r\n");
      if (stages[verb]) answer(stages[verb], line);
    });
  }));
}

function withAgents(post) {
  return ({ ca, timeout }) => {
    const [httpAgent, httpsAgent] = [http, https].map(({ Agent }) => new Agent({ ca, timeout, keepAlive: true }));
    return (url) => post(url, { httpAgent, httpsAgent, timeout });
  };
}

describe("real transports", { skip }, () => {
  const { require } = skip || createProject();

  const axios = withAgents((url, options) => require("axios").post(url, {}, { ...options, proxy: false }));
  const stripe = withAgents((url, { httpAgent, httpsAgent, timeout }) => {
    const { hostname, port, protocol } = new URL(url);
    const options = { host: hostname, port, protocol: protocol.slice(0, -1), httpAgent: protocol === "http:" ? httpAgent : httpsAgent };
    return require("stripe")("sk_test_123", { ...options, timeout, maxNetworkRetries: 1, telemetry: false }).refunds.create({ charge: "ch_123" });
  });
  for (const scheme of ["http", "https"]) {
    test(`axios over ${scheme}`, (t) => testSends(t, scheme, axios));
    // Only NotConnected covers a StripeConnectionError.
    test(`stripe over ${scheme}`, (t) => testSends(t, scheme, stripe, (c) => c.name === "a listed refusal"));
  }

  test("nodemailer", async (t) => {
    const check = await checker(t);
    const mailer = (port, options) => {
      const transport = require("nodemailer").createTransport({ host, port, auth: { user: "u", pass: "p" }, ...options });
      t.after(() => transport.close());
      return () => transport.sendMail({ from: "shop@example.com", to: "a@example.com, b@example.com", text: "hello" });
    };
    const failing = async ({ at, reply }, options) => mailer((await smtpService(t, (stage) => (stage === at ? reply : undefined))).port, options);
    // nodemailer does not wait for the reply to QUIT, and accepts 251.
    for (const c of codeCases.filter(({ smtp }) => smtp && smtp.at !== "quit" && smtp.reply !== 251)) {
      await check(c.name, await failing(c.smtp), listing(c, Listed), c.outcome);
    }
    const lose = await failing({ at: "data", reply: 0 });
    const refuse = mailer(await closedPort(t));
    await check("a lost reply", lose, everything, "unknown");
    await check("a timeout", await failing({ at: "data", reply: -1 }, { socketTimeout: 500 }), everything, "unknown");
    await check("a refused retry", () => lose().catch(refuse), everything, "unknown");
    assert.match(await check("a closed port", refuse, notConnected, "no_effect"), /^ECONNREFUSED: /);
    await check("a closed port for TLS", mailer(await closedPort(t), { secure: true }), notConnected, "no_effect");
    await check("a listed closed port", refuse, { nothingDone: [Listed] }, "no_effect");
    await check("a timeout while connecting", mailer(await silentPort(t), { connectionTimeout: 500 }), notConnected, "no_effect");

    const partial = await smtpService(t, (_, line) => (line?.includes("b@") ? 550 : undefined));
    await check("one refused recipient", () => mailer(partial.port)().then((info) => Promise.reject(info.rejectedErrors[0])), everything, "unknown");

    const coldPool = async (options) => mailer(await closedPort(t), { pool: true, ...options });
    await check("a closed port for a pool", await coldPool(), notConnected, "no_effect");
    await check("a closed port for a pool with TLS", await coldPool({ secure: true }), notConnected, "no_effect");
    await check("a refusal in a cold pool", await failing({ at: "data", reply: 550 }, { pool: true }), everything, "failed");
    const warmPool = async (...replies) => {
      replies.unshift(250);
      const send = mailer((await smtpService(t, (stage) => (stage === "data" ? replies.shift() : undefined))).port, { pool: true, maxConnections: 1 });
      await send();
      return send;
    };
    await check("a refusal in a warm pool", await warmPool(550), everything, "failed");
    for (const [name, next] of Object.entries({ "a retry": undefined, "a fallback": refuse, "another pool": await coldPool() })) {
      const send = await warmPool(0, 550);
      await check(`${name} after a loss in a warm pool`, () => send().catch(next ?? send), everything, "unknown");
    }

    let mails = 0;
    const dying = await smtpService(t, (stage) => void (stage === "data" && ++mails === 2 && dying.stop()));
    const pooled = mailer(dying.port, { pool: true, maxConnections: 1 });
    await pooled();
    await check("the server dies under a warm pool", pooled, everything, "unknown");
    assert.equal(mails, 2);
  });

  test("grpc-js", async (t) => {
    const check = await checker(t);
    const grpc = require("@grpc/grpc-js");
    const server = new grpc.Server();
    const faults = { hang() {}, large: (reply) => reply(null, "x".repeat(2000)), die: () => server.forceShutdown() };
    const handle = ({ request }, reply) => (faults[request] ? faults[request](reply) : reply({ code: Number(request) }));
    server.register("/Bank/Pay", handle, Buffer.from, String, "unary");
    const port = await promisify(server.bindAsync.bind(server))(`${host}:0`, grpc.ServerCredentials.createInsecure());
    t.after(faults.die);
    const client = new grpc.Client(`ipv4:${host}:${port}`, grpc.credentials.createInsecure(), { "grpc.enable_http_proxy": 0, "grpc.max_receive_message_length": 1000 });
    t.after(() => client.close());
    const pay = (request, options = {}) => promisify(client.makeUnaryRequest.bind(client))("/Bank/Pay", Buffer.from, String, String(request), options);
    for (const c of codeCases.filter((c) => c.grpc)) await check(c.name, () => pay(c.grpc), listing(c, Listed), c.outcome);
    assert.match(await check("a deadline", () => pay("hang", { deadline: Date.now() + 200 }), everything, "unknown"), /DEADLINE_EXCEEDED/);
    assert.match(await check("a large response", () => pay("large"), everything, "unknown"), /RESOURCE_EXHAUSTED/);
    await check("a lost response", () => pay("die"), everything, "unknown");
    assert.match(await check("a closed port", () => pay("die"), everything, "unknown"), /UNAVAILABLE/);
  });

  test("curl", async (t) => {
    const check = await checker(t);
    const args = (url) => ["-q", "--silent", "--noproxy", "*", "--max-time", "0.5", "--data", "{}", url];
    for (const [name, answer] of Object.entries({ timeout() {}, lost: (response) => response.destroy() })) {
      const { url } = await httpService(t, answer);
      await check(name, () => promisify(execFile)("curl", args(url)), everything, "unknown");
    }
    const closed = `http://${host}:${await closedPort(t)}`;
    await check("a closed port", async () => execFileSync("curl", args(closed)), everything, "unknown");
  });
});
