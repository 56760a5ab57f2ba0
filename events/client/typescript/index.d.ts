/// <reference lib="esnext.disposable" />
import type { NatsConnection, NodeConnectionOptions } from "@nats-io/transport-node";
import type { Amounts, Authority, Code, Effect, Error as WireError, ExecRequest, Guarantee, Means, Outcome, Verbs } from "./wire.js";

export type { Amounts, Authority, Code, Effect, ExecRequest, Guarantee, Means, Outcome, Verbs } from "./wire.js";
/** Every type of the wire. */
export type * as wire from "./wire.js";

/**
 * Connects as one user.
 *
 * ```js
 * const effectd = await open({ keyFile: "effectd-data/keys/producer.nk" });
 * ```
 *
 * @throws {Unreachable} no server listens there
 * @throws {Denied} the server does not know the key
 */
export function open(config: Config): Promise<Client>;

/** Where the ledger is, and who asks. One of `keyFile`, `seed` and `data` is needed. */
export interface Config {
  /** The NATS server, or several of them (default: `nats://127.0.0.1:4222`). */
  url?: string | string[];
  /** `NAME`, or `TENANT/NAME` of another tenant than `main` (default: what the key file is called). */
  user?: string;
  /** The file with the user's key, as `effectd user add` writes it. */
  keyFile?: string;
  /** The key itself, from where you keep secrets. */
  seed?: string;
  /** The data directory of a node on this machine, which knows its address and has the key of `user`. */
  data?: string;
  /** Further options of the NATS client, such as `tls`. */
  nats?: NodeConnectionOptions;
}

export interface Options {
  /** How long to wait, in milliseconds (default: 30,000). */
  timeout?: number;
  /** Ends the wait earlier. */
  signal?: AbortSignal;
  /** The trace that the request belongs to, as W3C Trace Context writes it: the events of the effect carry it in the feed. */
  traceparent?: string;
}

/** The connection of one user. Close it at the end. */
export interface Client {
  /**
   * Has an effect done, once, and returns what became of it. A request whose answer is lost
   * is repeated until the time is over, with the same ids, which never does anything twice.
   *
   * @throws {NoAnswer} it may have been done: ask again, with the same ids
   * @throws {Unreachable} nothing was done
   * @throws {Denied} the NATS server does not let this user ask
   * @throws {InvalidRequest} the request cannot be sent as it is
   */
  do<P>(request: Request<P>, options?: Options): Promise<Result>;

  /** Says how an effect stands now. One that nobody has asked for is refused as `unknown_effect`. */
  step(step: Step, options?: Options): Promise<Result>;

  /** Waits until an effect that was asked for is over, also if a person has to decide it first. */
  wait(step: Step, options?: Options): Promise<Result>;

  /**
   * Sends one request of any verb, once.
   *
   * @throws {Refusal} the ledger refused, with its code
   */
  call<V extends keyof Verbs>(verb: V, request: Verbs[V]["request"], options?: Options): Promise<Verbs[V]["reply"]>;

  /**
   * Does an operation whose adapter is `nats`, as one of its executors. What `work` returns
   * is the result. It throws {@link NothingDone} or {@link Declined} where it knows that; any other error
   * leaves the effect unknown.
   */
  serve<P = any>(operation: string, work: (job: Job<P>) => unknown): Promise<Executor>;

  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;

  /** The connection itself, for what else the user may do. */
  readonly nats: NatsConnection;
}

/** What names an effect. The same names are the same effect, however often it is asked for. */
export interface Step {
  /** The invocation that the effect belongs to, in your words. */
  run: string;
  /** Its step in the run, in your words. */
  step: string;
}

/** What an effect is asked with. */
export interface Request<P = unknown> extends Step {
  /** The task whose budget pays. */
  task: string;
  operation: string;
  /** What the operation takes. A value that JSON would change, such as an integer beyond 2^53−1, is refused. */
  payload: P;
  /** Of the operation (default: the newest). */
  version?: number;
  /** The most that it may cost, by unit. */
  maxCost?: Amounts;
  /** What the operation has to guarantee. */
  require?: Guarantee[];
  /** What must hold when it is sent. */
  precondition?: unknown;
  /** When it must have been sent. A repetition needs the same time. */
  expiresAt?: Date | string;
  /** On whose behalf it is asked for. */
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

/** What became of an effect. */
export type Result = Settled | Waiting | Unknown | Refused | Underway;

/** It is over, and `outcome` is proven. */
export interface Settled {
  kind: "settled";
  outcome: Outcome;
  /** `accepted`: the service took the job, and has not done it yet. */
  means?: Means;
  reason?: string;
  /** What the service calls it. */
  providerRef?: string;
  /** The value of the matched rule's `result` expression. */
  result?: unknown;
  /** Whether the same request with `retry` starts another attempt. */
  retryable?: boolean;
  cost: Amounts;
  effect: Effect;
}

/** A person has to decide it. {@link Client.wait} goes on waiting, also tomorrow. */
export interface Waiting {
  kind: "waiting";
  /** Who may decide, as TENANT/NAME. */
  approvers: string[];
  /** When it ends undecided. */
  until?: string;
  effect: Effect;
}

/** It was possibly done, and nothing proves it. An operator finds out: do not do it in another way. */
export interface Unknown {
  kind: "unknown";
  reason: string;
  effect: Effect;
}

/** It was not done. */
export interface Refused {
  kind: "refused";
  code: Code | (string & {});
  message: string;
  /** Which part of the request it is about, as the ledger calls it. */
  field?: string;
  /** The same ids may be used again, for this request later or for a corrected one. */
  again: boolean;
  /** What to do now, in words. */
  next: string;
  effect?: Effect;
}

/** The time was over first. Ask again, with the same ids. */
export interface Underway {
  kind: "underway";
  effect: Effect;
}

/** What an executor is asked to do, once. */
export interface Job<P = any> {
  payload: P;
  /** Give it to the service, or keep it with what you do: by it an effect is found again. */
  idempotencyKey: string;
  /** What has not begun by then must not begin. */
  deadline: Date;
  /** Aborted at the deadline. */
  signal: AbortSignal;
  /** Asks whether the effect may still be done: ask before a step that cannot be taken back. */
  authority(): Promise<Authority>;
  request: ExecRequest;
}

export interface Executor {
  /** Takes no more jobs, and returns when those that have begun are done. */
  stop(): Promise<void>;
}

/** Nobody decided anything, so nothing was done. */
export class Unreachable extends Error {}

/** It may have been done, and the answer was lost. Ask again, with the same ids. */
export class NoAnswer extends Error {}

/** The NATS server does not let this user do that. */
export class Denied extends Error {}

/** The request cannot be sent as it is, and was not. */
export class InvalidRequest extends TypeError {
  constructor(field: string, message: string);
  readonly field: string;
}

/** The ledger refused a verb of {@link Client.call}. */
export class Refusal extends Error {
  constructor(error: WireError);
  readonly code: Code | (string & {});
  readonly field?: string;
  readonly effect?: Effect;
}

/** For executors: nothing was done, provably. */
export class NothingDone extends Error {}

/** For executors: the service has declined, such as a card without money. The contract sees `result`. */
export class Declined extends Error {
  constructor(message: string, result?: unknown);
  readonly result: unknown;
}
