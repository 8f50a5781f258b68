// Lists who has access, page by page, and finds out through what. Used for the table and for its CSV.
import { ApiError, DEPTH, hasStatus, Status } from "../api";
import { csvName, factText, parseRef, refText } from "../format";
import {
  ALLOWED,
  type Event,
  type Evidence,
  type Explanation,
  type Fact,
  type Forecast,
  type Moment,
  type Paged,
  SOME_PATHS,
  type UnknownId,
} from "../messages";
import type { CsvFile, Progress } from "../parts/download";
import { ask, type Scope } from "../past";
import type { Pair } from "./facts";
import { conditionsOf, creditedFacts, orderedEvidence } from "./path";

/** Either the entity or the subject is given; `type` is that of the other, perhaps as `team#member`. data: context data as JSON. */
export interface AccessQuery extends Scope {
  permission: string;
  type: string;
  entity?: string;
  subject?: string;
  data?: string;
}

export interface AccessRow extends Pair {
  isAllowed: boolean;
}

/** everyone: all subjects of the type have access. The first row is then `type:*`, and the others are the exceptions. */
export interface AccessPage {
  rows: AccessRow[];
  everyone: boolean;
  next: string;
  moment?: Moment;
  /** Set if the list is empty, and the given id occurs nowhere. */
  unknown?: UnknownId;
}

/** The shortest path of a row, and when its answer ends over all paths. problem: why these are unknown. */
export interface Grant extends Forecast {
  facts: Evidence[];
  /** The same facts, as paths that hold together. */
  conditions: Fact[][];
  /** Those of the facts whose authors have granted the access. */
  credited: Evidence[];
  events: Event[];
  other_paths: string;
  problem?: string;
}

const EXPLAINED_AT_ONCE = 3;
const UNEXPLAINED: Grant = {
  facts: [],
  conditions: [],
  credited: [],
  events: [],
  until: null,
  until_unknown: true,
  other_paths: "",
};
const OTHER_PATHS: Record<string, string> = { [SOME_PATHS]: "yes", OTHER_PATHS_NONE: "no" };
const PATH_COLUMNS = ["through", "granted_by", "reason", "until", "problem", "other_paths", "times_changed_by"];
const PAST_COLUMNS = ["as_of", "schema_version"];

/** Reads the field for context data. Throws an ApiError unless it is empty or a JSON object. */
export function parseData(text?: string): object | undefined {
  if (!text) return undefined;
  try {
    const data = JSON.parse(text);
    if (data && typeof data === "object" && !Array.isArray(data)) return data;
  } catch {
    // reported below
  }
  throw new ApiError(Status.invalid, `Write context data as a JSON object such as {"hour": 10}, not as ${text}`);
}

const commonFields = ({ permission, data }: AccessQuery) => ({
  metadata: { depth: DEPTH },
  permission,
  context: { data: parseData(data) },
});

