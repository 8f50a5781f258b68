// Tests a program that both requires and imports the package.

import assert = require("node:assert/strict");
import test = require("node:test");
import required = require("ringward-client");
import pg = require("ringward-client/pg");

test("the required entry point for node-postgres throws the imported error", async () => {
  const imported = await import("ringward-client");
  const connection = { query: async () => ({ rows: [{ value: "refused" }] }), on() {}, off() {}, release() {} };
  const pool = { totalCount: 0, connect: async () => connection };
  const error = await pg.synced(pool as never, async () => 7).catch((each) => each);
  assert.ok(error instanceof imported.CommittedNotSynced);
  assert.equal(error.result, 7);
});

test("each copy recognizes the errors and values of the other", async () => {
  const imported = await import("ringward-client");
  assert.notEqual(imported.Client, required.Client);
  const client: required.Client = new imported.Client({ fetch: async () => new Response("", { status: 413 }) });
  const error = await client.check(new required.SubjectSet("team:a", "member"), "view", "doc:1").catch((each) => each);
  const kinds = [
    required.TooLarge,
    required.CallFailed,
    Error,
    required.Unavailable,
    class extends imported.TooLarge {},
  ];
  assert.deepEqual(
    kinds.map((kind) => error instanceof kind),
    [true, true, true, false, false],
  );
});
