// Creates a table for each database and type of key, and selects from it with each ORM.

import { after } from "node:test";
import { createClient } from "@libsql/client";
import { PrismaLibSql } from "@prisma/adapter-libsql";
import { PrismaPg } from "@prisma/adapter-pg";
import { type Column, not, type SQL, sql } from "drizzle-orm";
import { drizzle as onSqlite } from "drizzle-orm/libsql";
import { drizzle as onPostgres } from "drizzle-orm/node-postgres";
import * as pg from "drizzle-orm/pg-core";
import * as lite from "drizzle-orm/sqlite-core";
import type { Client } from "ringward-client";
import * as drizzle from "ringward-client/drizzle";
import * as prisma from "ringward-client/prisma";
import { PrismaClient as PostgresPrisma } from "./postgresql/client.js";
import { PrismaClient as SqlitePrisma } from "./sqlite/client.js";
import { env } from "./support.js";

export const COLUMNS = ["folder", "owner", "public"] as const;
export type Row = { id: string; folder: string | null; owner: string | null; public: boolean | null };
export type Query = {
  client: Client;
  subject: string;
  permission: string;
  columns?: readonly (typeof COLUMNS)[number][];
  limit?: number;
};

/** Returns the numbers of the rows that the filter selects, and of those that its negation selects. */
type Select = (query: Query) => Promise<number[][]>;

const url = `file:${env("SQLITE")}`;
const [postgres, sqlite] = [onPostgres(env("DATABASE")), onSqlite(createClient({ url }))];
export const prismas = {
  postgresql: new PostgresPrisma({ adapter: new PrismaPg({ connectionString: env("DATABASE") }) }),
  sqlite: new SqlitePrisma({ adapter: new PrismaLibSql({ url }) }),
};
after(() => Promise.all([postgres.$client.end(), prismas.postgresql.$disconnect(), prismas.sqlite.$disconnect()]));
await postgres.execute("create collation nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false)");
await postgres.execute("create type letter as enum ('a', 'b', 'c', 'd')");

const uuid = (n: number) => `0b9f6f0e-7c1d-4e55-9a3b-${String(n).padStart(12, "0")}`;
const TEXT = { ids: ["abc", "Abc", "NULL", "{a,b}", "o'é", "7"], similar: ["ABC", "Null", "{a,b}c", "a", "007", "%"] };

/** ids: what the rows hold. similar: ids of no row, which a careless comparison confuses with those. */
export const KEYS = {
  texts: { ...TEXT, pg: () => pg.text(), lite: () => lite.text() },
  caseless: { ...TEXT, pg: () => pg.varchar({ length: 5 }), lite: () => lite.text() },
  chars: { ...TEXT, pg: () => pg.char({ length: 5 }), lite: () => lite.text() },
  enums: { ids: [..."abcd"], similar: [..."Ae"], pg: () => pg.pgEnum("letter", ["a"])(), lite: () => lite.text() },
  integers: {
    ids: ["7", "0", "-1", "10", "2147483647"],
    similar: ["007", "-0", "+7", "1e1", "7.0", "x", "4294967303", "18446744073709551623"],
    pg: () => pg.integer(),
    lite: () => lite.integer(),
  },
  bigints: {
    ids: ["7", "9007199254740992", "9007199254740993", "9223372036854775807", "-9223372036854775808"],
    similar: ["007", "9223372036854775808", "-9223372036854775809"],
    pg: () => pg.bigint({ mode: "bigint" }),
    lite: () => lite.integer(),
  },
  uuids: {
    ids: [1, 2, 3, 4].map(uuid),
    similar: [uuid(1).toUpperCase(), uuid(2).replaceAll("-", ""), `{${uuid(3)}}`, "x"],
    pg: () => pg.uuid(),
    lite: () => lite.text(),
  },
};

/** Replaces the table in both databases, and returns the ways to select from it by name. */
export async function stored(name: keyof typeof KEYS, rows: Row[]): Promise<[string, Select][]> {
  const keys = <T>(key: () => T) => ({ id: key(), folder: key(), owner: key() });
  const pgTable = pg.pgTable(name, {
    n: pg.integer(),
    ...keys<pg.PgColumnBuilderBase>(KEYS[name].pg),
    public: pg.boolean(),
  });
  const liteTable = lite.sqliteTable(name, {
    n: lite.integer(),
    ...keys<lite.SQLiteColumnBuilderBase>(KEYS[name].lite),
    public: lite.integer({ mode: "boolean" }),
  });
  const values = rows.map((row, n) => sql`(${n}, ${row.id}, ${row.folder}, ${row.owner}, ${row.public})`);
  for (const table of [pgTable, liteTable]) {
    const run = (statement: SQL) => (table === pgTable ? postgres.execute(statement) : sqlite.run(statement));
    const type = sql.raw(table.id.getSQLType() + (name === "caseless" ? " collate nocase" : ""));
    await run(sql`drop table if exists ${table}`);
    await run(sql`create table ${table} (n integer, id ${type}, folder ${type}, owner ${type}, public boolean)`);
    await run(sql`insert into ${table} values ${sql.join(values, sql`, `)}`);
  }
  return Object.entries({
    "drizzle postgresql": withDrizzle(pgTable, (where) => postgres.select({ n: pgTable.n }).from(pgTable).where(where)),
    "drizzle sqlite": withDrizzle(liteTable, (where) => sqlite.select({ n: liteTable.n }).from(liteTable).where(where)),
    ...(name in prismas.sqlite && {
      "prisma postgresql": withPrisma("postgresql", name),
      "prisma sqlite": withPrisma("sqlite", name),
    }),
  });
}

function withDrizzle(table: Record<keyof Row, Column>, select: (where: SQL) => Promise<{ n: unknown }[]>): Select {
  return async ({ client, subject, permission, limit, ...query }) => {
    const columns = query.columns && Object.fromEntries(query.columns.map((name) => [name, table[name]]));
    const where = await drizzle.permitted(client, subject, permission, "document", { id: table.id, columns, limit });
    return [numbers(await select(where)), numbers(await select(not(where)))];
  };
}

function withPrisma(provider: keyof typeof prismas, name: string): Select {
  const model = (prismas[provider] as PostgresPrisma)[name as "texts"];
  const text = name === "uuids" && provider === "postgresql" ? "uuid" : "exact";
  const field = (name: keyof Row) => ({ field: model.fields[name as "id"], text, nullable: name !== "id" }) as const;
  const select = async (where: object) => numbers(await model.findMany({ select: { n: true }, where }));
  return async ({ client, subject, permission, limit, ...query }) => {
    const columns = query.columns && Object.fromEntries(query.columns.map((name) => [name, field(name)]));
    const options = { provider, id: field("id"), columns, limit };
    const where = await prisma.permitted(client, subject, permission, "document", options);
    return [await select(where), await select({ OR: [{ NOT: where }, { n: -1 }] })];
  };
}

function numbers(rows: { n: unknown }[]): number[] {
  return rows.map((row) => Number(row.n)).sort((a, b) => a - b);
}
