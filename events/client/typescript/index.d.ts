/// <reference lib="esnext.disposable" />
import type { NatsConnection, NodeConnectionOptions } from "@nats-io/transport-node";
import type { Advice, Amounts, Authority, Changes, Code, Effect, Error as WireError, ExecRequest, Guarantee, Means, Outcome, Verbs } from "./wire.js";

export type { Advice, Amounts, Authority, Changes, Code, Effect, ExecRequest, Guarantee, Means, Outcome, Verbs } from "./wire.js";
/** All wire types. */
export type * as wire from "./wire.js";

/**
 * Connects to a ledger as one user.
 *
 * ```js
 * const effectd = await open({ keyFile: "effectd-data/keys/producer.nk" });
 * ```
 *
 * @throws {Unreachable} if the server cannot be reached
 * @throws {Denied} if the server rejects the key
 */
export function open(config: Config): Promise<Client>;

/** Specifies which ledger to connect to, and as which user. Set exactly one of `keyFile`, `seed` and `data`, or set `credsFile` on its own. */
export interface Config {
  /** One or more NATS server URLs (default: `nats://127.0.0.1:4222`). */
  url?: string | string[];
  /** The user to connect as: `TENANT/NAME`, or just `NAME` for a user in the tenant `main` (default: the key file's base name). */
  user?: string;
  /** The path of the user's key file, as written by `effectd user add`. */
  keyFile?: string;
  /** The path of the user's credentials file, for a NATS server in operator mode. */
  credsFile?: string;
  /** The path of a PEM file containing the CA certificates used to verify the server. */
  tlsCa?: string;
  /** The path of a PEM file containing a client certificate. All files are reread on each reconnect. */
  tlsCert?: string;
  /** The path of a PEM file containing the private key for `tlsCert`. */
  tlsKey?: string;
  /** The nkey seed itself, for example from a secret store. */
  seed?: string;
  /** The data directory of a local node. The client reads the URL and the user's key from it. */
  data?: string;
  /** Additional options for the NATS client, such as `tls`. */
  nats?: NodeConnectionOptions;
}

export interface Options {
  /** How long to wait, in milliseconds (default: 30,000). */
  timeout?: number;
  /** Aborts the wait early. */
  signal?: AbortSignal;
  /** A W3C Trace Context `traceparent` value. It is attached to the effect's events in the feed. */
  traceparent?: string;
  /** The W3C `tracestate` value that accompanies `traceparent`. */
  tracestate?: string;
}

export interface ChangesOptions {
  /** The `cursor` of the last page that was handled (default: the beginning). */
  after?: string;
  /** Ends the iteration. */
  signal?: AbortSignal;
}

/** One user's connection to a ledger. Close it when you are done. */
export interface Client {
  /**
   * Submits an effect and returns its result. If a reply is lost, the request is resent with the
   * same IDs until the timeout expires. The effect happens at most once.
   *
   * @throws {NoAnswer} if the effect may have happened; retry with the same IDs
   * @throws {Unreachable} if the call had no effect
   * @throws {Denied} if the NATS server does not allow this user to submit effects
   * @throws {InvalidRequest} if the request is invalid and was not sent
   */
  do<P>(request: Request<P>, options?: Options): Promise<Result>;

  /**
   * Returns the current state of a step. If the step was never submitted, the result is a refusal
   * with the code `unknown_effect`. A request that was published to the queue is `underway` until it
   * is decided, and a refusal with `request` if it was denied.
   */
  step(step: Step, options?: Options): Promise<Result>;

  /** Waits for the outcome of a submitted step. Unlike `do`, it keeps waiting if the step needs approval. */
  wait(step: Step, options?: Options): Promise<Result>;

  /**
   * Follows the producer's own effects, and its denied requests. Yields each page, and then waits for
   * the next. It retries for as long as the ledger is unavailable.
   *
   * Store a page's `cursor` once you have handled its `items` and then its `denied`, and pass it as
   * `after` following a restart. No final state is then missed, unless a page is `incomplete` or
   * `denied_incomplete`.
   *
   * @throws {Refusal} if the ledger refuses the cursor
   * @throws {Denied} if the user is not a producer
   * @throws {Unreachable} if the connection is closed
   */
  changes(options?: ChangesOptions): AsyncGenerator<Changes, void, void>;

  /**
   * Sends a request for any verb, without retries.
   *
   * @throws {Refusal} if the ledger refuses the request
   */
  call<V extends keyof Verbs>(verb: V, request: Verbs[V]["request"], options?: Options): Promise<Verbs[V]["reply"]>;

