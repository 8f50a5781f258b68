// Calls the client for the shared scenarios. tests/sdk/languages/driver.py defines the protocol.

import { createInterface } from "node:readline";
import { CODES } from "../src/errors.js";
import * as rw from "../src/index.js";
import { all } from "./support.js";

// biome-ignore lint/suspicious/noExplicitAny: the scenarios also pass invalid arguments
type Json = any;

const ERRORS = [
  rw.Denied,
  rw.TooMany,
  rw.InvalidReference,
  rw.PreconditionFailed,
  rw.TooLarge,
  rw.Unavailable,
  rw.CallFailed,
];

let client: rw.Client;
let plan: rw.CascadePlan;

function change(parts: Record<string, Parameters<typeof value>[0][] | undefined>) {
  const part = (name: string) => parts[name]?.map(value) ?? [];
  const preconditions = { mustExist: part("must_exist"), mustNotExist: part("must_not_exist") };
  return { ...preconditions, delete: part("delete"), write: part("write") };
}

/** Returns a result with the names of the Python client, and with times as Unix seconds. */
function inSnakeCase(result: unknown): unknown {
  if (result instanceof Date) return result.getTime() / 1000;
  if (Array.isArray(result)) return result.map(inSnakeCase);
  if (typeof result !== "object" || result === null) return result ?? null;
  const name = (key: string) => key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  return Object.fromEntries(Object.entries(result).map(([key, part]) => [name(key), inSnakeCase(part)]));
}
let commits: AsyncGenerator<rw.Commit, void> | undefined;

const operations: Record<string, (request: Json) => unknown> = {
  async connect({ address, tenant, timeout, token, tokens }) {
    await commits?.return();
    const next = () => (tokens.length > 1 ? tokens.shift() : tokens[0]);
    client = new rw.Client({ address, tenant, timeoutMs: timeout * 1000, token: tokens ? next : token });
  },
  using({ timeout, ...scope }) {
    client = client.using({ ...scope, timeoutMs: timeout && timeout * 1000 });
  },
  check: (r) => client.check(subject(r.subject), r.permission, r.entity, options(r)),
  require: (r) => client.require(subject(r.subject), r.permission, r.entity, options(r)),
  check_many: (r) =>
    client.checkMany(
      r.checks.map(([first, ...rest]: Json) => [subject(first), ...rest]),
      options(r),
    ),
  filter: (r) => client.filter(subject(r.subject), r.permission, r.entities, options(r)),
  lookup_entities: (r) =>
    all(client.lookupEntities(subject(r.subject), r.permission, r.entity_type, { ...options(r), limit: r.limit })),
  async lookup_subjects({ relation, ...r }) {
    const found = await client.lookupSubjects(r.subject_type, r.permission, r.entity, { ...options(r), relation });
    const members = r.among?.filter((id: string) => found.has(id));
    return { ids: [...found.ids].sort(), everyone: found.everyone, excluded: [...found.excluded].sort(), members };
  },
  lookup_filter: (r) =>
    client.lookupFilter(subject(r.subject), r.permission, r.entity_type, { ...options(r), columns: r.columns }),
  async explain(r) {
    const found = await client.explain(subject(r.subject), r.permission, r.entity, options(r));
    return { ...found, evidence: found.evidence.map(plainFact) };
  },
  entities_page: (r) =>
    client.entitiesPage(subject(r.subject), r.permission, r.entity_type, {
      ...options(r),
      size: r.size,
      cursor: r.cursor,
    }),
  subjects_page: (r) =>
    client.subjectsPage(r.subject_type, r.permission, r.entity, { ...options(r), size: r.size, cursor: r.cursor }),
  permissions: (r) => client.permissions(subject(r.subject), r.entity, options(r)),
  expand: (r) => client.expand(r.permission, r.entity, options(r)).then(plainExpansion),
  async grants(r) {
    const of = "subject" in r && { subject: subject(r.subject ?? undefined) };
    return (await client.grants(r.permission, r.entity, { ...options(r), ...of })).map(plainGrant);
  },
  relationships: async (r) => (await all(client.relationships(readFilter(r), readOptions(r)))).map(plainFact),
  count: (r) => client.count(readFilter(r), readOptions(r)),
  attributes: async (r) => (await all(client.attributes(r.entity, readOptions(r)))).map(plainFact),
  current_token: () => client.currentToken(),
  write: (r) => client.write(r.facts.map(value), applyOptions(r)).then(plainChange),
  add: ({ facts, reason }) => client.add(facts.map(value), { reason }).then(plainChange),
  delete: (r) => client.delete(r.selections.map(value), applyOptions(r)).then(plainChange),
  apply: (r) => client.apply(change(r), applyOptions(r)).then(plainChange),
  preview: (r) => client.preview(change(r), { examples: r.examples }).then(inSnakeCase),
  async plan_cascade(r) {
    plan = JSON.parse(JSON.stringify(await client.planCascade(r.entities, { belongsTo: r.belongs_to })));
    return plainEffects(plan);
  },
  async apply_cascade(r) {
    const result = await client.applyCascade(plan, { liftRestrictions: r.lift_restrictions, reason: r.reason });
    return { ...plainEffects(result), snap_token: result.snapToken, request_id: result.requestId };
  },
  async watch({ snap_token, entity_types, ...others }) {
    await commits?.return();
    commits = client.watch({ snapToken: snap_token, entityTypes: entity_types, ...others });
  },
  async next_commit() {
    const commit = (await commits?.next())?.value;
    if (!commit) throw new Error("no watch is running");
    return {
      snap_token: commit.snapToken,
      schema_version: commit.schemaVersion ?? "",
      written: commit.written.map(plainFact),
      deleted: commit.deleted.map(plainFact),
      pending: commit.pending.map(plainFact),
    };
  },
  write_schema: ({ schema, reason, lift_bans, revive_grants }) =>
    client.writeSchema(schema, { reason, liftBans: lift_bans, reviveGrants: revive_grants }),
  read_schema: (r) => client.readSchema(r.version),
  create_tenant: (r) => client.createTenant(r.tenant, r.name).then(() => null),
  delete_tenant: (r) => client.deleteTenant(r.tenant),
  tenants: () => all(client.tenants()),
};

