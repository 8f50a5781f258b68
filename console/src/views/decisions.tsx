// The view "Decisions": follows the decision log.
import { useMemo, useState } from "preact/hooks";
import { call, collect, stream, tenantPath } from "../api";
import { csvName, durationText, numberText, typeOf } from "../format";
import { useLive } from "../live";
import { useLoad, usePages } from "../loading";
import { ALLOWED, type ClusterState, DENIED, type Decision } from "../messages";
import { type CsvFile, Download, type Progress } from "../parts/download";
import { Choice, Field, Form, requireOption } from "../parts/fields";
import { FilterHints } from "../parts/filters";
import { LiveSwitch, NotLive } from "../parts/freshness";
import { Card, Id, Muted, Pager, Table, Time, Verdict } from "../parts/layout";
import { isOngoing, PeriodFields, periodName, periodOf } from "../parts/period";
import { Await, Notice } from "../parts/states";
import { go, href, type Params, type Route } from "../route";
import { type Entities, useSuggestions } from "../schema";

type Logged = { decision: Decision | null };

const PAGE_SIZE = 50;
const REFRESH_MS = 2000;
const CLOCK_SKEW_MS = 600_000;
const MAX_NODES_NAMED = 10;
const RESULTS: [string, string][] = [
  ["", "Any"],
  ["allowed", "Allowed"],
  ["denied", "Denied"],
  ["failed", "Failed"],
];

export function Decisions(route: Route) {
  const { tenant, params } = route;
  const { refs, members, entities, version } = useSuggestions(tenant);
  return (
    <>
      <Form params={params} action="Filter" onSubmit={(values) => go("decisions", tenant, values)}>
        {(bind, values) => (
          <>
            <Field
              label="Subject"
              placeholder="type or type:id"
              suggest={refs}
              version={version}
              {...bind("subject")}
            />
            <Field
              label="Permission"
              suggest={members(typeOf(values.entity))}
              version={version}
              {...bind("permission")}
            />
            <Field label="Entity" placeholder="type or type:id" suggest={refs} version={version} {...bind("entity")} />
            <Choice label="Result" options={RESULTS} {...bind("result")} />
            <PeriodFields bind={bind} />
          </>
        )}
      </Form>
      <DecisionList key={JSON.stringify(route)} {...route} entities={entities} />
    </>
  );
}

function DecisionList({ tenant, params, entities }: Route & { entities: Entities }) {
  const pages = usePages();
  const [frozen, setFrozen] = useState<Decision[]>();
  const [isDownloading, setDownloading] = useState(false);
  const canFollow = pages.number === 1 && isOngoing(params);
  const isPaused = canFollow && frozen !== undefined;
  const refreshMs = canFollow && !isPaused ? REFRESH_MS : null;
  const recently = useMemo(() => new Date(Date.now() - CLOCK_SKEW_MS).toISOString(), [refreshMs]);
  // Polling bounds the work for each viewer; following would send every check of a busy node.
  const loaded = useLive<Decision[]>([pages.token, isPaused], refreshMs, async (signal, page) => {
    if (isPaused) return frozen;
    const filter = filterOf(params);
    if (!page) return readPage(tenant, filter, pages.token, signal);
    // The rows that are shown are read again too, since an erasure or the log's retention may have removed them.
    const shownSince = page.at(-1)?.time ?? recently;
    const isFull = page.length === PAGE_SIZE;
    const earliest = isFull || Date.parse(shownSince) < Date.parse(recently) ? shownSince : recently;
    const since = filter.since && Date.parse(filter.since) > Date.parse(earliest) ? filter.since : earliest;
    const fresh = await readPage(tenant, { ...filter, since }, "", signal);
    // Older rows take the places of removed ones.
    return isFull && fresh.length < PAGE_SIZE ? readPage(tenant, filter, "", signal) : fresh;
  });
  const nodes = useLoad("", nodesNote);
  const oldest = loaded.value?.length === PAGE_SIZE ? loaded.value.at(-1) : undefined;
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
  const subject = isOne(params.subject) ? ` for ${params.subject}` : "";
  const entity = isOne(params.entity) ? ` on ${params.entity}` : "";
  return (
    <Card title={`Decisions${subject}${entity}, the newest first`} actions={actions}>
      {isDownloading && (
        <Download
          collect={(signal, progress) => decisionsFile(tenant, params, signal, progress)}
          onEnd={() => setDownloading(false)}
        />
      )}
      <NotLive list={loaded} />
      <Await loaded={loaded}>
        {(decisions) => (
          <>
            {nodes.value && <Note look="banner warn" text={nodes.value} />}
            {Boolean(nodes.error) && <Note look="banner warn" text={NODES_UNKNOWN} />}
            {!decisions.length && (
              <FilterHints entities={entities} refs={[params.subject, params.entity]} member={params.permission} />
            )}
            <Sampling tenant={tenant} params={params} shown={decisions} />
            {decisions.length ? (
              <DecisionTable tenant={tenant} params={params} decisions={decisions} />
            ) : (
              <Notice
                title={`No ${pages.number > 1 ? "more " : ""}decisions${nodes.value === "" ? "" : " on this node"}`}
              >
                <p>
                  {canFollow && "Checks that match appear here as they are logged. "}
                  The settings under <code>decisions</code> say which checks are logged, and how many are kept.
                </p>
              </Notice>
            )}
          </>
        )}
      </Await>
      <Pager pages={pages} next={oldest && `${oldest.time} ${oldest.id}`} />
    </Card>
  );
}

