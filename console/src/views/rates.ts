// Computes the figures of the view "Cluster" from the intervals of the last minute that nodes report.
import { durationText, numberText, percentText } from "../format";
import type { CallOutcomes, ClusterNode, LoadInterval, NodeLoad } from "../messages";

export const STEPS = 12;

/** For each node that has reported on a time, its intervals of that time. */
export type Period = { load: NodeLoad; intervals: LoadInterval[] }[];

export interface Measure {
  /** Undefined if it is unknown, NaN if there was nothing to measure. */
  of: (period: Period) => number | undefined;
  text: (value: number) => string;
  /** The kinds of the findings that give the figure its colour. */
  findings?: string[];
  /** A chart reaches at least this value. */
  scale: number;
}

/** So many intervals of each node, without its newest `skipped` ones. */
function periodOf(nodes: ClusterNode[], count: number, skipped = 0): Period {
  return nodes.flatMap(({ load }) => {
    const intervals = load?.intervals.slice(-count - skipped, -skipped || undefined);
    return load && intervals?.length ? [{ load, intervals }] : [];
  });
}

/** About the last ten seconds. */
export const latest = (nodes: ClusterNode[]) => periodOf(nodes, 2);

export const lastMinute = (nodes: ClusterNode[]) => periodOf(nodes, STEPS);

/** The value at each step of the last minute, oldest first. */
export const seriesOf = (measure: Measure, nodes: ClusterNode[]) =>
  Array.from({ length: STEPS }, (_, step) => measure.of(periodOf(nodes, 1, STEPS - 1 - step)));

export const textOf = (measure: Measure, value?: number) =>
  value === undefined ? "unknown" : Number.isNaN(value) ? "–" : measure.text(value);

type Count = (interval: LoadInterval) => number | string | undefined;
type Outcome = keyof CallOutcomes;

const sum = (values: (number | string | undefined)[]) => values.reduce<number>((all, one) => all + Number(one ?? 0), 0);

export const total = (period: Period, count: Count) => sum(period.flatMap(({ intervals }) => intervals.map(count)));

export const callsOf: Count = (interval) => interval.calls.at(-1);

/** The calls that ended in one of these ways: those of one kind, or of all. */
const ended =
  (outcomes: Outcome[], kind?: string): Count =>
  (interval) => {
    const kinds = Object.entries(interval.outcomes).filter(([name]) => !kind || name === kind);
    return sum(kinds.flatMap(([, counts]) => outcomes.map((outcome) => counts[outcome])));
  };

/** A figure of the nodes that measure their calls; unknown if none does. */
const ofCalls = (figure: (period: Period) => number) => (period: Period) => {
  const measured = period.filter(({ load }) => load.bounds_s.length);
  return measured.length ? figure(measured) : undefined;
};

const rates = (period: Period, count: Count) =>
  period.map((node) => total([node], count) / total([node], (each) => each.length_s));

const perSecond = (count: Count): Measure => ({
  of: (period) => (period.length ? sum(rates(period, count)) : undefined),
  text: (rate) => `${numberText(rate, rate < 100 ? 1 : 0)}/s`,
  scale: 1,
});

/** The share of some calls that ended in one way. */
export interface Share extends Measure {
  part: Count;
  whole: Count;
}

const hasOutcomes = (interval: LoadInterval) => Object.keys(interval.outcomes).length > 0;

const shareOf = (part: Count, whole: Count, findings: string[]): Share => ({
  of: (period) =>
    period.some(({ intervals }) => intervals.some(hasOutcomes))
      ? total(period, part) / total(period, whole)
      : undefined,
  text: (share) => (share > 0 && share < 0.001 ? `< ${percentText(0.001)}` : percentText(share)),
  scale: 0.05,
  part,
  whole,
  findings,
});

/** Invalid requests are left out of the whole, or a flood of them would hide the failures. */
const VALID: Outcome[] = ["ok", "failed", "refused"];

/** calls: their name in the kinds of findings. */
const failed = (kind: string, calls: string) =>
  shareOf(ended(["failed"], kind), ended(VALID, kind), [`${calls}_failing`, `${calls}_failed_earlier`]);

const REFUSALS = ["checks", "writes", "other_calls"].flatMap((calls) => [
  `${calls}_refused`,
  `${calls}_refused_earlier`,
]);

/** The bound that this share of the calls stayed within. Infinity is beyond the last bound, which is ten seconds. */
const latency = (share: number): Measure => ({
  of: ofCalls((period) => {
    const wanted = share * total(period, callsOf);
    const holds = (_: number, bucket: number) => total(period, (each) => each.calls[bucket]) >= wanted;
    return wanted ? (period[0]?.load.bounds_s.find(holds) ?? Number.POSITIVE_INFINITY) : Number.NaN;
  }),
  text: (bound) => (Number.isFinite(bound) ? `≤ ${durationText(bound)}` : "> 10 s"),
  scale: 0.01,
});

/** The highest share of a resource that any node uses. */
const usage = (shares: (period: Period) => number[]): Measure => ({
  of: (period) => shares(period).sort((a, b) => b - a)[0],
  text: percentText,
  scale: 1,
});

export const memoryOf = (intervals: LoadInterval[]) => Number(intervals.at(-1)?.memory_bytes ?? 0);

export const RECEIVED: Measure = { ...perSecond(callsOf), of: ofCalls((period) => sum(rates(period, callsOf))) };
export const CHECKS = perSecond((each) => each.checks);
export const FORWARDED = perSecond((each) => each.forwarded);
export const FOR_PEERS = perSecond((each) => each.answered_for_peers);
export const FAILED_CHECKS = failed("check", "checks");
export const FAILED_WRITES = failed("write", "writes");
export const FAILED_OTHERS = failed("other", "other_calls");
export const REFUSED = shareOf(ended(["refused"]), ended(VALID), REFUSALS);
export const INVALID: Share = { ...shareOf(ended(["invalid"]), ended([...VALID, "invalid"]), []), scale: 1 };
export const MEDIAN = latency(0.5);
export const SLOWEST: Measure = { ...latency(0.99), findings: ["checks_slow"] };
export const CPU: Measure = {
  ...usage((period) => rates(period, (each) => each.cpu_s)),
  findings: ["cpu_high", "cpu_shortage"],
};
export const MEMORY: Measure = {
  ...usage((period) =>
    period.flatMap(({ load, intervals }) => memoryOf(intervals) / Number(load.memory_limit_bytes) || []),
  ),
  findings: ["memory_high"],
};
export const HITS: Measure = {
  of: (period) =>
    period.length ? total(period, (each) => each.cache_hits) / total(period, (each) => each.cache_lookups) : undefined,
  text: percentText,
  scale: 1,
};

const leaseWaits: Count = (each) => each.lease_waits;
const leaseCalls: Count = (each) => each.lease_calls;

export const LEASE_WAITS: Share = {
  ...shareOf(leaseWaits, leaseCalls, []),
  of: (period) => (period.length ? total(period, leaseWaits) / total(period, leaseCalls) : undefined),
};
