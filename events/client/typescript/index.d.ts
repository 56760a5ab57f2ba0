/// <reference lib="esnext.disposable" />
import type { NatsConnection, NodeConnectionOptions } from "@nats-io/transport-node";
import type { Amounts, Authority, Code, Effect, Error as WireError, ExecRequest, Guarantee, Means, Outcome, Verbs } from "./wire.js";

export type { Amounts, Authority, Code, Effect, ExecRequest, Guarantee, Means, Outcome, Verbs } from "./wire.js";
/** All wire types. */
export type * as wire from "./wire.js";

/**
 * Connects as one user.
 *
 * ```js
 * const effectd = await open({ keyFile: "effectd-data/keys/producer.nk" });
 * ```
 *
 * @throws {Unreachable} if the server cannot be reached
 * @throws {Denied} if the server rejects the key
 */
export function open(config: Config): Promise<Client>;

/** The ledger to connect to and the user. Set exactly one of `keyFile`, `seed` and `data`, or only `credsFile`. */
export interface Config {
  /** One or more NATS server URLs (default: `nats://127.0.0.1:4222`). */
  url?: string | string[];
  /** `TENANT/NAME`, or `NAME` for the tenant `main` (default: the key file's base name). */
  user?: string;
  /** The path of the user's key file, as written by `effectd user add`. */
  keyFile?: string;
  /** The path of the user's credentials file, for a NATS server in operator mode. */
  credsFile?: string;
  /** The path of a PEM file with the CA certificates that verify the server. */
  tlsCa?: string;
  /** The path of a PEM file with a client certificate. Every file is read again at each reconnect. */
  tlsCert?: string;
  /** The path of a PEM file with the private key of `tlsCert`. */
  tlsKey?: string;
  /** The nkey seed itself, for example from a secret store. */
  seed?: string;
  /** The data directory of a local node. It provides the URL and the key of `user`. */
  data?: string;
  /** Additional options for the NATS client, such as `tls`. */
  nats?: NodeConnectionOptions;
}

export interface Options {
  /** How long to wait, in milliseconds (default: 30,000). */
  timeout?: number;
  /** Aborts the wait early. */
  signal?: AbortSignal;
  /** A W3C Trace Context traceparent. The effect's events carry it in the feed. */
  traceparent?: string;
  /** The W3C tracestate that belongs to `traceparent`. */
  tracestate?: string;
}

/** One user's connection to a ledger. Close it when you are done. */
export interface Client {
  /**
   * Submits an effect and returns its result. If a reply is lost, the request is resent with the
   * same ids until the timeout. The effect happens at most once.
   *
   * @throws {NoAnswer} if the effect may have happened; retry with the same ids
   * @throws {Unreachable} if the call had no effect
   * @throws {Denied} if the NATS server does not allow this user to submit effects
   * @throws {InvalidRequest} if the request is invalid and was not sent
   */
  do<P>(request: Request<P>, options?: Options): Promise<Result>;

  /**
   * Returns the current state of a step. A step that was never submitted is refused as
   * `unknown_effect`.
   */
  step(step: Step, options?: Options): Promise<Result>;

  /** Waits for the outcome of a submitted step, even while it needs approval. */
  wait(step: Step, options?: Options): Promise<Result>;

  /**
   * Sends a request for any verb, without retries.
   *
   * @throws {Refusal} if the ledger refuses the request
   */
  call<V extends keyof Verbs>(verb: V, request: Verbs[V]["request"], options?: Options): Promise<Verbs[V]["reply"]>;

  /**
   * Changes the budgets, limits, holders or expiry of an open task. Without a `revision`, it reads
   * the task and sends the current one, so that a delayed request cannot undo a later amendment.
   *
   * @throws {Refusal} with `revision_mismatch` if the task has been amended since that revision
   */
  amendTask(request: Verbs["task.amend"]["request"], options?: Options): Promise<Verbs["task.amend"]["reply"]>;

  /**
   * Runs an executor for an operation that uses the `nats` adapter. The return value of `work` is
   * the result. `work` throws {@link NothingDone} or {@link Declined} to report a definite outcome.
   * Any other error leaves the effect unknown.
   */
  serve<P = any>(operation: string, work: (job: Job<P>) => unknown): Promise<Executor>;

  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;

  /** The underlying NATS connection. */
  readonly nats: NatsConnection;
}

/** Identifies an effect. All requests with the same run and step refer to the same effect. */
export interface Step {
  /** Your id for the invocation that the effect belongs to. */
  run: string;
  /** Your id for the step within the run. */
  step: string;
}

