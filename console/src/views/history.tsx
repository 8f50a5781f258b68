// The view "History": the changes of a tenant, with their authors.
import { useState } from "preact/hooks";
import { call, tenantPath } from "../api";
import { csvName, entityText, factText, refText } from "../format";
import { useLive } from "../live";
import { usePages } from "../loading";
import { type Fact, type HistoryEntry, type Paged, RENAME, SCHEDULE } from "../messages";
import { type CsvFile, Download, type Progress } from "../parts/download";
import { Choice, Field, Form, requireOption } from "../parts/fields";
import { FilterHints } from "../parts/filters";
import { LiveSwitch, NotLive } from "../parts/freshness";
import { BUILT_IN_CALLERS, By, Card, FactCode, Id, Pager, Table, Time } from "../parts/layout";
import { isOngoing, PeriodFields, periodName, periodOf } from "../parts/period";
import { Await, Notice } from "../parts/states";
import { go, href, type Params, type Route } from "../route";
import { type Entities, useSuggestions } from "../schema";
import { UndoDialog, undoCommand } from "./undo";

type HistoryPage = Paged & { entries: HistoryEntry[] };

const PAGE_SIZE = 50;
const CSV_PAGE_SIZE = 1000;
const REFRESH_MS = 3000;
const KINDS: [string, string][] = [
  ["", "Any"],
  ["relationship", "Relationship"],
  ["attribute", "Attribute"],
  ["schema", "Schema"],
  ["bundle", "Bundle"],
  ["tenant", "Tenant"],
  ["erasure", "Erasure"],
];
const OPERATIONS: [string, string][] = [
  ["", "Any"],
  ["write", "Written"],
  ["delete", "Deleted"],
];

export function History(route: Route) {
  const { tenant, params } = route;
  const { refs, entities, version } = useSuggestions(tenant);
  return (
    <>
      <Form params={params} action="Filter" onSubmit={(values) => go("history", tenant, values)}>
        {(bind) => (
          <>
            <Field label="Involving" placeholder="type:id" suggest={refs} version={version} {...bind("involving")} />
            <Field label="Relation or attribute" {...bind("relation")} />
            <Field label="Caller" placeholder="name of a key" {...bind("caller")} />
            <Choice label="Kind" options={KINDS} {...bind("kind")} />
            <Choice label="Change" options={OPERATIONS} {...bind("operation")} />
            <PeriodFields bind={bind} />
          </>
        )}
      </Form>
      <ChangeList key={JSON.stringify(route)} {...route} entities={entities} />
    </>
  );
}

function ChangeList({ tenant, params, entities }: Route & { entities: Entities }) {
  const pages = usePages();
  const [frozen, setFrozen] = useState<HistoryPage>();
  const [isDownloading, setDownloading] = useState(false);
  const [undoing, setUndoing] = useState<HistoryEntry>();
  const canFollow = pages.number === 1 && isOngoing(params);
  const isPaused = canFollow && frozen !== undefined;
  const refreshMs = canFollow && !isPaused ? REFRESH_MS : null;
  const loaded = useLive<HistoryPage>([pages.token, isPaused], refreshMs, async (signal) =>
    isPaused ? frozen : readPage(tenant, params, pages.token, PAGE_SIZE, signal),
  );
  const actions = loaded.value && (
    <>
      {canFollow && (
        <LiveSwitch
          list={loaded}
          isPaused={isPaused}
          onChange={(pauses) => setFrozen(pauses ? loaded.value : undefined)}
        />
      )}
      <button type="button" disabled={isDownloading} onClick={() => setDownloading(true)}>
        Download CSV
      </button>
    </>
  );
  const { involving } = params;
  return (
    <Card title={`Changes${involving ? ` involving ${involving}` : ""}, the newest first`} actions={actions}>
      {isDownloading && (
        <Download
          collect={(signal, progress) => historyFile(tenant, params, signal, progress)}
          onEnd={() => setDownloading(false)}
        />
      )}
      {undoing && <UndoDialog tenant={tenant} entry={undoing} onClose={() => setUndoing(undefined)} />}
      <NotLive list={loaded} />
      {loaded.value?.entries.length === 0 && (
        <FilterHints entities={entities} refs={[involving]} member={params.relation} />
      )}
      <Await loaded={loaded}>
        {({ entries, continuous_token: next }) =>
          entries.length ? (
            <Table
              columns={["Time", "Change", "Item", "By", "See", "Undo"]}
              rows={entries.map((entry) => [
                entry.id,
                <Time time={entry.time} />,
                <Change entry={entry} />,
                <Item entry={entry} named={involving} />,
                <div class="author">
                  <By author={entry.author} />
                </div>,
                link(tenant, entry, entities),
                undoCommand(tenant, entry) && (
                  <button type="button" class="compact" aria-haspopup="dialog" onClick={() => setUndoing(entry)}>
                    Show command
                  </button>
                ),
              ])}
            />
          ) : (
            <Notice title={next ? "No match in this part of the history" : "No changes"}>
              <p>
                {next && "The next page searches further back. "}
                {!next && canFollow && "Changes that match appear here as they are made. "}
                The setting <code>database.history.retention</code> says how long changes are kept.
              </p>
            </Notice>
          )
        }
      </Await>
      <Pager pages={pages} next={loaded.value?.continuous_token} />
    </Card>
  );
}

