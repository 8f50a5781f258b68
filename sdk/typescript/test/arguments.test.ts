// Tests that invalid arguments from untyped callers are refused before anything is sent.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, InvalidReference, Subjects } from "../src/index.js";
import { all } from "./support.js";

const client = new Client({ fetch: () => assert.fail("a request was sent") });
const REFUSED = { name: /^(TypeError|RangeError|InvalidReference)$/ };
const GRANT = { entity: "doc:1", relation: "owner", subject: "user:ann" };

test("a context that JSON would change", async () => {
  const circular: unknown[] = [];
  circular.push(circular);
  const numbers = [NaN, Infinity, 2 ** 53, -(2n ** 53n) - 1n];
  const objects = [new Map(), new Date(NaN), new Array(1), new Uint8Array(1), Promise.resolve(), circular];
  for (const value of [...numbers, ...objects, undefined, Symbol(), () => 1, "\ud800"]) {
    await assert.rejects(client.check("user:a", "view", "doc:1", { context: { a: { value } } }), /context\.a\.value/);
  }
});

test("an attribute that cannot be stored exactly", async () => {
  const values = [2 ** 31, [2 ** 53], NaN, null, undefined, [], [1, "a"], new Array(1), "\udc00", 1n];
  const kinds = [
    { value: 1.5, kind: "integer" },
    { value: "1", kind: "double" },
    { value: [], kind: "text[]" },
  ];
  for (const parts of [...values.map((value) => ({ value })), ...kinds]) {
    await assert.rejects(client.write({ entity: "doc:1", name: "size", ...parts } as never), /attribute size/);
  }
});

test("a selection with a missing, empty or misspelt part", async () => {
  const parts = ["entity", "relation", "subject", "attribute"].flatMap((key) =>
    [undefined, null, "", []].map((value) => ({ [key]: value })),
  );
  const matches = [...parts, { subjet: "user:a" }, { subject: "user:" }].map((part) => ({
    match: { entity: "doc:1", ...part },
  }));
  const others = [undefined, "doc:1", { entity: "doc:1" }, { match: { entity: "doc:1" }, relation: "owner" }];
  for (const selection of [...matches, ...others]) {
    for (const key of ["delete", "mustExist", "mustNotExist"])
      await assert.rejects(client.apply({ [key]: selection }), REFUSED);
  }
});

test("a misspelt or misplaced option", async () => {
  await assert.rejects(client.apply({ must_exist: GRANT } as never), /must_exist/);
  await assert.rejects(client.write({ ...GRANT, expiresAt: new Date() } as never), /expiresAt/);
  await assert.rejects(client.write({ ...GRANT, endsAt: new Date(NaN) }), /Invalid Date/);
  await assert.rejects(client.delete(GRANT, GRANT as never), REFUSED);
  await assert.rejects(client.check("user:a", "view", "doc:1", { tenant: "b" } as never), /tenant/);
  await assert.rejects(all(client.lookupEntities("user:a", "view", "doc", { limit: NaN })), /NaN/);
});

test("text or parsed JSON in place of a group", async () => {
  for (const subject of ["user:*", "team:a#member", "user:a\n", { type: "user" }, ["user:a"]]) {
    await assert.rejects(client.write({ ...GRANT, subject } as never), InvalidReference);
  }
  await assert.rejects(client.write("doc:1#owner@team:a#member"), InvalidReference);
});

test("a tenant id that would lead to another path", async () => {
  for (const tenant of ["", ".", "..", "a/b", "a\\b", undefined, null] as string[]) {
    assert.throws(() => client.using({ tenant }), InvalidReference);
    await assert.rejects(client.deleteTenant(tenant), InvalidReference);
  }
});

test("invalid credentials, which the error does not quote", () => {
  for (const options of [{ token: "secret\n" }, { address: "http://a:secret@localhost" }]) {
    assert.throws(
      () => new Client(options),
      (error) => error instanceof TypeError && !error.message.includes("secret"),
    );
  }
});

test("everyone as a list, or a missing id as a member", () => {
  const subjects = new Subjects("user", new Set(), true, new Set(["7"]));
  assert.throws(() => [...subjects], /cannot list everyone/);
  for (const id of [undefined, "", 2 ** 53]) assert.throws(() => subjects.has(id as never), TypeError);
  assert.deepEqual(
    [7, 7n, "7", "user:7", "007"].filter((id) => subjects.has(id)),
    ["007"],
  );
});

test("options inside an item of a bulk check", async () => {
  await assert.rejects(client.checkMany([["user:a", "view", "doc:1", { contextual: GRANT }] as never]), /fourth/);
});

test("a filter for reading in a deletion or a precondition", async () => {
  for (const part of [{ idPrefix: "a" }, { relations: ["owner"] }, { idPrefix: undefined }]) {
    const match = { entity: "doc", subject: "user:ann" };
    for (const selection of [{ match: { ...match, ...part } }, { match, ...part }, { ...GRANT, ...part }]) {
      for (const key of ["delete", "mustExist", "mustNotExist"])
        await assert.rejects(client.apply({ [key]: selection }), /unknown key/);
    }
  }
});

test("an empty or missing filter, which would select everything", async () => {
  const lists = [[], [""], [undefined], "owner", null];
  const prefixes = ["", undefined, null, 1].map((idPrefix) => ({ idPrefix }));
  const relations = [...lists, undefined].map((relations) => ({ relations }));
  for (const part of [...prefixes, ...relations, { relation: "owner", relations: ["viewer"] }]) {
    await assert.rejects(client.count({ entity: "doc", ...part } as never), REFUSED);
    await assert.rejects(all(client.relationships({ entity: "doc", ...part } as never)), REFUSED);
  }
  for (const list of lists) {
    for (const key of ["entityTypes", "relations"]) await assert.rejects(all(client.watch({ [key]: list })), REFUSED);
  }
});

test("a bound, a size or a time that cannot be sent", async () => {
  for (const maxStalenessMs of [-1, NaN, Infinity, "5", null] as number[]) {
    await assert.rejects(client.check("user:a", "view", "doc:1", { maxStalenessMs }), /maxStalenessMs/);
  }
  for (const size of [0, 1.5, 2 ** 32, null] as number[]) {
    await assert.rejects(client.entitiesPage("user:a", "view", "doc", { size }), /size/);
  }
  await assert.rejects(client.write(GRANT, { notAfter: new Date(NaN) }), /notAfter/);
  await assert.rejects(client.add(GRANT, { notAfter: new Date() } as never), /notAfter/);
});
