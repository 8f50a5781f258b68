// Restricts Drizzle queries on PostgreSQL and SQLite to the rows on which a subject has a permission.
// Also runs a transaction, and waits until `ringward sync` has delivered its changes.

import { type Column, type SQL, sql } from "drizzle-orm";
import type { PgTransactionConfig } from "drizzle-orm/pg-core";
import { show } from "./arguments.js";
import type { Client } from "./client.js";
import { type ColumnTest, integerIds, permittedRows, translated, uuidIds } from "./conditions.js";
import type { LookupOptions, SyncOptions } from "./options.js";
import type { ColumnName, EntityType, Permission, Schema } from "./schema.js";
import { commitAndWait, type Database } from "./sync.js";
import type { Subject } from "./values.js";

export interface DrizzleOptions<S extends Schema = Schema, C extends string = string> extends LookupOptions<S> {
  /** The column with the entity's id. */
  id: Column;
  /** The relations and boolean attributes that the table has. Without this option, the permitted ids are listed. */
  columns?: Record<C, Column>;
}

/** Returns a condition for `where`. Ids match exactly under any collation. Throws TooMany. */
export async function permitted<S extends Schema, T extends EntityType<S>, C extends ColumnName<S, T> = never>(
  client: Client<S>,
  subject: NoInfer<Subject<S>>,
  permission: NoInfer<Permission<S, T>>,
  type: T,
  { id, ...options }: DrizzleOptions<NoInfer<S>, C>,
): Promise<SQL> {
  const named = Object.entries<Column>({ ...options.columns, "": id });
  const columns = new Map(named.map(([name, column]) => [name, testOf(name || "the id", column)]));
  return translated(await permittedRows(client, [subject, permission, type], options), {
    columns,
    any: (operands) => (operands.length > 0 ? sql`(${sql.join(operands, sql` or `)})` : sql`(1 = 0)`),
    all: (operands) => (operands.length > 0 ? sql`(${sql.join(operands, sql` and `)})` : sql`(1 = 1)`),
    not: (operand) => sql`(not ${operand})`,
  });
}

/** Runs `work` in a transaction, commits, and returns its result once checks see the changes. Throws CommittedNotSynced. */
export async function synced<Tx extends { execute(query: SQL): PromiseLike<unknown> }, T>(
  db: { transaction<R>(work: (tx: Tx) => Promise<R>, config?: PgTransactionConfig): Promise<R> },
  work: (tx: Tx) => PromiseLike<T>,
  { transaction, ...options }: SyncOptions & { transaction?: PgTransactionConfig | undefined } = {},
): Promise<T> {
  // A nested transaction is a savepoint, whose end commits nothing.
  if ("rollback" in db) throw new TypeError("synced needs the database, got a transaction");
  const database: Database<Tx> = {
    transaction: (run) => db.transaction(run, transaction),
    readCommitted: (run) => db.transaction(run, { isolationLevel: "read committed" }),
    async query(tx, text, values) {
      // Postgres.js returns the rows, and node-postgres an object that has them.
      const result = await tx.execute(sql(text, ...values));
      return Array.isArray(result) ? result : Object(result).rows;
    },
  };
  return commitAndWait(database, work, options);
}

/**
 * A set of ids is sent as one string, so no driver's limit on parameters applies.
 * Text is compared twice: in the column's collation, which its index has, and byte by byte.
 */
function testOf(name: string, column: Column | undefined): ColumnTest<SQL> {
  const notNull = (test: SQL) => sql`(${column} is not null and ${test})`;
  const oneOf = (test: (ids: string[]) => SQL) => ({ oneOf: (ids: string[]) => notNull(test(ids)) });
  const exactly = (ids: string[]) => sql`${column}::text collate "C" = any(${array(ids)}::text[])`;
  switch (column?.columnType) {
    case "PgBoolean":
      return { isTrue: notNull(sql`${column}`) };
    case "PgText":
    case "PgVarchar":
    case "PgChar":
      return oneOf((ids) => sql`${column} = any(${array(ids)}) and ${exactly(ids)}`);
    case "PgEnumColumn":
    case "PgEnumObjectColumn":
      return oneOf(exactly);
    case "PgUUID":
      return oneOf((ids) => sql`${column} = any(${array(uuidIds(ids))}::uuid[])`);
    case "PgSmallInt":
    case "PgSmallSerial":
    case "PgInteger":
    case "PgSerial":
      return oneOf((ids) => sql`${column} = any(${array(integerIds(ids, 32))}::integer[])`);
    case "PgBigInt53":
    case "PgBigInt64":
    case "PgBigSerial53":
    case "PgBigSerial64":
      return oneOf((ids) => sql`${column} = any(${array(integerIds(ids, 64))}::bigint[])`);
    case "SQLiteBoolean":
      return { isTrue: notNull(sql`${column} = 1`) };
    case "SQLiteInteger":
      return oneOf((ids) => sql`${column} in (select value from json_each(${`[${integerIds(ids, 64).join()}]`}))`);
    case "SQLiteText":
      return oneOf((ids) => {
        const values = sql`(select value from json_each(${JSON.stringify(ids)}))`;
        return sql`${column} in ${values} and cast(${column} as text) collate binary in ${values}`;
      });
    default:
      throw new TypeError(
        `${name} needs a text, integer, UUID, enum or boolean column of PostgreSQL or SQLite, got ${show(column?.columnType ?? column)}`,
      );
  }
}

/** Returns a PostgreSQL array literal. */
function array(ids: string[]): string {
  return `{${ids.map((id) => `"${id.replace(/["\\]/g, "\\$&")}"`).join()}}`;
}
