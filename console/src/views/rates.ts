// Computes rates, latency and the hit rate from two readings of the counters of nodes.
import type { ClusterState, NodeLoad } from "../messages";

/** What happened between two readings. calls: cumulative buckets, the last of which is the total. */
export interface Activity {
  perSecond: number;
  bounds: number[];
  calls: number[];
  lookups: number;
  hits: number;
}

/** By address. A node without an earlier reading, or one that has restarted, is measured from its start. */
export function activities(now: ClusterState, earlier?: ClusterState): Map<string, Activity> {
  const found = new Map<string, Activity>();
  for (const { address, load } of now.nodes) {
    if (!load) continue;
    const before = earlier?.nodes.find((node) => node.address === address)?.load;
    found.set(address, between(before && before.uptime_s < load.uptime_s ? before : undefined, load));
  }
  return found;
}

function between(before: NodeLoad | undefined, now: NodeLoad): Activity {
  const growth = (count: string, earlier = "0") => Math.max(0, Number(count) - Number(earlier));
  const calls = now.calls.map((count, bucket) => growth(count, before?.calls[bucket]));
  return {
    perSecond: (calls.at(-1) ?? 0) / (now.uptime_s - (before?.uptime_s ?? 0)),
    bounds: now.bounds_s,
    calls,
    lookups: growth(now.cache_lookups, before?.cache_lookups),
    hits: growth(now.cache_hits, before?.cache_hits),
  };
}

export function total(all: Activity[]): Activity {
  const sum = (of: (each: Activity) => number) => all.reduce((sofar, each) => sofar + of(each), 0);
  const measured = all.find((each) => each.calls.length);
  return {
    perSecond: sum((each) => each.perSecond),
    bounds: measured?.bounds ?? [],
    calls: measured?.calls.map((_, bucket) => sum((each) => each.calls[bucket] ?? 0)) ?? [],
    lookups: sum((each) => each.lookups),
    hits: sum((each) => each.hits),
  };
}

/** The bound in seconds that this share of the calls stayed within; Infinity beyond the last, undefined without calls. */
export function quantile({ bounds, calls }: Activity, share: number): number | undefined {
  const count = calls.at(-1);
  if (!count) return undefined;
  return bounds[calls.findIndex((within) => within >= share * count)] ?? Number.POSITIVE_INFINITY;
}
