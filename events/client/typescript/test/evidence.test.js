// Evidence that overrules what a function returns or throws.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import http2 from "node:http2";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { Declined, Found, NotConnected, NothingDone, OutcomeUnknown } from "@effectd/client";
import { setUp } from "./fakenode.js";
import { closedPort, host, httpService, listen } from "./services.js";

class Listed extends Error {}

/** Returns the URL of a service that answers /N with the status N, and hangs up for /lost. A redirect leads to /200. */
async function statusService(t) {
  const answer = (response, { url }) => (url === "/lost" ? response.destroy() : response.writeHead(parseInt(url.slice(1)), { location: "/200" }).end("{}"));
  return (await httpService(t, answer)).url;
}

const clients = {
  fetch: (url, method = "POST") => fetch(url, { method }),
  "node:http": async (url, method = "POST") => (await once(http.request(url, { method }).end(), "response"))[0].resume(),
};

/** Makes requests such as "GET 200, POST 402", and then throws. */
async function sendAll(post, url, requests, type) {
  for (const [method, path] of requests.split(", ").map((request) => request.split(" "))) await post(url + path, method).catch(() => {});
  throw new type("no");
}

class Receipt {
  constructor(raw) {
    this.raw = raw;
  }
}

const shapes = { itself: (r) => r, "in an array": (r) => ["id", { r }], "in a Map": (r) => new Map([[1, r]]), "in an instance": (r) => new Receipt(r) };
shapes["in an instance's array"] = (r) => new Receipt([{ r }]);
shapes["in nested instances"] = (r) => new Receipt(new Receipt(new Set([new Receipt(r)])));

test("a client's earlier response is no failure", async (t) => {
  const [node, url] = [await setUp(t), await statusService(t)];
  const client = new Receipt([await clients.fetch(url + 503)]);
  await node.call("k", () => clients.fetch(url + 200).then(() => new Receipt(client)));
  assert.equal(node.reports.k.outcome, "succeeded");
});

test("a returned request must have its response", async (t) => {
  const [node, url, silent] = [await setUp(t), await statusService(t), await httpService(t, () => {})];
  const fn = () => clients.fetch(url + 200).then(() => [http.request(silent.url, { method: "POST" }).on("error", () => {}).end()]);
  await assert.rejects(node.call("k", fn), OutcomeUnknown);
  assert.deepEqual([node.reports.k.outcome, node.reports.k.ending], ["unknown", "abandoned"]);
});