function subject(given: Json): rw.Subject {
  if (typeof given !== "object") return given;
  return "everyone" in given ? new rw.Everyone(given.everyone) : new rw.SubjectSet(given.set, given.relation);
}

function withSubject(given: Json): Json {
  return "subject" in given ? { ...given, subject: subject(given.subject) } : given;
}

function value({ starts_at, ends_at, ...given }: Json): Json {
  if ("match" in given) return { match: withSubject(given.match) };
  if ("attribute" in given) {
    const kind = given.kind + (Array.isArray(given.value) ? "[]" : "");
    return { entity: given.entity, name: given.attribute, value: given.value, kind };
  }
  return { ...withSubject(given), startsAt: date(starts_at), endsAt: date(ends_at) };
}

function date(seconds?: number): Date | undefined {
  return seconds === undefined ? undefined : new Date(seconds * 1000);
}

function readFilter({ id_prefix, snap_token, max_staleness, ...match }: Json): rw.ReadFilter {
  return { ...withSubject(match), ...(id_prefix !== undefined && { idPrefix: id_prefix }) };
}

function readOptions({ snap_token, max_staleness }: Json): rw.ReadOptions {
  return { snapToken: snap_token, maxStalenessMs: max_staleness && max_staleness * 1000 };
}

function options({ context, contextual, schema_version, ...others }: Json): rw.CheckOptions {
  return { ...readOptions(others), context, contextual: contextual?.map(value), schemaVersion: schema_version };
}

function applyOptions({ reason, not_after }: Json): rw.ApplyOptions {
  return { reason, notAfter: date(not_after) };
}

function plainExpansion(found: rw.Expansion): object {
  if ("children" in found) return { ...found, children: found.children.map(plainExpansion) };
  return "subjects" in found ? { ...found, subjects: found.subjects.map(plainSubject) } : found;
}

function plainGrant({ startsAt, endsAt, subject, ...others }: rw.Grant): object {
  const times = { starts_at: seconds(startsAt), ends_at: seconds(endsAt) };
  const source = { relation: others.relation ?? "", condition: others.condition ?? "" };
  return { ...others, ...source, subject: subject && plainSubject(subject), ...times };
}

function seconds(date?: Date): number | undefined {
  return date && date.getTime() / 1000;
}

function plainFact(fact: rw.Relationship | rw.Attribute): object {
  if ("name" in fact) return { entity: fact.entity, attribute: fact.name, value: fact.value };
  const times = { starts_at: seconds(fact.startsAt), ends_at: seconds(fact.endsAt) };
  return { entity: fact.entity, relation: fact.relation, subject: plainSubject(fact.subject), ...times };
}

function plainSubject(found: rw.Subject): unknown {
  if (found instanceof rw.Everyone) return { everyone: found.type };
  return found instanceof rw.SubjectSet ? { set: found.entity, relation: found.relation } : found;
}

function plainChange({ snapToken, deleted }: rw.ChangeResult): object {
  return { snap_token: snapToken, deleted };
}

function plainEffects(found: rw.CascadeEffects): object {
  return {
    ...found,
    types: found.types.map((each) => ({ ...each, entity_type: each.entityType })),
    shared: found.shared.map((each) => ({ ...each, belongs_to: each.belongsTo })),
  };
}

function plainError(error: Error): object {
  const reply = { kind: ERRORS.find((kind) => error instanceof kind)?.name ?? "Other", text: error.message };
  const failure = error instanceof rw.InvalidReference ? error.cause : error;
  if (!(failure instanceof rw.CallFailed)) return reply;
  return {
    ...reply,
    code: CODES.indexOf(failure.code),
    reason: failure.reason,
    outside_schema: rw.isOutsideSchema(error),
  };
}

for await (const line of createInterface({ input: process.stdin })) {
  const { op, ...request } = JSON.parse(line);
  const operation = operations[op];
  if (!operation) throw new Error(`unknown operation ${op}`);
  try {
    console.log(JSON.stringify({ result: (await operation(request)) ?? null }));
  } catch (error) {
    console.log(JSON.stringify({ error: plainError(error as Error) }));
  }
}
await commits?.return();
