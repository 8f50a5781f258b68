// Tests the test helper with node:test.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { before, describe, test } from "node:test";
import { CallFailed, Client, InvalidReference, Unavailable } from "ringward-client";
import shareNode, { newTenant, startNode } from "ringward-client/testing";
import { schema } from "./schema.js";
import { all, env } from "./support.js";

const schemaText = "entity user {}\nentity document { relation owner @user  attribute public boolean }";

test("without a node, the error says how to get one", async () => {
  await assert.rejects(newTenant(), /no node .* globalSetup/);
});

describe("on the shared node", { concurrency: true }, () => {
  before(shareNode);

  for (const name of ["ann", "bob", "cat"]) {
    test(`only ${name} is in this test's tenant`, async () => {
      const { client } = await newTenant({ schemaText, rows: [`document:1#owner@user:${name}`] });
      assert.deepEqual([...(await client.lookupSubjects("user", "owner", "document:1"))], [name]);
    });
  }

  test("the application makes its own client from the address and the tenant", async () => {
    const { address, tenant } = await newTenant({ schemaText, rows: ["document:1#owner@user:ann"] });
    assert.ok(await new Client({ address, tenant }).check("user:ann", "owner", "document:1"));
  });

  test("a generated schema types the rows and the client", async () => {
    const row = { entity: "document:1", name: "public", value: true } as const;
    const { client } = await newTenant({ schema, schemaText, rows: [row] });
    assert.equal((await all(client.attributes("document:1")))[0]?.value, true);
    // @ts-expect-error: no such permission
    await assert.rejects(client.check("user:ann", "veiw", "document:1"), CallFailed);
    // @ts-expect-error: no such relation
    await assert.rejects(newTenant({ schema, schemaText, rows: ["document:1#ownr@user:ann"] }), /no relation 'ownr'/);
  });

  test("rows may be one text, and may name groups", async () => {
    const groups =
      "entity user {} entity team { relation member @user } entity doc { relation viewer @user:* @team#member }";
    const lines = ["doc:1#viewer@team:dev#member", "team:dev#member@user:ann", "doc:2#viewer@user:*"];
    for (const rows of [lines, `\n  ${lines.join("\r\n\n  ")}\n`]) {
      const { client } = await newTenant({ schemaText: groups, rows });
      assert.ok(await client.check("user:ann", "viewer", "doc:1"));
      assert.ok(await client.check("user:bob", "viewer", "doc:2"));
    }
  });

  test("an explanation shows all paths on request", async () => {
    const two =
      "entity user {} entity doc { relation owner @user relation guest @user permission view = owner or guest }";
    const { client } = await newTenant({ schemaText: two, rows: "doc:1#owner@user:ann\ndoc:1#guest@user:ann" });
    const explain = async (paths?: "all") => (await client.explain("user:ann", "view", "doc:1", { paths })).text;
    assert.equal((await explain()).match(/doc:1#/g)?.length, 1);
    assert.equal((await explain("all")).match(/doc:1#/g)?.length, 2);
    await assert.rejects(explain("every" as never), /"shortest" or "all"/);
  });

  test("there may be more rows than one write takes", async () => {
    const rows = Array.from({ length: 2001 }, (_, id) => `document:${id}#owner@user:ann`);
    const { client } = await newTenant({ schemaText, rows });
    assert.equal(await client.count(), 2001);
  });

  for (const between of [0, 1000]) {
    test(`rows that contradict each other are refused, with ${between} rows between them`, async () => {
      const others = Array.from({ length: between }, (_, id) => `document:other${id}#owner@user:ann`);
      const flag = { entity: "document:1", name: "public", value: true };
      const owner = "document:1#owner@user:ann";
      const later = { entity: "document:1", relation: "owner", subject: "user:ann", startsAt: new Date(4e12) };
      const both = new RegExp(`rows\\[0\\] and rows\\[${between + 1}\\] give one`);
      await assert.rejects(newTenant({ schemaText, rows: [flag, ...others, { ...flag, value: false }] }), both);
      await assert.rejects(newTenant({ schemaText, rows: [owner, ...others, later] }), both);
      const { client } = await newTenant({ schemaText, rows: [owner, flag, ...others, owner, flag] });
      assert.equal(await client.count(), between + 1);
    });
  }

  test("the node serves watches", async () => {
    const { client } = await newTenant({ schemaText });
    const watch = client.watch({ snapToken: await client.currentToken() });
    await client.write("document:1#owner@user:ann");
    assert.equal((await watch.next()).value?.written.length, 1);
    await watch.return();
  });

  test("the CommonJS copy shares the node", async () => {
    const required = createRequire(import.meta.url)("ringward-client/testing");
    const { address } = await newTenant();
    await required.default();
    assert.equal((await required.newTenant()).address, address);
  });

  test("bad input is named", async () => {
    await assert.rejects(newTenant({ schemaText: "entity a { relation b @usr }" }), /1:24: .*\n.*@usr/);
    await assert.rejects(newTenant({ schemaText, rows: ["document:1 owner"] }), InvalidReference);
    await assert.rejects(newTenant({ rows: ["document:1#owner@user:ann"] }), /has no schema/);
    await assert.rejects(newTenant({ schema: schemaText as never }), /as schemaText/);
    await assert.rejects(newTenant({ tenant: "t1" } as never), /unknown key "tenant"/);
  });
});

test("a named program serves until it is stopped", async () => {
  const node = await startNode({ program: env("PROGRAM") });
  const { client, address } = await newTenant({ address: node.address, schemaText });
  assert.equal(address, node.address);
  await node.stop();
  await assert.rejects(client.write("document:1#owner@user:ann"), Unavailable);
});

test("a node that dies is reported", async (t) => {
  // The node's process is not exposed, so this program announces an address and fails.
  writeFileSync("dying", "#!/bin/sh\necho '  HTTP  http://127.0.0.1:1/v1 '\ncat >/dev/null\nexit 9\n", { mode: 0o755 });
  const write = t.mock.method(process.stderr, "write", () => true);
  await (await startNode({ program: "./dying" })).stop();
  assert.match(String(write.mock.calls[0]?.arguments[0]), /"\.\/dying" has ended during the tests, with exit code 9/);
});

test("a program that does not start is reported with its log", async () => {
  await assert.rejects(startNode({ program: "./missing" }), /"\.\/missing" cannot be run .*ENOENT/);
  await assert.rejects(startNode({ program: "./failing" }), /exit code 3:\nout of memory$/);
});
