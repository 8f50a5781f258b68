// Tests what the generated schema does at run time, and names that have a meaning in JavaScript or in URLs.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { CallFailed, Client } from "ringward-client";
import { schema } from "./schema.js";
import { all, env } from "./support.js";

const tenant = `a@b:c+${crypto.randomUUID()}`;
const authz = new Client({ address: env("ADDRESS"), tenant, schema, timeoutMs: Infinity });
await authz.writeSchema(readFileSync("schema.perm", "utf8"));

test("attributes get their kinds from the schema", async () => {
  for (const [attribute, kind] of [
    [{ entity: "document:1", name: "score", value: 3 }, "double"],
    [{ entity: "document:2", name: "tags", value: [] }, "string[]"],
    [{ entity: "document:3", name: "pages", value: -(2 ** 31) }, "integer"],
    [{ entity: "document:4", name: "public", value: false }, "boolean"],
    [{ entity: "__proto__:1", name: "__proto__", value: 0 }, "double"],
    [{ entity: "constructor:1", name: "toString", value: [1, 1e20, 1e300] }, "double[]"],
  ] as const) {
    await authz.write(attribute);
    assert.deepEqual(await all(authz.attributes(attribute.entity)), [{ ...attribute, kind }]);
  }
});

test("a context keeps the key __proto__", async () => {
  const check = (value: bigint) =>
    authz.check("user:a", "typeof", "__proto__:2", { context: { ["__proto__"]: value } });
  await authz.write({ entity: "__proto__:2", name: "prototype", value: 5 });
  assert.deepEqual([await check(5n), await check(6n)], [true, false]);
});

test("a tenant id is never read as a part of the URL", async () => {
  for (const id of [`${tenant}?`, `${tenant}#`, encodeURIComponent(tenant), "%2e%2e"]) {
    await assert.rejects(authz.using({ tenant: id }).readSchema(), CallFailed);
  }
  for (const id of ["list", "create"]) {
    assert.equal((await authz.createTenant(id)).id, id);
    await authz.deleteTenant(id);
    assert.ok((await all(authz.tenants())).every((each) => each.id !== id));
  }
});
