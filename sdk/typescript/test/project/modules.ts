// Uses each entry point of the packed file. It is compiled as CommonJS and as an ES module, by old compilers too.

import { integer, SQLiteSyncDialect, sqliteTable } from "drizzle-orm/sqlite-core";
import { Client, Unavailable } from "ringward-client";
import * as drizzle from "ringward-client/drizzle";
import * as prisma from "ringward-client/prisma";
import shareNode, { newTenant } from "ringward-client/testing";

const ids = { entity_ids: ["7"], continuous_token: "" };
const authz = new Client({ fetch: async () => new Response(JSON.stringify(ids)) });
const table = sqliteTable("documents", { id: integer("id") });
const field = { name: "id", typeName: "Int" } as const;

async function main(): Promise<void> {
  const client: Client = (await newTenant({ address: "http://127.0.0.1" })).client; // makes no call
  if (!(client instanceof Client) || typeof shareNode !== "function") throw new Error("the test helper is broken");
  const where = await drizzle.permitted(authz, "user:ann", "view", "document", { id: table.id });
  const filter = await prisma.permitted(authz, "user:ann", "view", "document", { provider: "sqlite", id: { field } });
  console.log(new SQLiteSyncDialect().sqlToQuery(where).params.join(), JSON.stringify(filter), Unavailable.name);
}

main();