/** A request for one effect. */
export interface Request<P = unknown> extends Step {
  /** The task whose budget pays. */
  task: string;
  operation: string;
  /**
   * The operation's input. Values that JSON would alter, such as integers beyond 2^53−1, are
   * rejected.
   */
  payload: P;
  /** The operation's version (default: the latest). */
  version?: number;
  /** The maximum cost, by unit. */
  maxCost?: Amounts;
  /** The guarantees that the operation must provide. */
  require?: Guarantee[];
  /** A condition that is checked when the effect is sent. */
  precondition?: unknown;
  /** The latest time at which the effect may be sent. Retries must use the same value. */
  expiresAt?: Date | string;
  /** On whose behalf the effect is requested. */
  subject?: string;
  /**
   * Starts another attempt whenever the ledger reports the step as retryable, for example after a rate limit.
   * `do` waits between attempts, and returns the last result if the timeout leaves no time for another one.
   */
  retry?: boolean;
  service?: string;
  session?: string;
  process?: string;
  hostBinding?: string;
}

/** The state of an effect, as reported by the ledger. */
export type Result = Settled | Waiting | Unknown | Refused | Underway;

/** The effect is terminal, and `outcome` is proven. */
export interface Settled {
  kind: "settled";
  outcome: Outcome;
  /** `accepted` means that the service has accepted the job but not yet completed it. */
  means?: Means;
  reason?: string;
  /** The service's identifier for the effect. */
  providerRef?: string;
  /** The value of the matched rule's `result` expression. */
  result?: unknown;
  /** Whether the same request with `retry` starts another attempt. */
  retryable?: boolean;
  cost: Amounts;
  effect: Effect;
}

/** The effect needs human approval. Call {@link Client.wait}, at any time, to wait for it. */
export interface Waiting {
  kind: "waiting";
  /** The possible approvers, as TENANT/NAME. */
  approvers: string[];
  /** When the effect expires if it is not approved. */
  until?: string;
  effect: Effect;
}

/** The effect may have happened. An operator must resolve it; do not redo it in another way. */
export interface Unknown {
  kind: "unknown";
  reason: string;
  effect: Effect;
}

/** The ledger refused the request. */
export interface Refused {
  kind: "refused";
  code: Code | (string & {});
  message: string;
  /** The wire name of the offending request field. */
  field?: string;
  /** Whether the ids can be reused, either to retry later or for a corrected request. */
  again: boolean;
  /** Human-readable advice on the next step. */
  next: string;
  /** With `limit_exceeded`: the limit and its use. */
  limit?: WireError["limit"];
  /** With `limit_exceeded`: the time until the effect fits, if waiting is enough. */
  retryAfterMs?: number;
  effect?: Effect;
}

/** The call timed out while the effect was in progress. Retry with the same ids. */
export interface Underway {
  kind: "underway";
  effect: Effect;
}

/** One effect for an executor to perform once. */
export interface Job<P = any> {
  payload: P;
  /**
   * Pass this key to the service, or store it with the work, so that the effect can be found later.
   */
  idempotencyKey: string;
  /** Work must not start after this time. */
  deadline: Date;
  /** Aborted at the deadline. */
  signal: AbortSignal;
  /** Checks whether the effect is still authorized. Call it before each irreversible step. */
  authority(): Promise<Authority>;
  request: ExecRequest;
}

export interface Executor {
  /** Stops accepting jobs, and resolves when all started jobs have finished. */
  stop(): Promise<void>;
}

/** No node decided the request, so the call had no effect. */
export class Unreachable extends Error {}

/** The reply was lost, so the effect may have happened. Retry with the same ids. */
export class NoAnswer extends Error {}

/** The NATS server rejected the user's key or denied permission. */
export class Denied extends Error {}

/** The request is invalid and was not sent. */
export class InvalidRequest extends TypeError {
  constructor(field: string, message: string);
  readonly field: string;
}

/** The ledger refused a request sent with {@link Client.call}. */
export class Refusal extends Error {
  constructor(error: WireError);
  readonly code: Code | (string & {});
  readonly field?: string;
  readonly effect?: Effect;
}

/** Thrown by an executor when the job provably had no effect. */
export class NothingDone extends Error {}

/**
 * Thrown by an executor when the service declined, such as a rejected card. The contract sees
 * `result`.
 */
export class Declined extends Error {
  constructor(message: string, result?: unknown);
  readonly result: unknown;
}