/** True for a filter that names one subject or entity, not a type. */
const isOne = (filter = "") => /:./.test(filter);

/** Has no column for a subject or an entity that the title names. */
function DecisionTable({ tenant, params, decisions }: { tenant: string; params: Params; decisions: Decision[] }) {
  const code = (text: string) => (
    <code>
      <Id text={text} />
    </code>
  );
  const all: [name: string, cell: (decision: Decision) => preact.ComponentChildren][] = [
    ["Time", ({ time }) => <Time time={time} />],
    [
      "Result",
      ({ can, error }) => (
        <span title={error || undefined}>
          <Verdict can={can} />
        </span>
      ),
    ],
    ["Subject", ({ subject }) => code(subject)],
    ["Permission", ({ permission }) => <code class="nowrap">{permission}</code>],
    ["Entity", ({ entity }) => code(entity)],
    ["Caller", ({ caller }) => (caller?.key_id ? <Id text={caller.key_id} /> : <Muted>anonymous</Muted>)],
    [
      "Took",
      ({ cached, slow, cost }) => (
        <span class="muted nowrap">
          {cached && !slow ? "cached" : durationText(Number(cost?.duration_us ?? 0) / 1e6)}
        </span>
      ),
    ],
    [
      "See",
      (decision) => (
        <a class="nowrap" href={whyLink(tenant, decision)}>
          Why?
        </a>
      ),
    ],
  ];
  const named = [isOne(params.subject) && "Subject", isOne(params.entity) && "Entity"];
  const columns = all.filter(([name]) => !named.includes(name));
  return (
    <Table
      columns={columns.map(([name]) => name)}
      rows={decisions.map((each) => [each.id, ...columns.map(([, cell]) => cell(each))])}
    />
  );
}

/** Text between backticks is shown as code. */
const Note = ({ text, look }: { text: string; look: string }) => (
  <p class={look} role="note">
    {text.split("`").map((part, index) => (index % 2 ? <code>{part}</code> : part))}
  </p>
);

const NODES_UNKNOWN = "The state of the cluster could not be read, so other nodes may have logged more checks.";

/** Says which nodes keep their checks in files of their own. Empty if this node can read the whole log. */
async function nodesNote(signal: AbortSignal): Promise<string> {
  const { distributed, decision_sink: sink, nodes } = await call<ClusterState>("cluster/describe", {}, signal);
  if (!distributed || sink !== "file") return "";
  const [own, ...others] = nodes.map((node) => `\`${node.address}\``);
  const more = others.length > MAX_NODES_NAMED ? ` and ${others.length - MAX_NODES_NAMED} more` : "";
  const names = others.length ? ` (${others.slice(0, MAX_NODES_NAMED).join(", ")}${more})` : "";
  return (
    `This list holds only the checks that were sent to this node, ${own}. Other nodes${names} log to their own files. ` +
    "To search all checks at any node, set `decisions.sink: postgres`."
  );
}

