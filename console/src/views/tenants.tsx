// The tenants that nodes hold in memory, for the view "Cluster".
import { useState } from "preact/hooks";
import { bytesText, numberText } from "../format";
import { type Live, useLive } from "../live";
import { pause } from "../loading";
import type { ClusterNode, PartialTenant } from "../messages";
import { Choice, Field } from "../parts/fields";
import { Age } from "../parts/freshness";
import { Card, Muted, Table } from "../parts/layout";
import { Await, Notice } from "../parts/states";
import { describeCluster, REFRESH_MS } from "./reports";
import { NodeName } from "./ring";

const MAX_ROWS = 100;
const TYPING_MS = 250;

/** bytes: on all nodes together. */
interface HeldTenant {
  id: string;
  relationships: number;
  bytes: number;
  holders: { address: string; loading: boolean }[];
}

const ORDERS: Record<string, (a: HeldTenant, b: HeldTenant) => number> = {
  Memory: (a, b) => b.bytes - a.bytes,
  Relationships: (a, b) => b.relationships - a.relationships,
  Nodes: (a, b) => b.holders.length - a.holders.length,
  Name: () => 0,
};

export function Tenants({ nodes, live }: { nodes: ClusterNode[]; live: Live<unknown> }) {
  const [typed, setTyped] = useState("");
  const [order, setOrder] = useState("Memory");
  const search = typed.trim().toLowerCase();
  const mustAsk = Boolean(search) && nodes.some(hasUnlisted);
  const found = useLive<ClusterNode[]>(search, mustAsk ? REFRESH_MS : null, async (signal, previous) => {
    if (!mustAsk) return [];
    if (!previous) await pause(TYPING_MS, signal);
    return (await describeCluster(search, signal)).nodes;
  });
  const shown: Live<ClusterNode[]> = mustAsk ? found : { ...live, value: nodes };
  const controls = (
    <div class="controls">
      <Age of={shown} />
      <Field label="Search" placeholder="part of an id" value={typed} onChange={setTyped} />
      <Choice label="Sort by" value={order} onChange={setOrder} options={Object.keys(ORDERS).map((by) => [by, by])} />
    </div>
  );
  return (
    <>
      <Card title="Your tenants in memory" actions={controls}>
        {shown.problem ? (
          <Muted>Unknown until the node answers.</Muted>
        ) : (
          <Await loaded={shown}>{(reports) => <HeldTenants {...{ reports, nodes, search, order }} />}</Await>
        )}
      </Card>
      {!shown.problem && <PartialTenants nodes={shown.value ?? nodes} search={search} age={<Age of={shown} />} />}
    </>
  );
}

const hasUnlisted = ({ load }: ClusterNode) =>
  load && load.tenant_count + load.partial_tenant_count > load.tenants.length + load.partial_tenants.length;

const matches = (id: string, search: string) => id.toLowerCase().includes(search);

function HeldTenants(props: { reports: ClusterNode[]; nodes: ClusterNode[]; search: string; order: string }) {
  const { reports, nodes, search, order } = props;
  const tenants = byTenant(reports)
    .filter(({ id }) => matches(id, search))
    .sort((a, b) => ORDERS[order]?.(a, b) || a.id.localeCompare(b.id, undefined, { numeric: true }));
  if (!tenants.length) {
    const how = reports.some(({ load }) => load?.partial_tenant_count) ? "completely " : "";
    return (
      <Notice title={`None of your tenants ${search && `with "${search}" in its id `}is ${how}in memory`}>
        <p>
          A tenant is loaded after its first check, if it fits into <code>service.permission.index.max_size</code>.
        </p>
      </Notice>
    );
  }
  return (
    <>
      <Table
        columns={["Tenant", "Nodes", "Relationships", "Total memory"]}
        rows={tenants.slice(0, MAX_ROWS).map(({ id, holders, relationships, bytes }) => [
          id,
          <code>{id}</code>,
          <div class="inline">
            {holders.map(({ address, loading }) => (
              <span key={address}>
                <NodeName address={address} nodes={nodes} /> {loading && <span class="badge">loading</span>}
              </span>
            ))}
          </div>,
          numberText(relationships),
          bytesText(bytes),
        ])}
      />
      {(tenants.length > MAX_ROWS || reports.some(hasUnlisted)) && (
        <Muted>
          This list is incomplete: it has at most {MAX_ROWS} rows, chosen from the largest tenants of each node. Search
          to find the others.
        </Muted>
      )}
    </>
  );
}

function byTenant(nodes: ClusterNode[]): HeldTenant[] {
  const tenants = new Map<string, HeldTenant>();
  for (const { address, load } of nodes.toSorted((a, b) => a.address.localeCompare(b.address))) {
    for (const { tenant_id: id, relationships, size_bytes, loading } of load?.tenants ?? []) {
      const tenant = tenants.get(id) ?? { id, relationships: 0, bytes: 0, holders: [] };
      tenant.relationships = Math.max(tenant.relationships, Number(relationships));
      tenant.bytes += Number(size_bytes);
      tenant.holders.push({ address, loading });
      tenants.set(id, tenant);
    }
  }
  return [...tenants.values()];
}

function PartialTenants({
  nodes,
  search,
  age,
}: {
  nodes: ClusterNode[];
  search: string;
  age: preact.ComponentChildren;
}) {
  const all = nodes.flatMap(
    ({ address, load }) => load?.partial_tenants.map((tenant) => ({ address, load, tenant })) ?? [],
  );
  const count = nodes.reduce((sum, { load }) => sum + (load?.partial_tenant_count ?? 0), 0);
  const listed = all
    .filter(({ tenant }) => matches(tenant.tenant_id, search))
    .sort((a, b) => Number(b.tenant.missing_bytes) - Number(a.tenant.missing_bytes))
    .slice(0, MAX_ROWS);
  if (!listed.length) return null;
  return (
    <Card
      title="Partly held tenants"
      actions={
        <>
          <Muted>
            To hold all types, raise <code>service.permission.index.max_size</code>
          </Muted>
          {age}
        </>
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
      {(search ? listed.length === MAX_ROWS : count > listed.length) && (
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
