import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { hasSubscribers } from "node:diagnostics_channel";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import http from "node:http";
import http2 from "node:http2";
import https from "node:https";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import tls from "node:tls";
import { promisify } from "node:util";
import { Worker } from "node:worker_threads";
import { InvalidRequest, NotConnected } from "@effectd/client";
import { setUp } from "./fakenode.js";
import { testProxies, testSends } from "./sendcases.js";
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

  test(`${name}: with NotConnected, a rejection frees no key after another request`, async (t) => {
    const node = await setUp(t);
    const { url } = await httpService(t, (response, request) => response.writeHead(Number(request.url.slice(1))).end(), "https");
    const post = create({ ca: pem });
    for (const [statuses, want] of [[[429], "no_effect"], [[429, 429], "no_effect"], [[200, 429], "unknown"]]) {
      const fn = async () => {
        for (const status of statuses) await post(url + status);
        throw new RangeError("slow down");
      };
      await assert.rejects(node.call(`${statuses}`, fn, { nothingDone: [NotConnected, RangeError] }), RangeError);
      assert.equal(node.reports[statuses].outcome, want, `${statuses}`);
      assert.match(node.reports[statuses].error, /^RangeError\+sent: HTTP 429: slow down/);
    }
  });

  test(`${name}: a rejected retry frees the key only if the first try was rejected too`, async (t) => {
    const node = await setUp(t);
    const faults = {
      "/lost": (response) => response.destroy(),
      "/cut": (response) => response.writeHead(200, { "content-length": 100 }).write("{", () => response.destroy()),
      "/chunk": (response) => response.writeHead(200).write("{", () => response.destroy()),
    };
    const { url } = await httpService(t, (response, { url }) => (faults[url] ? faults[url](response) : response.writeHead(Number(url.slice(1))).end()));
    const post = create({});
    for (const [first, want] of Object.entries({ lost: "unknown", cut: "unknown", chunk: "unknown", 409: "unknown", 499: "unknown", 502: "unknown", 429: "no_effect" })) {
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

  test(`${name}: a listed error frees no key after a redirect, but does after a lone response`, async (t) => {
    const node = await setUp(t);
    const { url } = await httpService(t, (response, request) => {
      const status = Number(request.url.slice(1));
      response.writeHead(status, status > 300 && status < 400 && status !== 304 ? { location: `${url}429` } : {}).end();
    });
    const post = create({});
    for (const [first, want] of Object.entries({ 200: "no_effect", 304: "no_effect", 301: "unknown", 302: "unknown", 303: "unknown", 307: "unknown", 308: "unknown" })) {
      const fn = () => post(url + first).then(() => Promise.reject(new RangeError("slow down")));
      await assert.rejects(node.call(first, fn, { nothingDone: [RangeError] }), RangeError);
      assert.equal(node.reports[first].outcome, want, first);
      await assert.rejects(node.call(`declined ${first}`, fn, { declined: [RangeError] }), RangeError);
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

test("any other connection leaves the call unknown, unless it was seen to fail", async (t) => {
  const node = await setUp(t);
  const closed = await closedPort(t);
  const { port } = await listen(t, net.createServer((socket) => socket.resume().end("paid")));
  const secure = await listen(t, tls.createServer({ key: pem, cert: pem }, (socket) => socket.resume().end("paid")));
  const dir = mkdtempSync(join(tmpdir(), "socket-"));
  const path = join(dir, "s");
  const local = net.createServer((socket) => socket.resume().end("paid")).listen(path);
  t.after(() => local.close(() => rmSync(dir, { recursive: true })));
  const throttling = await httpService(t, (response) => response.writeHead(429).end());
  const early = new net.Socket();
  const payments = {
    "net.connect": () => text(net.connect(port, host).end("pay")),
    "new Socket": () => text(new net.Socket().connect(port, host).end("pay")),
    "an older Socket": () => text(early.connect(port, host).end("pay")),
    "no write": () => text(new net.Socket().connect(port, host)),
    "a Unix socket": () => text(new net.Socket().connect(path).end("pay")),
    "tls.connect": () => text(tls.connect({ host, port: secure.port, ca: pem }).end("pay")),
    "TLS over a socket": () => text(tls.connect({ socket: new net.Socket().connect(secure.port, host), host, ca: pem }).end("pay")),
    "a request behind CONNECT": () => text(net.connect(port, host).end("CONNECT a:1 HTTP/1.1\r\n\r\npay")),
    async "a second try of one socket"() {
      const socket = new net.Socket().connect(closed, host).on("error", () => {});
      await new Promise((resolve) => socket.once("close", resolve));
      await once(socket.connect(port, host).end("pay").resume(), "close");
    },
    "a process": () => promisify(execFile)("true"),
    "a thread": () => once(new Worker("", { eval: true }), "exit"),
  };
  const failures = {
    refused: () => fetch(`http://${host}:${closed}`),
    throttled: () => fetch(throttling.url).then((response) => Promise.reject(Object.assign(new RangeError(), { response }))),
  };
  for (const [failure, fail] of Object.entries(failures)) {
    for (const [payment, pay] of Object.entries(payments)) {
      const key = `${payment}, ${failure}`;
      await assert.rejects(node.call(key, () => pay().then(fail), { nothingDone: [NotConnected, RangeError] }), failure === "refused" ? /fetch failed/ : RangeError, key);
      assert.equal(node.reports[key].outcome, "unknown", key);
    }
  }
  await assert.rejects(node.call("failed", () => text(new net.Socket().connect(closed, host)), listed), NotConnected);
  const late = (error) => {
    new net.Socket().connect(port, host).end("pay").resume();
    throw error;
  };
  await assert.rejects(node.call("late", () => failures.refused().catch(late), listed), TypeError);
});

test("a failed handshake proves nothing after the connection has carried data", async (t) => {
  const node = await setUp(t);
  const { port } = await listen(t, net.createServer((socket) => socket.once("data", () => socket.write("ok", () => socket.once("data", () => socket.end())))));
  const connect = async () => {
    const socket = net.connect(port, host);
    socket.write("pay");
    await once(socket, "data");
    return socket;
  };
  const warm = await connect();
  for (const [key, open] of Object.entries({ cold: connect, warm: async () => warm })) {
    await assert.rejects(node.call(key, () => open().then((socket) => once(tls.connect({ socket }), "secureConnect")), listed), { code: "ECONNRESET" });
    assert.equal(node.reports[key].outcome, "unknown", key);
  }
});

const proxyClients = {
  async CONNECT(proxy, url) {
    const request = http.request(proxy, { method: "CONNECT", path: new URL(url).host, agent: false }).end();
    const [{ statusCode }, socket] = await once(request, "connect");
    if (statusCode !== 200) await once(socket.destroy(new Error("refused")), "connect");
    await once(https.request(url, { createConnection: () => tls.connect({ socket, host, ca: pem }) }).end(), "response");
  },
  // Node 20 has no proxy support of its own.
  ...(http.setGlobalProxyFromEnv && {
    "node:https": (proxy, url) => once(https.request(url, { agent: new https.Agent({ ca: pem, proxyEnv: { HTTPS_PROXY: proxy } }) }).end(), "response"),
    async fetch(proxy, url) {
      const authorities = tls.getCACertificates();
      const restore = http.setGlobalProxyFromEnv({ HTTPS_PROXY: proxy });
      tls.setDefaultCACertificates([String(pem)]);
      try {
        await fetch(url, { method: "POST" });
      } finally {
        restore();
        tls.setDefaultCACertificates(authorities);
      }
    },
  }),
};
for (const [name, post] of Object.entries(proxyClients)) test(`${name} through a proxy`, (t) => testProxies(t, post, name === "CONNECT" ? [403, 502] : [0, 403, 502]));

test("a reported error has the status that it carries", async (t) => {
  const node = await setUp(t);
  const errors = {
    "Error: HTTP 502: failed": Object.assign(new Error("failed"), { response: { status: 502 } }),
    "RangeError: HTTP 429: Error: outer: RangeError": new Error("outer", { cause: Object.assign(new RangeError(), { statusCode: 429 }) }),
    "Error: HTTP 503: down": Object.assign(new Error("HTTP 503: down"), { status: 503 }),
    "EMESSAGE: SMTP 451: Error: later": Object.assign(new Error("later"), { code: "EMESSAGE", command: "DATA", responseCode: 451 }),
    "Error: exit": Object.assign(new Error("exit"), { status: 7 }),
  };
  for (const [want, error] of Object.entries(errors)) {
    await assert.rejects(node.call(want, () => Promise.reject(error)));
    assert.equal(node.reports[want].error, want);
  }
});

test("the error for a delayed key ends with the node's remedy", async (t) => {
  const reply = { effect_id: "e", state: "admitted", advice: "wait", held_by: "retry_after", held_until: "2030-01-01T00:00:00Z", held_detail: "effectd resume --operation pay" };
  const node = await setUp(t, () => ({ reply }));
  await assert.rejects(node.call("k", assert.fail, { wait: 0 }), { name: "InProgress", message: /delayed until 2030.*; effectd resume --operation pay$/ });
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
  await assert.rejects(node.call(0, assert.fail), /nothingDone: \[NotConnected\].* By listing `NotConnected`, you state that the function makes one request\. Load data before it, and notify after it\./);
  await assert.rejects(node.call(0, assert.fail, listed), ({ message }) => !message.includes("NotConnected"));
  await assert.rejects(node.call(2, assert.fail, { declined: [NotConnected] }), InvalidRequest);
});

test("the observers exist only while a function runs", async (t) => {
  const node = await setUp(t);
  const isObserved = () => ["net.client.socket", "http.client.request.start", "undici:request:create"].some(hasSubscribers);
  assert.equal(await node.call(1, isObserved, listed), true);
  assert.equal(await node.call(2, isObserved), true);
  assert.equal(isObserved(), false);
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