for (const [name, post] of Object.entries(clients)) {
  test(`${name}: a returned response must be a success`, async (t) => {
    const [node, url] = [await setUp(t), await statusService(t)];
    for (const [shape, wrap] of Object.entries(shapes)) {
      for (const status of [200, 204, 304, 404, 429, 503]) {
        for (const discardResult of [false, true]) {
          const key = `${shape} ${status} ${discardResult}`;
          const got = await node.call(key, () => post(url + status).then(wrap), { discardResult }).catch((error) => error);
          const { outcome, ending, error } = node.reports[key];
          assert.equal(outcome, status < 300 ? "succeeded" : "unknown", key);
          assert.equal(got instanceof OutcomeUnknown, status >= 300, key);
          if (status < 300) continue;
          assert.equal(got.response.statusCode ?? got.response.status, status);
          assert.equal(ending, "complete");
          assert.match(error, new RegExp(`^OutcomeUnknown\\+sent: HTTP ${status}: `));
        }
      }
    }
  });

  test(`${name}: an unanswered write is no success, unless it may be telemetry`, async (t) => {
    const [node, url, silent] = [await setUp(t), await statusService(t), await httpService(t, () => {})];
    const streaming = await httpService(t, (response) => response.write("{"));
    const leave = (method, to = silent.url) => void post(to, method).catch(() => {});
    const cases = {
      alone: ["unknown", () => leave("POST")],
      "after some promises": ["unknown", () => void Array.from({ length: 50 }).reduce((p) => p.then(), Promise.resolve()).then(() => leave("POST"))],
      "after a read": ["unknown", () => post(url + 200, "GET").then(() => leave("DELETE", url + 503))],
      "after a refusal": ["unknown", () => post(url + 429).then(() => leave("POST"))],
      "a read": ["succeeded", () => leave("GET")],
      "after a write": ["succeeded", () => post(url + 200).then(() => leave("POST"))],
      "after a write with 303": ["succeeded", () => post(url + 303).then(() => leave("POST"))],
      "after a socket": ["succeeded", () => once(net.connect(silent.port, host).on("error", () => {}), "connect").then(() => leave("POST"))],
      "a handled error": ["succeeded", () => post(url + "lost").catch(() => {})],
      "a streaming body": ["succeeded", async () => void (await post(streaming.url)).on?.("error", () => {})],
    };
    for (const [key, [want, fn]] of Object.entries(cases)) {
      const got = await node.call(key, fn).catch((error) => error);
      assert.equal(node.reports[key].outcome, want, key);
      assert.equal(got instanceof OutcomeUnknown, want === "unknown", key);
      if (want === "unknown") assert.equal(node.reports[key].ending, "abandoned", key);
    }
  });

  test(`${name}: an earlier request overrules any claim`, async (t) => {
    const [node, url] = [await setUp(t), await statusService(t)];
    const cases = {
      "POST 429": true,
      "POST 200": true, // the body may be a refusal
      "POST 429, POST 429": true,
      "POST 429, POST 200": true,
      "GET 200, POST 429": true,
      "GET 404, POST 200": true,
      "POST 202, GET 200": true, // a poll
      "POST 200/oauth/token, POST 429": true,
      "POST 200, POST 429": false,
      "POST 200, POST 200": false,
      "DELETE 204, POST 400": false,
      "POST 200, GET 404": false,
      "POST lost, POST 429": false,
      "POST 503, POST 429": false,
      "POST 503": false,
    };
    for (const [requests, isFreed] of Object.entries(cases)) {
      for (const [type, freed] of [[NothingDone, "no_effect"], [Declined, "failed"], [Listed, "no_effect"]]) {
        const key = `${requests}: ${type.name}`;
        const fn = () => sendAll(post, url, requests, type);
        await assert.rejects(node.call(key, fn, type === Listed ? { nothingDone: [Listed] } : {}), type);
        const isThrottled = type === Declined && requests.endsWith("429");
        assert.equal(node.reports[key].outcome, isFreed && !isThrottled ? freed : "unknown", key);
      }
    }
  });

  test(`${name}: an observed 401, 403 or 429 is no decline`, async (t) => {
    const [node, url] = [await setUp(t), await statusService(t)];
    const cases = {
      "POST 402": "failed",
      "GET 200, POST 402": "failed",
      "POST 401, POST 200/oauth/token, POST 402": "failed",
      "POST 429, POST 402": "failed",
      "POST 402, GET 403": "failed",
      "GET 403, POST 200": "failed",
      "POST 401": "unknown",
      "POST 403": "unknown",
      "POST 429": "unknown",
      "GET 403": "unknown",
      "POST 403, GET 200": "unknown",
    };
    for (const [requests, want] of Object.entries(cases)) {
      await assert.rejects(node.call(requests, () => sendAll(post, url, requests, Declined)), Declined);
      assert.equal(node.reports[requests].outcome, want, requests);
    }
  });

  test(`${name}: with NotConnected, no claim counts after a second request`, async (t) => {
    const [node, url] = [await setUp(t), await statusService(t)];
    for (const [requests, isFreed] of Object.entries({ "POST 402": true, "POST 200": true, "POST 429, POST 402": true, "GET 200, POST 402": false })) {
      for (const type of [NothingDone, Declined]) {
        const key = `${requests}: ${type.name}`;
        await assert.rejects(node.call(key, () => sendAll(post, url, requests, type), { nothingDone: [NotConnected] }), type);
        assert.equal(node.reports[key].outcome !== "unknown", isFreed, key);
      }
    }
  });

  test(`${name}: the warning names what happened to a request`, async (t) => {
    const [node, url] = [await setUp(t), await statusService(t)];
    for (const [path, why] of Object.entries({ "301?secret": /redirected with status 301/, "503?secret": /status 503/, lost: /was lost/ })) {
      await assert.rejects(node.call(path.slice(0, 3), () => sendAll(post, url, `GET ${path}, POST 402`, Declined)), Declined);
      assert.match(node.warnings.at(-1), why);
      assert.doesNotMatch(node.warnings.at(-1), /secret/);
    }
  });

  test(`${name}: only a failure to connect suggests NotConnected`, async (t) => {
    const [node, url, closed] = [await setUp(t), await statusService(t), `http://${host}:${await closedPort(t)}`];
    const functions = {
      returned: () => post(url + 503),
      redirected: () => post(url + 301),
      overruled: () => sendAll(post, url, "POST 200, POST 402", Declined),
      bug: () => Promise.reject(new RangeError()),
      second: () => post(url + 200).then(() => post(closed)),
      refused: () => post(closed),
    };
    for (const [key, fn] of Object.entries(functions)) {
      await assert.rejects(node.call(key, fn));
      const repeat = await node.call(key, assert.fail).catch((error) => error);
      assert.ok(repeat instanceof OutcomeUnknown, key);
      for (const message of [node.warnings.join(), repeat.message]) assert.equal(message.includes("NotConnected"), key === "refused", key);
    }
  });

  test(`${name}: a request in flight is work that goes on`, async (t) => {
    const [node, url] = [await setUp(t), await statusService(t)];
    for (const type of [NothingDone, Listed, Error]) {
      let arrive;
      const hasArrived = new Promise((resolve) => (arrive = resolve));
      const slow = await httpService(t, arrive);
      const fn = () => Promise.all([post(slow.url, "GET"), hasArrived.then(() => post(url + 429)).then(() => Promise.reject(new type("no")))]);
      await assert.rejects(node.call(type.name, fn, { nothingDone: [Listed] }), type);
      const { outcome, ending } = node.reports[type.name];
      assert.deepEqual({ outcome, ending }, { outcome: "unknown", ending: "abandoned" }, type.name);
    }
  });
}

