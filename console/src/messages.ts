// The JSON forms of the API's messages, as far as the console reads them. 64-bit integers arrive as strings.
export * from "./messages-explain";
export * from "./messages-inspect";

export const ALLOWED = "CHECK_RESULT_ALLOWED";
export const DENIED = "CHECK_RESULT_DENIED";

/** The caller in the history when a start or an end is reached. */
export const SCHEDULE = "(schedule)";

export interface Ref {
  type: string;
  id: string;
  relation?: string;
}

export interface Fact {
  tuple?: { entity: Ref; relation: string; subject: Ref } | null;
  attribute?: { entity: Ref; attribute: string; value: { data?: unknown } } | null;
}

export interface Author {
  caller: string;
  request_id: string;
  reason: string;
  bundle: string;
}

export interface Decision {
  id: string;
  time: string;
  node: string;
  entity: string;
  permission: string;
  subject: string;
  context: { data?: object | null; tuples?: unknown[]; attributes?: unknown[] } | null;
  arguments: string[];
  masked: boolean;
  can: string;
  error: string;
  schema_version: string;
  snap_token: string;
  evidence: string[];
  cached: boolean;
  request_id: string;
  sampling_rate: number;
  cost: { duration_us: string } | null;
  caller: { key_id: string; address: string } | null;
}

export interface HistoryEntry extends Fact {
  id: string;
  time: string;
  kind: string;
  operation: string;
  item: string;
  author: Author | null;
  starts_at: string | null;
  ends_at: string | null;
}

export interface Paged {
  continuous_token: string;
}
