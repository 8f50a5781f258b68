// The examples of the playground, from examples/, and the conversion between a validation file and its three panes.
import attributes from "../../../examples/attributes.yaml";
import conditionalGrants from "../../../examples/conditional-grants.yaml";
import customRoles from "../../../examples/custom-roles.yaml";
import delegation from "../../../examples/delegation.yaml";
import groupsAndFolders from "../../../examples/groups-and-folders.yaml";
import plans from "../../../examples/plans.yaml";
import publicLinks from "../../../examples/public-links.yaml";
import roles from "../../../examples/roles.yaml";

export type Pane = "Schema" | "Relationships" | "Assertions";
export type Panes = Record<Pane, string>;

export interface Example {
  title: string;
  about: string;
  panes: Panes;
}

const FILES = {
  roles,
  "custom-roles": customRoles,
  "groups-and-folders": groupsAndFolders,
  "public-links": publicLinks,
  plans,
  attributes,
  "conditional-grants": conditionalGrants,
  delegation,
  model: "# Start empty\n# Declare your types, relate some entities, and say who should have access.\n",
};

export const EXAMPLES = new Map(Object.entries(FILES).map(([name, file]) => [name, split(file)]));

/** Reads only the layout of our own examples: a title and a description as comments, then blocks indented by two. */
function split(file: string): Example {
  const [title = "", ...about] = (file.match(/^# .*/gm) ?? []).map((line) => line.slice(2));
  const block = (key: string) =>
    (new RegExp(`^${key}:.*\n((?: .*\n|\n)*)`, "m").exec(file)?.[1] ?? "").replace(/^ {2}/gm, "").trim();
  const rows = `${block("relationships")}\n\n${block("attributes")}`.replace(/^- /gm, "").trim();
  return {
    title,
    about: about.join(" "),
    panes: { Schema: block("schema"), Relationships: rows, Assertions: block("scenarios") },
  };
}

/** A line of a validation file, and where it stands in the panes. */
export interface FileLine {
  text: string;
  pane: Pane;
  line: number;
}

/** The validation file of the panes. A comment among the rows goes where the next row goes. */
export function join(panes: Panes): FileLine[] {
  const linesOf = (pane: Pane) =>
    panes[pane]
      .trimEnd()
      .split("\n")
      .map((text, index) => ({ text, pane, line: index + 1 }));
  const relationships: FileLine[] = [];
  const attributes: FileLine[] = [];
  const waiting: FileLine[] = [];
  for (const each of linesOf("Relationships")) {
    const [text = "", comment] = each.text
      .trim()
      .replace(/^- +/, "")
      .split(/(?:^|\s+)(?:#|\/\/)(.*)/);
    const parts = [text && `- ${quoted(text)}`, comment !== undefined && `#${comment}`];
    waiting.push({ ...each, text: parts.filter(Boolean).join(" ") });
    if (text) (/^[^#]*\$/.test(text) ? attributes : relationships).push(...waiting.splice(0));
  }
  return [
    ...section("schema: |2", linesOf("Schema")),
    ...section("relationships:", [...relationships, ...waiting]),
    ...section("attributes:", attributes),
    ...section(
      "scenarios:",
      linesOf("Assertions").filter(({ text }) => text.trim() !== "scenarios:"),
    ),
  ];
}

function section(key: string, lines: FileLine[]): FileLine[] {
  const [first, last] = [lines[0], lines.findLast(({ text }) => text)];
  if (!first || !last) return [];
  const indented = lines.map((each) => ({ ...each, text: each.text && `  ${each.text}` }));
  return [{ ...first, text: key }, ...indented, { ...last, text: "" }];
}

const quoted = (text: string) => (/^(\w[!-~]*[\w*]|".*"|'.*')$/.test(text) ? text : JSON.stringify(text));
