// Text forms of references, facts, times and numbers, and CSV.
import { ApiError, Status } from "./api";
import type { Fact, Ref } from "./messages";

export const entityText = (ref: Ref) => `${ref.type}:${ref.id}`;

export const refText = (ref: Ref) => entityText(ref) + (ref.relation ? `#${ref.relation}` : "");

export const typeOf = (text = "") => text.split(":")[0] ?? "";

/** Reads `type:id` or `type:id#relation`. Throws an ApiError that names the field. */
export function parseRef(text: string, field: string): Ref {
  const [, type, id, relation] = /^([^:]+):([^#]+)(?:#(.+))?$/.exec(text) ?? [];
  if (!type || !id) throw new ApiError(Status.invalid, `Write the ${field} as type:id, not as "${text}".`);
  return relation ? { type, id, relation } : { type, id };
}

export function factText({ tuple, attribute }: Fact): string {
  if (tuple) return `${entityText(tuple.entity)}#${tuple.relation}@${refText(tuple.subject)}`;
  if (!attribute) return "";
  return `${entityText(attribute.entity)}$${attribute.attribute} = ${JSON.stringify(attribute.value.data)}`;
}

/** In the viewer's time zone, with all decimals, so that "As of" and the commands take it for the same instant. */
export function timeText(time: string): string {
  const date = new Date(time);
  const offsetMs = -date.getTimezoneOffset() * 60_000;
  const [local = ""] = new Date(date.getTime() + offsetMs).toISOString().split(".");
  const fraction = /\.\d+/.exec(time)?.[0] ?? "";
  const offset = new Date(Math.abs(offsetMs)).toISOString().slice(11, 16);
  const zone = offsetMs === 0 ? " UTC" : `${offsetMs < 0 ? "-" : "+"}${offset}`;
  return local.replace("T", " ") + fraction + zone;
}

export const numberText = (value: number | string, digits = 0) =>
  Number(value).toLocaleString(undefined, { maximumFractionDigits: digits });

export const countText = (count: number, noun: string) => `${numberText(count)} ${noun}${count === 1 ? "" : "s"}`;

export const percentText = (ratio: number) => `${numberText(ratio * 100, 1)} %`;

export const durationText = (s: number) => (s < 1 ? `${numberText(s * 1000, 2)} ms` : `${numberText(s, 1)} s`);

export function ageText(ms: number): string {
  const s = Math.floor(ms / 1000);
  if (s < 120) return `${s} s`;
  return s < 7200 ? `${Math.floor(s / 60)} min` : `${numberText(Math.floor(s / 3600))} h`;
}

export const bytesText = (bytes: number) =>
  bytes < 2 ** 20
    ? `${numberText(bytes / 1024, 1)} KiB`
    : bytes < 2 ** 30
      ? `${numberText(bytes / 2 ** 20, 1)} MiB`
      : `${numberText(bytes / 2 ** 30, 2)} GiB`;

/** A file name that every system accepts: the parts that are not empty, then the present time in UTC. */
export function csvName(...parts: string[]): string {
  const safe = parts.map((part) =>
    part
      .replace(/[^\w@.]+/g, "-")
      .replace(/^[-.]+|[-.]+$/g, "")
      .slice(0, 64),
  );
  const time = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
  return `${safe.filter(Boolean).join("-").slice(0, 200)}-${time}.csv`;
}

/** Saves rows as CSV. A cell that a spreadsheet would take for a formula gets an apostrophe in front. */
export function downloadCsv(name: string, rows: string[][]) {
  const cell = (text: string) => `"${text.replace(/^(?=\s*[=+\-@＝＋－＠]|[\t\r\n])/, "'").replaceAll('"', '""')}"`;
  const lines = rows.map((row) => `${row.map(cell).join(",")}\r\n`);
  download(name, new Blob(["\ufeff", ...lines], { type: "text/csv" }));
}

export function download(name: string, content: Blob) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(content);
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

const LONG_ID = 28;
const LONG_ADDRESS = 40;
const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i;

/**
 * Splits `type:id#relation`, or an id alone, around the part that a long id leaves out; that part may be empty.
 * An e-mail address may be longer than other ids, and loses the start of its domain first.
 */
export function splitLong(text: string): [head: string, hidden: string, tail: string] {
  const [, type = "", id = text, relation = ""] = /^(\w+:)?(.*?)(#\w+)?$/s.exec(text) ?? [];
  const letters = [...id];
  const at = letters.indexOf("@");
  if (letters.length <= (at > 0 ? LONG_ADDRESS : LONG_ID)) return [text, "", ""];
  const [head, tail] = at > 0 ? [Math.min(at + 1, 28), 10] : UUID.test(id) ? [8, 6] : [12, 8];
  const part = (from: number, to?: number) => letters.slice(from, to).join("");
  return [type + part(0, head), part(head, -tail), part(-tail) + relation];
}

/** The same as plain text, for pictures. */
export function shortened(text: string): string {
  const [head, hidden, tail] = splitLong(text);
  return hidden ? `${head}…${tail}` : text;
}
