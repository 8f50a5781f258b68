// The busiest tenants of the last minute, for the view "Cluster".
import { useState } from "preact/hooks";
import { countText, durationText, numberText } from "../format";
import type { Live } from "../live";
import type { BusiestTenants, ClusterState, TenantCalls } from "../messages";
import { Choice } from "../parts/fields";
import { Age } from "../parts/freshness";
import { Card, Id, Muted, Table } from "../parts/layout";

/** The node reports the first ten of each order, so further rows would skip tenants. */
const MAX_ROWS = 10;

const ORDERS: Record<string, (tenant: TenantCalls) => number> = {
  "Time spent": (tenant) => tenant.time_s,
  Calls: (tenant) => Number(tenant.calls),
  Errors: (tenant) => Number(tenant.errors),
};

export function Busiest({ cluster, live }: { cluster: ClusterState; live: Live<unknown> }) {
  const [order, setOrder] = useState("Time spent");
  const { busiest_tenants: busiest, nodes } = cluster;
  const uncounted = nodes.filter(({ load }) => !load?.busiest_tenants).length;
  const controls = (
    <div class="controls">
      <Age of={live} />
      <Choice label="Rank by" value={order} onChange={setOrder} options={Object.keys(ORDERS).map((by) => [by, by])} />
    </div>
  );
  return (
    <Card title="Your busiest tenants" actions={controls}>
      {busiest?.partial && (
        <p class="banner" role="note">
          Partial: more tenants were active than a node counts. Those with few calls are missing, or counted too low.
        </p>
      )}
      {busiest && uncounted > 0 && (
        <p class="banner" role="note">
          Partial: the calls to {countText(uncounted, "node")} are unknown.
        </p>
      )}
      {busiest ? (
        <Ranking busiest={busiest} order={order} />
      ) : (
        <Muted>
          {live.problem ? "Unknown until the node answers." : "Unknown: the report has no calls by tenant."}
        </Muted>
      )}
    </Card>
  );
}

function Ranking({ busiest, order }: { busiest: BusiestTenants; order: string }) {
  const period = `the last ${numberText(busiest.length_s)} s`;
  if (!busiest.tenants.length) return <Muted>No calls of your tenants were counted in {period}.</Muted>;
  const amountOf = ORDERS[order] ?? (() => 0);
  const ranked = busiest.tenants.toSorted((a, b) => amountOf(b) - amountOf(a)).slice(0, MAX_ROWS);
  const highest = Math.max(...ranked.map(amountOf));
  return (
    <>
      <Table
        columns={["Tenant", "Calls", "Errors", "Time spent", `${order}, compared`]}
        rows={ranked.map((tenant) => [
          tenant.tenant_id,
          <code>
            <Id text={tenant.tenant_id} />
          </code>,
          numberText(tenant.calls),
          numberText(tenant.errors),
          durationText(tenant.time_s),
          <svg class="chart bar" viewBox="0 0 1 1" preserveAspectRatio="none" aria-hidden="true">
            <rect width={amountOf(tenant) / highest || 0} height={1} />
          </svg>,
        ])}
      />
      <p class="muted small">All kinds of calls in {period}. Errors include a tenant's own invalid requests.</p>
    </>
  );
}