/** Says that only a sample is logged. The rate is that of a record, so without an allowed one it looks for another. */
function Sampling({ tenant, params, shown }: { tenant: string; params: Params; shown: Decision[] }) {
  const { result, permission } = params;
  const lacksAllowed = (!result || result === "allowed") && !shown.some((each) => each.can === ALLOWED);
  const others = useLoad(lacksAllowed, async (signal) =>
    lacksAllowed ? newestDecisions(tenant, { can: ALLOWED, permission, limit: 1 }, signal) : undefined,
  ).value;
  const sentences =
    others?.length === 0
      ? ["Allowed checks may be missing: by default only 1 in 100 is logged (`decisions.sample_allowed`)."]
      : [];
  if (shown.some((each) => each.slow && !each.sampling_rate)) {
    sentences.push(
      "Quick checks may be missing: some of these were logged only for being slow (`decisions.keep_slow`).",
    );
  }
  const sampled = [...shown, ...(others ?? [])].filter(({ sampling_rate: rate }) => rate > 0 && rate < 1);
  for (const word of ["allowed", "denied"]) {
    const found = sampled.filter((each) => (each.can === ALLOWED) === (word === "allowed"));
    const rates = new Set(found.map((each) => numberText(1 / each.sampling_rate, 2)));
    if (!rates.size) continue;
    const share = `1 in ${[...rates].join(" or ")}`;
    sentences.push(`Some ${word} checks may be missing: only ${share} is logged (\`decisions.sample_${word}\`).`);
  }
  return sentences.length ? <Note text={sentences.join(" ")} look={shown.length ? "muted" : "banner"} /> : null;
}

function filterOf(params: Params) {
  const { subject, entity, permission, result } = params;
  requireOption("result", RESULTS, result);
  return {
    subject: subject?.replace(/^([^:]+):$/, "$1"),
    entity: entity?.replace(/^([^:]+):$/, "$1"),
    permission,
    can: { allowed: ALLOWED, denied: DENIED }[result ?? ""],
    failed: result === "failed",
    ...periodOf(params),
  };
}

/** The newest page, or the one before a record that is given as its time and id. */
async function readPage(tenant: string, filter: object, before: string, signal: AbortSignal): Promise<Decision[]> {
  const [until, lastId] = before ? before.split(" ") : [];
  // `until` is inclusive, and the up to 100 records of a bulk check may share a time.
  const found = await newestDecisions(
    tenant,
    { ...filter, ...(before && { until }), limit: PAGE_SIZE + (before ? 100 : 0) },
    signal,
  );
  const start = found.findIndex((each) => each.id === lastId) + 1;
  return found.slice(start, start + PAGE_SIZE);
}

export async function newestDecisions(tenant: string, query: object, signal: AbortSignal): Promise<Decision[]> {
  const found = await collect<Logged>(tenantPath(tenant, "decisions"), query, signal);
  return found.flatMap((each) => each.decision ?? []).reverse();
}

export function whyLink(tenant: string, { id, time, subject, permission, entity, context }: Decision): string {
  const data = context?.data && Object.keys(context.data).length ? JSON.stringify(context.data) : "";
  return href("why", tenant, { subject, permission, entity, data, decision: id, as_of: time });
}

const CSV_COLUMNS: [name: string, cell: (decision: Decision) => string | undefined][] = [
  ["time", (each) => each.time],
  ["result", ({ can }) => ({ [ALLOWED]: "allowed", [DENIED]: "denied" })[can] ?? "failed"],
  ["subject", (each) => each.subject],
  ["permission", (each) => each.permission],
  ["entity", (each) => each.entity],
  ["decided_by", (each) => each.evidence.join("\n")],
  ["error", (each) => each.error],
  ["context", ({ context }) => (context ? JSON.stringify(context) : "")],
  ["masked", (each) => String(each.masked)],
  ["caller", (each) => each.caller?.key_id],
  ["address", (each) => each.caller?.address],
  ["node", (each) => each.node],
  ["sampling_rate", (each) => String(each.sampling_rate)],
  ["schema_version", (each) => each.schema_version],
  ["request_id", (each) => each.request_id],
  ["id", (each) => each.id],
];

/** The newest first. If other nodes may have more, the name says so, and the first row in a last column `note`. */
async function decisionsFile(
  tenant: string,
  params: Params,
  signal: AbortSignal,
  progress: Progress,
): Promise<CsvFile> {
  const header = CSV_COLUMNS.map(([name]) => name);
  const rows: string[][] = [];
  for await (const found of stream<Logged>(tenantPath(tenant, "decisions"), filterOf(params), signal)) {
    for (const { decision } of found) if (decision) rows.push(CSV_COLUMNS.map(([, cell]) => cell(decision) ?? ""));
    progress(rows.length);
  }
  rows.reverse();
  const note = (await nodesNote(signal).catch(() => NODES_UNKNOWN)).replaceAll("`", "");
  if (note) {
    if (!rows.length) rows.push(header.map(() => ""));
    header.push("note");
    for (const row of rows) row.push(row === rows[0] ? note : "");
  }
  const { entity = "", subject = "" } = params;
  const name = csvName("decisions", note && "of one node", tenant, entity, subject, periodName(params));
  return { name, rows: [header, ...rows] };
}
