// Sends a question to the present or, with the text of the field "As of", to a past moment.
import { ApiError, call, Status, tenantPath } from "./api";
import type { Moment } from "./messages";

/** The route of each question about the present, by its field in a request about the past. */
const ROUTES = {
  explain: "permissions/explain",
  subjects: "permissions/subjects",
  lookup_entity: "permissions/lookup-entity",
  read_relationships: "relationships/list",
};

const TIME = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d)(?:(:\d\d)(\.\d{1,9})?)?(Z| UTC|[+-]\d\d:\d\d)$/;
const MONTHS = "JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC".split(" ");
const TIME_OF_EXPLANATION = /^(\d\d?) ([A-Z]{3}) (\d{4})(?: (\d\d:\d\d)(:\d\d)? UTC)?$/;
const BASE64 = /^(?:[A-Za-z\d+/]{4})*[A-Za-z\d+/]{2}(?:[A-Za-z\d+/]{2}|[A-Za-z\d+/]=|==)$/;

/** Where a question is asked. asOf: a time or a snap token; without one, the present. */
export interface Scope {
  tenant: string;
  asOf?: string;
  /** Whether the later pages of a list use the snapshot of the first page, and not the newest data. */
  keepsSnapshot?: boolean;
}

/** moment: set if the answer is about the past. */
export type Answered<T> = T & { moment?: Moment };

export async function ask<T extends object>(
  { tenant, asOf, keepsSnapshot }: Scope,
  question: keyof typeof ROUTES,
  body: object,
  signal: AbortSignal,
): Promise<Answered<T>> {
  const headers = keepsSnapshot ? { "ringward-at-snapshot": "true" } : {};
  if (!asOf) return call<T>(tenantPath(tenant, ROUTES[question]), body, signal, { headers });
  type Response = Record<typeof question, T> & { moment: Moment };
  const asked = parseAsOf(asOf);
  const request = { ...asked, [question]: body };
  const response = await call<Response>(tenantPath(tenant, "past"), request, signal);
  // The node takes a time just ahead of its clock for the present, which would be another moment in each request.
  if ("time" in asked && new Date(response.moment.time) < new Date(asked.time))
    throw new ApiError(
      Status.invalid,
      `The time ${asOf} lies in the future. The node's time is ${response.moment.time}.`,
    );
  return { ...response[question], moment: response.moment };
}

/** The schema version of a past moment. It needs the roles `read` and `insight`. */
export async function versionAt(scope: Scope, signal: AbortSignal): Promise<string | undefined> {
  // Every answer names its moment, and this question fits any schema. It matches no rows, so no erasure refuses it.
  const filter = { entity: { type: "no_such_type" } };
  const { moment } = await ask(scope, "read_relationships", { filter, page_size: 1 }, signal);
  return moment?.schema_version;
}

/** Reads the field "As of". Throws an ApiError unless it has the form of a time with its zone, or of a snap token. */
export function parseAsOf(text: string): { time: string } | { snap_token: string } {
  if (BASE64.test(text)) return { snap_token: text };
  const [, day, minute, second = ":00", fraction = "", zone = ""] = TIME.exec(endOfRounded(text.toUpperCase())) ?? [];
  const local = `${day}T${minute}${second}`;
  // The text is passed on, since a Date would drop the microseconds.
  const time = local + fraction + zone.replace(" UTC", "Z");
  // A Date takes 30 February for a day of March.
  const isInCalendar = new Date(`${local}Z`).toJSON()?.startsWith(local);
  if (isInCalendar && new Date(time).toJSON()) return { time };
  throw new ApiError(
    Status.invalid,
    `Write "As of" as a time with its zone, such as 2026-05-31T17:00Z or 2026-05-31T19:00+02:00, or as a snap token, not as "${text}".`,
  );
}

/** The commands `explain` and `schema list` round their times down. Returns the end of such a time, else the text. */
function endOfRounded(text: string): string {
  const [, day, month = "", year, minute = "23:59", second = ":59"] = TIME_OF_EXPLANATION.exec(text) ?? [];
  if (!day) return text.replace(/ \+0000 UTC$/, ".999999Z");
  const date = [year, MONTHS.indexOf(month) + 1, day].map((part) => String(part).padStart(2, "0")).join("-");
  return `${date}T${minute}${second}.999999Z`;
}