  /**
   * Changes the budgets, limits, holders or expiry of an open task. If `revision` is omitted, the
   * client reads the task first and sends its current revision, so that a delayed request cannot
   * undo a later amendment.
   *
   * @throws {Refusal} with `revision_mismatch` if the task has been amended since that revision
   */
  amendTask(request: Verbs["task.amend"]["request"], options?: Options): Promise<Verbs["task.amend"]["reply"]>;

  /**
   * Iterates over the log's entries, including archived ones, from entry number `from` (the first is
   * 1) to the current end. It requires an auditor with access to the log. The entries are parsed, and
   * their hashes are not verified. The timeout applies to each page. After an error, continue from
   * the last entry's `seq` plus one.
   *
   * @throws {Refusal} with `ledger_unavailable` if the node that replied cannot read an entry
   */
  readLog(from: number, options?: Options): AsyncGenerator<LogEntry, void, undefined>;

  /**
   * Runs an executor for an operation that uses the `nats` adapter. The return value of `work` is
   * the effect's result. To report that the job definitely did not succeed, `work` should throw
   * {@link NothingDone} or {@link Declined}. If it throws any other error, the outcome is unknown.
   */
  serve<P = any>(operation: string, work: (job: Job<P>) => unknown): Promise<Executor>;

  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;

  /** The underlying NATS connection. */
  readonly nats: NatsConnection;
}

/** An entry of the log. `effectd schema entry` prints its full schema. */
export interface LogEntry {
  seq: number;
  /** The SHA-256 hash of the previous entry's canonical JSON. */
  prev: string;
  ledger_id: string;
  time: string;
  v: number;
  events: Record<string, unknown>[];
}

/** Identifies an effect. All requests with the same run and step refer to the same effect. */
export interface Step {
  /** Your ID for the invocation that the effect belongs to. */
  run: string;
  /** Your ID for the step within the run. */
  step: string;
}

/** A request for one effect. */
export interface Request<P = unknown> extends Step {
  /** The task whose budget pays for the effect. */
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
  /** The party on whose behalf the effect is requested. */
  subject?: string;
  /**
   * If true, `do` starts another attempt whenever the ledger reports the step as retryable, for example after a rate limit.
   * `do` waits between attempts, and returns the last result if the timeout leaves no time for another one.
   */
  retry?: boolean;
  /**
   * Corrects the step. This is the effect ID that you were given for the request to correct, even if the step has been
   * retried since. If the step is replaceable, the request becomes its next attempt, and its payload may differ.
   * Repeating it never creates a second replacement.
   */
  replaces?: string;
  service?: string;
  session?: string;
  process?: string;
  hostBinding?: string;
}

/** The state of an effect, as reported by the ledger. */
export type Result = Settled | Waiting | Unknown | Refused | Underway;

/** What has become of a step as a whole. A newer node may report further values. */
export type Fate = "done" | "accepted" | "underway" | "unknown" | "not_done" | "superseded" | "undone" | "stopped" | (string & {});

/** The members that tell the caller what to do next. */
export interface Advised {
  /** The ledger's advice. */
  advice: Advice;
  /** Absent if the request is still in the queue. */
  fate?: Fate;
  /** The advice in words. */
  next: string;
}

/** The effect is terminal, and `outcome` is proven. Act on `advice`, because `outcome` stays even if later evidence contradicts it. */
export interface Settled extends Advised {
  kind: "settled";
  outcome: Outcome;
  /** `accepted` means that the service has accepted the job but not yet completed it. */
  means?: Means;
  reason?: string;
  /** The service's identifier for the effect. */
  providerRef?: string;
  /** The value of the `result` expression in the contract rule that matched. */
  result?: unknown;
  /** Whether you can start another attempt by submitting the same request with `retry` set. */
  retryable?: boolean;
  /** The cost at settlement. */
  cost: Amounts;
  /** The cost that is charged now, after any completion, contradiction or correction. */
  charged: Amounts;
  /** Later evidence that contradicts the recorded result. */
  contradicted: NonNullable<Effect["contradicted"]>;
  /** An operator's corrections of the cost, oldest first. */
  corrections: NonNullable<Effect["corrections"]>;
  /** The service's report that it has undone the action, with the cost that it has kept. */
  returned?: NonNullable<Effect["returned"]>;
  effect: Effect;
}

/** The effect needs human approval. You can call {@link Client.wait} at any time to wait for the outcome. */
export interface Waiting extends Advised {
  kind: "waiting";
  /** The possible approvers, as TENANT/NAME. */
  approvers: string[];
  /** When the effect expires if it is not approved. */
  until?: string;
  effect: Effect;
}

