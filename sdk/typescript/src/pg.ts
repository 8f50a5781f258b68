// Runs a transaction with node-postgres, and waits until `ringward sync` has delivered its changes.

import type { Pool, PoolClient } from "pg";
import { show } from "./arguments.js";
import type { SyncOptions } from "./options.js";
import { commitAndWait, type Database } from "./sync.js";

/** Runs `work` in a transaction, commits, and returns its result once checks see the changes. Throws CommittedNotSynced. */
export async function synced<T>(
  pool: Pool,
  work: (tx: PoolClient) => PromiseLike<T>,
  options: SyncOptions = {},
): Promise<T> {
  // A single client may be in a transaction already, which COMMIT would end.
  if (typeof pool?.totalCount !== "number") throw new TypeError(`synced needs a Pool, got ${show(pool)}`);
  const database: Database<PoolClient> = {
    transaction: (run) => transaction(pool, "begin", run),
    readCommitted: (run) => transaction(pool, "begin isolation level read committed", run),
    query: async (tx, text, values) => (await tx.query(numbered(text), values)).rows,
  };
  return commitAndWait(database, work, options);
}

async function transaction<T>(pool: Pool, begin: string, work: (tx: PoolClient) => Promise<T>): Promise<T> {
  const client = await pool.connect();
  let isBroken = false;
  const markBroken = () => {
    isBroken = true;
  };
  // The pool listens only to idle clients. Without a listener, a lost connection would end the process.
  client.on("error", markBroken);
  try {
    await client.query(begin);
    const result = await work(client);
    await client.query("commit");
    return result;
  } catch (error) {
    await client.query("rollback").catch(markBroken);
    throw error;
  } finally {
    client.off("error", markBroken);
    client.release(isBroken);
  }
}

/** Joins the parts of a query with the placeholders $1, $2 … */
function numbered(parts: readonly string[]): string {
  return parts.reduce((text, part, index) => `${text}$${index}${part}`);
}
