// Computes the figures of the view "Cluster" from the intervals of the last minute that nodes report.
import { durationText, numberText, percentText } from "../format";
import type { ClusterNode, LoadInterval, NodeLoad } from "../messages";

export const REFRESH_MS = 2000;
export const STEPS = 12;

/** For each node that has reported on a time, its intervals of that time. */
export type Period = { load: NodeLoad; intervals: LoadInterval[] }[];

export type Tone = "" | "warn" | "bad";

export interface Measure {
  /** Undefined if it is unknown, NaN if there was nothing to measure. */
  of: (period: Period) => number | undefined;
  text: (value: number) => string;
  tone?: (value: number) => Tone;
  /** A chart reaches at least this value. */
  scale: number;
}

/** So many intervals of each node, without its newest `skipped` ones. */
function periodOf(nodes: ClusterNode[], count: number, skipped = 0): Period {
  return nodes.flatMap(({ load }) => {
    const intervals = load?.intervals?.slice(-count - skipped, -skipped || undefined);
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

export const toneOf = (measure: Measure, value?: number): Tone => (value && measure.tone?.(value)) || "";

type Count = (interval: LoadInterval) => number | string | undefined;
type Failure = "errors" | "refusals";

const sum = (values: (number | string | undefined)[]) => values.reduce<number>((all, one) => all + Number(one ?? 0), 0);

export const total = (period: Period, count: Count) => sum(period.flatMap(({ intervals }) => intervals.map(count)));

export const callsOf: Count = (interval) => interval.calls.at(-1);

/** The failed checks of each status, most frequent first. */
export function statusesOf(period: Period, kind: Failure): [status: string, count: number][] {
  const statuses = new Set(period.flatMap(({ intervals }) => intervals.flatMap((each) => Object.keys(each[kind]))));
  return [...statuses]
    .map((status): [string, number] => [status, total(period, (each) => each[kind][status])])
    .sort((a, b) => b[1] - a[1]);
}

export const failuresOf = (period: Period, kind: Failure) => total(period, (each) => sum(Object.values(each[kind])));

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

const failed = (kind: Failure): Measure => ({
  of: ofCalls((period) => failuresOf(period, kind) / total(period, (each) => each.checks)),
  text: (share) => (share > 0 && share < 0.001 ? `< ${percentText(0.001)}` : percentText(share)),
  tone: (share) => (share >= 0.05 ? "bad" : share >= 0.001 ? "warn" : ""),
  scale: 0.05,
});

/** The bound that this share of the calls stayed within. Infinity is beyond the last bound, which is ten seconds. */
const latency = (share: number): Measure => ({
  of: ofCalls((period) => {
    const wanted = share * total(period, callsOf);
    const holds = (_: number, bucket: number) => total(period, (each) => each.calls[bucket]) >= wanted;
    return wanted ? (period[0]?.load.bounds_s.find(holds) ?? Number.POSITIVE_INFINITY) : Number.NaN;
  }),
  text: (bound) => (Number.isFinite(bound) ? `≤ ${durationText(bound)}` : "> 10 s"),
  tone: (bound) => (bound > 1 ? "warn" : ""),
  scale: 0.01,
});

/** The highest share of a resource that any node uses. */
const usage = (shares: (period: Period) => number[]): Measure => ({
  of: (period) => shares(period).sort((a, b) => b - a)[0],
  text: percentText,
  tone: (share) => (share >= 0.9 ? "warn" : ""),
  scale: 1,
});

export const memoryOf = (intervals: LoadInterval[] = []) => Number(intervals.at(-1)?.memory_bytes ?? 0);

export const RECEIVED: Measure = { ...perSecond(callsOf), of: ofCalls((period) => sum(rates(period, callsOf))) };
export const CHECKS = perSecond((each) => each.checks);
export const FORWARDED = perSecond((each) => each.forwarded);
export const FOR_PEERS = perSecond((each) => each.answered_for_peers);
export const ERRORS = failed("errors");
export const REFUSALS = failed("refusals");
export const MEDIAN = latency(0.5);
export const SLOWEST = latency(0.99);
export const CPU = usage((period) => rates(period, (each) => each.cpu_s));
export const MEMORY = usage((period) =>
  period.flatMap(({ load, intervals }) => memoryOf(intervals) / Number(load.memory_limit_bytes) || []),
);
export const HITS: Measure = {
  of: (period) =>
    period.length ? total(period, (each) => each.cache_hits) / total(period, (each) => each.cache_lookups) : undefined,
  text: percentText,
  scale: 1,
};