/**
 * The effect may have happened. Do not attempt the action again by any other means. While `advice` is
 * `wait`, the node is still querying the service. Otherwise an operator must resolve the outcome.
 */
export interface Unknown extends Advised {
  kind: "unknown";
  reason: string;
  effect: Effect;
}

/** The ledger refused the request. */
export interface Refused {
  kind: "refused";
  code: Code | (string & {});
  message: string;
  /** The JSON name of the request field that caused the refusal. */
  field?: string;
  /** Whether the run and step can be reused. If an effect exists, the payload must stay the same, unless `replaces` is set. */
  again: boolean;
  /** The ledger's advice for the effect. Absent if this request has no effect, unless `request` has advice. */
  advice?: Advice;
  /** The fate of the effect's step. Absent if this request has no effect. */
  fate?: Fate;
  /** Human-readable advice on what to do next. */
  next: string;
  /** The limit that was exceeded and its current usage. Set only if `code` is `limit_exceeded`. */
  limit?: WireError["limit"];
  /** How long to wait before the exceeded limit would allow the effect. Set only if `code` is `limit_exceeded` and waiting alone is enough. */
  retryAfterMs?: number;
  /**
   * The denial of the request that was published for the step. If an earlier request created `effect`, `code` is that
   * of the denial, and otherwise `unknown_effect`. If the denial has `advice`, the step may have taken effect.
   */
  request?: WireError["request"];
  /** How the request differs from its step's. Set only if `code` is `binding_mismatch`. */
  mismatch?: WireError["mismatch"];
  /** The open attempt that the request was meant to replace. It can still be sent. */
  notReplaced?: string;
  effect?: Effect;
}

/**
 * The call timed out while the effect was in progress. Retry with the same IDs. For a request that
 * is still in the queue, `effect` is only `{ state: "queued", advice: "wait" }`.
 */
export interface Underway extends Advised {
  kind: "underway";
  effect: Effect;
}

/** An effect that an executor must perform at most once. */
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

/**
 * The same call may succeed later. `instanceof TryLater` is true for {@link Unreachable}, {@link NoAnswer},
 * {@link NotConnected}, {@link InProgress} and {@link NeedsApproval}, for a temporary {@link Refusal}, and for an
 * {@link OutcomeUnknown} that a later `check` can resolve.
 */
export class TryLater extends Error {}

/** No node processed the request, so the call had no effect. */
export class Unreachable extends TryLater {}

/** The reply was lost, so the effect may have happened. Retry with the same IDs. */
export class NoAnswer extends TryLater {}

/**
 * By listing `NotConnected`, you state that the function makes one request. Load data before it, and notify after it.
 *
 * With this class in `nothingDone`, {@link once} frees the key and throws this error if it saw the function fail to
 * connect, and saw no send. That includes the first TLS handshake, a proxy's CONNECT and the SMTP greeting. `cause` is
 * the function's error.
 */
export class NotConnected extends TryLater {}

/** The server rejected the user's key or token, or denied permission. */
export class Denied extends Error {}

/** The request is invalid and was not sent. */
export class InvalidRequest extends TypeError {
  constructor(field: string, message: string, code?: string);
  readonly field: string;
  /** `record_too_large` if the request does not fit in one message. */
  readonly code: string | undefined;
}

/** The ledger refused a request sent with {@link Client.call} or {@link once}. */
export class Refusal extends Error {
  constructor(error: WireError);
  readonly code: Code | (string & {});
  readonly field?: string;
  readonly effect?: Effect;
  /** The status of a published request that has not created an effect. */
  readonly request?: WireError["request"];
  /** How the request differs from its step's. */
  readonly mismatch?: WireError["mismatch"];
  /** How long to wait before an exceeded limit would allow the effect. */
  readonly retryAfterMs?: number;
}

/** Thrown by an executor or inside `once` when it is certain that the job had no effect. */
export class NothingDone extends Error {}

/**
 * Thrown by an executor or inside `once` when the service declined the action, for example by rejecting a card.
 * `result` is passed to the contract's rules.
 */
export class Declined extends Error {
  constructor(message: string, result?: unknown);
  readonly result: unknown;
}

