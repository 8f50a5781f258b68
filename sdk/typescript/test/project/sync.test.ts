// Tests `synced` with each library. A worker follows the database DATABASE, and none follows IDLE_DATABASE.
// The default isolation level of both is SERIALIZABLE, and every pool has one connection.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, describe, test } from "node:test";
import { inspect } from "node:util";
import { PrismaPg } from "@prisma/adapter-pg";
import { sql } from "drizzle-orm";
import { drizzle as onNodePostgres } from "drizzle-orm/node-postgres";
import { drizzle as onPostgresJs } from "drizzle-orm/postgres-js";
import { Pool } from "pg";
import postgres from "postgres";
import { Client, CommittedNotSynced, type SyncOptions } from "ringward-client";
import * as drizzle from "ringward-client/drizzle";
import * as pg from "ringward-client/pg";
import * as prisma from "ringward-client/prisma";
import { PrismaClient } from "./postgresql/client.js";
import { env } from "./support.js";

type Execute = (statement: string) => PromiseLike<unknown>;
type Synced = <T>(work: (execute: Execute) => Promise<T>, options?: SyncOptions) => Promise<T>;

const FOREVER = { timeoutMs: Infinity };
const authz = new Client({ address: env("ADDRESS"), tenant: env("TENANT"), ...FOREVER });
const closers: (() => Promise<unknown>)[] = [];
after(() => Promise.all(closers.map((close) => close())));

function newPool(url: string): Pool {
  const pool = new Pool({ connectionString: url, max: 1 });
  closers.push(() => pool.end());
  return pool;
}

function newPrisma(url: string) {
  const client = new PrismaClient({ adapter: new PrismaPg({ connectionString: url, max: 1 }) });
  closers.push(() => client.$disconnect());
  return client;
}

const LIBRARIES: Record<string, (url: string) => Synced> = {
  "node-postgres"(url) {
    const pool = newPool(url);
    return (work, options) => pg.synced(pool, (tx) => work((text) => tx.query(text)), options);
  },
  "Drizzle on node-postgres"(url) {
    const db = onNodePostgres(newPool(url));
    return (work, options) => drizzle.synced(db, (tx) => work((text) => tx.execute(text)), options);
  },
  "Drizzle on Postgres.js"(url) {
    const db = onPostgresJs(postgres(url, { max: 1 }));
    closers.push(() => db.$client.end());
    return (work, options) => drizzle.synced(db, (tx) => work((text) => tx.execute(text)), options);
  },
  Prisma(url) {
    const client = newPrisma(url);
    return (work, options) => prisma.synced(client, (tx) => work((text) => tx.$executeRawUnsafe(text)), options);
  },
};

const followed = newPool(env("DATABASE"));
const idle = newPool(env("IDLE_DATABASE"));
const canView = (id: string) => authz.check("user:ann", "viewer", `document:${id}`);

/** Returns work that shares a document with Ann, and returns its id. */
function share(id: string, role = "reader") {
  return async (execute: Execute) => {
    await execute(`insert into shares values ('${id}', 'ann', '${role}')`);
    return id;
  };
}

async function isStored(pool: Pool, id: string): Promise<boolean> {
  return (await pool.query("select from shares where document = $1", [id])).rowCount === 1;
}

/** Asserts that a call fails in this state, and that the row whose id its work returned has been committed. */
async function committed(call: Promise<string>, pool: Pool, state: string): Promise<CommittedNotSynced> {
  const error: unknown = await call.catch((each) => each);
  assert.ok(error instanceof CommittedNotSynced, inspect(error));
  assert.equal(error.state, state, inspect(error));
  assert.match(error.message, /^the transaction has committed, but /);
  assert.ok(await isStored(pool, String(error.result)));
  return error;
}

/** Runs a test while the idle database has another function `wait`, with this body. */
async function withWait(body: string, run: () => Promise<void>): Promise<void> {
  await idle.query(`alter function ringward_sync.wait rename to real_wait;
    create function ringward_sync.wait(text, float8) returns text language plpgsql as $$ begin ${body}; end $$`);
  try {
    await run();
  } finally {
    await idle.query("drop function ringward_sync.wait; alter function ringward_sync.real_wait rename to wait");
  }
}

