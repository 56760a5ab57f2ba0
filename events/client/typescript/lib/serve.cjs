"use strict";

const { AsyncResource } = require("node:async_hooks");
const { setTimeout: sleep } = require("node:timers/promises");
const { Declined, Denied, NoAnswer, NothingDone, Refusal, Unreachable } = require("./errors.cjs");
const { errorText, reportedText } = require("./errortext.cjs");
const { encode } = require("./json.cjs");
const { natsLibrary } = require("./load.cjs");
const { Deadline } = require("./deadline.cjs");
const { findContradiction } = require("./once/outcome.cjs");
const { findFailure } = require("./once/returned.cjs");
const { isLazy } = require("./once/values.cjs");
const { Watch } = require("./once/watch.cjs");

/** The status codes that an executor can reply with. The contract's rules read them as `response.status`. */
const status = { done: 0, declined: 1, nothingDone: 2 };

/**
 * Runs an executor for an operation.
 *
 * @template P
 * @param {import("./connection.cjs").Connection} connection
 * @param {string} operation
 * @param {(job: import("../index.js").Job<P>) => unknown} work
 * @returns {Promise<import("../index.js").Executor>}
 */
async function serve(connection, operation, work) {
  /** @type {Set<Promise<void>>} */
  const running = new Set();
  const subject = `effects.exec.${connection.tenant}.${operation}`;
  const subscription = connection.nats.subscribe(subject, {
    queue: "executors",
    callback(error, message) {
      if (error) return; // subscription.closed reports the error
      const job = execute(connection, message, work).finally(() => running.delete(job));
      running.add(job);
    },
  });
  try {
    await connection.nats.flush(); // a permission error arrives before the flush completes
  } catch (cause) {
    subscription.unsubscribe();
    throw new Unreachable(`cannot serve ${operation}: connection lost`, { cause });
  }
  if (subscription.isClosed()) {
    const cause = await subscription.closed;
    const denied = cause instanceof natsLibrary().errors.PermissionViolationError;
    throw new Denied(denied ? `${connection.tenant}/${connection.user} is not an executor of ${operation}` : `cannot serve ${operation}`, { cause });
  }
  return {
    async stop() {
      if (!subscription.isClosed()) await Promise.race([subscription.drain(), sleep(2000)]); // drain never resolves while disconnected
      await Promise.all(running);
      // The program may exit next. A reply that is lost all the same leaves its effect unknown.
      await Promise.race([connection.nats.flush().catch(() => {}), sleep(2000, undefined, { ref: false })]);
    },
  };
}

/**
 * Runs one job. Malformed and expired requests are ignored.
 *
 * @template P
 * @param {import("./connection.cjs").Connection} connection
 * @param {import("@nats-io/transport-node").Msg} message
 * @param {(job: import("../index.js").Job<P>) => unknown} work
 */
async function execute(connection, message, work) {
  /** @type {import("../wire.js").ExecRequest} */
  let request;
  try {
    request = message.json();
  } catch {
    return;
  }
  const deadline = new Date(request.deadline);
  const timeout = deadline.getTime() - Date.now();
  if (request.v !== 1 || !(timeout > 0)) return;
  const until = new Deadline({ timeout });
  /** @type {import("../index.js").Job<P>} */
  const job = {
    payload: /** @type {P} */ (request.payload),
    idempotencyKey: request.idempotency_key,
    deadline,
    signal: until.signal,
    request,
    authority: () => checkAuthority(connection, request, until),
  };
  try {
    message.respond(encode("reply", { effect_id: request.effect_id, ...(await runJob(job, work)) }));
  } catch (error) {
    const unproven = JSON.stringify({ effect_id: request.effect_id, error: reportedText(error) });
    const why = error instanceof Error ? error.stack : errorText(error);
    process.emitWarning(`the executor of ${request.binding.operation} cannot determine the outcome of effect ${request.effect_id}: ${why}`);
    if (!connection.nats.isClosed()) message.respond(unproven); // a reply without a status leaves the effect unknown
  } finally {
    until.done();
  }
}

/**
 * Runs a job and returns the status and result for the reply.
 *
 * @template P
 * @param {import("../index.js").Job<P>} job
 * @param {(job: import("../index.js").Job<P>) => unknown} work
 */
async function runJob(job, work) {
  const watch = new Watch();
  /** @type {unknown[]} */
  const harmless = [];
  // Binding keeps this request to the ledger out of the watch.
  const authority = AsyncResource.bind(() => job.authority().catch((error) => {
    harmless.push(error);
    throw error;
  }));
  try {
    const result = await watch.run(async () => await work({ ...job, authority }));
    if (isLazy(result)) throw new Error("the job returned an iterator, a function or promises, which it must run or await itself");
    const failure = findFailure(result, watch);
    if (failure) throw new Error(`the job ${failure.description}`);
    return { status: status.done, result };
  } catch (error) {
    const isClaim = error instanceof NothingDone || error instanceof Declined;
    const doubt = isClaim && findContradiction(error, watch, harmless);
    if (doubt) throw new Error(`the error proves nothing, because ${doubt}`, { cause: error });
    if (error instanceof NothingDone) return { status: status.nothingDone, result: { message: error.message.toWellFormed() }, error: reportedText(error) };
    if (error instanceof Declined) return { status: status.declined, result: error.result, error: reportedText(error) };
    throw error;
  }
}

/**
 * @param {import("./connection.cjs").Connection} connection
 * @param {import("../wire.js").ExecRequest} request
 * @param {Deadline} until
 * @returns {Promise<import("../wire.js").Authority>}
 */
async function checkAuthority(connection, { effect_id, claim, context, binding }, until) {
  const subject = `effects.exec.${context.tenant}.${binding.operation}.authority`;
  const answer = await connection.request(subject, encode("request", { effect_id, claim }), { timeout: until.left, signal: until.signal });
  if ("reply" in answer) return answer.reply;
  if ("refusal" in answer) throw new Refusal(answer.refusal);
  const cause = "lost" in answer ? answer.lost : answer.undelivered;
  throw new NoAnswer("cannot check whether the effect is still authorized", { cause });
}

module.exports = { serve };
