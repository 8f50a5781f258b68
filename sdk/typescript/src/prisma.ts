// Restricts Prisma queries on PostgreSQL and SQLite to the rows on which a subject has a permission.
// Also runs a transaction, and waits until `ringward sync` has delivered its changes.

import { show, withKeys } from "./arguments.js";
import type { Client } from "./client.js";
import { type ColumnTest, integerIds, permittedRows, sizeOf, translated, uuidIds } from "./conditions.js";
import { TooMany } from "./errors.js";
import type { LookupOptions, SyncOptions } from "./options.js";
import type { ColumnName, EntityType, Permission, Schema } from "./schema.js";
import { commitAndWait, type Database } from "./sync.js";
import type { Subject } from "./values.js";

// Prisma binds each value, and splits or refuses a query with more than 32 766 or 999 parameters.
// The difference is left for the rest of the query.
const PROVIDERS = {
  postgresql: { maxValues: 32_000, intBits: 32 },
  sqlite: { maxValues: 900, intBits: 64 },
} as const;

/** A member of `prisma.model.fields`. */
interface FieldRef<Type> {
  readonly name: string;
  readonly typeName: Type;
}

/** A field, with the facts that Prisma does not expose at run time. */
export type Field =
  | { field: FieldRef<"Int" | "BigInt" | "Boolean"> }
  | {
      field: FieldRef<"String">;
      /**
       * `uuid` for `@db.Uuid`. `exact` states that the column equals only identical text, which is untrue of citext,
       * NOCASE and nondeterministic collations. A Prisma filter cannot compare those exactly.
       */
      text: "exact" | "uuid";
    };

export interface PrismaOptions<S extends Schema = Schema, C extends string = string> extends LookupOptions<S> {
  provider: keyof typeof PROVIDERS;
  /** The field with the entity's id. */
  id: Field;
  /** The relations and boolean attributes that the model has. Without this option, the permitted ids are listed. */
  columns?: Record<C, Field & { nullable: boolean }>;
}

/** Combine it as `{ AND: [where, other] }`. After a spread, another `AND` would replace it. */
export type Where = { AND: object[] };

/** The options of Prisma's `$transaction`. */
export interface TransactionOptions {
  maxWait?: number;
  timeout?: number;
  isolationLevel?: "ReadUncommitted" | "ReadCommitted" | "RepeatableRead" | "Serializable";
}

interface RawQueries {
  $queryRaw(text: TemplateStringsArray, ...values: unknown[]): PromiseLike<unknown>;
}

/** Returns a value for `where`. Throws TooMany, also for more values than Prisma can send in one query. */
export function permitted<S extends Schema, T extends EntityType<S>, C extends ColumnName<S, T> = never>(
  client: Client<S>,
  subject: NoInfer<Subject<S>>,
  permission: NoInfer<Permission<S, T>>,
  type: T,
  options: PrismaOptions<NoInfer<S>, C>,
): Promise<Where> {
  // A promise has no keys, so as a filter it would select every row. Prisma refuses this one.
  return Object.assign(whereOf(client, [subject, permission, type], options), {
    "missing await before permitted": true,
  });
}

/** Runs `work` in a transaction, commits, and returns its result once checks see the changes. Throws CommittedNotSynced. */
export async function synced<Tx extends RawQueries, T>(
  prisma: {
    $connect: unknown;
    $transaction<R>(work: (tx: Tx) => Promise<R>, options?: TransactionOptions): Promise<R>;
  },
  work: (tx: Tx) => PromiseLike<T>,
  { transaction, ...options }: SyncOptions & { transaction?: TransactionOptions | undefined } = {},
): Promise<T> {
  // A nested transaction is a savepoint, whose end commits nothing.
  if (!prisma.$connect) throw new TypeError("synced needs the PrismaClient, got a transaction");
  const database: Database<Tx> = {
    transaction: (run) => prisma.$transaction(run, transaction),
    readCommitted: (run) => prisma.$transaction(run, { isolationLevel: "ReadCommitted" }),
    query: async (tx, text, values) => tx.$queryRaw(text, ...values),
  };
  return commitAndWait(database, work, options);
}

async function whereOf<S extends Schema, T extends EntityType<S>>(
  client: Client<S>,
  question: [Subject<S>, Permission<S, T>, T],
  { provider, id, ...options }: PrismaOptions<S, never>,
): Promise<Where> {
  if (!Object.hasOwn(PROVIDERS, provider)) {
    throw new TypeError(`provider must be "postgresql" or "sqlite", got ${show(provider)}`);
  }
  const { maxValues, intBits } = PROVIDERS[provider];
  const named = Object.entries({ ...options.columns, "": { nullable: false, ...id } });
  const columns = new Map(named.map(([name, field]) => [name, testOf(name || "the id", field, intBits)]));
  const condition = await permittedRows(client, question, options);
  if (sizeOf(condition) > maxValues) {
    throw new TooMany(
      `the filter has ${sizeOf(condition)} values, over the limit of ${maxValues} for Prisma on ${provider}; ` +
        "name more columns, or select candidates first and pass them to filter()",
    );
  }
  // Prisma drops a nested `OR: []`, `AND: []` or `{}`, so the constants are tests of the id.
  const never = { [id.field.name]: { in: [] } };
  const where = translated<object>(condition, {
    columns,
    any: (operands) => (operands.length > 0 ? { OR: operands } : never),
    all: (operands) => (operands.length > 0 ? { AND: operands } : { NOT: never }),
    not: (operand) => ({ NOT: operand }),
  });
  return { AND: [where] };
}

function testOf(name: string, column: Field, intBits: 32 | 64): ColumnTest<object> {
  const { nullable, text } = withKeys(column, ["field", "nullable", "text"]);
  if (typeof nullable !== "boolean")
    throw new TypeError(`${name} needs nullable: true or false, got ${show(nullable)}`);
  // Prisma refuses null in the filter of a required field.
  const notNull = (test: object) => ({ [column.field.name]: nullable ? { ...test, not: null } : test });
  const typeName: unknown = column.field?.typeName;
  switch (typeName) {
    case "Boolean":
      return { isTrue: notNull({ equals: true }) };
    case "Int":
      return { oneOf: (ids) => notNull({ in: integerIds(ids, intBits).map(safeInteger) }) };
    case "BigInt":
      return { oneOf: (ids) => notNull({ in: integerIds(ids, 64).map(BigInt) }) };
    case "String":
      if (text === "exact") return { oneOf: (ids) => notNull({ in: ids }) };
      if (text === "uuid") return { oneOf: (ids) => notNull({ in: uuidIds(ids) }) };
      throw new TypeError(
        `${name} needs text: "uuid" for @db.Uuid, or "exact" if its column equals only identical text, got ${show(text)}`,
      );
    default:
      throw new TypeError(
        `${name} needs a String, Int, BigInt or Boolean of prisma.model.fields, got ${show(typeName ?? column.field)}`,
      );
  }
}

/** On SQLite an Int column has 64 bits. Dropping or rounding such an id could select a forbidden row. */
function safeInteger(id: string): number {
  if (Number.isSafeInteger(Number(id))) return Number(id);
  throw new RangeError(`the id ${id} cannot be compared exactly with an Int field; declare the field as BigInt`);
}
