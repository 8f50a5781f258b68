// Tests a program that both requires and imports the package.

import assert = require("node:assert/strict");
import test = require("node:test");
import required = require("ringward-client");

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
