// The view "Cluster": whether the cluster is well, and where its work goes.
import { call, hasStatus, Status } from "../api";
import { bytesText, countText, numberText } from "../format";
import { pause, useFeed } from "../loading";
import type { ClusterNode, ClusterState } from "../messages";
import { Card, Table } from "../parts/layout";
import { Await, Failure } from "../parts/states";
import type { Route } from "../route";
import { Summary, statusOf, statusTone } from "./findings";
import {
  CHECKS,
  CPU,
  callsOf,
  ERRORS,
  FOR_PEERS,
  FORWARDED,
  failuresOf,
  HITS,
  lastMinute,
  latest,
  MEDIAN,
  MEMORY,
  type Measure,
  memoryOf,
  RECEIVED,
  REFRESH_MS,
  REFUSALS,
  SLOWEST,
  STEPS,
  seriesOf,
  textOf,
  toneOf,
  total,
} from "./rates";
import { NodeName, RingCard } from "./ring";
import { Tenants } from "./tenants";

const TRAFFIC = [RECEIVED, FORWARDED, FOR_PEERS];
const COLUMNS: [string, Measure][] = [
  ["Received", RECEIVED],
  ["Forwarded", FORWARDED],
  ["For peers", FOR_PEERS],
  ["Errors", ERRORS],
  ["Refusals", REFUSALS],
  ["99th perc.", SLOWEST],
  ["Cache hits", HITS],
  ["CPU", CPU],
];

/** While the node is unreachable or overloaded, the view shows that in place of old figures, and keeps asking. */
export function Cluster(route: Route) {
  const loaded = useFeed<ClusterState | Error>("", async (publish, signal) => {
    for (;;) {
      try {
        publish(await call<ClusterState>("cluster/describe", {}, signal));
      } catch (error) {
        if (!hasStatus(error, Status.unavailable) && !hasStatus(error, Status.exhausted)) throw error;
        publish(error as Error);
      }
      await pause(REFRESH_MS, signal);
    }
  });
  return (
    <Await loaded={loaded}>
      {(found) =>
        found instanceof Error ? (
          <Failure error={found} retry={loaded.reload} />
        ) : (
          <Overview cluster={found} route={route} />
        )
      }
    </Await>
  );
}

function Overview({ cluster, route }: { cluster: ClusterState; route: Route }) {
  const nodes = cluster.nodes.toSorted((a, b) => a.zone.localeCompare(b.zone) || a.address.localeCompare(b.address));
  return (
    <>
      <Summary nodes={nodes} />
      <p class="muted small caption">
        Checks and lookups of all tenants. Figures show the last 10 seconds, and charts the last minute.
      </p>
      <Figures nodes={nodes} />
      <Card title="Nodes">
        <Nodes nodes={nodes} />
      </Card>
      <RingCard cluster={{ ...cluster, nodes }} route={route} />
      <Tenants nodes={nodes} />
    </>
  );
}

function Figures({ nodes }: { nodes: ClusterNode[] }) {
  const [now, minute] = [latest(nodes), lastMinute(nodes)];
  const inMinute = (count: number) => `${numberText(count)} in the last minute`;
  const hasBulks = total(now, (each) => each.checks) > total(now, callsOf);
  const figures: [name: string, measure: Measure, note: string][] = [
    [
      "Calls received",
      RECEIVED,
      hasBulks ? `${textOf(CHECKS, CHECKS.of(now))} checks, with bulk items` : inMinute(total(minute, callsOf)),
    ],
    ["Forwarded", FORWARDED, inMinute(total(minute, (each) => each.forwarded))],
    ["Answered for peers", FOR_PEERS, inMinute(total(minute, (each) => each.answered_for_peers))],
    ["Latency, 99th percentile", SLOWEST, `median ${textOf(MEDIAN, MEDIAN.of(now))}`],
    ["Errors", ERRORS, inMinute(failuresOf(minute, "errors"))],
    ["Refusals", REFUSALS, inMinute(failuresOf(minute, "refusals"))],
    ["CPU, busiest node", CPU, "of one core"],
    ["Memory, fullest node", MEMORY, "of its limit"],
  ];
  return (
    <dl class="figures">
      {figures.map(([name, measure, note]) => {
        const value = measure.of(now);
        const unknown = nodes.filter((node) => measure.of(latest([node])) === undefined).length;
        return (
          <div key={name} class={`card ${toneOf(measure, value)}`}>
            <dt>{name}</dt>
            <dd class="value">{textOf(measure, value)}</dd>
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
function Nodes({ nodes }: { nodes: ClusterNode[] }) {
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
          <HealthBadge node={node} />
          <div class="muted small problem">{node.problem}</div>
        </>,
        ...columns.map((column) => <Reading node={node} {...column} />),
        <Memory node={node} />,
      ])}
    />
  );
}

/** Green only for a node that serves, and whose calls are known to succeed. */
function HealthBadge({ node }: { node: ClusterNode }) {
  if (statusTone(node)) return <span class={`badge ${statusTone(node)}`}>{statusOf(node)}</span>;
  const now = latest([node]);
  const [errors, refusals] = [ERRORS, REFUSALS].map((measure) => toneOf(measure, measure.of(now)));
  if (errors || refusals) return <span class={`badge ${errors || refusals}`}>{errors ? "errors" : "refusals"}</span>;
  return <span class={ERRORS.of(now) === undefined ? "badge" : "badge good"}>serving</span>;
}

function Reading({ node, measure, scale }: { node: ClusterNode; measure: Measure; scale: number }) {
  const value = measure.of(latest([node]));
  if (value === undefined) return <span class="muted nowrap">unknown</span>;
  return (
    <div class={`reading ${toneOf(measure, value)}`}>
      <span class="value">{textOf(measure, value)}</span>
      <Chart measure={measure} nodes={[node]} scale={scale} />
    </div>
  );
}

/** The process against its limit, and the index against its budget. */
function Memory({ node }: { node: ClusterNode }) {
  const { load } = node;
  if (!load?.intervals?.length) return <span class="muted nowrap">unknown</span>;
  const against = (used?: number | string, limit?: string) =>
    `${bytesText(Number(used))} of ${bytesText(Number(limit))}`;
  const used = memoryOf(load.intervals);
  return (
    <div class={`reading ${toneOf(MEMORY, MEMORY.of(latest([node])))}`}>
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
            class={value === undefined ? "unknown" : toneOf(measure, value)}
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
