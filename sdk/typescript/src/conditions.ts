// Fetches the condition of a list page, and translates it for an ORM.

import { atLeast, show } from "./arguments.js";
import type { Client } from "./client.js";
import { CallFailed, TooLarge, TooMany } from "./errors.js";
import type { LookupOptions } from "./options.js";
import type { ColumnName, EntityType, Permission, Schema } from "./schema.js";
import type { Condition, Subject } from "./values.js";

const LISTED_IDS = 10_000;

/** The test that a column supports. Its expression must be false for NULL, so that NOT makes it true. */
export type ColumnTest<E> = { oneOf(ids: string[]): E } | { isTrue: E };

/** Makes the expressions of an ORM for one table. */
export interface Expressions<E> {
  /** By their names in the filter, which is empty for the id. */
  columns: ReadonlyMap<string, ColumnTest<E>>;
  any(operands: E[]): E;
  all(operands: E[]): E;
  not(operand: E): E;
}

/** Returns the list filter. Without columns, or if the filter is too large, it lists the permitted ids. */
export async function permittedRows<S extends Schema, T extends EntityType<S>>(
  client: Client<S>,
  [subject, permission, type]: [Subject<S>, Permission<S, T>, T],
  { columns, limit, ...options }: LookupOptions<S> & { columns?: object },
): Promise<Condition> {
  if (columns) {
    try {
      const names = Object.keys(columns) as ColumnName<S, T>[];
      const condition = await client.lookupFilter(subject, permission, type, { ...options, columns: names });
      if (sizeOf(condition) <= atLeast(0, limit ?? Infinity, "limit")) return condition;
      throw new TooMany(`the filter for ${permission} of ${subject} has more than ${limit} values; raise the limit`);
    } catch (error) {
      if (!(error instanceof TooLarge)) throw error;
    }
  }
  const values = [];
  const ids = client.lookupEntities(subject, permission, type, { ...options, limit: limit ?? LISTED_IDS });
  for await (const id of ids) values.push(id);
  return { operator: "in", column: "", values };
}

/** Returns the number of values in a condition. */
export function sizeOf(condition: Condition): number {
  if ("operands" in condition) return condition.operands.reduce((sum, each) => sum + sizeOf(each), 0);
  return "values" in condition ? condition.values.length : 0;
}

export function translated<E>(condition: Condition, expressions: Expressions<E>): E {
  if (condition.operator === "not") return expressions.not(translated(condition.operands[0], expressions));
  if ("operands" in condition) {
    return expressions[condition.operator](condition.operands.map((each) => translated(each, expressions)));
  }
  const test = expressions.columns.get(condition.column);
  if (!test) throw new CallFailed(`invalid response: unknown column ${show(condition.column)}`, "DATA_LOSS");
  if (condition.operator === "in" && "oneOf" in test) return test.oneOf(condition.values);
  if (condition.operator === "is_true" && "isTrue" in test) return test.isTrue;
  throw new TypeError(
    `the column for ${condition.column || "the id"} must hold ${"oneOf" in test ? "booleans" : "ids"}`,
  );
}

/** Keeps the ids that an integer column prints as. Others name no row: `007` must not select row 7. */
export function integerIds(ids: string[], bits: 32 | 64): string[] {
  return ids.filter((id) => /^-?\d{1,19}$/.test(id) && String(BigInt.asIntN(bits, BigInt(id))) === id);
}

/** Keeps the ids that a UUID column prints as. */
export function uuidIds(ids: string[]): string[] {
  return ids.filter((id) => /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/.test(id));
}
