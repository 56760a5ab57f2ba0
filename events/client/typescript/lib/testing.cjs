"use strict";

const { load } = require("./load.cjs");

const { spawn } = load(() => require("node:child_process"));

const settings = ["EFFECTD_URL", "EFFECTD_TOKEN", "EFFECTD_DATA", "EFFECTD_TASK"];

/**
 * Starts a node with an empty ledger, and points `once` at it until `stop` is called.
 *
 * @returns {Promise<import("../testing.js").TemporaryNode>}
 */
async function node() {
  // The developer's settings are meant for another node.
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("EFFECTD_")));
  const child = spawn("effectd", ["dev", "--temporary", "--json"], { env, stdio: ["ignore", "pipe", "pipe"] });
  const closed = new Promise((resolve) => child.on("close", resolve));
  const terminate = () => void child.kill();
  process.on("exit", terminate);
  const end = async () => {
    process.off("exit", terminate);
    terminate();
    await closed;
  };
  const { api_url: apiUrl, token, data } = await readAddress(child).catch(async (error) => {
    await end();
    throw error;
  });
  const before = settings.map((name) => process.env[name]);
  applySettings([apiUrl, token]);
  /** @type {Promise<void> | undefined} */
  let stopped;
  const stop = () => {
    if (!stopped) applySettings(before);
    return (stopped ??= end());
  };
  return { apiUrl, token, data, stop, [Symbol.asyncDispose]: stop };
}

/**
 * Returns the node's first line. It goes on reading both streams, because a full pipe would block the node.
 *
 * @param {import("node:child_process").ChildProcessByStdio<null, import("node:stream").Readable, import("node:stream").Readable>} child
 * @returns {Promise<{ api_url: string, token: string, data: string }>}
 */
async function readAddress(child) {
  let output = "";
  let errors = "";
  child.stderr.setEncoding("utf8").on("data", (text) => (errors = (errors + text).slice(-2000)));
  await new Promise((resolve, reject) => {
    child.on("error", (cause) => reject(new Error("cannot run the effectd command; install it, and add it to the PATH", { cause })));
    child.on("close", resolve);
    child.stdout.setEncoding("utf8").on("data", (text) => {
      if (!output.includes("\n")) output += text;
      if (output.includes("\n")) resolve(undefined);
    });
  });
  try {
    const address = JSON.parse(output.split("\n")[0]);
    if (address.api_url && address.token) return address;
  } catch {} // reported below
  throw new Error(`effectd dev --temporary did not start: ${(output + errors).trim()}`);
}

/** @param {(string | undefined)[]} values in the order of `settings` */
function applySettings(values) {
  for (const [i, name] of settings.entries()) {
    if (values[i] === undefined) delete process.env[name];
    else process.env[name] = values[i];
  }
}

module.exports = { node };
