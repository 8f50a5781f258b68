// Commits a transaction, and waits until `ringward sync` has delivered its changes. Each database library adapts it.

import { atLeast, show, withKeys } from "./arguments.js";
import { CommittedNotSynced } from "./errors.js";
import type { SyncOptions } from "./options.js";

// Only the first query waits in the database. Later ones return at once, with pauses between them, so that waiting
// requests cannot occupy the application's whole pool while the worker or Ringward is down.
const MAX_FIRST_WAIT_MS = 250;
const POLL_INTERVAL_MS = 100;

/** A database library, whose transactions have the type `Tx`. */
export interface Database<Tx> {
  /** Runs `work` in a transaction with the application's settings, and commits. */
  transaction<T>(work: (tx: Tx) => Promise<T>): Promise<T>;
  /** The same at READ COMMITTED, whatever the default is. A snapshot would never show the worker's progress. */
  readCommitted<T>(work: (tx: Tx) => Promise<T>): Promise<T>;
  /** Returns the rows of a query, which is split at its parameters as a template literal is. */
  query(tx: Tx, text: TemplateStringsArray, values: unknown[]): Promise<unknown>;
}

/** Returns the result of `work` once checks see its changes. Every error after the commit is a CommittedNotSynced. */
export async function commitAndWait<Tx, T>(
  database: Database<Tx>,
  work: (tx: Tx) => PromiseLike<T>,
  options: SyncOptions,
): Promise<T> {
  const timeoutMs = atLeast(1, withKeys(options, ["timeoutMs"]).timeoutMs ?? 5000, "timeoutMs");
  const { result, receipt } = await database.transaction(async (tx) => {
    const result = await work(tx);
    // This query comes last, because it fails if `work` has caught an SQL error. COMMIT would roll back silently.
    const receipt = await select(database, tx)`select ringward_sync.receipt() as value`;
    return { result, receipt };
  });
  const state = await wait(database, receipt, timeoutMs).catch((cause: unknown) => {
    const reason = cause instanceof Error ? cause.message : show(cause);
    throw new CommittedNotSynced(`waiting for its changes failed: ${reason}`, "unknown", { result, receipt, cause });
  });
  if (state === "visible") return result;
  const problem =
    state === "pending"
      ? `checks do not see its changes after ${timeoutMs} ms`
      : "some of its changes were refused or withheld";
  throw new CommittedNotSynced(`${problem}; see \`ringward sync status\``, state, { result, receipt });
}

async function wait<Tx>(database: Database<Tx>, receipt: string, timeoutMs: number) {
  const deadline = performance.now() + timeoutMs;
  let seconds = Math.min(timeoutMs, MAX_FIRST_WAIT_MS) / 1000;
  for (;;) {
    const state = await database.readCommitted(
      (tx) => select(database, tx)`select ringward_sync.wait(${receipt}::text, ${seconds}::float8) as value`,
    );
    if (state === "visible" || state === "refused") return state;
    if (state !== "pending") throw new Error(`ringward_sync.wait returned the unknown state ${show(state)}`);
    const leftMs = deadline - performance.now();
    if (leftMs <= 0) return state;
    await new Promise((resolve) => setTimeout(resolve, Math.min(leftMs, POLL_INTERVAL_MS)));
    seconds = 0;
  }
}

/** Returns a template tag that runs a query, and returns the text in its column `value`. */
function select<Tx>(database: Database<Tx>, tx: Tx) {
  return async (text: TemplateStringsArray, ...values: unknown[]): Promise<string> => {
    const rows = await database.query(tx, text, values);
    const value: unknown = Array.isArray(rows) ? rows[0]?.value : rows;
    if (typeof value === "string") return value;
    throw new TypeError(`expected a text from ${show(text.join("?"))}, got ${show(value)}`);
  };
}