for (const [name, connect] of Object.entries(LIBRARIES)) {
  describe(name, () => {
    const synced = connect(env("DATABASE"));
    const withoutWorker = connect(env("IDLE_DATABASE"));

    test("checks see a grant and a revocation as soon as the call returns", async () => {
      const id = randomUUID();
      assert.equal(await synced(share(id), FOREVER), id);
      assert.equal(await canView(id), true);
      await synced(async (execute) => execute(`delete from shares where document = '${id}'`), FOREVER);
      assert.equal(await canView(id), false);
    });

    test("a transaction without changes needs no worker", async () => {
      assert.equal(await withoutWorker(async () => 7), 7);
    });

    test("an error of the work rolls back, and is thrown as it is", async () => {
      const id = randomUUID();
      const failure = new Error("out of stock");
      const call = synced((execute) => share(id)(execute).then(() => Promise.reject(failure)));
      await assert.rejects(call, (error) => error === failure);
      assert.equal(await isStored(followed, id), false);
    });

    test("a transaction that cannot commit is not reported as committed", async () => {
      const swallowed = (execute: Execute) => Promise.resolve(execute("select 1 / 0")).catch(() => {});
      const deferred = (execute: Execute) => execute("insert into checked_at_commit values (1), (1)");
      for (const spoil of [swallowed, deferred]) {
        const id = randomUUID();
        const call = synced((execute) => share(id)(execute).then(() => spoil(execute)));
        await assert.rejects(call, (error) => !(error instanceof CommittedNotSynced));
        assert.equal(await isStored(followed, id), false);
      }
    });

    test("a role that the file does not cover is refused", async () => {
      await committed(synced(share(randomUUID(), "unheard of"), FOREVER), followed, "refused");
    });

    test("without a worker the change is pending, and the error's receipt can be waited for", async () => {
      const error = await committed(withoutWorker(share(randomUUID()), { timeoutMs: 1 }), idle, "pending");
      assert.ok(!inspect(error).includes(`'${error.result}'`));
      await idle.query("begin isolation level read committed");
      const { rows } = await idle.query("select ringward_sync.wait($1, 0)", [error.receipt]);
      await idle.query("commit");
      assert.deepEqual(rows, [{ wait: "pending" }]);
    });

    test("a long wait leaves the connection to others", async () => {
      // The change becomes visible only through a second call, which needs the pool's only connection.
      const id = randomUUID();
      const body = `if exists (select from shares where document = '${id}' and role = 'late') then return 'visible'; end if;
        perform pg_sleep($2); return 'pending'`;
      await withWait(body, async () => {
        const waiting = withoutWorker(share(id), FOREVER);
        while (!(await isStored(idle, id)));
        const update = `update shares set role = 'late' where document = '${id}'`;
        await withoutWorker(async (execute) => execute(update), FOREVER);
        assert.equal(await waiting, id);
      });
    });

    for (const [body, reason] of [
      ["raise 'out of order'", /out of order|Failed query/],
      ["return 'delivered'", /unknown state "delivered"/],
      ["return null", /got null/],
    ] as const) {
      test(`the state is unknown if the wait does: ${body}`, () =>
        withWait(body, async () => {
          const error = await committed(withoutWorker(share(randomUUID())), idle, "unknown");
          assert.match(error.message, reason);
          assert.ok(error.cause instanceof Error);
        }));
    }

    test("invalid options are refused before the transaction", async () => {
      const work = () => assert.fail("the work ran");
      await assert.rejects(synced(work, { timeoutMs: Number.NaN }), RangeError);
      await assert.rejects(synced(work, { timeout: 5 } as SyncOptions), /unknown key "timeout"/);
    });
  });
}

test("node-postgres survives the loss of the connection during the wait", () =>
  withWait("perform pg_terminate_backend(pg_backend_pid()), pg_sleep(60)", async () => {
    const pool = newPool(env("IDLE_DATABASE"));
    const call = pg.synced(pool, (tx) => share(randomUUID())((text) => tx.query(text)));
    await committed(call, pool, "unknown");
  }));

test("the work has the default isolation level, or that of the option transaction", async () => {
  const db = onNodePostgres(followed);
  const client = newPrisma(env("DATABASE"));
  const query = "select current_setting('transaction_isolation') as level";
  const levels = [
    await pg.synced(followed, async (tx) => (await tx.query(query)).rows),
    await drizzle.synced(db, async (tx) => (await tx.execute(sql.raw(query))).rows, {
      transaction: { isolationLevel: "repeatable read" },
    }),
    await prisma.synced(client, (tx) => tx.$queryRawUnsafe(query), {
      transaction: { isolationLevel: "RepeatableRead" },
    }),
  ];
  assert.deepEqual(levels.flat(), [
    { level: "serializable" },
    { level: "repeatable read" },
    { level: "repeatable read" },
  ]);
});

test("a transaction is refused in place of the database", async () => {
  const work = () => assert.fail("the work ran");
  await onNodePostgres(followed).transaction((tx) => assert.rejects(drizzle.synced(tx, work), /got a transaction/));
  await newPrisma(env("DATABASE")).$transaction((tx) =>
    // @ts-expect-error: a transaction
    assert.rejects(prisma.synced(tx, work), /got a transaction/),
  );
  await pg.synced(followed, (tx) =>
    // @ts-expect-error: a single client
    assert.rejects(pg.synced(tx, work), /needs a Pool/),
  );
});

test("an extended PrismaClient keeps its models and the type of the result", async () => {
  const client = newPrisma(env("DATABASE")).$extends({ model: { texts: { answer: () => 42 } } });
  const answer: number = await prisma.synced(client, async (tx) => tx.texts.answer());
  assert.equal(answer, 42);
});
