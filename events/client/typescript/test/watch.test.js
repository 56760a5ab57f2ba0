import assert from "node:assert/strict";
import { hasSubscribers } from "node:diagnostics_channel";
import { once } from "node:events";
import http from "node:http";
import http2 from "node:http2";
import https from "node:https";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import tls from "node:tls";
import { InvalidRequest, NotConnected } from "@effectd/client";
import { setUp } from "./fakenode.js";
import { testSends } from "./sendcases.js";
import { accept, closedPort, fetchAgent, host, httpService, listen, pem } from "./services.js";

const listed = { nothingDone: [NotConnected] };

const clients = {
  fetch({ ca, timeout, limit }) {
    const dispatcher = fetchAgent({ connect: { ca, timeout }, connections: limit });
    return (url) => fetch(url, { method: "POST", body: "{}", dispatcher }).then((response) => response.text());
  },
  "node:http"({ ca, timeout, limit }) {
    const [plain, secure] = [http, https].map(({ Agent }) => new Agent({ ca, keepAlive: true, maxSockets: limit }));
    return async function post(url) {
      const request = http.request(url, { method: "POST", timeout, agent: url.startsWith("https") ? secure : plain });
      request.on("timeout", () => request.destroy(Object.assign(new Error("timeout"), { code: "ETIMEDOUT" })));
      const [response] = await once(request.end("{}"), "response");
      await text(response);
      if (response.headers.location) await post(response.headers.location);
    };
  },
};

for (const [name, create] of Object.entries(clients)) {
  for (const scheme of ["http", "https"]) test(`${name} over ${scheme}`, (t) => testSends(t, scheme, create));

  test(`${name}: a request that waited in a full pool counts for its own call`, async (t) => {
    const node = await setUp(t);
    const closed = `http://${host}:${await closedPort(t)}`;
    let release;
    const isQueued = new Promise((resolve) => (release = resolve));
    const { url } = await httpService(t, (response) => isQueued.then(() => accept(response)));
    const post = create({ limit: 2 }); // with 1, undici uses no pool
    const { stackTraceLimit } = Error;
    t.after(() => Object.assign(Error, { stackTraceLimit }));
    Error.stackTraceLimit = 0; // as some programs set it, for speed
    const others = [post(url), post(url)];
    const fn = async () => {
      setImmediate(release);
      await post(url);
      await post(closed);
    };
    await Promise.all([...others, assert.rejects(node.call("k", fn, listed))]);
    assert.equal(node.reports.k.outcome, "unknown");
  });

  test(`${name}: a rejected retry frees the key only if the first try was rejected too`, async (t) => {
    const node = await setUp(t);
    const { url } = await httpService(t, (response, request) => (request.url === "/lost" ? response.destroy() : response.writeHead(Number(request.url.slice(1))).end()));
    const post = create({});
    for (const [first, want] of Object.entries({ lost: "unknown", 409: "unknown", 502: "unknown", 429: "no_effect" })) {
      const fn = async () => {
        await post(url + first).catch(() => {});
        await post(url + 429);
        throw Object.assign(new RangeError("slow down"), { status: 429 });
      };
      await assert.rejects(node.call(first, fn, { nothingDone: [RangeError] }), RangeError);
      assert.equal(node.reports[first].outcome, want, first);
      await assert.rejects(node.call(`declined ${first}`, () => fn().catch(() => Promise.reject(new URIError("no funds"))), { declined: [URIError] }));
      assert.equal(node.reports[`declined ${first}`].outcome, want === "unknown" ? want : "failed", first);
    }
  });
}

test("a request may still be sent while it waits for a full agent, but not after it has failed", async (t) => {
  const node = await setUp(t);
  const closed = `http://${host}:${await closedPort(t)}`;
  const { url } = await httpService(t, () => {});
  const post = clients["node:http"]({ limit: 1 });
  post(url).catch(() => {});
  await assert.rejects(node.call("waits", () => Promise.all([post(url), post(closed)]), listed));
  assert.equal(node.reports.waits.outcome, "unknown");
  await assert.rejects(node.call("failed", () => Promise.any([post(closed), post(closed)]), listed), NotConnected);
});

