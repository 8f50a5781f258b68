// Lists who has access, page by page, and finds out through what. Used for the table and for its CSV.
import { call, DEPTH, hasStatus, Status, tenantPath } from "../api";
import { factText, parseRef } from "../format";
import { ALLOWED, type Evidence, type Explanation, type Paged } from "../messages";
import { orderedEvidence } from "./path";

/** Either the entity or the subject is given; `type` is that of the other. */
export interface AccessQuery {
  tenant: string;
  permission: string;
  type: string;
  entity?: string;
  subject?: string;
}

export interface Pair {
  subject: string;
  entity: string;
}

/** everyone: all subjects of the type have access, and the pairs are the exceptions. */
export interface AccessPage {
  pairs: Pair[];
  everyone: boolean;
  next: string;
}

/** The shortest path of a pair. until: the earliest end of its facts. problem: why there is no path. */
export interface Grant {
  facts: Evidence[];
  until?: string;
  problem?: string;
}

const EXPLAINED_AT_ONCE = 3;

export async function listAccess(
  query: AccessQuery,
  token: string,
  size: number,
  signal: AbortSignal,
): Promise<AccessPage> {
  const { tenant, permission, type, entity, subject = "" } = query;
  const common = { metadata: { depth: DEPTH }, permission, page_size: size, continuous_token: token };
  if (entity) {
    type Subjects = Paged & { everyone: boolean; subject_ids: string[]; excluded_ids: string[] };
    const body = { ...common, entity: parseRef(entity, "entity"), subject_reference: { type } };
    const page = await call<Subjects>(tenantPath(tenant, "permissions/subjects"), body, signal);
    const pairs = (page.everyone ? page.excluded_ids : page.subject_ids).map((id) => ({
      subject: `${type}:${id}`,
      entity,
    }));
    return { pairs, everyone: page.everyone, next: page.continuous_token };
  }
  const body = { ...common, subject: parseRef(subject, "subject"), entity_type: type };
  const page = await call<Paged & { entity_ids: string[] }>(
    tenantPath(tenant, "permissions/lookup-entity"),
    body,
    signal,
  );
  const pairs = page.entity_ids.map((id) => ({ subject, entity: `${type}:${id}` }));
  return { pairs, everyone: false, next: page.continuous_token };
}

/** Explains the pairs of a page, a few at a time so that checks are not held up. */
export async function explainPage(
  query: AccessQuery,
  page: AccessPage,
  signal: AbortSignal,
  found: (index: number, grant: Grant) => void,
) {
  const queue = page.pairs.entries();
  const work = async () => {
    for (const [index, pair] of queue) found(index, await explainPair(query, pair, !page.everyone, signal));
  };
  await Promise.all(Array.from({ length: EXPLAINED_AT_ONCE }, work));
}

async function explainPair(query: AccessQuery, pair: Pair, isAllowed: boolean, signal: AbortSignal): Promise<Grant> {
  const body = {
    metadata: { depth: DEPTH },
    permission: query.permission,
    entity: parseRef(pair.entity, "entity"),
    subject: parseRef(pair.subject, "subject"),
  };
  try {
    const explanation = await call<Explanation>(tenantPath(query.tenant, "permissions/explain"), body, signal);
    const evidence = orderedEvidence(explanation);
    if ((explanation.can === ALLOWED) !== isAllowed)
      return { facts: [], problem: "The answer has changed since the list was read." };
    const ends = evidence.flatMap((each) => each.until ?? []).sort();
    return { facts: evidence, until: isAllowed ? ends[0] : undefined };
  } catch (error) {
    if (!hasStatus(error, Status.exhausted) && !hasStatus(error, Status.invalid)) throw error;
    return { facts: [], problem: (error as Error).message };
  }
}

/** The whole list as rows for CSV, with a header. progress: gets the number of rows so far. */
export async function accessRows(
  query: AccessQuery,
  withPaths: boolean,
  signal: AbortSignal,
  progress: (rows: number) => void,
) {
  const rows = [
    [
      "subject",
      "permission",
      "entity",
      "access",
      ...(withPaths ? ["through", "granted_by", "reason", "until", "problem"] : []),
    ],
  ];
  let token = "";
  do {
    const page = await listAccess(query, token, withPaths ? 100 : 1000, signal);
    if (page.everyone && !token) {
      const everyone = [`${query.type}:*`, query.permission, query.entity ?? "", "allowed"];
      rows.push(withPaths ? [...everyone, "", "", "", "", ""] : everyone);
    }
    const added = page.pairs.map(({ subject, entity }) => [
      subject,
      query.permission,
      entity,
      page.everyone ? "denied" : "allowed",
    ]);
    if (withPaths) await explainPage(query, page, signal, (index, grant) => added[index]?.push(...grantCells(grant)));
    rows.push(...added);
    progress(rows.length - 1);
    token = page.next;
  } while (token);
  return rows;
}

function grantCells({ facts, until = "", problem = "" }: Grant): string[] {
  const distinct = (field: "caller" | "reason") =>
    [...new Set(facts.flatMap(({ author }) => author?.[field] || []))].join("\n");
  return [facts.map(factText).join("\n"), distinct("caller"), distinct("reason"), until, problem];
}
