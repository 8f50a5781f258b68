// The messages about schemas and the cluster.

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

export interface Validation {
  fault: { line: number; column: number; message: string; hint: string } | null;
  warnings: string[];
  orphans: OrphanedRows[];
  truncated: boolean;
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
  decision_sink: string;
}
