// The JSON forms of the API's messages, as far as the console reads them. 64-bit integers arrive as strings.

export const ALLOWED = "CHECK_RESULT_ALLOWED";
export const DENIED = "CHECK_RESULT_DENIED";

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
}

export interface Evidence extends Fact {
  contextual: boolean;
  since: string | null;
  since_or_earlier: boolean;
  until: string | null;
  author: Author | null;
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

export interface Explanation {
  can: string;
  sentence: string;
  evidence: Evidence[];
  changes: { changes: (Fact & { add: boolean })[]; broad: boolean; summary: string[] }[];
  obstacle: string;
  tree: Step;
  schema_version: string;
  revoked: HistoryEntry[];
}

export interface Decision {
  id: string;
  time: string;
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
  cached: boolean;
  cost: { duration_us: string } | null;
  caller: { key_id: string; address: string } | null;
}

export interface Replayed {
  can: string;
  error: string;
  sentence: string;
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

export interface EntityDefinition {
  relations: Record<string, { relation_references: { type: string; relation: string }[] }>;
  permissions: Record<string, unknown>;
  attributes: Record<string, unknown>;
}

export interface SchemaVersion {
  version: string;
  schema: string;
  created_at: string;
}

export interface Validation {
  fault: { line: number; column: number; message: string; hint: string } | null;
  warnings: string[];
}

export interface NodeLoad {
  health: string;
  uptime_s: number;
  bounds_s: number[];
  calls: string[];
  cache_lookups: string;
  cache_hits: string;
  tenants: { tenant_id: string; relationships: string; size_bytes: string; loading: boolean }[];
  tenant_count: number;
}

export interface ClusterNode {
  address: string;
  zone: string;
  release: string;
  share: number;
  state: string;
  problem: string;
  load: NodeLoad | null;
}

export interface ClusterState {
  nodes: ClusterNode[];
  distributed: boolean;
  zonal: boolean;
}

export interface Paged {
  continuous_token: string;
}
