// Draws a directed graph as SVG, laid out by dagre: from left to right, or downwards where that does not fit.
import dagre from "@dagrejs/dagre";
import { useId, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { shortened } from "../format";

export interface GraphNode {
  id: string;
  caption: string;
  title: string;
  lines?: string[];
  isMarked?: boolean;
}

export interface GraphEdge {
  from: string;
  to: string;
  label: string;
  kind: (typeof KINDS)[number];
}

interface Point {
  x: number;
  y: number;
}

const KINDS = ["plain", "good", "bad", "missing"] as const;
const MAX_CHARACTERS = 34;
const MIN_SCALE = 0.8;

export function Graph({ label, ...props }: { label: string; nodes: GraphNode[]; edges: GraphEdge[] }) {
  const id = useId();
  const frame = useRef<HTMLDivElement>(null);
  const [room, setRoom] = useState(Number.POSITIVE_INFINITY);
  useLayoutEffect(() => {
    const measure = () => setRoom(frame.current?.clientWidth ?? 0);
    measure();
    addEventListener("resize", measure);
    return () => removeEventListener("resize", measure);
  }, []);
  const { nodes, edges } = useMemo(() => withoutLoops(props.nodes, props.edges), [props.nodes, props.edges]);
  const graph = useMemo(() => {
    const wide = layOut(nodes, edges, "LR");
    return (wide.graph().width ?? 0) * MIN_SCALE <= room ? wide : layOut(nodes, edges, "TB");
  }, [nodes, edges, room]);
  const { width = 0, height = 0 } = graph.graph();
  const scale = Math.max(MIN_SCALE, Math.min(1.1, room / width));
  return (
    <div class="graph" ref={frame}>
      <svg role="img" aria-label={label} viewBox={`0 0 ${width} ${height}`} width={Math.floor(width * scale)}>
        {KINDS.map((kind) => (
          <marker
            key={kind}
            id={id + kind}
            class={kind}
            viewBox="0 0 8 8"
            refX="8"
            refY="4"
            orient="auto"
            markerWidth="5"
            markerHeight="5"
          >
            <path d="M0 0L8 4L0 8z" />
          </marker>
        ))}
        {edges.map((edge, index) => {
          const { points, x, y } = graph.edge(edge.from, edge.to, String(index));
          return (
            <g key={`${edge.from} ${edge.label} ${edge.to}`} class={`edge ${edge.kind}`}>
              <title>{edge.label}</title>
              <path d={curve(points)} marker-end={`url(#${id}${edge.kind})`} />
              <rect x={x - textWidth(edge.label) / 2 - 3} y={y - 9} width={textWidth(edge.label) + 6} height="18" />
              <text {...{ x, y }}>{cut(edge.label)}</text>
            </g>
          );
        })}
        {nodes.map((node) => {
          const box = graph.node(node.id);
          const corner = `translate(${box.x - box.width / 2} ${box.y - box.height / 2})`;
          return (
            <g key={node.id} class={node.isMarked ? "node marked" : "node"} transform={corner}>
              <title>{node.id}</title>
              <rect width={box.width} height={box.height} rx="8" />
              <text class="caption" x="12" y="19">
                {cut(node.caption)}
              </text>
              <text class="title" x="12" y="37">
                {shortened(node.title)}
              </text>
              {node.lines?.map((line, row) => (
                <text key={line} x="12" y={58 + row * 17}>
                  {cut(line)}
                </text>
              ))}
            </g>
          );
        })}
      </svg>
    </div>
  );
}

/** Moves edges from a node to itself into its box; dagre does not route them well. */
function withoutLoops(nodes: GraphNode[], edges: GraphEdge[]) {
  const loopsOf = (id: string) =>
    edges.filter(({ from, to }) => from === id && to === id).map(({ label }) => `↻ ${label}`);
  return {
    nodes: nodes.map((node) => ({ ...node, lines: [...loopsOf(node.id), ...(node.lines ?? [])] })),
    edges: edges.filter(({ from, to }) => from !== to),
  };
}

function layOut(nodes: GraphNode[], edges: GraphEdge[], rankdir: "LR" | "TB") {
  const graph = new dagre.graphlib.Graph({ multigraph: true });
  graph.setGraph({ rankdir, nodesep: 26, edgesep: 16, ranksep: 52, marginx: 12, marginy: 12 });
  for (const { id, caption, title, lines = [] } of nodes) {
    const width = 24 + Math.max(44, widthOf(shortened(title)) * 1.1, ...[caption, ...lines].map(textWidth));
    graph.setNode(id, { width, height: 48 + (lines.length ? lines.length * 17 + 5 : 0) });
  }
  edges.forEach(({ from, to, label }, index) => {
    graph.setEdge(from, to, { width: textWidth(label), height: 18, labelpos: "c" }, String(index));
  });
  dagre.layout(graph);
  return graph;
}

function cut(text: string): string {
  const characters = [...text];
  return characters.length > MAX_CHARACTERS ? `${characters.slice(0, MAX_CHARACTERS - 1).join("")}…` : text;
}

/** In a monospaced font of 12 pixels, where East Asian characters take two columns. */
const widthOf = (text: string) => [...text].reduce((sum, each) => sum + (each > "\u2e7f" ? 14.6 : 7.3), 0);

const textWidth = (text: string) => widthOf(cut(text));

/** A Catmull-Rom spline, which passes through all points and so through the label. */
function curve(points: Point[]): string {
  const parts = points.map((to, index) => {
    const from = points[index - 1];
    if (!from) return `M${to.x} ${to.y}`;
    const [before = from, after = to] = [points[index - 2], points[index + 1]];
    const leaving = [from.x + (to.x - before.x) / 7, from.y + (to.y - before.y) / 7];
    const arriving = [to.x - (after.x - from.x) / 7, to.y - (after.y - from.y) / 7];
    return `C${leaving} ${arriving} ${to.x},${to.y}`;
  });
  return parts.join("");
}