test("an aborted request has ended", async (t) => {
  const node = await setUp(t);
  const senders = { fetch: (url, signal) => fetch(url, { method: "POST", signal }), "node:http": (url, signal) => once(http.request(url, { method: "POST", signal }).end(), "response") };
  for (const [key, send] of Object.entries(senders)) {
    const controller = new AbortController();
    const { url } = await httpService(t, () => controller.abort());
    await assert.rejects(node.call(key, () => send(url, controller.signal)), { name: "AbortError" });
    assert.equal(node.reports[key].ending, "complete", key);
  }
});

test("a POST that a redirect has turned into a GET is no success", async (t) => {
  const [node, url] = [await setUp(t), await statusService(t)];
  const outcomeOf = async (key, fn) => (await node.call(key, fn).catch(() => {}), node.reports[key].outcome);
  for (const [status, want] of Object.entries({ 301: "unknown", 302: "unknown", 303: "succeeded", 307: "succeeded", 308: "succeeded" })) {
    assert.equal(await outcomeOf(status, () => clients.fetch(url + status)), want, status);
    assert.equal(await outcomeOf(`read ${status}`, () => clients.fetch(url + status, "GET")), "succeeded", status);
    assert.equal(await outcomeOf(`own ${status}`, async () => (await clients.fetch(url + status)).ok), status === "301" ? "unknown" : "succeeded", status);
  }
});

test("a value that only has a status is no response", async (t) => {
  const node = await setUp(t);
  const values = [{ status: 503 }, { ok: false, status: 404, headers: {} }, { statusCode: 500, headers: {}, body: "" }, new Receipt({ status: 503 })];
  for (const [key, value] of values.entries()) assert.equal(await node.call(key, () => value), value);
});

