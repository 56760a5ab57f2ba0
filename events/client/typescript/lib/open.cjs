"use strict";

const { existsSync, readFileSync } = require("node:fs");
const { basename, extname, join } = require("node:path");
const { Client } = require("./client.cjs");
const { Denied, InvalidRequest, Unreachable } = require("./errors.cjs");
const { Connection } = require("./connection.cjs");
const { natsLibrary } = require("./load.cjs");
const { readNodeFile } = require("./nodefile.cjs");

/** The maximum number of connection attempts. Timeouts are retried because a busy machine can stall briefly. */
const attempts = 5;

/**
 * @param {import("../index.js").Config} config
 * @returns {Promise<import("../index.js").Client>}
 */
async function open(config) {
  const { connect, errors } = natsLibrary();
  const { url, tenant, user, authenticator, tls } = resolveConfig(config);
  /** @type {import("@nats-io/transport-node").NodeConnectionOptions} */
  const options = {
    servers: splitServers(url),
    name: `effectd client ${tenant}/${user}`,
    inboxPrefix: `_INBOX.${tenant}.${user}`,
    authenticator,
    maxReconnectAttempts: -1,
    reconnectTimeWait: 250,
    pingInterval: 5000, // detects a connection that a firewall has forgotten
    ignoreAuthErrorAbort: true, // a server that is starting up may not have loaded its users yet
    noAsyncTraces: true,
    ...(tls && { tls }),
    ...config.nats,
  };
  for (let attempt = 1; ; attempt++) {
    try {
      const nats = await connect(options);
      if (config.data !== undefined && config.url === undefined && !config.nats?.servers) void follow(nats, config.data, url, tls, tlsFiles(config));
      return new Client(new Connection(nats, tenant, user));
    } catch (error) {
      const text = error instanceof Error ? error.message : String(error);
      if (attempt < attempts && /timeout/i.test(text)) continue;
      if (error instanceof errors.AuthorizationError) {
        throw new Denied(`the NATS server at ${url} rejected the key of ${tenant}/${user}; see effectd user list`, { cause: error });
      }
      throw new Unreachable(`cannot connect to ${url}: ${text}. If the node is not running, start it with effectd serve`, { cause: error });
    }
  }
}

/**
 * Rereads node.json while the client is disconnected, because the node may have restarted with a different port or
 * certificate.
 *
 * @param {import("@nats-io/transport-node").NatsConnection} nats
 * @param {string} data
 * @param {string} url
 * @param {object} [tls] the options that the library reads for each handshake
 * @param {object} [files] the caller's TLS files, which override the node's
 */
async function follow(nats, data, url, tls, files) {
  for await (const status of nats.status()) {
    if (status.type !== "disconnect" && status.type !== "reconnecting") continue;
    try {
      const node = readNodeInfo(data);
      if (node.url !== url) nats.setServers(splitServers((url = node.url)));
      if (tls) Object.assign(tls, node.tls, files);
    } catch {} // the node has not restarted yet
  }
}

/** @param {string} url one URL, or a comma-separated list */
function splitServers(url) {
  return url.split(/[,\s]+/).filter(Boolean);
}

/**
 * Converts the caller's TLS file paths into options for the NATS library, which rereads the files for each handshake.
 *
 * @param {import("../index.js").Config} config
 */
function tlsFiles({ tlsCa, tlsCert, tlsKey }) {
  if (!tlsCert !== !tlsKey) throw new InvalidRequest("tlsCert", "set both tlsCert and tlsKey, or neither");
  if (!tlsCa && !tlsCert) return undefined;
  return { ...(tlsCa && { caFile: tlsCa }), ...(tlsCert && { certFile: tlsCert, keyFile: tlsKey }) };
}

/**
 * Resolves the URL, user and credentials. The files are reread on each reconnect, to support rotation.
 *
 * @param {import("../index.js").Config} config
 */
