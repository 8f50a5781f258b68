// The messages of Explain.
import type { Author, Fact, HistoryEntry, Ref } from "./messages";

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
