// Shows the node's verdict on the cluster. The console judges nothing: each colour of the view comes from a finding.
import { ageText, countText } from "../format";
import type { Live } from "../live";
import type { ClusterFinding, ClusterNode, ClusterState } from "../messages";
import { Age } from "../parts/freshness";

const MAX_NAMED = 5;

export type Tone = "" | "good" | "warn" | "bad";

/** By a verdict's state, or a finding's severity. */
const LOOKS = new Map<string, { title: string; tone: Tone }>([
  ["healthy", { title: "Healthy", tone: "good" }],
  ["degraded", { title: "Degraded", tone: "warn" }],
  ["failing", { title: "Failing", tone: "bad" }],
  ["note", { title: "Note", tone: "" }],
]);

const lookOf = (state = "") => LOOKS.get(state) ?? { title: "Unknown", tone: "" };

/** The colour of the worst finding, which is the first. */
export const toneOf = (findings: ClusterFinding[]) => lookOf(findings[0]?.severity).tone;

export const findingsAbout = (node: ClusterNode, findings: ClusterFinding[]) =>
  findings.filter(({ nodes }) => nodes.includes(node.address));

export function Summary({ cluster, live }: { cluster: ClusterState; live: Live<unknown> }) {
  const { verdict, nodes } = cluster;
  const { title, tone } = lookOf(verdict?.state);
  const reporting = nodes.filter((node) => node.load).length;
  return (
    <section class={`summary ${tone}`} aria-label="Summary">
      <header>
        <h2 aria-live="polite">{title}</h2>
        <span class="muted small">
          {reporting} of {countText(nodes.length, "node")} reported · <Age of={live} />
        </span>
      </header>
      {verdict && <Findings findings={verdict.findings} nodes={nodes} />}
    </section>
  );
}

/** Takes the place of the summary while there is no current answer. */
export function Silence({ live }: { live: Live<ClusterState> }) {
  const address = live.value?.nodes[0]?.address;
  return (
    <section class="summary silent" aria-label="Summary">
      <header>
        <h2 aria-live="polite">Unknown: no report from the console's node</h2>
      </header>
      <p>
        <strong>
          {address ? `The last report came from ${address}, ${ageText(live.ageMs)} ago.` : "No report has arrived."}
        </strong>{" "}
        {live.problem}
      </p>
      <p>
        The console keeps asking. The node may hang, be down or be cut off from you, while the others still serve. To
        find out, open the console of another node, or run <code>ringward cluster status</code>.
      </p>
    </section>
  );
}

function Findings({ findings, nodes }: { findings: ClusterFinding[]; nodes: ClusterNode[] }) {
  if (!findings.length) return null;
  return (
    <ul class="findings">
      {findings.map((finding, index) => {
        const { title, tone } = lookOf(finding.severity);
        const addsNodes = nodes.length > 1 && finding.nodes.some((address) => !finding.text.includes(address));
        return (
          <li key={index}>
            <span class={`severity ${tone || "plain"}`}>{title}</span>
            <div>
              <p class={finding.severity === "note" ? undefined : "strong"}>{finding.text}</p>
              <Detail name="Cause" text={finding.cause} />
              <Detail name="Advice" text={finding.advice} />
              <Detail name="Nodes" text={addsNodes ? namesOf(finding.nodes, nodes.length) : ""} />
            </div>
          </li>
        );
      })}
    </ul>
  );
}

function Detail({ name, text }: { name: string; text: string }) {
  if (!text) return null;
  return (
    <p>
      <span class="muted">{name}:</span> {text}
    </p>
  );
}

function namesOf(addresses: string[], nodeCount: number): string {
  if (addresses.length === nodeCount) return `all ${nodeCount}`;
  const more = addresses.length > MAX_NAMED ? ` and ${addresses.length - MAX_NAMED} more` : "";
  return addresses.slice(0, MAX_NAMED).join(", ") + more;
}

/** Green only in a healthy cluster. A serving node is labelled with the worst finding that names it. */
export function HealthBadge({ node, verdict }: { node: ClusterNode; verdict: ClusterState["verdict"] }) {
  const status = node.state === "serving" && node.load ? node.load.health : node.state;
  const findings = findingsAbout(node, verdict?.findings ?? []);
  const tone = toneOf(findings);
  if (status !== "serving") return <span class={`badge ${tone}`}>{status}</span>;
  if (tone) return <span class={`badge ${tone}`}>{findings[0]?.kind.replaceAll("_", " ")}</span>;
  return <span class={verdict?.state === "healthy" ? "badge good" : "badge"}>serving</span>;
}
