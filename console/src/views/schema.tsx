// The view "Schema": the versions of a schema as text, as a graph and as differences, and a draft.
import { useState } from "preact/hooks";
import { timeText } from "../format";
import { useLive } from "../live";
import { useLoad } from "../loading";
import type { SchemaVersion } from "../messages";
import { Editor } from "../parts/editor";
import { Choice } from "../parts/fields";
import { NotLive } from "../parts/freshness";
import { Graph, type GraphEdge, type GraphNode } from "../parts/graph";
import { Card, Muted, Tabs } from "../parts/layout";
import { Await, Notice } from "../parts/states";
import { go, href, type Route } from "../route";
import { definitionLines, type Entities, findVersion, latestVersion, listVersions, readEntities } from "../schema";
import { Draft } from "./draft";

const TABS = ["Text", "Graph", "Changes", "Draft"];
const REFRESH_MS = 3000;
const MAX_TYPES_DRAWN = 60;
const MAX_MEMBERS_DRAWN = 12;

interface Versions {
  versions: SchemaVersion[];
  hasMore: boolean;
}

export function Schema({ tenant, params }: Route) {
  const [pageCount, setPageCount] = useState(1);
  const loaded = useLive<Versions>([tenant, pageCount], REFRESH_MS, async (signal, known) => {
    if (known && (known.versions[0]?.version ?? "") === (await latestVersion(tenant, signal))) return known;
    const versions: SchemaVersion[] = [];
    let [token, page] = ["", 0];
    do {
      const listed = await listVersions(tenant, token, signal);
      versions.push(...listed.versions);
      token = listed.continuous_token;
    } while (token && ++page < pageCount);
    return { versions, hasMore: Boolean(token) };
  });
  const isUnlisted = params.version && loaded.value?.versions.every((each) => each.version !== params.version);
  const older = useLoad([tenant, isUnlisted && params.version], async (signal) =>
    isUnlisted ? findVersion(tenant, params.version ?? "", signal) : null,
  );
  const tab = TABS.find((name) => name.toLowerCase() === params.tab) ?? "Text";
  const link = (name: string) => href("schema", tenant, { ...params, tab: name.toLowerCase() });
  return (
    <Await loaded={loaded}>
      {({ versions, hasMore }) => {
        const [latest] = versions;
        if (!latest) {
          return (
            <Notice title="This tenant has no schema">
              <p>
                Design and test one in the <a href={href("playground", tenant)}>playground</a>, then store it with{" "}
                <code>ringward schema write FILE</code>.
              </p>
            </Notice>
          );
        }
        const listed = params.version ? versions.find((each) => each.version === params.version) : latest;
        const shown = listed ?? older.value;
        const base =
          versions.find((each) => each.version === params.base) ?? (listed && versions[versions.indexOf(listed) + 1]);
        const options = [...versions, ...(older.value ? [older.value] : [])].map((each): [string, string] => [
          each.version,
          `${timeText(each.created_at)} · ${each === latest && !loaded.problem ? "latest" : each.version}`,
        ]);
        const choose = (name: string) => (value: string) =>
          go("schema", tenant, { ...params, base: "", [name]: value });
        return (
          <>
            <NotLive list={loaded} noun="versions" />
            <div class="toolbar">
              <Tabs label="Form" tabs={TABS.map((name) => [name, link(name), name === tab])} />
              {tab === "Changes" && base && (
                <Choice label="Compared with" value={base.version} options={options} onChange={choose("base")} />
              )}
              {tab !== "Draft" && (
                <Choice label="Version" value={shown?.version ?? ""} options={options} onChange={choose("version")} />
              )}
              {tab !== "Draft" && hasMore && (
                <button type="button" onClick={() => setPageCount(pageCount + 1)}>
                  Load older versions
                </button>
              )}
            </div>
            {tab === "Draft" ? (
              <Draft tenant={tenant} latest={latest} />
            ) : shown ? (
              <Card title={`Version ${shown.version}`}>
                {tab === "Text" && <Editor key={shown.version} label="Schema" text={shown.schema} />}
                {tab === "Graph" && <SchemaGraph tenant={tenant} shown={shown} />}
                {tab === "Changes" && <Differences shown={shown} base={base} />}
              </Card>
            ) : (
              <Await loaded={older}>{() => <Notice title={`This tenant has no version ${params.version}`} />}</Await>
            )}
          </>
        );
      }}
    </Await>
  );
}

function Differences({ shown, base }: { shown: SchemaVersion; base?: SchemaVersion }) {
  if (!base) return <Notice title="There is no earlier version in the list to compare with" />;
  if (base.schema === shown.schema) return <Notice title="The two versions have the same text" />;
  return (
    <Editor key={`${base.version} ${shown.version}`} label="Differences" text={shown.schema} original={base.schema} />
  );
}

function SchemaGraph({ tenant, shown: { version, schema } }: { tenant: string; shown: SchemaVersion }) {
  const loaded = useLoad([tenant, version], async (signal) =>
    graphOf(await readEntities(tenant, version, signal), definitionLines(schema)),
  );
  return (
    <Await loaded={loaded}>
      {({ total, ...graph }) => (
        <>
          <Graph label="Entity types and their relations" {...graph} />
          <Muted>
            An arrow leads from a type of subjects to the type that has the relation. Boxes list permissions, and with ↻
            the relations within a type.
            {total > MAX_TYPES_DRAWN && ` Only the first ${MAX_TYPES_DRAWN} of ${total} types are drawn.`}
          </Muted>
        </>
      )}
    </Await>
  );
}

/** declared: the members in the schema's text. During a rename, `entities` also has the former name. */
function graphOf(entities: Entities, declared: Map<string, number>) {
  const drawn = new Map([...entities].slice(0, MAX_TYPES_DRAWN));
  const nodes: GraphNode[] = [];
  const edges: GraphEdge[] = [];
  for (const [type, { relations, permissions }] of drawn) {
    const bySource = new Map<string, Set<string>>();
    for (const [name, { relation_references: targets }] of Object.entries(relations)) {
      if (!declared.has(`${type}#${name}`)) continue;
      for (const target of targets) {
        const source = target.type.replace(":*", "");
        bySource.set(source, (bySource.get(source) ?? new Set()).add(name));
      }
    }
    for (const [source, names] of [...bySource].sort(([a], [b]) => a.localeCompare(b))) {
      const label = [...names].sort().join(", ");
      if (drawn.has(source)) edges.push({ from: `${source}:`, to: `${type}:`, label, kind: "plain" });
    }
    const names = Object.keys(permissions).sort();
    const rest = names.length > MAX_MEMBERS_DRAWN ? [`and ${names.length - MAX_MEMBERS_DRAWN} more`] : [];
    const lines = [...names.slice(0, MAX_MEMBERS_DRAWN), ...rest];
    nodes.push({ id: `${type}:`, caption: "entity", title: type, lines, isMarked: names.length > 0 });
  }
  return { nodes, edges, total: entities.size };
}