test("a TLS connection without HTTP is observed", async (t) => {
  const node = await setUp(t);
  const closed = await closedPort(t);
  const open = await listen(t, tls.createServer({ key: pem, cert: pem }, (socket) => socket.end()));
  const connect = (port, ca) => text(tls.connect({ host, port, ca }));
  await assert.rejects(node.call("sent", () => connect(open.port, pem).then(() => fetch(`http://${host}:${closed}`)), listed), TypeError);
  assert.equal(node.reports.sent.outcome, "unknown");
  await assert.rejects(node.call("refused", () => connect(closed), listed), NotConnected);
  await assert.rejects(node.call("untrusted", () => connect(open.port), listed), NotConnected);
});

test("a write to a warm TLS socket is a send", async (t) => {
  const node = await setUp(t);
  const closed = `http://${host}:${await closedPort(t)}`;
  const { port } = await listen(t, tls.createServer({ key: pem, cert: pem }));
  const socket = tls.connect({ host, port, ca: pem }).on("error", () => {});
  await once(socket, "secureConnect");
  await assert.rejects(node.call("k", () => socket.write("pay") && fetch(closed), listed), TypeError);
  assert.equal(node.reports.k.outcome, "unknown");
});

test("a request on a warm HTTP/2 session is a send", async (t) => {
  const node = await setUp(t);
  const closed = `http://${host}:${await closedPort(t)}`;
  const { port } = await listen(t, http2.createServer((_, response) => response.end()));
  const session = http2.connect(`http://${host}:${port}`).on("error", () => {});
  await text(session.request());
  await assert.rejects(node.call("k", () => text(session.request()).then(() => fetch(closed)), listed), TypeError);
  assert.match(node.reports.k.error, /^ECONNREFUSED\+sent: TypeError: fetch failed.*unknown, because the function also reached a host/);
});

test("an error alone proves nothing, and the call reports why", async (t) => {
  const node = await setUp(t);
  const refusal = Object.assign(new Error("refused"), { code: "ECONNREFUSED", syscall: "connect" });
  for (const [key, error] of [refusal, new NotConnected("mine")].entries()) {
    await assert.rejects(node.call(key, () => Promise.reject(error), listed), (got) => got === error);
    assert.equal(node.reports[key].outcome, "unknown");
  }
  for (const message of [node.reports[0].error, node.warnings[0]]) assert.match(message, /did not observe/);
  await assert.rejects(node.call(0, assert.fail), /nothingDone: \[NotConnected\]/);
  await assert.rejects(node.call(0, assert.fail, listed), ({ message }) => !message.includes("NotConnected"));
  await assert.rejects(node.call(2, assert.fail, { declined: [NotConnected] }), InvalidRequest);
});

test("the observers exist only while a function with a listing runs", async (t) => {
  const node = await setUp(t);
  const isObserved = () => ["net.client.socket", "http.client.request.start", "undici:request:create"].some(hasSubscribers);
  assert.equal(await node.call(1, isObserved, listed), true);
  assert.equal(await node.call(2, isObserved), false);
  assert.equal(await node.call(3, isObserved, { declined: [RangeError] }), true);
});

test("a reported error begins with the type of its root cause", async (t) => {
  const node = await setUp(t);
  class ShopError extends Error {}
  const texts = {
    "Error: boom": new Error("boom"),
    "Error: null": null,
    "ShopError: Error: boom": new ShopError("boom"),
    "RangeError: Error: outer: RangeError: inner": new Error("outer", { cause: new RangeError("inner") }),
    "EPIPE: Error: outer": Object.assign(new Error("outer"), { detail: { code: "EPIPE" } }),
    "TypeError: odd": Object.assign(new TypeError("odd"), { code: "a+sent: b" }),
  };
  for (const [want, error] of Object.entries(texts)) {
    await assert.rejects(node.call(want, () => Promise.reject(error)));
    assert.equal(node.reports[want].error, want);
  }
});
