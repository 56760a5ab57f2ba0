import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import http from "node:http";
import https from "node:https";
import { join } from "node:path";
import { describe, test } from "node:test";
import { promisify } from "node:util";
import { NotConnected } from "@effectd/client";
import { setUp } from "./fakenode.js";
import { createProject, skip } from "./project.js";
import { testProxies, testSends } from "./sendcases.js";
import { accept, closedPort, closingService, host, httpService, pem, proxyService, silentPort, smtpService } from "./services.js";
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

function withAgents(post) {
  return ({ ca, timeout }) => {
    const [httpAgent, httpsAgent] = [http, https].map(({ Agent }) => new Agent({ ca, timeout, keepAlive: true }));
    return (url) => post(url, { httpAgent, httpsAgent, timeout });
  };
}

describe("real transports", { skip }, () => {
  const { dir, require } = skip || createProject();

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

  test("axios through a proxy", (t) => testProxies(t, (proxy, url) => {
    return require("axios").post(url, {}, { proxy: { protocol: "http", host, port: new URL(proxy).port }, httpsAgent: new https.Agent({ ca: pem }) });
  }, [403, 502]));

  test("stripe through a proxy", (t) => testProxies(t, (proxy, url) => {
    const httpAgent = require("https-proxy-agent")(proxy);
    const { callback } = httpAgent;
    httpAgent.callback = (request, options) => callback.call(httpAgent, request, { ...options, ca: pem });
    return require("stripe")("sk_test_123", { host: new URL(url).hostname, port: new URL(url).port, httpAgent, maxNetworkRetries: 0, telemetry: false }).refunds.create({ charge: "ch_123" });
  }, [403, 502]));

  const mailerAt = (t, port, { to = "a@example.com", ...options } = {}) => {
    const transport = require("nodemailer").createTransport({ host, port, auth: { user: "u", pass: "p" }, tls: { ca: pem }, ...options });
    t.after(() => transport.close());
    return () => transport.sendMail({ from: "shop@example.com", to, text: "hello" });
  };
  const failingAt = (t, at, reply, isSecure) => smtpService(t, (stage) => (stage === at ? reply : undefined), { isSecure });

  test("nodemailer before its first command", async (t) => {
    const check = await checker(t);
    const { url: tunnel } = await proxyService(t, 200);
    for (const [route, options] of Object.entries({ plain: {}, TLS: { secure: true }, tunnel: { proxy: tunnel }, "TLS in a tunnel": { secure: true, proxy: tunnel } })) {
      const at = async (service, more) => mailerAt(t, (await service).port, { ...options, ...more });
      const lose = await at(failingAt(t, "data", 0, options.secure));
      const failures = {
        421: await at(failingAt(t, "greeting", 421, options.secure)),
        554: await at(failingAt(t, "greeting", 554, options.secure)),
        "no greeting": await at(failingAt(t, "greeting", 0, options.secure)),
        "a silent server": await at(failingAt(t, "greeting", -1, options.secure), { greetingTimeout: 100 }),
        "a close": await at(closingService(t)),
        "a reset": await at(closingService(t, "resetAndDestroy")),
      };
      await check(`${route}, a lost reply`, lose, everything, "unknown");
      for (const [name, fail] of Object.entries(failures)) {
        await check(`${route}, ${name}`, fail, notConnected, "no_effect");
        await check(`${route}, ${name} after a loss`, () => lose().catch(fail), everything, "unknown");
        await check(`${route}, ${name} after a loss, with a wrapper`, () => lose().catch(fail), { nothingDone: [Listed] }, "unknown");
      }
    }
    const { port } = await failingAt(t, "greeting", 421);
    assert.match(await check("421 for a pool", mailerAt(t, port, { pool: true }), notConnected, "no_effect"), /^EPROTOCOL: SMTP 421: /);
    for (const status of [0, 403, 502]) await check(`a proxy's ${status}`, mailerAt(t, port, { proxy: (await proxyService(t, status)).url }), notConnected, "no_effect");
    for (const stage of ["login", "sender", "recipients", "start", "data"]) {
      const send = mailerAt(t, (await failingAt(t, stage, 421)).port);
      await check(`421 at ${stage}`, send, everything, "no_effect");
      await check(`421 at ${stage}, unlisted`, send, notConnected, "unknown");
    }
  });

  test("a function pays once, although its mail then fails", async (t) => {
    const check = await checker(t);
    const { libraries } = await import(join(dir, "sdks.mjs"));
    const grpc = require("@grpc/grpc-js");
    let payments = 0;
    const mails = { "a closed port": await closedPort(t), 421: (await failingAt(t, "greeting", 421)).port, 451: (await failingAt(t, "data", 451)).port };
    const bank = async () => (await httpService(t, (response) => accept(response, payments++))).url;
    const mailBank = async (options) => mailerAt(t, (await smtpService(t, (stage) => void (stage === "data" && payments++), { isSecure: options.secure })).port, options);
    const payers = {
      ...Object.fromEntries(Object.entries(libraries).map(([name, { send }]) => [name, () => bank().then((url) => () => send(url))])),
      nodemailer: () => mailBank({}),
      "a pool": () => mailBank({ pool: true, maxConnections: 1 }),
      "a pool with TLS": () => mailBank({ pool: true, maxConnections: 1, secure: true }),
      curl: () => bank().then((url) => () => promisify(execFile)("curl", ["-q", "--silent", "--noproxy", "*", "--data", "{}", url])),
      async "grpc-js"() {
        const server = new grpc.Server();
        server.register("/Bank/Pay", (_, reply) => reply(null, String(payments++)), Buffer.from, String, "unary");
        const port = await promisify(server.bindAsync.bind(server))(`${host}:0`, grpc.ServerCredentials.createInsecure());
        const client = new grpc.Client(`ipv4:${host}:${port}`, grpc.credentials.createInsecure(), { "grpc.enable_http_proxy": 0 });
        t.after(() => [client.close(), server.forceShutdown()]);
        return () => promisify(client.makeUnaryRequest.bind(client))("/Bank/Pay", Buffer.from, String, "pay");
      },
    };
    for (const [name, create] of Object.entries(payers)) {
      await t.test(name, async () => {
        for (const [failure, port] of Object.entries(mails)) {
          const pay = await create();
          for (const connection of ["cold", "warm"]) {
            const before = payments;
            await check(`${name}, ${connection}, ${failure}`, () => pay().then(mailerAt(t, port)), everything, "unknown");
            assert.equal(payments, before + 1);
          }
        }
      });
    }
  });

  test("nodemailer", async (t) => {
    const check = await checker(t);
    const mailer = (port, options) => mailerAt(t, port, { to: "a@example.com, b@example.com", ...options });
    const failing = async ({ at, reply }, options) => mailer((await failingAt(t, at, reply)).port, options);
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
    const greeting = await failing({ at: "greeting", reply: 421 }, { pool: true });
    await check("a fallback after a pool's failure, which may have been another mail's", () => greeting().catch(refuse), notConnected, "unknown");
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
