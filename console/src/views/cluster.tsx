// The view "Cluster": whether the cluster is well, and where its work goes.
import { bytesText, countText, numberText } from "../format";
import { type Live, useLive } from "../live";
import type { ClusterFinding, ClusterNode, ClusterState } from "../messages";
import { Age } from "../parts/freshness";
import { Card, Table } from "../parts/layout";
import { Await } from "../parts/states";
import type { Route } from "../route";
import { Busiest } from "./busiest";
import { findingsAbout, HealthBadge, Silence, Summary, type Tone, toneOf } from "./findings";
import { Lease } from "./lease";
import {
  CHECKS,
  CPU,
  callsOf,
  FAILED_CHECKS,
  FAILED_OTHERS,
  FAILED_WRITES,
  FOR_PEERS,
  FORWARDED,
  HITS,
  INVALID,
  lastMinute,
  latest,
  MEDIAN,
  MEMORY,
  type Measure,
  memoryOf,
  RECEIVED,
  REFUSED,
  type Share,
  SLOWEST,
  STEPS,
  seriesOf,
  textOf,
  total,
} from "./rates";
import { describeCluster, outdated, REFRESH_MS } from "./reports";
import { NodeName, RingCard } from "./ring";
import { Tenants } from "./tenants";

const TRAFFIC = [RECEIVED, FORWARDED, FOR_PEERS];
const COLUMNS: [string, Measure][] = [
  ["Failed checks", FAILED_CHECKS],
  ["Failed writes", FAILED_WRITES],
  ["Failed others", FAILED_OTHERS],
  ["Refused", REFUSED],
  ["Received", RECEIVED],
  ["Forwarded", FORWARDED],
  ["For peers", FOR_PEERS],
  ["99th perc.", SLOWEST],
  ["Cache hits", HITS],
  ["CPU", CPU],
];

/** Without a current report, the view says so, shows each figure as unknown, and keeps asking. */
export function Cluster(route: Route) {
  const live = useLive<ClusterState>("", REFRESH_MS, (signal) => describeCluster("", signal));
  if (live.problem && !live.value) return <Silence live={live} />;
  return (
    <Await loaded={live}>
      {(report) => (
        <>
          {live.problem ? <Silence live={live} /> : <Summary cluster={report} live={live} />}
          <Overview report={live.problem ? outdated(report) : report} live={live} route={route} />
        </>
      )}
    </Await>
  );
}

function Overview({ report, live, route }: { report: ClusterState; live: Live<unknown>; route: Route }) {
  const nodes = report.nodes.toSorted((a, b) => a.zone.localeCompare(b.zone) || a.address.localeCompare(b.address));
  const cluster = { ...report, nodes };
  return (
    <>
      <p class="caption inline spread">
        <span class="muted small">
          Calls of all tenants. Figures show the last 10 seconds, and charts the last minute.
        </span>
        <Age of={live} />
      </p>
      <Figures nodes={nodes} findings={cluster.verdict?.findings ?? []} />
      <Card title="Nodes" actions={<Age of={live} />}>
        <Nodes cluster={cluster} />
      </Card>
      <Busiest cluster={cluster} live={live} />
      <Lease cluster={cluster} live={live} />
      <RingCard cluster={cluster} live={live} route={route} />
      <Tenants nodes={nodes} live={live} />
    </>
  );
}

/** The colour of a figure is that of the verdict's finding about it. */
const figureTone = (measure: Measure, findings: ClusterFinding[]) =>
  toneOf(findings.filter(({ kind }) => measure.findings?.includes(kind)));

function Figures({ nodes, findings }: { nodes: ClusterNode[]; findings: ClusterFinding[] }) {
  const [now, minute] = [latest(nodes), lastMinute(nodes)];
  const inMinute = (count: number) => `${numberText(count)} in the last minute`;
  const outOf = ({ part, whole }: Share) => `${numberText(total(minute, part))} of ${inMinute(total(minute, whole))}`;
  const hasBulks = total(now, (each) => each.checks) > total(now, callsOf);
  const figures: [name: string, measure: Measure, note: string][] = [
    ["Failed checks", FAILED_CHECKS, outOf(FAILED_CHECKS)],
    ["Failed writes", FAILED_WRITES, outOf(FAILED_WRITES)],
    ["Failed other calls", FAILED_OTHERS, outOf(FAILED_OTHERS)],
    ["Refused for overload or limits", REFUSED, outOf(REFUSED)],
    ["Callers' invalid requests", INVALID, outOf(INVALID)],
    [
      "Checks received",
      RECEIVED,
      hasBulks ? `${textOf(CHECKS, CHECKS.of(now))} with bulk items` : inMinute(total(minute, callsOf)),
    ],
    ["Checks forwarded", FORWARDED, inMinute(total(minute, (each) => each.forwarded))],
    ["Check latency, 99th percentile", SLOWEST, `median ${textOf(MEDIAN, MEDIAN.of(now))}`],
    ["CPU, busiest node", CPU, "of one core"],
    ["Memory, fullest node", MEMORY, "of its limit"],
  ];
  return (
    <dl class="figures">
      {figures.map(([name, measure, note]) => {
        const value = measure.of(now);
        const tone = figureTone(measure, findings);
        const unknown = nodes.filter((node) => measure.of(latest([node])) === undefined).length;
        return (
          <div key={name} class={`card ${tone}`}>
            <dt>{name}</dt>
            <dd class={value === undefined ? "value unknown" : "value"}>
              {Number.isNaN(value) ? "no calls" : textOf(measure, value)}
            </dd>
            <dd class="note muted small">
              {value !== undefined && note}
              {value !== undefined && unknown > 0 && <div>{countText(unknown, "node")} unknown</div>}
            </dd>
            <dd>
              <Chart measure={measure} nodes={nodes} scale={scaleOf([measure], [nodes])} />
            </dd>
          </div>
        );
      })}
    </dl>
  );
}

