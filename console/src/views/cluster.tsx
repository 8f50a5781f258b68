// The view "Cluster": the ring, and the health and load of each node.
import { call } from "../api";
import { bytesText, countText, durationText, numberText, percentText } from "../format";
import { pause, useFeed } from "../loading";
import type { ClusterNode, ClusterState, PartialTenant } from "../messages";
import { Card, Muted, Table } from "../parts/layout";
import { Await, Notice } from "../parts/states";
import { type Activity, activities, quantile, total } from "./rates";

const REFRESH_MS = 2000;
const READINGS = 30;
const COLOURS = 6;

export function Cluster() {
  const loaded = useFeed<ClusterState[]>("", async (publish, signal) => {
    let readings: ClusterState[] = [];
    for (;;) {
      readings = [await call<ClusterState>("cluster/describe", {}, signal), ...readings.slice(0, READINGS)];
      publish(readings);
      await pause(REFRESH_MS, signal);
    }
  });
  return (
    <Await loaded={loaded}>
      {([now, ...earlier]) => now && <Overview now={now} earlier={earlier[READINGS - 1]} />}
    </Await>
  );
}

/** earlier: the reading of a minute ago; until there is one, figures count from the start of each node. */
function Overview({ now, earlier }: { now: ClusterState; earlier?: ClusterState }) {
  const nodes = now.nodes.toSorted((a, b) => a.zone.localeCompare(b.zone) || a.address.localeCompare(b.address));
  const byNode = activities(now, earlier);
  const all = total([...byNode.values()]);
  const healthy = nodes.filter((node) => statusOf(node) === "serving").length;
  const rings = now.zonal ? [...new Set(nodes.filter((node) => node.share).map((node) => node.zone))] : [undefined];
  const colour = (node: ClusterNode) =>
    node.load || !node.problem ? `colour-${nodes.indexOf(node) % COLOURS}` : "colour-down";
  const down = nodes.filter((node) => node.state === "unreachable");
  const tone = healthy === nodes.length ? "good" : nodes.some((node) => node.problem) ? "bad" : "warn";
  const figures = [
    ["Nodes serving", `${healthy} of ${nodes.length}`, tone],
    ["Requests per second", rateText(all)],
    ["Median latency", latencyText(all, 0.5)],
    ["99th percentile", latencyText(all, 0.99)],
    ["Cache hit rate", hitText(all)],
  ];
  return (
    <>
      {down.length > 0 && (
        <p class="banner bad" role="alert">
          <strong>
            {countText(down.length, "node")} {down.length === 1 ? "is" : "are"} unreachable.
          </strong>{" "}
          The figures are those of the nodes that answer.
        </p>
      )}
      <dl class="figures">
        {figures.map(([name, value, shade = ""]) => (
          <div key={name} class={`card ${shade}`}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
      <Card
        title="Ring"
        actions={
          <Muted>Checks and lookups of all tenants, {earlier ? "in the last minute" : "since each node started"}</Muted>
        }
      >
        <div class="ring-layout">
          <div class="rings">
            {rings.map((zone) => (
              <Ring
                key={zone}
                zone={zone}
                colour={colour}
                nodes={nodes.filter((node) => node.share && (zone === undefined || node.zone === zone))}
              />
            ))}
          </div>
          <Table
            columns={["Node", "Zone", "Health", "Share", "Requests/s", "99th percentile", "Hit rate"]}
            rows={nodes.map((node) => [
              node.address,
              <>
                <span class={`swatch ${colour(node)}`} /> <code>{node.address}</code> <Muted>{node.release}</Muted>
              </>,
              node.zone || <Muted>none</Muted>,
              <>
                <span class={`badge ${statusOf(node) === "serving" ? "good" : node.problem ? "bad" : "warn"}`}>
                  {statusOf(node)}
                </span>
                <div class="muted">{node.problem}</div>
              </>,
              node.share ? percentText(node.share) : "–",
              rateText(byNode.get(node.address)),
              latencyText(byNode.get(node.address), 0.99),
              hitText(byNode.get(node.address)),
            ])}
          />
        </div>
        {!now.distributed && (
          <p class="banner">
            This node runs alone. <code>distributed.enabled</code> makes it a member of a cluster.
          </p>
        )}
      </Card>
      <Card title="Your tenants in memory">
        <Tenants nodes={nodes} />
      </Card>
      <PartialTenants nodes={nodes} />
    </>
  );
}

function Ring({ nodes, zone, colour }: { nodes: ClusterNode[]; zone?: string; colour: (node: ClusterNode) => string }) {
  const gap = nodes.length > 1 ? Math.min(0.8, 20 / nodes.length) : 0;
  const zones = new Set(nodes.flatMap((node) => node.zone || [])).size;
  let end = 0;
  return (
    <svg class="ring" viewBox="0 0 200 200" role="img" aria-label={`Shares of ${countText(nodes.length, "node")}`}>
      {nodes.map((node) => {
        const [start, length] = [end, Math.max(0, node.share * 100 - gap)];
        end += node.share * 100;
        return (
          <circle
            key={node.address}
            class={colour(node)}
            cx="100"
            cy="100"
            r="82"
            pathLength={100}
            transform="rotate(-90 100 100)"
            stroke-dasharray={`${length} ${100 - length}`}
            stroke-dashoffset={-start}
          >
            <title>{`${node.address}: ${percentText(node.share)}`}</title>
          </circle>
        );
      })}
      <text x="100" y="100" class="title">
        {countText(nodes.length, "node")}
      </text>
      <text x="100" y="120">
        {zone ?? (zones ? countText(zones, "zone") : "no zones")}
      </text>
    </svg>
  );
}

function Tenants({ nodes }: { nodes: ClusterNode[] }) {
  const held = nodes.flatMap(({ address, load }) => load?.tenants.map((tenant) => ({ address, ...tenant })) ?? []);
  const count = nodes.reduce((sum, { load }) => sum + (load?.tenant_count ?? 0), 0);
  const largest = held.sort((a, b) => Number(b.size_bytes) - Number(a.size_bytes)).slice(0, 100);
  if (!count) {
    const some = nodes.some(({ load }) => load?.partial_tenant_count);
    return (
      <Notice title={`None of your tenants is ${some ? "completely " : ""}in memory`}>
        <p>
          A tenant is loaded after its first check, if it fits into <code>service.permission.index.max_size</code>.
        </p>
      </Notice>
    );
  }
  return (
    <>
      <Table
        columns={["Tenant", "Node", "Relationships", "Memory", "State"]}
        rows={largest.map((each) => [
          `${each.tenant_id} ${each.address}`,
          <code>{each.tenant_id}</code>,
          <code>{each.address}</code>,
          numberText(each.relationships),
          bytesText(Number(each.size_bytes)),
          each.loading ? <span class="badge warn">loading</span> : <span class="badge good">complete</span>,
        ])}
      />
      {count > largest.length && (
        <Muted>
          These are the largest {largest.length} of {numberText(count)}.
        </Muted>
      )}
    </>
  );
}

function PartialTenants({ nodes }: { nodes: ClusterNode[] }) {
  const all = nodes.flatMap(
    ({ address, load }) => load?.partial_tenants.map((tenant) => ({ address, load, tenant })) ?? [],
  );
  const count = nodes.reduce((sum, { load }) => sum + (load?.partial_tenant_count ?? 0), 0);
  const listed = all.sort((a, b) => Number(b.tenant.missing_bytes) - Number(a.tenant.missing_bytes)).slice(0, 100);
  if (!count) return null;
  return (
    <Card
      title="Partly held tenants"
      actions={
        <Muted>
          To hold all types, raise <code>service.permission.index.max_size</code>
        </Muted>
      }
    >
      <Table
        columns={["Tenant", "Node", "Held types", "Missing types", "Node's budget", "Needed budget"]}
        rows={listed.map(({ address, load, tenant }) => [
          `${tenant.tenant_id} ${address}`,
          <code>{tenant.tenant_id}</code>,
          <code>{address}</code>,
          typesText(tenant, true),
          typesText(tenant, false),
          bytesText(Number(load.index_limit_bytes)),
          Number(load.index_needed_bytes) ? bytesText(Number(load.index_needed_bytes)) : "–",
        ])}
      />
      {count > listed.length && (
        <Muted>
          These are the {listed.length} of {numberText(count)} that lack the most.
        </Muted>
      )}
    </Card>
  );
}

/** The held types, or the others. A list that may be incomplete ends in an ellipsis. */
function typesText({ types, type_count }: PartialTenant, held: boolean): string {
  const names = types
    .filter(({ state }) => (state === "held") === held)
    .map(({ name, size_bytes }) => `${name} (${bytesText(Number(size_bytes))})`);
  if (type_count > types.length && (held || names.length === types.length)) names.push("…");
  return names.join(", ") || "–";
}

const statusOf = ({ state, load }: ClusterNode) => (state === "serving" && load ? load.health : state);

const rateText = (activity?: Activity) =>
  activity?.calls.length ? numberText(activity.perSecond, activity.perSecond < 100 ? 1 : 0) : "–";

const hitText = (activity?: Activity) => (activity?.lookups ? percentText(activity.hits / activity.lookups) : "–");

function latencyText(activity: Activity | undefined, share: number): string {
  const bound = activity && quantile(activity, share);
  if (bound === undefined) return "–";
  return Number.isFinite(bound) ? `≤ ${durationText(bound)}` : `> ${durationText(activity?.bounds.at(-1) ?? 0)}`;
}