/**
 * Runs `fn` at most once for a name and a key, across processes and restarts. A repeat returns the stored value.
 *
 * ```js
 * const id = await once("refund", refundId, { charge, amount }, async ({ idempotencyKey }) =>
 *   (await stripe.refunds.create({ charge, amount }, { idempotencyKey })).id);
 * ```
 *
 * Returning is success, except that an HTTP response that is not 2xx throws {@link OutcomeUnknown}. The value is stored
 * if it is `undefined`, or plain JSON of at most 8 KiB. An error from `fn` passes through, and leaves the outcome unknown
 * unless it is {@link NothingDone}, {@link Declined}, or listed in `nothingDone` or `declined`, and neither its causes
 * nor the observed requests show that the service may have acted.
 *
 * @param payload the arguments of the action, for policies, approvers and the comparison with an earlier call
 * @throws {AlreadyDone | InProgress | OutcomeUnknown | NeedsApproval | Mismatch} because of the state of the key
 * @throws {InvalidRequest | Refusal | Denied | Unreachable | NoAnswer} without having run `fn`
 */
export function once(name: string, key: Key, payload: object, fn: (attempt: Attempt) => unknown, options: OnceOptions<unknown> & { discardResult: true }): Promise<void>;
export function once<T>(name: string, key: Key, payload: object, fn: (attempt: Attempt) => T | PromiseLike<T>, options?: OnceOptions<T>): Promise<T>;

/** Names one piece of work. The parts of an array are escaped, and joined with `/`. Numbers must be integers. */
export type Key = string | number | bigint | readonly (string | number | bigint)[];

/** The attempt that a function performs, or that `check` looks for. */
export interface Attempt {
  /** Pass this key to the service, because an SDK may repeat its request. */
  readonly idempotencyKey: string;
  readonly effect: Effect;
}

export interface OnceOptions<T> {
  /** The task whose budget pays (default: `EFFECTD_TASK`, or `default`). */
  task?: string;
  /** How long to wait for an approval or for a call elsewhere, in milliseconds (default: 30,000). */
  wait?: number;
  /** Ends the call unless the function has started. A request that is on its way to the node is completed first. */
  signal?: AbortSignal;
  /** Looks for the action at the service if an earlier call left the outcome unknown. */
  check?: (attempt: Attempt) => Found<T> | NotFound | null | void | PromiseLike<Found<T> | NotFound | null | void>;
  /**
   * The classes of errors that prove that nothing was done. A timeout, a lost connection, an unreadable response, a status
   * outside 4xx, 408, 409, 424, 444, 460 and 499 never do. List {@link NotConnected} to get through an outage of the service.
   */
  nothingDone?: readonly (abstract new (...args: any[]) => unknown)[];
  /**
   * The classes of final refusals, after which the idempotency key changes. Subclasses do not match. Neither do 401, 403,
   * 429 and the errors that `nothingDone` excludes.
   */
  declined?: readonly (abstract new (...args: any[]) => unknown)[];
  /** If true, the value is neither stored nor returned, so a repeat never throws {@link AlreadyDone}. */
  discardResult?: boolean;
  /**
   * An open client, the settings of {@link open}, or an HTTP `url` with a `token` (default: `EFFECTD_URL` with
   * `EFFECTD_TOKEN`, or `EFFECTD_DATA`, or the nearest `effectd-data` from the working directory upward).
   */
  connect?: Client | (Config & { token?: string });
}

/** Returned by `check` if the service has performed the action. */
export class Found<T = void> {
  constructor(value: T);
  constructor();
  readonly value: T;
}

/**
 * Returned by `check` if the service has no record of the action. If the operation declares that conclusive, the function
 * runs again under the same idempotency key. `NotFound`, `NotFound()` and `new NotFound()` are the same value.
 */
export const NotFound: NotFound;
export interface NotFound {
  (): NotFound;
  new (): NotFound;
}

/**
 * The action has been done, and has no stored value that this producer may read. If an operator has listed the key as
 * already sent, the error is also a {@link Refusal}.
 */
export class AlreadyDone extends Error {
  readonly effect: Effect;
}

/** The key is in use by another call, or its next attempt is delayed. Call again with the same key. */
export class InProgress extends TryLater {
  /** Absent inside the key's own call. */
  readonly effect?: Effect;
}

/** The action may have happened. Do not use another key. */
export class OutcomeUnknown extends Error {
  readonly effect: Effect;
  /** The failed response that this call's function has returned, if any. */
  readonly response?: unknown;
}

/** A person has yet to approve the action. Call again with the same key afterward. */
export class NeedsApproval extends TryLater {
  readonly effect: Effect;
  readonly approvalUrl?: string;
}

/** The key belongs to a call with other arguments. */
export class Mismatch extends Refusal {}
