// The messages of Explain.
import type { Author, Fact, HistoryEntry, Ref } from "./messages";

export const SOME_PATHS = "OTHER_PATHS_SOME";

export interface Evidence extends Fact {
  contextual: boolean;
  since: string | null;
  since_or_earlier: boolean;
  until: string | null;
  author: Author | null;
  rescheduled: HistoryEntry | null;
  redundant: boolean;
}

export interface Event {
  kind: string;
  tuple: NonNullable<Fact["tuple"]>;
  time: string;
  author: Author | null;
  until: string | null;
}

export interface Change extends Fact {
  add: boolean;
  replaces_start: string | null;
  ends_at: string | null;
}

export interface UnknownId {
  entity: Ref;
  similar_ids: string[];
}

/** When the answer changes. until_unknown: it is only known to hold that long. */
export interface Forecast {
  until: string | null;
  until_unknown: boolean;
}

export interface Step {
  entity: Ref;
  name: string;
  can: string;
  error: string;
  excluded: boolean;
  definition: string;
  evidence: Evidence[];
  values: { name: string; value: string }[];
  steps: Step[];
  left_out: number;
}

export interface Explanation extends Forecast {
  can: string;
  sentence: string;
  evidence: Evidence[];
  changes: { changes: Change[]; broad: boolean; summary: string[] }[];
  obstacle: string;
  tree: Step;
  schema_version: string;
  events: Event[];
  other_paths: string;
  unknown_ids: UnknownId[];
}
