// Compares the rows that Prisma and Drizzle select with Check, and with a direct evaluation of random conditions.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { numeric, pgTable } from "drizzle-orm/pg-core";
import { Client, Everyone, type Fact, TooMany } from "ringward-client";
import * as drizzle from "ringward-client/drizzle";
import * as prisma from "ringward-client/prisma";
import { env } from "./support.js";
import { COLUMNS, KEYS, prismas, type Row, stored } from "./tables.js";

const EMPTY = { folder: null, owner: null, public: null };

let seed = Number(process.env.SEED ?? 1);
function random(): number {
  seed = (seed * 48271) % 2147483647;
  return seed / 2147483647;
}
const pick = <T>(items: readonly T[]) => items[Math.floor(random() * items.length)] as T;
const some = <T>(items: readonly T[], share = 0.4) => items.filter(() => random() < share);

function randomRows(ids: string[]): Row[] {
  const key = () => pick([...ids.slice(0, 3), null]);
  return ids.map((id) => ({ id, folder: key(), owner: key(), public: pick([true, false, null]) }));
}

function partition(verdicts: boolean[]): number[][] {
  return [true, false].map((wanted) => [...verdicts.keys()].filter((n) => verdicts[n] === wanted));
}

function wire(operator: string, fields: object = {}): object {
  return { operator: `OPERATOR_${operator}`, operands: [], column: "", values: [], ...fields };
}

/** Includes the empty and nested forms that a node simplifies away. */
function randomCondition(ids: string[], depth: number): [object, (row: Row) => boolean] {
  const operator = pick(depth > 0 ? ["ANY", "ALL", "NOT", "IN"] : ["IN", "IS_TRUE"]);
  if (operator === "IS_TRUE") return [wire(operator, { column: "public" }), (row) => row.public === true];
  if (operator === "IN") {
    const [column, values] = [pick(["", "folder", "owner"] as const), some(ids, pick([0, 0.2, 0.5]))];
    return [wire(operator, { column, values }), (row) => values.some((id) => id === row[column || "id"])];
  }
  const length = operator === "NOT" ? 1 : pick([0, 1, 2, 3]);
  const parts = Array.from({ length }, () => randomCondition(ids, depth - 1));
  const holds = (row: Row) => {
    const count = parts.filter(([, each]) => each(row)).length;
    return operator === "ANY" ? count > 0 : count === (operator === "ALL" ? length : 0);
  };
  return [wire(operator, { operands: parts.map(([operand]) => operand) }), holds];
}

function answeredWith(condition: object) {
  const client = new Client({ timeoutMs: Infinity, fetch: async () => Response.json({ condition, snap_token: "s" }) });
  return { client, subject: "user:a", permission: "view", columns: COLUMNS };
}

async function tenantWith(facts: Fact[], send = fetch): Promise<Client> {
  const client = new Client({ address: env("ADDRESS"), tenant: crypto.randomUUID(), timeoutMs: Infinity, fetch: send });
  await client.writeSchema(readFileSync("schema.perm", "utf8"));
  await client.write(facts);
  return client;
}

for (const name of Object.keys(KEYS) as (keyof typeof KEYS)[]) {
  const ids = [...KEYS[name].ids, ...KEYS[name].similar];

  test(`${name}: a filter selects the rows that Check allows`, async () => {
    const rows = randomRows(KEYS[name].ids);
    const grants = (entity: string, relation: string) => some(ids).map((id) => `${entity}#${relation}@user:${id}`);
    const client = await tenantWith([
      ...rows.flatMap((row) => (row.owner ? `document:${row.id}#owner@user:${row.owner}` : [])),
      ...rows.flatMap((row) => (row.folder ? `document:${row.id}#folder@folder:${row.folder}` : [])),
      ...rows.flatMap(({ id, public: value }) =>
        value === null ? [] : { entity: `document:${id}`, name: "public", value },
      ),
      ...ids.flatMap((id) => [
        ...grants(`folder:${id}`, "viewer"),
        ...grants(`document:${id}`, "viewer"),
        ...grants(`document:${id}`, "blocked"),
      ]),
      ...ids.map((id) => ({ entity: `document:${id}`, name: "pages", value: pick([-1, 1, 2]) })),
      ...some(ids).map((id) => ({ entity: `document:${id}`, relation: "viewer", subject: new Everyone("user") })),
    ]);
    const selects = await stored(name, rows);
    for (const subject of ids.map((id) => `user:${id}`)) {
      for (const permission of ["view", "review", "move", "comment"]) {
        const verdicts = await client.checkMany(rows.map((row) => [subject, permission, `document:${row.id}`]));
        const query = { client, subject, permission, columns: pick([COLUMNS, COLUMNS, some(COLUMNS), undefined]) };
        for (const [orm, select] of selects) {
          assert.deepEqual(await select(query), partition(verdicts), JSON.stringify({ orm, query, rows }));
        }
      }
    }
  });

  test(`${name}: any condition keeps its meaning`, async () => {
    const rows = [...randomRows(KEYS[name].ids), { ...EMPTY, id: pick(KEYS[name].ids) }];
    const selects = await stored(name, rows);
    for (let round = 0; round < 80; round++) {
      const [condition, holds] = randomCondition([...ids, 'a","abc', "\\"], pick([1, 2, 3]));
      for (const [orm, select] of selects) {
        const report = JSON.stringify({ orm, condition, rows });
        assert.deepEqual(await select(answeredWith(condition)), partition(rows.map(holds)), report);
      }
    }
  });
}

