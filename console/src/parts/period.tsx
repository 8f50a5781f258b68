// A filter by days, in the viewer's time zone: its fields, and the times that it selects.
import { ApiError, Status } from "../api";
import type { Params } from "../route";
import type { Binding } from "./fields";

const ZONE = new Intl.DateTimeFormat().resolvedOptions().timeZone;
const FIRST_DAY = "1970-01-01";
const LAST_DAY = "2999-12-31";

/** The fields for the parameters `from` and `to`. */
export function PeriodFields({ bind }: { bind: (name: string) => Binding }) {
  // A date field would hide a bad value from the address, which then could not be corrected.
  const input = (label: string, { value, onChange }: Binding) => {
    const onInput = (event: Event) => onChange((event.target as HTMLInputElement).value);
    const shared = { "aria-label": label, value, onInput };
    return !value || isDay(value) ? <input type="date" max={LAST_DAY} {...shared} /> : <input {...shared} />;
  };
  return (
    <fieldset class="period">
      <legend>Days ({ZONE.replaceAll("_", " ")})</legend>
      {input("From", bind("from"))}
      <span class="muted">to</span>
      {input("To", bind("to"))}
    </fieldset>
  );
}

/** The first and the last microsecond of the chosen days. Throws an ApiError for a bad or reversed date. */
export function periodOf({ from, to }: Params): { since?: string; until?: string } {
  const since = from ? midnight(from, 0).toISOString() : undefined;
  const until = to ? new Date(midnight(to, 1).getTime() - 1).toISOString().replace("Z", "999Z") : undefined;
  if (from && to && from > to)
    throw new ApiError(Status.invalid, `The first day, ${from}, is after the last day, ${to}. Swap them.`);
  return { since, until };
}

/** The chosen days as a part of a file name. */
export const periodName = ({ from, to }: Params) => `${from ? `from ${from}` : ""} ${to ? `to ${to}` : ""}`;

/** True if entries can still arrive in the chosen days. */
export const isOngoing = ({ to }: Params) => !to || (isDay(to) && new Date(`${to}T23:59:59`) > new Date());

const isDay = (text: string) => /^\d{4}-\d\d-\d\d$/.test(text) && Boolean(new Date(text).toJSON()?.startsWith(text));

function midnight(day: string, daysLater: number): Date {
  if (!isDay(day) || day < FIRST_DAY || day > LAST_DAY)
    throw new ApiError(Status.invalid, `"${day}" is not a date from 1970 to 2999. Write one such as 2026-05-31.`);
  const [year = 0, month = 0, date = 0] = day.split("-").map(Number);
  return new Date(year, month - 1, date + daysLater);
}
