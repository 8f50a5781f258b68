// Must compile, except for the marked lines. It is never run.

import { type Check, Client, type Entity, Everyone, SubjectSet, type WatchOptions } from "ringward-client";
import * as drizzle from "ringward-client/drizzle";
import * as prisma from "ringward-client/prisma";
import type { PrismaClient } from "./postgresql/client.js";
import { schema } from "./schema.js";

declare const id: string, either: Entity<typeof schema, "document" | "folder">;
declare const column: drizzle.DrizzleOptions["id"], db: PrismaClient;
const authz = new Client({ schema }).using({ tenant: "a" });
const [user, doc, team] = [`user:${id}`, `document:${id}`, new SubjectSet(`team:${id}`, "member")] as const;
const model = { provider: "postgresql", id: { field: db.integers.fields.id } } as const;
const owner = { field: db.integers.fields.owner, nullable: true };

authz.check(`user:${id}`, "view", `document:${id}`);
authz.check(team, "owner", "document:folder:1");
authz.check(user, "view", either);
authz.check("class:1", "delete", "class:2");
authz.checkMany([
  [user, "review", doc],
  [team, "browse", `folder:${id}`],
]);
authz.checkMany([1, 2].map((n): Check<typeof schema> => [user, "review", `document:${n}`]));
authz.checkMany([1, 2].map((n) => [user, "review", `document:${n}`]));
authz.filter(user, "review", [doc]);
authz.filter(user, "review", [{ id }], { key: (row) => `document:${row.id}` }) satisfies Promise<{ id: string }[]>;
authz.lookupSubjects("team", "review", doc, { relation: "member" });
authz.lookupFilter(user, "review", "document", { columns: ["owner", "public", "viewer@team#member"] });
authz.write([`document:${id}#owner@user:${id}`, "class:1#a_b@user:a", "class:1#aB@team:a", "class:1#_@schema:a"]);
authz.write([1, 2].map((n) => ({ entity: `document:${n}`, relation: "viewer", subject: team, endsAt: new Date() })));
authz.write({ entity: doc, relation: "viewer", subject: new Everyone("user") });
authz.delete([{ match: { subject: user } }, { match: { entity: doc, attribute: "tags" } }]);
for await (const each of authz.relationships({ entity: "document", relation: "owner" })) authz.delete(each);
drizzle.permitted(authz, user, "typeof", "__proto__", { id: column, columns: {} });
drizzle.permitted(authz, user, "review", "document", { id: column, columns: { owner: column } });
db.integers.findMany({
  where: await prisma.permitted(authz, user, "review", "document", { ...model, columns: { owner } }),
});
authz.permissions(user, doc).then((can) => can.review satisfies boolean);
authz.permissions(user, either).then((can) => can.view);
authz.expand("review", doc, { maxStalenessMs: 500 });
authz.grants("review", doc, { subject: "user:ann" });
authz.entitiesPage(user, "review", "document", { size: 10, cursor: id });
authz.subjectsPage("team", "review", doc, { size: 10, relation: "member" });
authz.count({ entity: "document", idPrefix: id, relations: ["owner", "viewer"], subject: user }, { snapToken: id });
authz.count({ entity: doc, relations: ["owner", "viewer"] });
authz.relationships({ entity: "document", idPrefix: id, relation: "owner" });
authz.watch({ entityTypes: ["document", "team"], relations: ["owner", "member"], schemas: true, heartbeats: true });
authz.watch({} as WatchOptions);
authz.delete({ match: { entity: doc } }, { notAfter: new Date() });

const untyped = new Client();
untyped.count({ entity: id, idPrefix: id, relations: [id] });
untyped.watch({ entityTypes: [id], relations: [id] });
untyped.permissions(id, id).then((can) => can[id]);
untyped.check(id, id, id);
untyped.filter(id, id, [1], { key: String });
untyped.write([id, { entity: id, relation: id, subject: team }, { entity: id, name: id, value: [1] }]);
untyped.lookupFilter(id, id, id, { columns: [id] });