async function readPage(tenant: string, params: Params, token: string, size: number, signal: AbortSignal) {
  const { involving, relation, caller, kind, operation } = params;
  requireOption("kind", KINDS, kind);
  requireOption("change", OPERATIONS, operation);
  const body = {
    ...{ involving, relation },
    // The filter takes the words that the column "By" shows. The node knows "anonymous" itself.
    caller: [...BUILT_IN_CALLERS].find(([, words]) => words === caller)?.[0] || caller,
    ...periodOf(params),
    kinds: kind ? [`HISTORY_KIND_${kind.toUpperCase()}`] : [],
    operation: operation ? `HISTORY_OPERATION_${operation.toUpperCase()}` : undefined,
    page_size: size,
    continuous_token: token,
  };
  return call<HistoryPage>(tenantPath(tenant, "history"), body, signal);
}

/** The last word of a value such as HISTORY_KIND_SCHEMA. One that the node does not know either arrives as a number. */
const wordOf = (value: string) =>
  String(value)
    .replace(/^HISTORY_[A-Z]+_/, "")
    .toLowerCase();

/** A rename's entries grant and revoke nothing: it copies each row to the other name, and later drops the former. */
function operationOf({ operation, author }: HistoryEntry): string {
  if (author?.caller !== RENAME) return wordOf(operation);
  return wordOf(operation) === "delete" ? "rename" : "copy";
}

/** The fact of an entry under its present names, if a rename has changed them. */
function renamedFact({ renamed_tuple: tuple, renamed_attribute: attribute }: HistoryEntry): Fact | undefined {
  return tuple || attribute ? { tuple, attribute } : undefined;
}

function Change({ entry }: { entry: HistoryEntry }) {
  const { kind, author } = entry;
  const operation = operationOf(entry);
  if (author?.caller === RENAME) return <span class="badge">{operation === "copy" ? "Copied" : "Renamed"}</span>;
  const isScheduled = author?.caller === SCHEDULE;
  if (wordOf(kind) === "erasure") return <span class="badge bad">Erased</span>;
  if (operation === "delete") return <span class="badge bad">{isScheduled ? "Ended" : "Deleted"}</span>;
  if (operation === "write") return <span class="badge good">{isScheduled ? "Started" : "Written"}</span>;
  return <span class="badge">{operation}</span>;
}

function Item({ entry, named }: { entry: HistoryEntry; named?: string }) {
  const { tuple, attribute, item, starts_at: start, ends_at: end } = entry;
  const kind = wordOf(entry.kind);
  if (kind === "erasure") return <>{`${/^[aeio]/i.test(item) ? "An" : "A"} ${item} was erased`}</>;
  if (!tuple && !attribute) {
    return (
      <>
        {KINDS.find(([name]) => name === kind)?.[1] ?? `Item of the kind ${kind}:`}{" "}
        <code>
          <Id text={item} />
        </code>
      </>
    );
  }
  const renamed = renamedFact(entry);
  return (
    <>
      <FactCode fact={entry} named={named} />
      {renamed && (
        <div class="muted small">
          now named <FactCode fact={renamed} named={named} />
        </div>
      )}
      {(start || end) && (
        <div class="muted small">
          {start && ["from ", <Time time={start} />, " "]}
          {end && ["until ", <Time time={end} />]}
        </div>
      )}
    </>
  );
}

