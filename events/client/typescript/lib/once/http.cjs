"use strict";

// Sends requests to the HTTP API. Unlike fetch, node:http shows whether a request can have left.

const { randomUUID } = require("node:crypto");
const { readFileSync } = require("node:fs");
const http = require("node:http");
const https = require("node:https");
const { URL } = require("node:url");
const { clearTimer, now, setTimer } = require("../clock.cjs");
const { Denied, InvalidRequest, NoAnswer, Refusal, Unreachable } = require("../errors.cjs");
const { processHeaders } = require("../process.cjs");
const { Semaphore } = require("../semaphore.cjs");
const { isStray, strayReply } = require("../stray.cjs");
const { ClientRequest, unmock } = require("./unmocked.cjs");

const maxBodyBytes = 2 << 20;

/** The time to connect for a request that has spent its own in waiting for a slot, in milliseconds. */
const connectGrace = 250;

/** It has a random value, which the node copies to its response. */
const requestIdHeader = "effectd-request-id";

/**
 * An agent's idle sockets do not keep the process alive. They close before a server's or a proxy's would, and before a
 * request that has timed out is resent, because a firewall may have forgotten them all.
 */
const pooling = { keepAlive: true, timeout: 4000 };
const plain = { agent: unmock(new http.Agent(pooling)), ready: "connect" };
const secure = { agent: unmock(new https.Agent(pooling)), ready: "secureConnect" };

/** Reports have their own slots, so that they do not wait behind a burst of new calls. Signs of life need none. */
const slots = { reports: new Semaphore(64), others: new Semaphore(64) };

/**
 * @param {string} address
 * @param {string} [token]
 * @param {import("../../index.js").Config} [tls]
 * @returns {import("./link.cjs").Caller}
 */
function httpCaller(address, token = "", { tlsCa, tlsCert, tlsKey } = {}) {
  if (!/^https?:\/\/[^@?#]+$/i.test(address) || !URL.canParse(address)) {
    throw new InvalidRequest("url", "set EFFECTD_URL or connect.url to the form https://HOST[:PORT][/PATH]; a NATS URL also needs connect.keyFile");
  }
  if (!/^[!-~]+$/.test(token.trim())) throw new InvalidRequest("token", "is missing or malformed; set EFFECTD_TOKEN or connect.token to a producer's token");
  const base = address.replace(/(\/v1)?\/*$/, "/v1/");
  const [ca, cert, key] = [tlsCa, tlsCert, tlsKey].map((file) => file && readFileSync(file));
  const headers = { authorization: `Bearer ${token.trim()}`, "content-type": "application/json" };
  return async (verb, request, { timeout, connectTimeout }) => {
    const body = Buffer.from(JSON.stringify(request));
    if (body.length > maxBodyBytes) throw new InvalidRequest("payload", `the request exceeds the limit of ${maxBodyBytes} bytes`, "record_too_large");
    const url = new URL(base + verb);
    const options = { method: "POST", headers: { ...headers, ...processHeaders(verb) }, ca, cert, key };
    const connectBy = connectTimeout && now() + connectTimeout; // includes the wait for a slot
    const send = async (isBackground = false) => parseResponse(url, await post(url, body, options, { timeout, connectBy, isBackground }), verb, request);
    if (Reflect.get(request, "outcome") === "running") return send(true);
    const queue = verb === "effect.finish" ? slots.reports : slots.others;
    await queue.acquire(new AbortController().signal);
    try {
      return await send();
    } finally {
      queue.release();
    }
  };
}

/**
 * @param {URL} url
 * @param {Buffer} body
 * @param {https.RequestOptions} options
 * @param {{ timeout: number, connectBy?: number, isBackground?: boolean }} limits a background request does not keep the process alive
 */
async function post(url, body, options, { timeout, connectBy, isBackground }) {
  const { agent, ready } = url.protocol === "https:" ? secure : plain;
  const id = randomUUID();
  const request = new ClientRequest(url, { ...options, agent }).setHeader(requestIdHeader, id);
  const timer = setTimer(() => request.destroy(new Error("the request timed out")), timeout);
  if (isBackground) timer.unref();
  let isConnected = false;
  const giveUp = () => isConnected || request.destroy(new Error("the connection timed out"));
  const connectTimer = connectBy && setTimer(giveUp, Math.max(connectGrace, connectBy - now()));
  request.on("socket", (socket) => {
    if (isBackground) socket.unref();
    if (socket.connecting) socket.once(ready, () => (isConnected = true));
    else isConnected = true;
  });
  /** @type {http.IncomingMessage} */
  let response;
  let text = "";
  try {
    response = await new Promise((resolve, reject) => request.on("response", resolve).on("error", reject).end(body));
    if ((response.headers[requestIdHeader] ?? id) !== id) throw new Error(strayReply);
    for await (const chunk of response.setEncoding("utf8")) {
      text += chunk;
      if (text.length > maxBodyBytes) throw new Error("the response is too large");
    }
  } catch (/** @type {any} */ cause) {
    request.destroy();
    const why = `${url.host}: ${cause.message || cause.code}`;
    throw isConnected ? new NoAnswer(`no reply from ${why}`, { cause }) : new Unreachable(`cannot connect to ${why}`, { cause });
  } finally {
    clearTimer(timer);
    clearTimer(connectTimer);
  }
  return { status: response.statusCode, text };
}

/**
 * A proxy's error page decides nothing, because the proxy may have forwarded the request.
 *
 * @param {URL} url
 * @param {{ status?: number, text: string }} response
 * @param {string} verb
 * @param {object} request
 */
function parseResponse(url, { status, text }, verb, request) {
  let reply;
  try {
    reply = JSON.parse(text);
  } catch {} // reported below
  if (isStray(verb, request, reply?.error?.effect ?? reply)) throw new NoAnswer(`${url.host}: ${strayReply}`);
  const id = reply?.effect_id ?? reply?.ledger_id;
  if (status === 200 && id) return reply;
  const { code, message } = reply?.error ?? {};
  if (code === "unauthenticated") throw new Denied(`${url.host} rejected the token: ${message}`);
  // The node has no status 502 or 504 for these requests, and a gateway's JSON can resemble a refusal.
  if (typeof code === "string" && /^[a-z_]+$/.test(code) && status !== 502 && status !== 504) throw new Refusal(reply.error);
  throw new NoAnswer(`the response from ${url.host} (status ${status}) did not come from effectd; check the URL and any proxy`);
}

module.exports = { httpCaller };
