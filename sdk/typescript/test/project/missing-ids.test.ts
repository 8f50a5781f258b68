// Tests the ids that come from a missing value, on a node that has a grant to one.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, Everyone, InvalidReference, SubjectSet } from "ringward-client";
import { all, env } from "./support.js";

const [address, tenant] = [env("ADDRESS"), crypto.randomUUID()];
const authz = new Client({ address, tenant, timeoutMs: Infinity });
await authz.writeSchema(`entity user {}
  entity room {
    relation guest @user @user:* @room#guest
    attribute open boolean
    permission enter = guest
  }`);
await authz.write({ entity: "room:hall", relation: "guest", subject: new Everyone("user") });

/** Writes ids that this client refuses, as another client can. */
async function store(room: string, user: string): Promise<void> {
  const tuples = [{ entity: { type: "room", id: room }, relation: "guest", subject: { type: "user", id: user } }];
  const body = JSON.stringify({ metadata: {}, tuples });
  assert.ok((await fetch(`${address}/v1/tenants/${tenant}/data/write`, { method: "POST", body })).ok);
}

for (const id of [undefined, {}].map(String)) {
  const [user, room] = [`user:${id}`, `room:${id}`];

  test(`${id} cannot be written`, async () => {
    const facts = [
      `room:lab#guest@${user}`,
      `${room}#guest@user:ann`,
      { entity: "room:lab", relation: "guest", subject: user },
      { entity: "room:lab", relation: "guest", subject: new SubjectSet(room, "guest") },
      { entity: room, name: "open", value: true },
    ];
    for (const fact of facts) {
      await assert.rejects(authz.write(fact), InvalidReference);
      await assert.rejects(authz.add(fact), InvalidReference);
      await assert.rejects(authz.check("user:ann", "enter", "room:lab", { contextual: fact }), InvalidReference);
    }
  });

  test(`${id} is denied with a warning`, async (t) => {
    await store("undefined", "ann");
    const warn = t.mock.method(console, "warn", () => {});
    const none = { ids: [], cursor: "" };
    const questions: [() => Promise<unknown>, unknown][] = [
      [() => authz.check(user, "enter", "room:hall"), false],
      [() => authz.check("user:ann", "enter", room), false],
      [() => authz.require(user, "enter", "room:hall").catch((error) => error.name), "Denied"],
      [() => authz.filter(user, "enter", ["room:hall", "room:hall"]), []],
      [() => authz.filter("user:ann", "enter", [room, "room:lab", "room:hall"]), ["room:hall"]],
      [() => authz.explain(user, "enter", "room:hall").then((found) => found.allowed), false],
      [() => authz.permissions(user, "room:hall").then((found) => ({ ...found })), { enter: false }],
      [() => all(authz.lookupEntities(user, "enter", "room")), []],
      [() => authz.entitiesPage(user, "enter", "room", { size: 9 }), none],
      [() => authz.lookupFilter(user, "enter", "room"), { operator: "any", operands: [], snapToken: "" }],
      [() => authz.lookupSubjects("user", "enter", room).then(Array.from), []],
      [() => authz.lookupSubjects("user", "enter", "room:hall").then((found) => found.has(id)), false],
      [() => authz.subjectsPage("user", "enter", room, { size: 9 }), { ...none, everyone: false, excluded: [] }],
    ];
    for (const [ask, expected] of questions) assert.deepEqual(await ask(), expected, String(ask));
    assert.equal(warn.mock.calls.filter((call) => String(call.arguments).includes(id)).length, questions.length);
  });

  test(`${id} can be read and deleted`, async () => {
    const stored = id === "undefined" ? 1 : 0; // No node has ever accepted the other.
    for (const selection of [`room:lab#guest@${user}`, { match: { subject: user } }]) {
      if (stored) await store("lab", id);
      assert.equal((await all(authz.relationships({ subject: user }))).length, stored);
      assert.equal((await authz.delete(selection)).deleted, stored);
    }
    await authz.delete({ match: { entity: room } });
  });
}

test("null is no subject, but may be an entity", async (t) => {
  t.mock.method(console, "warn", () => {});
  const nobody = `user:${null}`;
  await assert.rejects(authz.write(`room:lab#guest@${nobody}`), InvalidReference);
  assert.equal(await authz.check(nobody, "enter", "room:hall"), false);
  assert.deepEqual(await authz.filter(nobody, "enter", ["room:hall", "room:hall"]), []);
  assert.deepEqual(await all(authz.lookupEntities(nobody, "enter", "room")), []);
  await authz.write("room:null#guest@user:ben");
  assert.equal(await authz.check("user:ben", "enter", "room:null"), true);
});
