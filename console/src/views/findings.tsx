// Says in a few lines whether the cluster is well, for the view "Cluster".
import { countText, numberText } from "../format";
import type { ClusterNode } from "../messages";
import {
  CPU,
  ERRORS,
  lastMinute,
  latest,
  MEMORY,
  type Measure,
  REFUSALS,
  SLOWEST,
  STEPS,
  statusesOf,
  type Tone,
  textOf,
  toneOf,
  total,
} from "./rates";

const MAX_NAMED = 3;

/** A finding without a tone says what is not known. */
type Finding = [tone: Tone, text: string];

export const statusOf = ({ state, load }: ClusterNode) => (state === "serving" && load ? load.health : state);

/** Joining, warming up and leaving are part of a rollout; a store that does not answer is not. */
export const statusTone = (node: ClusterNode): Tone =>
  statusOf(node) === "serving" ? "" : node.problem || statusOf(node).startsWith("the store") ? "bad" : "warn";

export function Summary({ nodes }: { nodes: ClusterNode[] }) {
  const findings = [...ofHealth(nodes), ...ofFailures(nodes), ...ofLoad(nodes)];
  const unknowns = ofUnknowns(nodes);
  const [tone, title] = findings.some(([each]) => each === "bad")
    ? ["bad", "Unhealthy"]
    : findings.length
      ? ["warn", "Needs attention"]
      : unknowns.length
        ? ["", "Partly unknown"]
        : ["good", "Healthy"];
  const lines = [...findings.sort(([a], [b]) => a.localeCompare(b)), ...unknowns];
  return (
    <section class={`summary ${tone}`} aria-label="Summary">
      <h2 aria-live="polite">
        {title} · {nodes.filter((node) => !statusTone(node)).length} of {countText(nodes.length, "node")} serving
      </h2>
      {lines.length > 0 && (
        <ul>
          {lines.map(([, text]) => (
            <li key={text}>{text}</li>
          ))}
        </ul>
      )}
    </section>
  );
}

/** One finding for all the nodes to which it applies. */
function about(nodes: ClusterNode[], tone: Tone, text: string): Finding[] {
  const names = nodes.slice(0, MAX_NAMED).map((node) => node.address);
  const more = nodes.length > MAX_NAMED ? ` and ${nodes.length - MAX_NAMED} more` : "";
  return nodes.length ? [[tone, `${names.join(", ")}${more}: ${text}.`]] : [];
}

function ofHealth(nodes: ClusterNode[]): Finding[] {
  const statuses = new Map(nodes.filter(statusTone).map((node) => [statusOf(node), statusTone(node)]));
  return [...statuses].flatMap(([status, tone]) =>
    about(
      nodes.filter((node) => statusOf(node) === status),
      tone,
      status,
    ),
  );
}

/** Failures that have stopped are a warning until they are a minute old. */
function ofFailures(nodes: ClusterNode[]): Finding[] {
  const [now, minute] = [latest(nodes), lastMinute(nodes)];
  const kinds = [
    ["errors", ERRORS, "fail", "failed"],
    ["refusals", REFUSALS, "are refused", "were refused"],
  ] as const;
  return kinds.flatMap(([kind, measure, present, past]): Finding[] => {
    const share = measure.of(now);
    const tone = toneOf(measure, share);
    if (!tone && !toneOf(measure, measure.of(minute))) return [];
    const statuses = statusesOf(minute, kind).map(([status, count]) => `${numberText(count)} ${status}`);
    const start = tone ? `${textOf(measure, share)} of checks ${present}.` : `Checks ${past} earlier.`;
    return [[tone || "warn", `${start} In the last minute: ${statuses.join(", ")}.`]];
  });
}

function ofLoad(nodes: ClusterNode[]): Finding[] {
  const high = (measure: Measure) => nodes.filter((node) => toneOf(measure, measure.of(latest([node]))));
  const unanswered = nodes.filter((node) => total(latest([node]), (each) => each.unanswered));
  return [
    ...about(high(SLOWEST), "warn", "more than one call in a hundred takes over a second"),
    ...about(high(CPU), "warn", "CPU is near a full core, which is about all that a node can use"),
    ...about(high(MEMORY), "warn", "memory is near its limit"),
    ...about(unanswered, "warn", "forwarded checks got no answer from their owner, and were answered here"),
  ];
}

function ofUnknowns(nodes: ClusterNode[]): Finding[] {
  const reachable = nodes.filter((node) => !node.problem);
  const older = reachable.filter(({ load }) => !load?.intervals?.length);
  const current = reachable.filter((node) => !older.includes(node));
  const unmeasured = current.filter(({ load }) => !load?.bounds_s.length);
  const started = current.filter(({ load }) => (load?.intervals?.length ?? 0) < STEPS);
  return [
    ...about(older, "", "load unknown, since this release does not report it"),
    ...about(unmeasured, "", "calls and errors unknown, since neither metrics nor the console are on"),
    ...about(started, "", "started less than a minute ago; the time before is unknown"),
  ];
}
