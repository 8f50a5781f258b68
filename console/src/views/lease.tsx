// Shows the read lease, and for each node the share of checks that still waited for the database.
import { numberText } from "../format";
import type { Live } from "../live";
import type { ClusterNode, ClusterState } from "../messages";
import { Age } from "../parts/freshness";
import { Card, Table } from "../parts/layout";
import { findingsAbout, toneOf } from "./findings";
import { LEASE_WAITS, lastMinute, latest, textOf, total } from "./rates";
import { NodeName } from "./ring";

const UNKNOWN = <span class="muted small">unknown</span>;

export function Lease({ cluster, live }: { cluster: ClusterState; live: Live<unknown> }) {
  const { nodes } = cluster;
  const readings = nodes.flatMap(({ load }) => load?.lease.stored ?? []);
  return (
    <Card title="Read lease" actions={<Age of={live} />}>
      {readings.some((stored) => stored.wait_ms) ? (
        <Table
          columns={["Node", "Lease", "Writes wait", "Checks that still waited", "In the last minute"]}
          rows={nodes.map((node) => [
            node.address,
            <NodeName address={node.address} nodes={nodes} />,
            ...cellsOf(node, cluster),
          ])}
        />
      ) : (
        <p class="muted">
          {readings.length ? "Off: each exact check waits for the database." : "Unknown: no node has reported it."}
        </p>
      )}
    </Card>
  );
}

function cellsOf(node: ClusterNode, { verdict }: ClusterState) {
  if (!node.load) return [UNKNOWN, UNKNOWN, UNKNOWN, UNKNOWN];
  const { stored } = node.load.lease;
  const findings = findingsAbout(node, verdict?.findings ?? []).filter(({ kind }) => kind === "lease_too_short");
  const minute = lastMinute([node]);
  return [
    stored ? `${stored.lease_ms} ms` : UNKNOWN,
    stored ? `${stored.wait_ms} ms` : UNKNOWN,
    <div class={`reading ${toneOf(findings)}`}>
      <span class="value">{textOf(LEASE_WAITS, LEASE_WAITS.of(latest([node])))}</span>
    </div>,
    `${numberText(total(minute, LEASE_WAITS.part))} of ${numberText(total(minute, LEASE_WAITS.whole))}`,
  ];
}