test("a check cannot find a failed response", async (t) => {
  const node = await setUp(t);
  await assert.rejects(node.call("k", () => Response.error()), OutcomeUnknown);
  await assert.rejects(node.call("k", assert.fail, { check: () => new Found(new Response("", { status: 404 })) }), { name: "OutcomeUnknown", message: /status 404/ });
  assert.equal(node.reports.k.outcome, "unknown");
});

test("a cause or a response overrules NothingDone and Declined", async (t) => {
  const node = await setUp(t);
  const closed = `http://${host}:${await closedPort(t)}`;
  const cases = [
    [() => new NothingDone("", { cause: new DOMException("", "TimeoutError") }), "unknown"],
    [() => Object.assign(new NothingDone(), { response: { status: 502 } }), "unknown"],
    [() => Object.assign(new Declined(""), { response: { status: 429 } }), "unknown"],
    [() => Object.assign(new Declined(""), { response: { status: 402 } }), "failed"],
    [() => new (class LockTimeout extends NothingDone {})(), "no_effect"],
    [() => fetch(closed).catch((cause) => new NothingDone("", { cause })), "no_effect"],
  ];
  for (const [key, [create, want]] of cases.entries()) {
    await assert.rejects(node.call(key, async () => Promise.reject(await create())));
    assert.equal(node.reports[key].outcome, want, String(create));
  }
});

test("a retry over HTTP/2 frees no key", async (t) => {
  const node = await setUp(t);
  const { port } = await listen(t, http2.createServer((request, response) => response.writeHead(Number(request.url.slice(1))).end()));
  const session = http2.connect(`http://${host}:${port}`).on("error", () => {});
  for (const [statuses, want] of [[[429], "no_effect"], [[503, 429], "unknown"]]) {
    const fn = async () => {
      for (const status of statuses) await text(session.request({ ":method": "POST", ":path": `/${status}` }).end());
      throw new Listed();
    };
    await assert.rejects(node.call(`${statuses}`, fn, { nothingDone: [Listed] }), Listed);
    assert.equal(node.reports[statuses].outcome, want, `${statuses}`);
  }
});

test("a code counts only if the service has sent it", async (t) => {
  const node = await setUp(t);
  const connect = { name: "ConnectError", code: 3, rawMessage: "no", details: [], metadata: new Headers() };
  const cases = [
    [{ ...connect, isWireError: true }, "no_effect"],
    [{ ...connect, isWireError: false, metadata: new Headers({ "content-type": "application/json" }) }, "unknown"],
    [{ ...connect, metadata: new Headers({ "content-type": "application/json" }) }, "no_effect"],
    [connect, "unknown"],
    [{ code: 7, details: "Received HTTP status code 403", metadata: {} }, "unknown"],
    [{ code: "permission_denied", meta: { http_error_from_intermediary: "true" } }, "unknown"],
    [{ code: "UNAVAILABLE" }, "unknown"],
    [{ response: { status: 429, data: { code: 8, message: "grpc: received message larger than max (9 vs. 4)" } } }, "unknown"],
  ];
  for (const [key, [cause, want]] of cases.entries()) {
    await assert.rejects(node.call(key, () => Promise.reject(new Listed("", { cause })), { nothingDone: [Listed] }), Listed);
    assert.equal(node.reports[key].outcome, want, JSON.stringify(cause));
  }
});

test("a call tells an enclosing command that it may have acted", async (t) => {
  const node = await setUp(t);
  const dir = mkdtempSync(join(tmpdir(), "markers-"));
  t.after(() => delete process.env.EFFECTD_ONCE_CALLS && rmSync(dir, { recursive: true }));
  const files = ["other", "effectd-once-1"].map((name) => join(dir, name));
  for (const file of files) writeFileSync(file, "");
  process.env.EFFECTD_ONCE_CALLS = JSON.stringify([{ name: "a" }, ...files.map((marker) => ({ marker }))]);
  assert.deepEqual(await node.call("k", () => readdirSync(dir)), ["other"]);
});
