/// <reference lib="esnext.disposable" />

/**
 * Starts `effectd dev --temporary` from the `PATH`, and sets `EFFECTD_URL` and `EFFECTD_TOKEN`, so that `once` uses an
 * empty ledger. Tests that run concurrently in one process share those variables, and so need one node for all of them.
 *
 * ```js
 * let ledger;
 * beforeEach(async () => { ledger = await node(); });
 * afterEach(() => ledger.stop());
 * ```
 */
export function node(): Promise<TemporaryNode>;

/** A running node with an empty ledger. */
export interface TemporaryNode {
  readonly apiUrl: string;
  readonly token: string;
  /** The data directory, for the `--data` flag of an operator's commands. */
  readonly data: string;
  /** Restores the environment, stops the node, and removes its ledger. */
  stop(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}
