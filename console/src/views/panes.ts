// Converts between a validation file and the playground's three panes. It works on lines, so that comments stay.
export type Pane = "Schema" | "Relationships" | "Assertions";
export type Panes = Record<Pane, string>;

/** head: the lines that belong to no pane, such as the comments at the top. */
export interface Model {
  head: string[];
  panes: Panes;
}

/** A line of a validation file, and where it stands in the panes. */
export interface FileLine {
  text: string;
  pane?: Pane;
  line: number;
}

/** value: what follows the key on its line. */
interface Section {
  value: string;
  line: number;
  lines: FileLine[];
}

export const KEY = /^(tenant_id|schema|relationships|attributes|scenarios) *:(?=\s|$)/m;

const QUOTED = /^(?:"(?:\\.|[^"\\])*"|'(?:''|[^'])*')(?=$|\s+(?:#|\/\/))/;
const isContent = (text: string) => !/^\s*(#|$)/.test(text);
const indentOf = (text = "") => text.search(/[^ ]|$/);
const dedented = (texts: string[], by: number) => texts.map((text) => text.slice(Math.min(by, indentOf(text))));
const unexpected = (wanted: string, { text, line }: FileLine) =>
  new Error(`line ${line}: expected ${wanted}, got ${JSON.stringify(text.trim().slice(0, 60))}`);

/** Reads YAML in block style, as `join` writes it. Throws an Error that names the line for any other. */
export function split(file: string): Model {
  const head: string[] = [];
  const sections: Record<string, Section> = {};
  const comments: FileLine[] = []; // at the left margin; they go where the next line goes
  let current: Section | undefined;
  for (const each of file.split("\n").map((text, index) => ({ text, line: index + 1 }))) {
    const { text, line } = each;
    const [start = "", key] = KEY.exec(text) ?? [];
    if (key) {
      if (sections[key]) throw unexpected(`${key} only once`, each);
      current = sections[key] = { value: text.slice(start.length).trim(), line, lines: [] };
      if (key === "schema" || key === "tenant_id") head.push(...comments.splice(0).map(({ text }) => text));
      current.lines.push(...comments.splice(0));
      if (key === "tenant_id") {
        head.push(text);
        current = undefined;
      }
    } else if (!current && (!isContent(text) || text === "---")) head.push(text);
    else if (text.startsWith("#") || (comments.length && !text)) comments.push(each);
    else if (current && /^-?( |$)/.test(text)) current.lines.push(...comments.splice(0), each);
    else throw unexpected("schema, relationships, attributes or scenarios", each);
  }
  const { schema, relationships, attributes, scenarios } = sections;
  if (!schema) throw new Error("it has no schema");
  const textOf = (lines: string[]) => lines.join("\n").trimEnd();
  const panes = {
    Schema: schemaOf(schema).trimEnd(),
    Relationships: textOf([relationships, attributes].flatMap((each) => (each ? rowsOf(each) : []))),
    Assertions: textOf([...(scenarios ? scenariosOf(scenarios) : []), ...comments.map(({ text }) => text)]),
  };
  return { head, panes };
}

function schemaOf({ value, line, lines }: Section): string {
  const [, style, width] = /^([|>])[+-]?([1-9])?[+-]?(?: +#.*)?$/.exec(value) ?? [];
  if (!style) throw unexpected('the text of the schema below "schema: |"', { text: `schema: ${value}`, line });
  const texts = lines.map(({ text }) => text);
  const indent = Number(width ?? indentOf(texts.find((text) => text.trim()))) || 1;
  const outside = lines.find(({ text }) => text.trim() && indentOf(text) < indent);
  if (outside) throw unexpected(`an indentation of ${indent}`, outside);
  const text = dedented(texts, indent).join("\n");
  return style === ">" ? text.replace(/^(\S.*)\n(?=\S)/gm, "$1 ") : text;
}

function rowsOf({ value, line, lines }: Section): string[] {
  const wanted = 'one item on each line, after "- "';
  if (isContent(value) && value !== "[]") throw unexpected(wanted, { text: value, line });
  const rows = lines.map((each) => {
    if (!isContent(each.text)) return each.text.trim();
    const item = /^ *- +(.*)/s.exec(each.text)?.[1]?.trimEnd() ?? "";
    const scalar = (QUOTED.exec(item) ?? /^\w.*?(?=\s#|$)/s.exec(item))?.[0].trimEnd();
    if (!scalar) throw unexpected(wanted, each);
    return rowOf(scalar) + item.slice(scalar.length);
  });
  return value.startsWith("#") ? [value, ...rows] : rows;
}

/** A YAML scalar as a row of the pane, in quotes only if it needs them there. */
function rowOf(scalar: string): string {
  if (!QUOTED.test(scalar)) return /\s\/\//.test(scalar) ? JSON.stringify(scalar) : scalar;
  const bare = scalar.slice(1, -1).replace(/\\(["\\])/g, "$1");
  return /^\w/.test(bare) && itemOf(bare) === `- ${scalar}` ? bare : scalar;
}

function scenariosOf({ value, lines }: Section): string[] {
  const texts = lines.map(({ text }) => text);
  const indent = texts.filter(isContent).reduce((least, text) => Math.min(least, indentOf(text)), 2);
  return [...(value ? [value] : []), ...dedented(texts, indent)];
}

/** The validation file of a model. A comment among the rows goes where the next row goes. */
export function join({ head, panes }: Model): FileLine[] {
  const linesOf = (pane: Pane) =>
    panes[pane]
      .trimEnd()
      .split("\n")
      .map((text, index) => ({ text, pane, line: index + 1 }));
  const relationships: FileLine[] = [];
  const attributes: FileLine[] = [];
  const waiting: FileLine[] = [];
  for (const each of linesOf("Relationships")) {
    const text = itemOf(each.text);
    (text || waiting.length || attributes.length ? waiting : relationships).push({ ...each, text });
    if (isContent(text)) (/^[^#]*\$/.test(text) ? attributes : relationships).push(...waiting.splice(0));
  }
  (attributes.length ? attributes : relationships).push(...waiting);
  const scenarios = linesOf("Assertions").filter(({ text }) => text.trim() !== "scenarios:");
  return [
    ...head.map((text) => ({ text, line: 0 })),
    ...section("schema: |2", linesOf("Schema")),
    ...section("relationships:", relationships).slice(0, attributes.length ? -1 : undefined),
    ...section("attributes:", attributes),
    ...section("scenarios:", scenarios),
  ];
}

/** A row of the pane as a line of a YAML list. */
function itemOf(row: string): string {
  const line = row.trim().replace(/^-\s+/, "");
  const quoted = QUOTED.exec(line)?.[0];
  const text = quoted ?? line.replace(/(^|\s)(#|\/\/).*/s, "").trimEnd();
  const scalar = quoted ?? (/^\w[!-~]*[\w*]$/.test(text) ? text : JSON.stringify(text));
  const comment = line.slice(text.length).replace(/^(\s*)(#|\/\/)/, (_, gap) => `${" ".repeat(gap.length)}#`);
  return (text && `- ${scalar}`) + comment;
}

/** The key, its lines and an empty line; nothing if all lines are empty. */
function section(key: string, lines: FileLine[]): FileLine[] {
  const [first, last] = [lines[0], lines.findLast(({ text }) => text)];
  if (!first || !last) return [];
  const indented = lines.map((each) => ({ ...each, text: each.text && `  ${each.text}` }));
  return [{ ...first, text: key }, ...indented, { ...last, text: "" }];
}
