// Converts the application's values to the JSON of requests, and refuses those that cannot be sent exactly.

import { isPlainObject, listed, show, wellFormed, withKeys } from "./arguments.js";
import { InvalidReference } from "./errors.js";
import { OBJECT_ID, refuseMissing } from "./missing-ids.js";
import type { Schema } from "./schema.js";
import { Everyone, SubjectSet } from "./values.js";

// Refuses what has a meaning in text forms. The node checks lengths and the remaining characters.
const REFERENCE = /^([A-Za-z_]\w*):([^#$* \p{Control}\p{Surrogate}]+|\[object Object\])$/u;
const MAX_NESTING = 100;
const MAX_STALENESS_S = 999_999_999; // The header has nine digits.

const SCALARS = [
  { kind: "boolean", message: "Boolean", fits: (value: unknown) => typeof value === "boolean" },
  { kind: "string", message: "String", fits: (value: unknown) => typeof value === "string" },
  { kind: "integer", message: "Integer", fits: Number.isInteger },
  { kind: "double", message: "Double", fits: Number.isFinite },
];

/** Returns a tenant id as one segment of a path. URLs resolve dots, and the node decodes slashes before routing. */
export function tenantSegment(id: unknown): string {
  if (typeof id === "string" && !/^\.{0,2}$|[/\\\p{Surrogate}]/u.test(id)) return encodeURIComponent(id);
  throw new InvalidReference(`expected a tenant id without slashes and other than "." or "..", got ${show(id)}`);
}

export function name(text: unknown): string {
  if (typeof text === "string" && /^[A-Za-z_]\w*$/.test(text)) return text;
  throw new InvalidReference(`expected the name of a type, relation or attribute, got ${show(text)}`);
}

/** An empty list is an error, since the node would take it for all names. */
export function names(list: unknown, key: string): string[] {
  if (Array.isArray(list) && list.length > 0) return listed(list).map(name);
  throw new TypeError(`${key} must be a non-empty array of names; omit it to select all`);
}

export function entity(text: unknown): { type: string; id: string } {
  const [, type, id] = (typeof text === "string" && REFERENCE.exec(text)) || [];
  if (type && id) return { type, id };
  const hint = /[#*]/.test(show(text)) ? "; for a group of subjects use SubjectSet or Everyone" : "";
  throw new InvalidReference(`expected type:id, without blanks or any of #$* in the id, got ${show(text)}${hint}`);
}

export function subject(value: unknown): { type: string; id: string; relation?: string } {
  if (value instanceof Everyone) return { type: name(value.type), id: "*" };
  if (value instanceof SubjectSet) return { ...entity(value.entity), relation: name(value.relation) };
  return entity(value);
}

export type Question = ReturnType<typeof question>;

export function question([who, permission, what, ...more]: readonly unknown[]) {
  if (more.length > 0) throw new TypeError(`a check has three parts, got a fourth: ${show(more[0])}`);
  return { subject: subject(who), permission: wellFormed(permission, "permission"), entity: entity(what) };
}

export function facts(items: unknown, schema: Schema | undefined) {
  const all = listed(items);
  const isAttribute = (item: unknown) => isPlainObject(item) && ("name" in item || "value" in item);
  const relationships = all.filter((item) => !isAttribute(item)).map(relationship);
  const attributes = all.filter(isAttribute).map((item) => attribute(item, schema));
  for (const { tuple } of relationships) refuseMissing(tuple);
  for (const each of attributes) refuseMissing(each);
  return { relationships, attributes };
}

/** Returns the fields of an `ApplyRequest`. */
export function change(value: unknown, schema: Schema | undefined) {
  const parts = withKeys(value, ["mustExist", "mustNotExist", "delete", "write"]);
  const part = (key: string) => (key in parts ? listed(parts[key]) : []);
  const required = part("mustExist").map((each) => ({ must_exist: dataFilters(each)[0] }));
  const forbidden = part("mustNotExist").flatMap(dataFilters);
  return {
    preconditions: [...required, ...forbidden.map((each) => ({ must_not_exist: each }))],
    deletes: part("delete").flatMap(dataFilters),
    ...facts(part("write"), schema),
  };
}

/** Returns the fields of a `CascadeRequest` that say what to remove. */
export function cascade({ entities, belongsTo }: { entities: unknown; belongsTo: unknown }) {
  return { entities: listed(entities).map(entity), belongs_to: listed(belongsTo).map(relationReference) };
}

export function tupleFilter(match: unknown) {
  const parts = withKeys(match, ["entity", "relation", "subject"]);
  return {
    entity: "entity" in parts ? side(parts.entity, entity) : {},
    relation: "relation" in parts ? name(parts.relation) : "",
    subject: "subject" in parts ? side(parts.subject, subject) : {},
  };
}

/** Returns the fields that select relationships in a read or a count. */
export function readFilter(filter: unknown) {
  const parts = withKeys(filter, ["entity", "relation", "subject", "idPrefix", "relations"]);
  const { idPrefix, relations, ...match } = parts;
  if ("relations" in parts && "relation" in parts) throw new TypeError("expected relation or relations, got both");
  if (idPrefix === "") throw new TypeError("idPrefix must not be empty; omit it to select all ids");
  return {
    filter: tupleFilter(match),
    entity_id_prefix: "idPrefix" in parts ? wellFormed(idPrefix, "idPrefix") : undefined,
    relations: "relations" in parts ? names(relations, "relations") : undefined,
  };
}

export function page({ size = 100, cursor }: { size?: unknown; cursor?: unknown }) {
  if (typeof size !== "number" || size < 1 || size !== size >>> 0) {
    throw new RangeError(`size must be a positive 32-bit integer, got ${show(size)}`);
  }
  return { page_size: size, continuous_token: wellFormed(cursor ?? "", "cursor") };
}

export function paths(value: unknown = "shortest"): string {
  if (value === "shortest" || value === "all") return `PATHS_${value.toUpperCase()}`;
  throw new TypeError(`paths must be "shortest" or "all", got ${show(value)}`);
}

/** Returns a staleness bound in seconds, rounded down to a millisecond. */
export function staleness(ms: unknown): string {
  if (typeof ms === "number" && Number.isFinite(ms) && ms >= 0) {
    return String(Math.min(Math.floor(ms) / 1000, MAX_STALENESS_S));
  }
  throw new RangeError(`maxStalenessMs must be a finite number of at least 0, got ${show(ms)}`);
}

export function context(data: unknown, contextual: unknown, schema: Schema | undefined) {
  if (!isPlainObject(data)) throw new TypeError(`context must be a plain object, got ${show(data)}`);
  const { relationships, attributes } = facts(contextual, schema);
  if (relationships.some((each) => each.starts_at || each.ends_at)) {
    throw new TypeError("a contextual relationship cannot have a start or an end");
  }
  return { tuples: relationships.map((each) => each.tuple), attributes, data: json(data, "context", 0) };
}

/** Returns each `DataFilter` of a selection, the one for relationships first. */
function dataFilters(selection: unknown): object[] {
  if (!isPlainObject(selection) || !("match" in selection)) return [exactFilter(relationship(selection).tuple)];
  const match = withKeys(withKeys(selection, ["match"]).match, ["entity", "relation", "subject", "attribute"]);
  const isEntityAlone = !("relation" in match || "subject" in match);
  if ("attribute" in match) {
    if (!isEntityAlone) throw new InvalidReference(`attribute ${show(match.attribute)} has no relation or subject`);
    return [{ attribute_filter: { entity: side(match.entity, entity), attributes: [name(match.attribute)] } }];
  }
  const filter = tupleFilter(match);
  return [{ tuple_filter: filter }, ...(isEntityAlone ? [{ attribute_filter: { entity: filter.entity } }] : [])];
}

/** The node refuses the id `[object Object]` in a tuple, but not in a filter, where it matches nothing. */
function exactFilter(tuple: ReturnType<typeof relationship>["tuple"]): object {
  if (tuple.entity.id !== OBJECT_ID && tuple.subject.id !== OBJECT_ID) return { tuple };
  return { tuple_filter: { ...tuple, entity: withIds(tuple.entity), subject: withIds(tuple.subject) } };
}

function relationReference(text: unknown): { type: string; relation: string } {
  const [, type, relation] = (typeof text === "string" && /^([A-Za-z_]\w*)#([A-Za-z_]\w*)$/.exec(text)) || [];
  if (type && relation) return { type, relation };
  throw new InvalidReference(`expected type#relation, such as project#organization, got ${show(text)}`);
}

function side(part: unknown, parse: typeof subject): object {
  return typeof part === "string" && !part.includes(":") ? { type: name(part) } : withIds(parse(part));
}

function withIds({ id, ...rest }: { id: string }): object {
  return { ...rest, ids: [id] };
}

function relationship(item: unknown) {
  const parts =
    typeof item === "string"
      ? /^(?<entity>[^#]+)#(?<relation>[^@]+)@(?<subject>.+)$/s.exec(item)?.groups
      : withKeys(item, ["entity", "relation", "subject", "startsAt", "endsAt"]);
  if (!parts) throw new InvalidReference(`expected type:id#relation@type:id, got ${show(item)}`);
  return {
    tuple: { entity: entity(parts.entity), relation: name(parts.relation), subject: subject(parts.subject) },
    starts_at: parts.startsAt === undefined ? undefined : timestamp(parts.startsAt, "startsAt"),
    ends_at: parts.endsAt === undefined ? undefined : timestamp(parts.endsAt, "endsAt"),
  };
}

export function timestamp(time: unknown, path: string): string {
  if (time instanceof Date && time.getUTCFullYear() >= 1 && time.getUTCFullYear() <= 9999) return time.toISOString();
  throw new TypeError(`${path} must be a Date in the years 1 to 9999, got ${show(time)}`);
}

function attribute(item: unknown, schema: Schema | undefined) {
  const parts = withKeys(item, ["entity", "name", "value", "kind"]);
  const fields = { entity: entity(parts.entity), attribute: name(parts.name) };
  const kind = parts.kind ?? own(own(schema, fields.entity.type)?.attributes, fields.attribute);
  return { ...fields, value: attributeValue(parts.value, kind, `attribute ${fields.attribute}`) };
}

function attributeValue(value: unknown, kind: unknown, path: string) {
  const [items, isList] = [listed(value), Array.isArray(value)];
  if (kind === undefined && items.length === 0) {
    throw new TypeError(`${path}: an empty list needs a kind such as "string[]", or a client with a schema`);
  }
  const candidates = SCALARS.filter((each) => kind === undefined || kind === each.kind + (isList ? "[]" : ""));
  const scalar = candidates.find((each) => items.every(each.fits));
  if (!scalar) {
    const shown = isList ? `[${items.map(show).join(", ")}]` : show(value);
    throw new TypeError(`${path}: expected ${kind ?? "booleans, strings or finite numbers"}, got ${shown}`);
  }
  for (const item of items) {
    if (scalar.kind === "string") wellFormed(item, path);
    if (scalar.kind === "integer" && item !== (Number(item) | 0)) {
      throw new RangeError(`${path}: ${item} is out of range for a 32-bit integer`);
    }
  }
  return {
    "@type": `type.googleapis.com/base.v1.${scalar.message}${isList ? "Array" : ""}Value`,
    data: isList ? items : value,
  };
}

/** Ignores inherited properties: `constructor` is a valid name in a schema. */
function own<T>(record: Readonly<Record<string, T>> | undefined, key: string): T | undefined {
  return record && Object.hasOwn(record, key) ? record[key] : undefined;
}

function json(value: unknown, path: string, depth: number): unknown {
  if (depth > MAX_NESTING) throw new TypeError(`${show(path)} is circular or nested too deeply`);
  if (typeof value === "bigint" || Number.isInteger(value)) {
    if (Number.isSafeInteger(Number(value))) return Number(value);
    throw new RangeError(`${path}: ${value} may be rounded, as numbers are sent as doubles; send it as a string`);
  }
  if (value === null || typeof value === "boolean" || Number.isFinite(value)) return value;
  if (typeof value === "string") return wellFormed(value, path);
  if (value instanceof Date) return timestamp(value, path);
  if (Array.isArray(value) || value instanceof Set) {
    return [...value].map((item, index) => json(item, `${path}[${index}]`, depth + 1));
  }
  if (!isPlainObject(value))
    throw new TypeError(`${path}: ${show(value)} cannot be sent; use JSON values, Date or Set`);
  return Object.fromEntries(
    Object.entries(value).map(([key, item]) => [
      wellFormed(key, `a key of ${path}`),
      json(item, `${path}.${key}`, depth + 1),
    ]),
  );
}
