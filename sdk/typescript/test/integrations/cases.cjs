// The tests that each runner runs. The variable ENDING makes the last one fail or hang.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { writeFileSync } = require("node:fs");
const { createServer } = require("node:net");

const schemaText = "entity user {}\nentity document { relation owner @user }";

module.exports = function define(test, newTenant) {
  for (const name of ["ann", "bob", "cat"]) {
    test(`only ${name} is in this test's tenant`, async () => {
      const { client } = await newTenant({ schemaText, rows: [`document:1#owner@user:${name}`] });
      const owners = await client.lookupSubjects("user", "owner", "document:1");
      assert.equal([...owners].join(), name);
    });
  }

  // Jest runs tests in another realm than that of fetch.
  test("a network error has its cause", async () => {
    const server = createServer((socket) => socket.once("data", () => socket.end())).listen(0, "127.0.0.1");
    await once(server, "listening");
    const address = `http://127.0.0.1:${server.address().port}`;
    await assert.rejects(
      newTenant({ address, schemaText }).finally(() => server.close()),
      /other side closed/,
    );
  });

  test("the run ends as planned", async () => {
    assert.notEqual(process.env.ENDING, "failure", "planned failure");
    if (!process.env.ENDING?.startsWith("SIG")) return;
    writeFileSync("hanging", "");
    await new Promise(() => setInterval(() => {}, 1000));
  });
};