function resolveConfig(config) {
  const { data, seed } = config;
  const keyFile = config.keyFile ?? (data === undefined && seed === undefined ? config.credsFile : undefined);
  if ([data, keyFile, seed].filter((given) => given !== undefined).length !== 1) {
    throw new InvalidRequest("keyFile", "set exactly one of keyFile, seed and data, or set credsFile on its own");
  }
  const named = config.user ?? (keyFile && basename(keyFile, extname(keyFile)));
  if (!named) throw new InvalidRequest("user", "is required, in the form NAME or TENANT/NAME");
  const [tenant, user] = named.includes("/") ? named.split("/", 2) : ["main", named];
  const node = data === undefined ? undefined : readNodeInfo(data);
  const file = keyFile ?? findKeyFile(join(data ?? "", "keys"), tenant, user);
  const credsFile = config.credsFile ?? (node?.needsCreds ? file.replace(/\.nk$/, ".creds") : undefined);
  const read = () => {
    const key = seed === undefined ? readKey(file) : parseSeed(seed, "seed");
    return { key, jwt: credsFile === undefined ? undefined : readJwt(credsFile, key) };
  };
  let current = read();
  /** @type {import("@nats-io/transport-node").Authenticator} */
  const authenticator = (nonce) => {
    const { jwtAuthenticator, nkeyAuthenticator } = natsLibrary();
    try {
      current = read();
    } catch {} // the previous credentials may still be valid
    return (current.jwt ? jwtAuthenticator(current.jwt, current.key) : nkeyAuthenticator(current.key))(nonce);
  };
  const files = tlsFiles(config);
  return {
    url: String(config.url ?? node?.url ?? "nats://127.0.0.1:4222"),
    tenant,
    user,
    authenticator,
    tls: files ? { ...node?.tls, ...files } : node?.tls,
  };
}

/**
 * Reads a credentials file and returns the user JWT that matches the given key.
 *
 * @param {string} file
 * @param {Uint8Array} seed
 */
function readJwt(file, seed) {
  const publicKey = natsLibrary().nkeys.fromSeed(seed).getPublicKey();
  const next = "To create credentials files, run the commands printed by effectd nats-config --nsc";
  let text;
  try {
    text = readFileSync(file, "utf8");
  } catch (cause) {
    throw new InvalidRequest("credsFile", `${cause instanceof Error ? cause.message : cause}. ${next}`);
  }
  for (const word of text.split(/\s+/)) {
    try {
      if (JSON.parse(Buffer.from(word.split(".")[1], "base64url").toString()).sub === publicKey) return word;
    } catch {} // not a JWT
  }
  throw new InvalidRequest("credsFile", `${file} does not contain a user JWT for the key ${publicKey}. ${next}`);
}

/**
 * Returns the path of a user's key: keys/NAME.nk, or keys/TENANT.NAME.nk if another tenant used the
 * name first.
 *
 * @param {string} keys
 * @param {string} tenant
 * @param {string} user
 */
function findKeyFile(keys, tenant, user) {
  const own = join(keys, `${tenant}.${user}.nk`);
  return existsSync(own) ? own : join(keys, `${user}.nk`);
}

/** @param {string} file the path of a key file */
function readKey(file) {
  let text;
  try {
    text = readFileSync(file, "utf8");
  } catch (cause) {
    throw new InvalidRequest("keyFile", `${cause instanceof Error ? cause.message : cause}. Create a key file with effectd user add`);
  }
  if (text.includes("\0")) throw new InvalidRequest("keyFile", `${file} is encoded as UTF-16; save it as UTF-8`);
  return parseSeed(text, "keyFile");
}

/**
 * Extracts the nkey seed from the contents of a key file.
 *
 * @param {string} text
 * @param {string} field
 */
function parseSeed(text, field) {
  const seed = text.match(/^\s*(SU[A-Z2-7]{56})\s*$/m)?.[1];
  if (!seed) throw new InvalidRequest(field, "expected a user nkey seed (a line that starts with SU)");
  return new TextEncoder().encode(seed);
}

/**
 * Returns the NATS URL and TLS settings of a data directory's node.
 *
 * @param {string} data
 */
function readNodeInfo(data) {
  const info = readNodeFile(data, `; start one with effectd serve --data ${quoteForShell(data)}`);
  const { nats_url: url, tls_cert: cert, tls_name: servername } = info;
  const own = { ca: cert, servername, allowPartialTrustChain: true }; // pin the certificate, regardless of its issuer
  const external = tlsFiles({ tlsCa: info.tls_ca, tlsCert: info.tls_client_cert, tlsKey: info.tls_client_key });
  return { url, tls: cert ? own : external, needsCreds: Boolean(info.nats_creds) };
}

/**
 * Quotes a path, if necessary, so that a shell reads it as one word.
 * @param {string} path
 */
function quoteForShell(path) {
  return /^[\w./-]+$/.test(path) ? path : `'${path.replaceAll("'", "'\\''")}'`;
}

module.exports = { open };
