// Finds the definitions that an explanation used in the text of its schema.
import type { Step } from "../messages";
import { definitionLines } from "../schema";
import { stepsOf } from "./path";

const COMMENT_OR_STRING = /\/\/.*|\/\*[\s\S]*?\*\/|("(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*')/g;
const AFTER_RULE = /^\s*(entity|rule)\s+\w/;
const AFTER_MEMBER = /^\s*(}|(entity|rule|relation|permission|action|attribute)\s+\w)/;

/** Each with all its lines and the comment above it, in the order of the text. type: empty for a rule. */
export function usedDefinitions(schema: string, tree: Step) {
  const starts = definitionLines(schema);
  const used = new Map<number, string>();
  for (const [{ name, entity, evidence }] of stepsOf(tree)) {
    const keys = [
      name.includes("(") ? `#${name.split("(")[0]}` : `${entity.type}#${name.split(".").pop()}`,
      ...evidence.map(({ tuple, attribute }) =>
        tuple ? `${tuple.entity.type}#${tuple.relation}` : `${attribute?.entity.type}#${attribute?.attribute}`,
      ),
    ];
    for (const key of keys) used.set(starts.get(key) ?? 0, key.split("#")[0] ?? "");
  }
  used.delete(0);
  const lines = schema.split("\n");
  const code = schema.replace(COMMENT_OR_STRING, (found, text) => text ?? found.replace(/.+/g, "")).split("\n");
  return [...used]
    .sort(([a], [b]) => a - b)
    .map(([line, type]) => {
      let [first, last] = [line - 1, line - 1];
      while (lines[first - 1]?.trim() && !code[first - 1]?.trim()) first--;
      const after = type ? AFTER_MEMBER : AFTER_RULE;
      for (let next = line; next < code.length && !after.test(code[next] ?? ""); next++) {
        if (code[next]?.trim()) last = next;
      }
      return { line: first + 1, type, text: dedented(lines.slice(first, last + 1)) };
    });
}

function dedented(lines: string[]): string {
  const indent = Math.min(...lines.map((line) => line.search(/\S/)).filter((column) => column >= 0));
  return lines.map((line) => line.slice(indent).trimEnd()).join("\n");
}
