// Asks the node for its report on the cluster, for the view "Cluster".
import { call } from "../api";
import type { ClusterState } from "../messages";

export const REFRESH_MS = 2000;
/** Long, since the node itself waits some seconds for other nodes that hang. */
const TIMEOUT_MS = 15_000;

export const describeCluster = (search: string, signal: AbortSignal) =>
  call<ClusterState>("cluster/describe", { tenant_search: search || undefined }, signal, { timeoutMs: TIMEOUT_MS });

/** What still holds of a report that is old: the nodes' names, but no state, figure or verdict. */
export const outdated = (cluster: ClusterState): ClusterState => ({
  ...cluster,
  nodes: cluster.nodes.map((node) => ({ ...node, share: 0, state: "unknown", problem: "", load: null })),
  verdict: null,
  busiest_tenants: null,
});
