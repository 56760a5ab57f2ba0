"use strict";

// Finds the node for a call of `once`.

const { existsSync, readFileSync, statSync } = require("node:fs");
const { dirname, join, resolve } = require("node:path");
const { clearTimer, setTimer } = require("../clock.cjs");
const { Denied, InvalidRequest, Refusal, Unreachable } = require("../errors.cjs");
const { readNodeFile } = require("../nodefile.cjs");
const { open } = require("../open.cjs");
const { httpCaller } = require("./http.cjs");
const { warnInTest } = require("./warnings.cjs");

/** @typedef {import("../../index.js").Client} Client */
/** @typedef {import("../../wire.js").Verbs} Verbs */
/** @typedef {<V extends keyof Verbs>(verb: V, request: Verbs[V]["request"], limits: { timeout: number, connectTimeout?: number }) => Promise<Verbs[V]["reply"]>} Caller */

/**
 * @typedef {object} Link
 * @property {Caller} call
 * @property {boolean} isExpected whether the node is configured, or has answered this process before
 * @property {() => void} [release]
 */

const startNode = "For an existing ledger, start its node and set EFFECTD_DATA, or EFFECTD_URL and EFFECTD_TOKEN; for a new one, run effectd dev";

/** How long an idle NATS connection waits for the next call, in milliseconds. The library cannot unref its socket. */
const linger = 100;

/** @type {Map<unknown, { client?: Promise<Client>, calls: number, timer?: NodeJS.Timeout }>} */
const connections = new Map();

/** The directory that the first call found. A later `chdir` must not lead to a ledger that would repeat everything. */
let nearest = "";

/** The data directories and NATS URLs whose node has answered this process. */
const reached = new Set();

/** The ledger that each token from outside a data directory belongs to. @type {Map<string, string>} */
const ledgerOfToken = new Map();

/**
 * @param {import("../../index.js").OnceOptions<unknown>["connect"]} given
 * @returns {Link}
 */
function openLink(given = {}) {
  if ("call" in given) return { call: given.call.bind(given), isExpected: true };
  const { env } = process;
  const url = given.url ?? (given.data ? undefined : env.EFFECTD_URL || undefined);
  if (given.user || given.keyFile || given.seed || given.credsFile) {
    if (/^https?:/i.test(String(url))) throw new InvalidRequest("connect", "a key needs a NATS URL; with an HTTP URL, set token instead");
    const key = given.nats ? given : JSON.stringify([url, given]);
    const config = { ...given, url };
    return { ...shareConnection(key, config), isExpected: Boolean(url || env.EFFECTD_URL) || reached.has(addressOf(config)) };
  }
  const token = given.token ?? (env.EFFECTD_TOKEN || undefined);
  if (url !== undefined) return { call: httpCaller(String(url), token, given), isExpected: true };
  const data = resolve(given.data || env.EFFECTD_DATA || findDirectory());
  return { call: directoryCaller(data, token), isExpected: Boolean(env.EFFECTD_URL) || reached.has(data) };
}

function findDirectory() {
  if (!existsSync(nearest)) nearest = searchUpward();
  warnInTest(checkOwner(nearest));
  return nearest;
}

function searchUpward() {
  for (let dir = process.cwd(); ; dir = dirname(dir)) {
    const data = join(dir, "effectd-data");
    if (existsSync(data) && statSync(data).isDirectory()) return checkOwner(data);
    if (dir === dirname(dir)) throw new Unreachable(`there is no effectd-data in ${process.cwd()} or above it. ${startNode}`);
  }
}

/**
 * Returns the directory if it belongs to this user or to root. Anyone can create one in a shared parent such as /tmp.
 *
 * @param {string} data
 */
function checkOwner(data) {
  if (!process.getuid || [0, process.getuid()].includes(statSync(data).uid)) return data;
  throw new Unreachable(`${data} belongs to another user, so it is used only if EFFECTD_DATA names it`);
}

/**
 * Rereads the directory for each request, because the node may have restarted on another port.
 *
 * @param {string} data
 * @param {string} [token] overrides the directory's token, which no other ledger accepts
 * @returns {Caller}
 */
function directoryCaller(data, token) {
  /** @type {string | undefined} */
  let ledger;
  return async (verb, request, options) => {
    const node = readNodeFile(data);
    ledger ??= node.ledger_id;
    if (node.ledger_id !== ledger) throw new Unreachable(`the ledger in ${data} was replaced during the call`);
    if (!node.api_url) throw new Unreachable(`the node on ${data} does not serve the HTTP API`);
    // The console's listener avoids a proxy or a certificate. Without those, it may refuse the API.
    const url = [node.api_url, node.console_local_url].find((address) => address?.startsWith("http://")) ?? node.api_url;
    const call = httpCaller(url, token ?? readToken(data));
    try {
      if (token && !ledgerOfToken.has(token)) ledgerOfToken.set(token, (await call("ledger.status", {}, options)).ledger_id);
      if (token && ledgerOfToken.get(token) !== ledger) throw new Denied("the token belongs to another ledger");
      const reply = await call(verb, request, options);
      reached.add(data);
      return reply;
    } catch (cause) {
      if (cause instanceof Refusal) reached.add(data);
      if (!(cause instanceof Denied)) throw cause;
      throw new Denied(`${cause.message}; check the token, and that ${url} is still the node of ${data}`, { cause });
    }
  };
}

/** @param {string} data */
function readToken(data) {
  const file = join(data, "token");
  try {
    return readFileSync(file, "utf8");
  } catch (cause) {
    throw new Unreachable(`cannot read ${file}, and EFFECTD_TOKEN is not set`, { cause });
  }
}

/** @param {import("../../index.js").Config} config */
function addressOf({ url, data, nats }) {
  return data ? resolve(data) : String(nats?.servers ?? url);
}

/**
 * Shares one connection among the calls with the same settings, and closes it when it is idle (invariant O8). It
 * connects for the first request, so that a failure to connect is retried like any other.
 *
 * @param {unknown} key
 * @param {import("../../index.js").Config} config
 * @returns {Pick<Link, "call" | "release">}
 */
function shareConnection(key, config) {
  const shared = connections.get(key) ?? { calls: 0 };
  connections.set(key, shared);
  clearTimer(shared.timer);
  shared.calls++;
  const close = () => {
    connections.delete(key);
    shared.client?.then((client) => client.close()).catch(() => {});
  };
  return {
    async call(verb, request, options) {
      shared.client ??= open(config).catch((error) => {
        shared.client = undefined;
        throw error;
      });
      const client = await connectedWithin(shared.client, options.connectTimeout);
      reached.add(addressOf(config));
      return client.call(verb, request, options);
    },
    release() {
      if (--shared.calls === 0) shared.timer = setTimer(close, linger);
    },
  };
}

/**
 * @param {Promise<Client>} client
 * @param {number} [timeout]
 * @returns {Promise<Client>}
 */
function connectedWithin(client, timeout) {
  if (timeout === undefined) return client;
  return new Promise((resolve, reject) => {
    const timer = setTimer(() => reject(new Unreachable("the connection to the NATS server timed out")), timeout);
    client.then(resolve, reject).finally(() => clearTimer(timer));
  });
}

module.exports = { openLink, startNode };
