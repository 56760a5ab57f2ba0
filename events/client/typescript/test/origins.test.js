// The responses that real libraries return, and the codes that they make up.
import assert from "node:assert/strict";
import http2 from "node:http2";
import { join } from "node:path";
import { describe, test } from "node:test";
import { promisify } from "node:util";
import { setUp } from "./fakenode.js";
import { createProject, skip } from "./project.js";
import { accept, host, httpService, listen, smtpService } from "./services.js";

class Listed extends Error {}

const json = { "content-type": "application/json" };
const grpcType = { "content-type": "application/grpc" };

describe("real libraries", { skip }, () => {
  const project = skip || createProject();
  const builds = { plain: () => import(join(project.dir, "responses.mjs")), minified: async () => project.require(await project.bundle("responses.mjs", "cjs")) };

  for (const [build, load] of Object.entries(builds)) {
    test(`returned responses, ${build}`, async (t) => {
      const { libraries, once } = await load();
      const { connect, reports } = await setUp(t);
      const { url } = await httpService(t, (response, request) => response.writeHead(Number(request.url.slice(1)), json).end("{}"));
      for (const [name, post] of Object.entries(libraries)) {
        for (const [status, want] of Object.entries({ 200: "succeeded", 402: "unknown", 503: "unknown" })) {
          await once("mail", `${name} ${status}`, {}, () => post(url + status), { connect }).catch((error) => assert.equal(error.name, "OutcomeUnknown", error.stack));
          assert.equal(reports[`${name} ${status}`].outcome, want, `${name} ${status}`);
        }
      }
    });
  }

  test("a mail that some recipients have refused is no success", async (t) => {
    const node = await setUp(t);
    const { port } = await smtpService(t, (stage, line) => (stage === "recipients" && line.includes("nobody") ? 550 : undefined));
    const mailer = project.require("nodemailer").createTransport({ host, port });
    for (const [to, want] of Object.entries({ "a@example.com": "succeeded", "a@example.com, nobody@example.com": "unknown" })) {
      await node.call(to, () => mailer.sendMail({ from: "shop@example.com", to, text: "" })).catch(() => {});
      assert.equal(node.reports[to].outcome, want, to);
    }
  });

  test("a refusal proves nothing about an earlier payment or mail", async (t) => {
    const node = await setUp(t);
    const mail = async (reply) => {
      const { port } = await smtpService(t, (stage) => (stage === "recipients" ? reply : undefined));
      return () => project.require("nodemailer").createTransport({ host, port }).sendMail({ from: "shop@example.com", to: "a@example.com", text: "" });
    };
    const post = async (answer) => {
      const { url } = await httpService(t, answer);
      return () => project.require("axios").post(url, {}, { proxy: false });
    };
    const steps = { pay: await post(accept), throttled: await post((response) => response.writeHead(429).end()), mail: await mail(), bounce: await mail(550) };
    for (const [key, want] of Object.entries({ bounce: "no_effect", "pay bounce": "unknown", "mail bounce": "unknown", "mail throttled": "unknown" })) {
      const fn = async () => {
        for (const step of key.split(" ")) await steps[step]().catch((cause) => Promise.reject(new Listed("", { cause })));
      };
      await assert.rejects(node.call(key, fn, { nothingDone: [Listed] }), Listed);
      assert.equal(node.reports[key].outcome, want, key);
    }
  });

  /** Answers each HTTP/2 stream in one of the ways, and checks the outcome of `send(url)`. */
  async function checkAnswers(t, send, answers) {
    const node = await setUp(t);
    for (const [name, [want, answer]] of Object.entries(answers)) {
      const server = http2.createServer().on("stream", (stream) => stream.on("error", () => {}).resume().on("end", () => answer(stream)));
      const { port } = await listen(t, server);
      await assert.rejects(node.call(name, () => send(port).catch((cause) => Promise.reject(new Listed("", { cause }))), { nothingDone: [Listed] }), Listed, name);
      assert.equal(node.reports[name].outcome, want, `${name}: ${node.reports[name].error}`);
    }
  }

  const respond = (status, headers, body) => (stream) => {
    stream.respond({ ":status": status, ...headers }, { endStream: body === undefined });
    if (body !== undefined) stream.end(body);
  };
  const ofProxy = {
    "a proxy's 401": ["unknown", respond(401, { "content-type": "text/html" }, "<p>Sign in")],
    "a proxy's 403": ["unknown", respond(403, json)],
    "a reset": ["unknown", (stream) => stream.close(http2.constants.NGHTTP2_INADEQUATE_SECURITY)],
  };
  const ofGrpc = {
    ...ofProxy,
    "a refusal": ["no_effect", respond(200, { ...grpcType, "grpc-status": 3 })],
    "a denial": ["no_effect", respond(200, { ...grpcType, "grpc-status": 7 })],
    "a message that is cut off": ["unknown", respond(200, grpcType, Buffer.of(0, 0, 0, 0, 9, 1))],
    "a message that is not gzip": ["unknown", respond(200, { ...grpcType, "grpc-encoding": "gzip" }, Buffer.of(1, 0, 0, 0, 2, 1, 1))],
  };

  test("grpc-js", (t) => checkAnswers(t, (port) => {
    const grpc = project.require("@grpc/grpc-js");
    const client = new grpc.Client(`ipv4:${host}:${port}`, grpc.credentials.createInsecure(), { "grpc.enable_http_proxy": 0 });
    return promisify(client.makeUnaryRequest.bind(client))("/Bank/Pay", Buffer.from, String, "pay").finally(() => client.close());
  }, ofGrpc));

  // Only the later version has `isWireError`.
  for (const name of ["@connectrpc/connect", "connect21"]) {
    const caller = (protocol, interceptors) => async (port) => {
      const { Int32ValueSchema } = project.require("@bufbuild/protobuf/wkt");
      const { createNodeHttpClient, compressionGzip, Http2SessionManager } = project.require("@connectrpc/connect-node");
      const baseUrl = `http://${host}:${port}`;
      const session = new Http2SessionManager(baseUrl);
      const httpClient = createNodeHttpClient({ httpVersion: "2", sessionProvider: () => session });
      const limits = { compressMinBytes: 1024, readMaxBytes: 1024, writeMaxBytes: 1024 };
      const options = { baseUrl, httpClient, interceptors, useBinaryFormat: protocol === "grpc", acceptCompression: [compressionGzip], sendCompression: null, ...limits };
      const method = { name: "Pay", methodKind: "unary", parent: { typeName: "Bank" }, input: Int32ValueSchema, output: Int32ValueSchema };
      return project.require(`${name}/protocol-${protocol}`).createTransport(options).unary(method, undefined, undefined, {}, {}).finally(() => session.abort());
    };
    test(`${name} with gRPC`, (t) => checkAnswers(t, caller("grpc"), ofGrpc));
    test(name, (t) => checkAnswers(t, caller("connect"), {
      ...ofProxy,
      "a refusal": ["no_effect", respond(400, json, '{"code":"invalid_argument"}')],
      "a denial": ["no_effect", respond(403, json, '{"code":"permission_denied"}')],
      "a field of another type": ["unknown", respond(200, json, '{"paid":true}')],
      "not gzip": ["unknown", respond(200, { ...json, "content-encoding": "gzip" }, "this is not gzip")],
      "too large": ["unknown", respond(200, json, " ".repeat(2000))],
    }));
    test(`${name} with an interceptor`, (t) => {
      const { Code, ConnectError } = project.require(name);
      const validate = (next) => (request) => next(request).then(() => Promise.reject(new ConnectError("bad receipt", Code.InvalidArgument)));
      return checkAnswers(t, caller("connect", [validate]), { "a payment": ["unknown", respond(200, json, "1")] });
    });
  }
});