// @ts-expect-error: misspelt
authz.check(user, "veiw", doc);
// @ts-expect-error: a folder's permission
authz.require(user, "browse", doc);
// @ts-expect-error: only one of the types has it
authz.check(user, "browse", either);
// @ts-expect-error: the type has no permissions
authz.check(user, "view", user);
// @ts-expect-error: inherited from Object
authz.explain(user, "toString", doc);
// @ts-expect-error: unknown type
authz.check("usr:a", "view", doc);
// @ts-expect-error: an id without a type
authz.check(user, "view", id);
// @ts-expect-error: unknown relation
authz.check(new SubjectSet("team:a", "owner"), "view", doc);
// @ts-expect-error: a folder's permission
authz.checkMany([[user, "browse", doc]]);
// @ts-expect-error: a folder's permission
authz.filter(user, "browse", [doc]);
// @ts-expect-error: a folder's permission
authz.filter(user, "browse", [{ id }], { key: (row) => `document:${row.id}` });
// @ts-expect-error: a folder's permission
authz.lookupEntities(user, "browse", "document");
// @ts-expect-error: a folder's permission
authz.lookupSubjects("user", "browse", doc);
// @ts-expect-error: a folder's permission
authz.lookupFilter(user, "browse", "document");
// @ts-expect-error: not a boolean
authz.lookupFilter(user, "view", "document", { columns: ["score"] });
// @ts-expect-error: type not admitted
authz.write({ entity: doc, relation: "viewer", subject: "team:a" });
// @ts-expect-error: type not admitted
authz.write("class:1#aB@user:a");
// @ts-expect-error: subject set not admitted
authz.add({ entity: doc, relation: "owner", subject: team });
// @ts-expect-error: wildcard not admitted
authz.write({ entity: doc, relation: "owner", subject: new Everyone("user") });
// @ts-expect-error: a permission is not stored
authz.write({ entity: doc, relation: "view", subject: user });
// @ts-expect-error: wrong kind
authz.write({ entity: doc, name: "public", value: 1 });
// @ts-expect-error: wrong kind
authz.check(user, "view", doc, { contextual: [{ entity: doc, name: "tags", value: [1] }] });
// @ts-expect-error: no subject
authz.delete({ entity: doc, relation: "owner" });
// @ts-expect-error: misspelt
authz.delete({ match: { entity: doc, subjet: user } });
// @ts-expect-error: a team's relation
authz.apply({ mustExist: { match: { entity: doc, relation: "member" } } });
// @ts-expect-error: misspelt
authz.delete({ match: { entity: doc, attribute: "tag" } });
// @ts-expect-error: a folder's permission
drizzle.permitted(authz, user, "browse", "document", { id: column });
// @ts-expect-error: misspelt
drizzle.permitted(authz, user, "view", "document", { id: column, columns: { owner: column, foldr: column } });
// @ts-expect-error: a folder's permission
prisma.permitted(authz, user, "browse", "document", model);
// @ts-expect-error: the comparison of text is not stated
prisma.permitted(authz, user, "view", "document", { ...model, id: { field: db.texts.fields.id } });
// @ts-expect-error: no await
db.integers.findMany({ where: prisma.permitted(authz, user, "view", "document", model) });
// @ts-expect-error: a relation
authz.permissions(user, doc).then((can) => can.owner);
// @ts-expect-error: only one of the types has it
authz.permissions(user, either).then((can) => can.browse);
// @ts-expect-error: a folder's permission
authz.expand("browse", doc);
// @ts-expect-error: a folder's permission
authz.entitiesPage(user, "browse", "document", { size: 10 });
// @ts-expect-error: a folder's permission
authz.subjectsPage("user", "browse", doc, { size: 10 });
// @ts-expect-error: a team's relation
authz.count({ entity: "document", relations: ["owner", "member"] });
// @ts-expect-error: a prefix needs a type without an id
authz.count({ entity: doc, idPrefix: id });
// @ts-expect-error: misspelt
authz.watch({ entityTypes: ["documnet"] });
// @ts-expect-error: a permission is not stored
authz.watch({ relations: ["review"] });
authz.planCascade(`folder:${id}`, { belongsTo: ["document#folder"] }).then((plan) => authz.applyCascade(plan));
// @ts-expect-error: a team's relation
authz.planCascade(doc, { belongsTo: "document#member" });
// @ts-expect-error: Add has no such field
authz.add("class:1#a_b@user:a", { notAfter: new Date() });
const prefixed = { entity: "document", idPrefix: id, subject: user } as const;
// @ts-expect-error: for reading only
authz.delete({ match: prefixed });
const several = { entity: doc, relations: ["owner"] } as const;
// @ts-expect-error: for reading only
untyped.apply({ mustNotExist: { match: several } });