/** The charts of a column have one scale, and so have those of the three kinds of calls. */
function Nodes({ cluster }: { cluster: ClusterState }) {
  const { nodes, verdict } = cluster;
  const toneAt = (node: ClusterNode, measure: Measure) =>
    figureTone(measure, findingsAbout(node, verdict?.findings ?? []));
  const each = nodes.map((node) => [node]);
  const columns = COLUMNS.map(([, measure]) => ({
    measure,
    scale: scaleOf(TRAFFIC.includes(measure) ? TRAFFIC : [measure], each),
  }));
  return (
    <Table
      columns={["Node", "Health", ...COLUMNS.map(([name]) => name), "Memory"]}
      rows={nodes.map((node) => [
        node.address,
        <>
          <NodeName address={node.address} nodes={nodes} />
          <div class="muted small">
            {[node.zone, node.release, node.share && `share\u00a0${numberText(node.share * 100)}\u00a0%`]
              .filter(Boolean)
              .join(" · ")}
          </div>
        </>,
        <>
          <HealthBadge node={node} verdict={verdict} />
          <div class="muted small problem">{node.problem}</div>
        </>,
        ...columns.map((column) => <Reading node={node} tone={toneAt(node, column.measure)} {...column} />),
        <Memory node={node} tone={toneAt(node, MEMORY)} />,
      ])}
    />
  );
}

function Reading({ node, measure, scale, tone }: { node: ClusterNode; measure: Measure; scale: number; tone: Tone }) {
  const value = measure.of(latest([node]));
  if (value === undefined) return <span class="muted small nowrap">unknown</span>;
  return (
    <div class={`reading ${tone}`}>
      <span class="value">{textOf(measure, value)}</span>
      <Chart measure={measure} nodes={[node]} scale={scale} />
    </div>
  );
}

/** The process against its limit, and the index against its budget. */
function Memory({ node, tone }: { node: ClusterNode; tone: Tone }) {
  const { load } = node;
  if (!load?.intervals.length) return <span class="muted small nowrap">unknown</span>;
  const against = (used: number | string, limit: string) => `${bytesText(Number(used))} of ${bytesText(Number(limit))}`;
  const used = memoryOf(load.intervals);
  return (
    <div class={`reading ${tone}`}>
      <span class="value">{used ? against(used, load.memory_limit_bytes) : "unknown"}</span>
      <div class="muted small">index {against(load.index_bytes, load.index_limit_bytes)}</div>
    </div>
  );
}

/** The value of the highest bar in the charts of these measures for these groups of nodes. */
function scaleOf(measures: Measure[], groups: ClusterNode[][]): number {
  const values = measures.flatMap((measure) => [measure.scale, ...groups.flatMap((nodes) => seriesOf(measure, nodes))]);
  return Math.max(...values.map(Number).filter(Number.isFinite));
}

/** A bar for each step of the last minute. An unknown step is shaded. */
function Chart({ measure, nodes, scale }: { measure: Measure; nodes: ClusterNode[]; scale: number }) {
  const values = seriesOf(measure, nodes);
  const texts = values.map((value) => textOf(measure, value));
  return (
    <svg
      class="chart"
      viewBox={`0 0 ${STEPS} 1`}
      preserveAspectRatio="none"
      role="img"
      aria-label={`The last minute: ${texts.join(", ")}`}
    >
      {values.map((value, step) => {
        const height = value === undefined ? 1 : Math.max(0.04, Math.min(1, value / scale || 0));
        return (
          <rect
            key={step}
            class={value === undefined ? "unknown" : undefined}
            x={step}
            y={1 - height}
            width={0.85}
            height={height}
          >
            <title>{texts[step]}</title>
          </rect>
        );
      })}
    </svg>
  );
}
