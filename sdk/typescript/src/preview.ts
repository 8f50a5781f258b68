// Defines the result of `Client.preview`, and reads it from a response.

import type { Reply } from "./decode.js";
import type { CallOptions } from "./options.js";

const KINDS = ["gain", "loss", "possible_gain", "possible_loss", "undecided"] as const;
const MAX_TIME_LIMIT_MS = 3_600_000;
const SHARE_OF_TIMEOUT = 0.8; // The rest is for receiving what was found.

export interface PreviewOptions extends CallOptions {
  /** How many subjects to name for each change. The default is 5, and the maximum is 1 000. */
  examples?: number | undefined;
}

/** A check whose answer changes. An empty id stands for any id that occurs in no stored data. */
export interface ChangedCheck {
  entityId: string;
  subjectId: string;
}

/** Checks of one permission, for one type of subject, whose answers change in the same way. */
export interface AccessChange {
  /** The kinds other than `gain` and `loss` are for checks that need context data, or fail. */
  kind: (typeof KINDS)[number];
  /** Such as `user` or `team#member`; empty for the types that only an attribute or a rule allows. */
  subjectType: string;
  /** Whether subjects that occur in no stored data are affected too. */
  everyone: boolean;
  /** How many subjects are affected on some entity. With `everyone`, how many are affected on none. */
  subjects: number;
  /** How many stored entities have an affected subject. */
  entities: number;
  /** Whether entities without stored data are affected too. */
  unstoredEntities: boolean;
  examples: ChangedCheck[];
  /** Set if access differs in this way only at a later time, when a changed relationship starts or ends. */
  asOf: Date | undefined;
}

/** How a change affects one permission. */
export interface PermissionImpact {
  /** Such as `document.view`. */
  permission: string;
  /** Whether a gain was found, or cannot be ruled out. */
  mayWiden: boolean;
  /** The same for a loss. */
  mayNarrow: boolean;
  /** Why some entities were not compared; empty if all were. */
  incomplete: string;
  changes: AccessChange[];
  /** The result as lines for people. */
  summary: string[];
}

/** Who would gain and who would lose access by a change. */
export interface Preview {
  /** Whether anyone gains any permission, or may. */
  mayWiden: boolean;
  /** Whether anyone loses any, or may. */
  mayNarrow: boolean;
  /** Those that change, or may. */
  permissions: PermissionImpact[];
  /** The state to which the change was applied. */
  snapToken: string;
}

/** Returns the time limit with which a node answers before a timeout. Over HTTP, it cannot know the timeout. */
export function previewTimeLimitMs(timeoutMs: number): number {
  return Math.min(Math.ceil(timeoutMs * SHARE_OF_TIMEOUT), MAX_TIME_LIMIT_MS);
}

export function previewOf(reply: Reply): Preview {
  const results = reply.get("results").list().map(impactOf);
  const permissions = results.filter((each) => each.mayWiden || each.mayNarrow);
  return {
    mayWiden: permissions.some((each) => each.mayWiden),
    mayNarrow: permissions.some((each) => each.mayNarrow),
    permissions,
    snapToken: reply.get("snap_token").string(),
  };
}

function impactOf(reply: Reply): PermissionImpact {
  return {
    permission: `${reply.get("entity_type").string()}.${reply.get("permission").string()}`,
    mayWiden: reply.get("may_widen").boolean(),
    mayNarrow: reply.get("may_narrow").boolean(),
    incomplete: reply.get("incomplete").string(),
    changes: reply.get("changes").list().map(changeOf),
    summary: reply.get("summary").strings(),
  };
}

function changeOf(reply: Reply): AccessChange {
  const kind = reply.get("kind").string();
  const examples = reply.get("examples").list();
  return {
    kind: KINDS.find((each) => kind === `ACCESS_CHANGE_KIND_${each.toUpperCase()}`) ?? "undecided",
    subjectType: reply.get("subject_type").string(),
    everyone: reply.get("everyone").boolean(),
    subjects: reply.get("subjects").integer(),
    entities: reply.get("entities").integer(),
    unstoredEntities: reply.get("unstored_entities").boolean(),
    examples: examples.map((each) => ({
      entityId: each.get("entity_id").string(),
      subjectId: each.get("subject_id").string(),
    })),
    asOf: reply.optional("as_of")?.date(),
  };
}