/** Reads `user` or `team#member`. */
function subjectType(text: string): { type: string; relation?: string } {
  const [, type, relation] = /^(\w+)(?:#(\w+))?$/.exec(text) ?? [];
  if (!type) throw new ApiError(Status.invalid, `Write the type of subjects as user or team#member, not as "${text}".`);
  return { type, relation };
}

const subjectOf = (type: string, id: string) => refText({ ...subjectType(type), id });

/** The given entity or subject, if it occurs nowhere. Only a key with the role `insight` finds that out. */
export async function unknownId(query: AccessQuery, signal: AbortSignal): Promise<UnknownId | undefined> {
  const { type, entity = `${type}:*`, subject = subjectOf(type, "*") } = query;
  const body = { ...commonFields(query), entity: parseRef(entity, "entity"), subject: parseRef(subject, "subject") };
  const explanation = await ask<Explanation>(query, "explain", body, signal).catch(() => undefined);
  return explanation?.unknown_ids[0];
}

export async function listAccess(
  query: AccessQuery,
  token: string,
  size: number,
  signal: AbortSignal,
): Promise<AccessPage> {
  const { type, entity, subject = "" } = query;
  const common = { ...commonFields(query), page_size: size, continuous_token: token };
  if (entity) {
    type Subjects = Paged & { everyone: boolean; subject_ids: string[]; excluded_ids: string[] };
    const body = { ...common, entity: parseRef(entity, "entity"), subject_reference: subjectType(type) };
    const page = await ask<Subjects>(query, "subjects", body, signal);
    const ids = page.everyone ? page.excluded_ids : page.subject_ids;
    const rows = ids.map((id) => ({ subject: subjectOf(type, id), entity, isAllowed: !page.everyone }));
    if (page.everyone && !token) rows.unshift({ subject: subjectOf(type, "*"), entity, isAllowed: true });
    return { rows, everyone: page.everyone, next: page.continuous_token, moment: page.moment };
  }
  const body = { ...common, subject: parseRef(subject, "subject"), entity_type: type };
  if (type.includes("#"))
    throw new ApiError(Status.invalid, `Write the type of entities without a relation, not as "${type}".`);
  const page = await ask<Paged & { entity_ids: string[] }>(query, "lookup_entity", body, signal);
  const rows = page.entity_ids.map((id) => ({ subject, entity: `${type}:${id}`, isAllowed: true }));
  return { rows, everyone: false, next: page.continuous_token, moment: page.moment };
}

/** Explains the rows of a page, a few at a time so that checks are not held up. */
export async function explainPage(
  query: AccessQuery,
  page: AccessPage,
  signal: AbortSignal,
  found: (index: number, grant: Grant) => void,
) {
  const queue = page.rows.entries();
  const work = async () => {
    for (const [index, row] of queue) found(index, await explainRow(query, row, signal));
  };
  await Promise.all(Array.from({ length: EXPLAINED_AT_ONCE }, work));
}

async function explainRow(query: AccessQuery, row: AccessRow, signal: AbortSignal): Promise<Grant> {
  const body = {
    ...commonFields(query),
    entity: parseRef(row.entity, "entity"),
    subject: parseRef(row.subject, "subject"),
  };
  try {
    const explanation = await ask<Explanation>(query, "explain", body, signal);
    if ((explanation.can === ALLOWED) !== row.isAllowed)
      return { ...UNEXPLAINED, problem: "The answer has changed since the list was read." };
    const { events, until, until_unknown, other_paths } = explanation;
    const credited = creditedFacts(explanation, body.subject);
    const conditions = conditionsOf(explanation);
    return { facts: orderedEvidence(explanation), conditions, credited, events, until, until_unknown, other_paths };
  } catch (error) {
    if (!hasStatus(error, Status.exhausted) && !hasStatus(error, Status.invalid)) throw error;
    // A past that has gone since the list was read has the same status as a row that cannot be explained. Then the list fails too.
    if (query.asOf && hasStatus(error, Status.invalid)) await listAccess(query, "", 1, signal);
    return { ...UNEXPLAINED, problem: (error as Error).message };
  }
}

/** The whole list as a CSV file. A list of the past has its moment in the name and in each row. */
export async function accessFile(
  query: AccessQuery,
  withPaths: boolean,
  signal: AbortSignal,
  progress: Progress,
): Promise<CsvFile> {
  const { permission, data } = query;
  const rows: string[][] = [];
  let moment: Moment | undefined;
  let token = "";
  do {
    const page = await listAccess({ ...query, keepsSnapshot: true }, token, withPaths ? 100 : 1000, signal);
    moment = page.moment;
    const past = moment ? [moment.time, moment.schema_version] : [];
    const grants = new Map<number, Grant>();
    if (withPaths) await explainPage(query, page, signal, (index, grant) => grants.set(index, grant));
    page.rows.forEach(({ subject, entity, isAllowed }, index) => {
      const grant = grants.get(index);
      const details = [...(grant ? grantCells(grant, isAllowed) : []), ...(data ? [data] : [])];
      rows.push([subject, permission, entity, isAllowed ? "allowed" : "denied", ...details, ...past]);
    });
    progress(rows.length);
    token = page.next;
  } while (token);
  const details = [...(withPaths ? PATH_COLUMNS : []), ...(data ? ["context_data"] : [])];
  const header = ["subject", "permission", "entity", "access", ...details, ...(moment ? PAST_COLUMNS : [])];
  // The moment comes first, since a long name loses its end.
  const asOf = moment ? `as of ${moment.time.replace(/[-:]/g, "")}` : "";
  const gaps = moment?.erased_subjects_missing ? "without erased subjects" : "";
  const name = csvName("access", asOf, gaps, query.tenant, query.entity ?? query.subject ?? "", permission);
  return { name, rows: [header, ...rows] };
}

function grantCells(grant: Grant, isAllowed: boolean): string[] {
  const { facts, conditions, credited, until, until_unknown: isUnknown, other_paths: otherPaths, problem = "" } = grant;
  const distinct = (some: Evidence[], text: (fact: Evidence) => string | undefined) =>
    [...new Set(some.flatMap((fact) => text(fact) || []))].join("\n");
  return [
    conditions.map((path) => path.map(factText).join("\n")).join("\nand\n"),
    distinct(credited, ({ author }) => author?.caller),
    distinct(credited, ({ author }) => author?.reason),
    isUnknown ? "unknown" : (until ?? ""),
    problem,
    isAllowed ? (OTHER_PATHS[otherPaths] ?? "unknown") : "",
    distinct(facts, ({ rescheduled }) =>
      [rescheduled?.author?.caller, rescheduled?.author?.reason].filter(Boolean).join(": "),
    ),
  ];
}