test("Drizzle takes more values than a driver has parameters, and Prisma refuses them", async () => {
  const limits: Record<string, number> = { "prisma postgresql": 32_000, "prisma sqlite": 900 };
  const query = (length: number) => answeredWith(wire("IN", { values: Array.from({ length }, (_, n) => `${n}`) }));
  for (const name of ["texts", "integers"] as const) {
    for (const [orm, select] of await stored(
      name,
      ["7", "-1"].map((id) => ({ ...EMPTY, id })),
    )) {
      assert.deepEqual(await select(query(limits[orm] ?? 70_000)), [[0], [1]], orm);
      if (limits[orm]) await assert.rejects(select(query(limits[orm] + 1)), TooMany);
      await assert.rejects(select({ ...query(3), limit: 2 }), TooMany);
    }
  }
});

test("ids are listed if the filter is too large, but not after other errors", async () => {
  let status = 0;
  const client = await tenantWith(["document:a#owner@user:a"], async (url, init) =>
    String(url).endsWith("/filter") ? new Response("", { status }) : fetch(url, init),
  );
  const query = { client, subject: "user:a", permission: "view", columns: COLUMNS };
  for (const [orm, select] of await stored(
    "texts",
    ["a", "b"].map((id) => ({ ...EMPTY, id })),
  )) {
    status = 413;
    assert.deepEqual(await select(query), [[0], [1]], orm);
    await assert.rejects(select({ ...query, limit: 0 }), TooMany);
    status = 403;
    await assert.rejects(select(query), /403/);
  }
});

test("a column that cannot be compared exactly is refused", async () => {
  for (const [, select] of await stored("texts", [{ ...EMPTY, id: "a" }])) {
    await assert.rejects(select(answeredWith(wire("IN", { column: "constructor" }))), /unknown column "constructor"/);
    await assert.rejects(select(answeredWith(wire("IS_TRUE", { column: "owner" }))), /owner must hold booleans/);
  }
  const question = [answeredWith(wire("ALL")).client, "user:a", "view", "document"] as const;
  await assert.rejects(drizzle.permitted(...question, { id: pgTable("t", { id: numeric() }).id }), /PgNumeric/);
  const id = { field: prismas.sqlite.texts.fields.id } as never;
  await assert.rejects(prisma.permitted(...question, { provider: "sqlite", id }), /needs text/);
  await assert.rejects(prisma.permitted(...question, { provider: "mysql" as never, id }), /mysql/);
  const { client } = answeredWith(wire("IN", { values: ["9007199254740993"] }));
  const options = { provider: "sqlite", id: { field: prismas.sqlite.integers.fields.id }, columns: {} } as const;
  await assert.rejects(prisma.permitted(client, "user:a", "view", "document", options), /as BigInt/);
});

test("Prisma refuses a filter that was not awaited", async () => {
  const model = prismas.sqlite.integers;
  const options = { provider: "sqlite", id: { field: model.fields.id }, columns: {} } as const;
  const pending = prisma.permitted(answeredWith(wire("ANY")).client, "user:a", "view", "document", options);
  for (const where of [pending, { ...pending }, { AND: [pending] }]) {
    await assert.rejects(async () => model.findMany({ where: where as never }), /missing await/);
  }
});
