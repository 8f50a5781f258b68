// Reads a tenant's schema, finds definitions in its text, and suggests names and ids.
import { call, tenantPath } from "./api";
import { pause, useLoad } from "./loading";
import type { EntityDefinition, Paged, SchemaVersion } from "./messages";
import { type Scope, versionAt } from "./past";

export type Entities = Map<string, EntityDefinition>;
export type Suggest = (text: string, signal: AbortSignal) => Promise<string[]>;

const MAX_SUGGESTIONS = 8;
const TYPING_PAUSE_MS = 120;

export async function readEntities(tenant: string, version: string, signal: AbortSignal): Promise<Entities> {
  type Response = { schema: { entity_definitions: Record<string, EntityDefinition> } };
  const body = { metadata: { schema_version: version } };
  const { schema } = await call<Response>(tenantPath(tenant, "schemas/read"), body, signal);
  return new Map(Object.entries(schema.entity_definitions).sort(([a], [b]) => a.localeCompare(b)));
}

/** The id of the tenant's latest schema version; empty if it has none. */
export async function latestVersion(tenant: string, signal: AbortSignal): Promise<string> {
  return (await call<{ schema_version: string }>(tenantPath(tenant, "backup/read-tenant"), {}, signal)).schema_version;
}

/** A page of versions, newest first, with their texts as people should read them. */
export function listVersions(tenant: string, token: string, signal: AbortSignal, version = "") {
  const body = { continuous_token: token, version, readable: true };
  return call<Paged & { versions: SchemaVersion[] }>(tenantPath(tenant, "backup/list-schemas"), body, signal);
}

/** A version with the text that the lines of explanations refer to; null if the tenant does not have it. */
export async function findVersion(tenant: string, version: string, signal: AbortSignal) {
  const { versions } = await listVersions(tenant, "", signal, version);
  return versions.find((each) => each.version === version) ?? null;
}

/** The line, from 1, of each `type#member` and of each `#rule`. */
export function definitionLines(text: string): Map<string, number> {
  const lines = new Map<string, number>();
  const skipped = /\/\/[^\n]*|\/\*.*?(?:\*\/|$)|""".*?"""|'''.*?'''|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'/gs;
  const code = text.replace(skipped, (found) => found.replace(/[^\n]/g, " "));
  const tokens = /(?<![.\w])(entity|rule|relation|permission|action|attribute)\s+(\w+)/g;
  let [type, line, offset] = ["", 1, 0];
  for (const { 1: keyword, 2: name = "", index } of code.matchAll(tokens)) {
    line += text.slice(offset, index).split("\n").length - 1;
    offset = index;
    if (keyword === "entity") type = name;
    else if (keyword) lines.set(`${keyword === "rule" ? "" : type}#${name}`, line);
  }
  return lines;
}

async function entitiesAt(scope: Scope, signal: AbortSignal): Promise<Entities> {
  if (!scope.asOf) return readEntities(scope.tenant, "", signal);
  await pause(TYPING_PAUSE_MS, signal);
  const version = await versionAt(scope, signal);
  // An empty version would select the latest.
  return version ? readEntities(scope.tenant, version, signal) : new Map();
}

/**
 * Suggestions for the fields of a form. A key that may not read the schema gets none. For a past moment they are the
 * names in its schema, and no ids, since only today's can be listed.
 */
export function useSuggestions(tenant: string, asOf = "") {
  const entities: Entities =
    useLoad([tenant, asOf], (signal) => entitiesAt({ tenant, asOf }, signal)).value ?? new Map();
  const starting = (names: string[], text: string) => names.filter((name) => name.startsWith(text));
  const types: Suggest = async (text) => starting([...entities.keys()], text);
  const members =
    (type: string): Suggest =>
    async (text) => {
      const known = entities.get(type);
      const definitions = known ? [known] : [...entities.values()];
      const names = definitions.flatMap((each) =>
        [each.permissions, each.relations].flatMap((of) => Object.keys(of).sort()),
      );
      return starting([...new Set(names)], text);
    };
  const refs: Suggest = async (text, signal) => {
    const [, type, prefix] = /^([^:]+):([^#]*)$/.exec(text) ?? [];
    if (!type) return (await types(text, signal)).map((name) => `${name}:`);
    if (asOf || !entities.has(type)) return [];
    await pause(TYPING_PAUSE_MS, signal);
    const body = { type, prefix, page_size: MAX_SUGGESTIONS };
    const { ids } = await call<{ ids: string[] }>(tenantPath(tenant, "ids/list"), body, signal);
    return ids.map((id) => `${type}:${id}`);
  };
  return { entities, types, members, refs, version: entities.size };
}
