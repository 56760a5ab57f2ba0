import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setUp } from "./fakenode.js";
import { createProject, skip } from "./project.js";

const json = { "content-type": "application/json" };
const refuse = (status, error = { type: "api_error" }) => (response) => response.writeHead(status, json).end(JSON.stringify({ error }));

/** What a service can answer after it has acted. */
const faults = {
  timeout: () => {},
  "timeout in the body": (response) => response.writeHead(200, json).write("{"),
  closed: (response) => response.destroy(),
  reset: (response) => response.socket.resetAndDestroy(),
  "not HTTP": (response) => response.socket.end("done\r\n\r\n"),
  "cut off": (response) => response.writeHead(200, { ...json, "content-length": 100 }).write("{", () => response.destroy()),
  "cut off in a chunk": (response) => response.writeHead(200, json).write("{", () => response.destroy()),
  "not JSON": (response) => response.writeHead(200, json).end("<p>Done"),
  "not gzip": (response) => response.writeHead(200, { ...json, "content-encoding": "gzip" }).end("<p>Done</p><p>Done</p>"),
  "a gateway's page": (response) => response.writeHead(504).end("<p>Gateway"),
  "a redirect to nothing": (response, { method }) => (method === "POST" ? response.writeHead(303, { location: "/receipt" }).end() : refuse(404)(response)),
  "a redirect loop": (response) => response.writeHead(303, { location: "/receipt" }).end(),
  ...Object.fromEntries([408, 409, 499, 500, 504].map((status) => [status, refuse(status)])),
};

/** These are visible only to a library that reads the body of an error. */
const stripeFaults = {
  approval_required: refuse(403, { type: "invalid_request_error", code: "approval_required" }),
  idempotency_error: refuse(400, { type: "idempotency_error" }),
};

/** Returns the error that a library throws for an answer. */
async function provoke(t, { send }, answer, timeout) {
  const server = createServer((request, response) => request.resume().on("end", () => answer(response, request))).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${server.address().port}/`;
  if (!answer) await once(server.close(), "close");
  return send(url, timeout).then(() => assert.fail("the request succeeded"), (error) => error);
}

describe("real HTTP libraries", { skip }, () => {
  const project = skip || createProject();
  const builds = { plain: () => import(join(project.dir, "sdks.mjs")), minified: async () => project.require(await project.bundle("sdks.mjs", "cjs")) };

  for (const [build, load] of Object.entries(builds)) {
    test(build, async (t) => {
      const { libraries, once, ShopError } = await load();
      const { connect, reports } = await setUp(t);
      let keys = 0;
      const outcomeOf = async (error, options) => {
        const key = ++keys;
        await assert.rejects(once("refund", key, {}, () => Promise.reject(error), { connect, ...options }), (got) => got === error);
        return reports[key].outcome;
      };
      const check = async (name, library) => {
        const listed = [...library.listed, ShopError];
        const answers = /^(stripe|axios)/.test(name) ? { ...faults, ...stripeFaults } : faults;
        await Promise.all(Object.entries(answers).map(async ([fault, answer]) => {
          if (name === "stripe with fetch" && fault === "a redirect to nothing") return; // its error has no trace of the redirect
          const hangs = fault.startsWith("timeout") || `${name}, ${fault}` === "node-fetch 2, cut off";
          const error = await provoke(t, library, answer, hangs ? 100 : undefined);
          for (const thrown of [error, new ShopError("", { cause: error })]) {
            assert.equal(await outcomeOf(thrown, { nothingDone: listed, declined: listed }), "unknown", `${name}, ${fault}: ${error.stack}`);
          }
        }));
        const refusal = await provoke(t, library, refuse(402, { type: "card_error" }));
        assert.equal(await outcomeOf(refusal, { nothingDone: listed }), "no_effect", `${name}, 402`);
        assert.equal(await outcomeOf(refusal, { declined: listed }), "failed", `${name}, 402`);
        const unreachable = new ShopError("", { cause: await provoke(t, library) });
        const mayHaveRetried = name.startsWith("stripe");
        assert.equal(await outcomeOf(unreachable, { nothingDone: listed }), mayHaveRetried ? "unknown" : "no_effect", `${name}, connection refused`);
      };
      for (const [name, library] of Object.entries(libraries)) await t.test(name, () => check(name, library));
    });
  }
});
