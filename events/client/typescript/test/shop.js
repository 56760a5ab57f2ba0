// Runs the manual's recipe for BullMQ with its own Redis.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { closedPort, host } from "./services.js";

const manual = readFileSync(process.env.EFFECTD_TEST_MANUAL ?? new URL("../../../../docs/reference/once.md", import.meta.url), "utf8");
const sendFunction = /^async function send\(.*?^}\n/ms;

export const [recipe] = manual.match(/\/\/ mail\.mjs\n.*?(?=```)/s);
export const httpRecipe = recipe.replace(sendFunction, () => manual.split(recipe)[1].match(sendFunction)[0]);

export const range = (length) => Array.from({ length }, (_, i) => i);

export async function until(t, condition) {
  while (!(await condition())) await sleep(200, undefined, { signal: t.signal });
}

export async function startServer(t, port, command, args, env = process.env) {
  const child = spawn(command, args, { stdio: "ignore", env });
  child.unref();
  process.on("exit", () => child.kill());
  await until(t, () => new Promise((resolve) => connect(port, host, () => resolve(true)).on("error", () => resolve(false)).end()));
}

/** Starts a program like the manual's, whose mail service is at a port, and queues a job for each order. */
export async function startShop(t, { dir }, program, port, orders) {
  const redis = await closedPort(t);
  await startServer(t, redis, "redis-server", ["--bind", host, "--port", redis, "--save", "", "--dir", dir]);
  const file = join(dir, `mail${redis}.mjs`);
  const settings = { REDIS_URL: `redis://${host}:${redis}`, SMTP_URL: `smtp://${host}:${port}`, MAIL_URL: `http://${host}:${port}` };
  writeFileSync(file, program.replace(/process\.env\.(\w+)/g, (_, name) => JSON.stringify(settings[name])));
  const { queue, worker } = await import(file);
  t.after(() => Promise.all([queue.close(), worker.close()]));
  const errors = new Map();
  worker.on("failed", (job, error) => errors.set(job.data.order, error));
  await queue.addBulk(orders.map((order) => ({ name: "receipt", data: { order, to: "anna@example.com" } })));
  const failures = async () => Object.fromEntries((await queue.getFailed()).map((job) => [job.data.order, job.failedReason]));
  return {
    errors,
    /** Waits until the latest error of every job matches. */
    untilAll: (pattern) => until(t, async () => {
      assert.deepEqual(await failures(), {});
      return orders.every((order) => pattern.test(errors.get(order)));
    }),
    /** Waits for the end of all jobs, and returns the reasons of those that have failed. */
    async finish() {
      await until(t, async () => (await queue.getJobCountByTypes("completed", "failed")) === orders.length);
      return failures();
    },
  };
}