/** A link to the complete question that is closest to an entry, if there is one. */
function link(tenant: string, entry: HistoryEntry, entities: Entities) {
  const { kind, item } = entry;
  const { tuple, attribute } = renamedFact(entry) ?? entry;
  const to = (text: string, view: string, params: Params) => (
    <a class="nowrap" href={href(view, tenant, params)}>
      {text}
    </a>
  );
  if (tuple) {
    const question = { entity: entityText(tuple.entity), permission: tuple.relation };
    if (tuple.subject.id === "*") return to("Access", "access", { ...question, type: tuple.subject.type });
    return to("Why?", "why", { ...question, subject: refText(tuple.subject) });
  }
  if (attribute) {
    const entity = entityText(attribute.entity);
    const permission = permissionReading(entities, attribute.entity.type, attribute.attribute);
    if (permission) return to("Access", "access", { entity, permission, type: likelySubjectType(entities) });
    return to("Values", "history", { involving: entity, relation: attribute.attribute });
  }
  return wordOf(kind) === "schema" ? to("Changes", "schema", { version: item, tab: "changes" }) : null;
}

/** The first permission of a type that reads an attribute, directly or as the argument of a rule. */
function permissionReading(entities: Entities, type: string, attribute: string): string | undefined {
  const reads = (part: unknown): boolean =>
    typeof part === "object" &&
    Object.entries(part ?? {}).some(([key, value]) =>
      key === "computed_attribute" ? value?.name === attribute : reads(value),
    );
  const permissions = entities.get(type)?.permissions ?? {};
  return Object.keys(permissions)
    .sort()
    .find((name) => reads(permissions[name]));
}

/** `user`, or else a type without relations of its own, as those of people and services usually are. */
function likelySubjectType(entities: Entities): string | undefined {
  const types = [...entities.keys()];
  if (entities.has("user")) return "user";
  return types.find((type) => !Object.keys(entities.get(type)?.relations ?? {}).length) ?? types[0];
}

const CSV_COLUMNS: [name: string, cell: (entry: HistoryEntry) => string | null | undefined][] = [
  ["time", (entry) => entry.time],
  ["operation", operationOf],
  ["kind", (entry) => wordOf(entry.kind)],
  ["item", (entry) => entry.item],
  ["entity", ({ tuple, attribute }) => (tuple ? entityText(tuple.entity) : attribute && entityText(attribute.entity))],
  ["relation", ({ tuple, attribute }) => tuple?.relation ?? attribute?.attribute],
  ["subject", ({ tuple }) => tuple && refText(tuple.subject)],
  ["starts_at", (entry) => entry.starts_at],
  ["ends_at", (entry) => entry.ends_at],
  ["caller", ({ author }) => author?.caller],
  ["bundle", ({ author }) => author?.bundle],
  ["reason", ({ author }) => author?.reason],
  ["request_id", ({ author }) => author?.request_id],
  ["id", (entry) => entry.id],
  ["undo", ({ author }) => (author?.undo ? "yes" : "")],
  ["now_named", (entry) => factText(renamedFact(entry) ?? {})],
];

async function historyFile(tenant: string, params: Params, signal: AbortSignal, progress: Progress): Promise<CsvFile> {
  const rows = [CSV_COLUMNS.map(([name]) => name)];
  let token = "";
  do {
    const page = await readPage(tenant, params, token, CSV_PAGE_SIZE, signal);
    rows.push(...page.entries.map((entry) => CSV_COLUMNS.map(([, cell]) => cell(entry) ?? "")));
    progress(rows.length - 1);
    token = page.continuous_token;
  } while (token);
  return { name: csvName("history", tenant, params.involving ?? "", periodName(params)), rows };
}
