// The JSON forms of the API's messages, as far as the console reads them. 64-bit integers arrive as strings.

export const ALLOWED = "CHECK_RESULT_ALLOWED";
export const DENIED = "CHECK_RESULT_DENIED";

/** The caller in the history when a start or an end is reached. */
export const SCHEDULE = "(schedule)";

/** The caller in the history of the rows that a rename copies or drops. */
export const RENAME = "(rename)";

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
  undo: boolean;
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
  slow: boolean;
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
  /** The fact under its present names, if a rename has changed them. */
  renamed_tuple?: Fact["tuple"];
  renamed_attribute?: Fact["attribute"];
}

/** The state that a question about the past was answered at. */
export interface Moment {
  time: string;
  schema_version: string;
  erased_subjects_missing: boolean;
}

export interface Paged {
  continuous_token: string;
}

export const SOME_PATHS = "OTHER_PATHS_SOME";

export interface Evidence extends Fact {
  contextual: boolean;
  since: string | null;
  since_or_earlier: boolean;
  until: string | null;
  author: Author | null;
  rescheduled: HistoryEntry | null;
  redundant: boolean;
  lifts: string[];
}

export interface Event extends Fact {
  kind: string;
  time: string;
  author: Author | null;
  until: string | null;
}

export interface Change extends Fact {
  add: boolean;
  replaces_start: string | null;
  ends_at: string | null;
  missing: boolean;
  /** The attribute with its present value. */
  replaces?: Fact["attribute"];
}

export interface ChangeSet {
  changes: Change[];
  broad: boolean;
  summary: string[];
  lifts: string[];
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

/** The text of a value that a rule looked for in vain. */
export const MISSING_VALUE = "missing";
/** How the text of an attribute without a value begins. */
export const NOT_SET = "not set";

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
  changes: ChangeSet[];
  blocking_rules: Step[];
  request_change: { text: string; stored: ChangeSet } | null;
  obstacle: string;
  tree: Step;
  schema_version: string;
  events: Event[];
  other_paths: string;
  unknown_ids: UnknownId[];
  at: string | null;
}

/** A relationship, or else a condition, that reaches a permission. */
export interface ListedGrant {
  entity: Ref;
  relation: string;
  subject: Ref | null;
  condition: string;
  effect: string;
  direct: boolean;
  /** Relationships as text, from the entity of the request on. */
  chain: string[];
  starts_at: string | null;
  ends_at: string | null;
  partial: boolean;
  bannable: boolean;
  required: boolean;
  end_unknown: boolean;
  remains_until: string | null;
  remains_unknown: boolean;
}

export interface GrantsPage extends Paged, Forecast {
  grants: ListedGrant[];
  /** Those that apply to a denied subject. */
  bans: ListedGrant[];
  can: string;
  schema_version: string;
}

export interface Replayed {
  can: string;
  error: string;
  sentence: string;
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

interface Fault {
  line: number;
  column: number;
  message: string;
  hint: string;
}

export interface Validation {
  fault: Fault | null;
  faults: Fault[];
  warnings: string[];
  orphans: OrphanedRows[];
  revived: OrphanedRows[];
  truncated: boolean;
}

export interface ComparisonPart {
  progress: number;
  schema_version: string;
  result: PermissionImpact | null;
}

export interface PermissionImpact {
  entity_type: string;
  permission: string;
  affected: boolean;
  incomplete: string;
  changes: AccessChange[];
  may_widen: boolean;
  may_narrow: boolean;
  summary: string[];
}

export interface AccessChange {
  kind: string;
  subject_type: string;
  examples: { entity_id: string; subject_id: string }[];
}

export interface OrphanedRows {
  pattern: string;
  count: number;
  pending: number;
  truncated: boolean;
  examples: string[];
}

export interface NodeLoad {
  health: string;
  uptime_s: number;
  bounds_s: number[];
  tenants: { tenant_id: string; relationships: string; size_bytes: string; loading: boolean }[];
  tenant_count: number;
  partial_tenants: PartialTenant[];
  partial_tenant_count: number;
  index_needed_bytes: string;
  index_limit_bytes: string;
  index_bytes: string;
  memory_limit_bytes: string;
  intervals: LoadInterval[];
  busiest_tenants: BusiestTenants | null;
  /** `stored` is null if the node could not read the lease. */
  lease: { stored: { lease_ms: number; wait_ms: number } | null };
}

export interface LoadInterval {
  length_s: number;
  calls: string[];
  checks: string;
  forwarded: string;
  answered_for_peers: string;
  cache_lookups: string;
  cache_hits: string;
  cpu_s: number;
  memory_bytes: string;
  /** By the kind of call. Empty for a node that does not measure calls. */
  outcomes: Record<string, CallOutcomes>;
  lease_calls: string;
  lease_waits: string;
}

export type CallOutcomes = Record<"ok" | "failed" | "refused" | "invalid", string>;

export interface BusiestTenants {
  tenants: TenantCalls[];
  partial: boolean;
  length_s: number;
}

export interface TenantCalls {
  tenant_id: string;
  calls: string;
  errors: string;
  time_s: number;
}

export interface ClusterFinding {
  severity: string;
  kind: string;
  text: string;
  cause: string;
  advice: string;
  nodes: string[];
}

export interface PartialTenant {
  tenant_id: string;
  types: { name: string; state: string; rows: string; size_bytes: string }[];
  type_count: number;
  missing_bytes: string;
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
  decision_sink: string;
  /** Null in a report that is outdated. */
  verdict: { state: string; findings: ClusterFinding[] } | null;
  busiest_tenants: BusiestTenants | null;
}

export interface PlaygroundRun {
  fault: Validation["fault"];
  faults: Fault[];
  problems: { line: number; message: string }[];
  warnings: { line: number; message: string }[];
  assertions: CheckedAssertion[];
  explained: {
    subject: string;
    permission: string;
    entity: string;
    explanation: Explanation | null;
    restored: Evidence[];
    error: string;
  } | null;
}

export interface CheckedAssertion {
  scenario: string;
  kind: string;
  title: string;
  line: number;
  passed: boolean;
  expected: string;
  actual: string;
  context: string;
  ids: string[];
}
