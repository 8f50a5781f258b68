// Declares the options of the client and its methods.

import type { EntityType, Relation, RelationReference, Schema } from "./schema.js";
import type { Fact, OneOrMany } from "./values.js";

export interface Scope {
  /** Default `t1`. An explicit undefined is an error, so that a missing id cannot select another tenant. */
  tenant?: string;
  /** For each request, including its retries. Default 5000; may be Infinity. */
  timeoutMs?: number | undefined;
  /** Lets a node delay reads and changes of relationships and attributes, even deletions, in favour of checks. */
  background?: boolean | undefined;
}

/** The part of `RequestInit` that the client always sets. It adds `cache: "no-store"` if the runtime accepts that. */
export interface FetchInit {
  method: string;
  headers: Record<string, string>;
  body?: string;
  signal: AbortSignal;
  redirect: "manual";
}

/** The part of `Response` that the client reads. The full types of undici and the DOM are incompatible. */
export interface FetchResponse {
  status: number;
  headers: { get(name: string): string | null };
  body: { getReader(): { read(): Promise<{ done: boolean; value?: Uint8Array | undefined }> } } | null;
  text(): Promise<string>;
}

export interface ClientOptions<S extends Schema = Schema> extends Scope {
  /** The URL of the REST API. Default `http://localhost:3476`. */
  address?: string | undefined;
  /** In place of `address`: the URLs of several nodes. Calls are spread over them, and avoid one that is down. */
  addresses?: readonly string[] | undefined;
  /** The constant from `ringward schema types`. */
  schema?: S;
  /** A key or an OIDC token. A function is called before each attempt, so it should cache its token. */
  token?: string | (() => string | Promise<string>) | undefined;
  /** How many levels a check may go down. Default 100. */
  depth?: number | undefined;
  /** Replaces the global fetch, for a private CA or a client certificate. It must pass on all of `init`. */
  fetch?: ((url: string, init: FetchInit) => Promise<FetchResponse>) | undefined;
}

export interface CallOptions {
  /** Cancels the call, which then throws the signal's reason. A change may still be applied. */
  signal?: AbortSignal | undefined;
}

export interface ChangeOptions extends CallOptions {
  /** Recorded in the history. */
  reason?: string | undefined;
}

export interface WriteSchemaOptions extends ChangeOptions {
  /** Store the schema even if stored bans stop counting under it. */
  liftBans?: boolean | undefined;
  /** Store it even if grants that an earlier version left behind count again. */
  reviveGrants?: boolean | undefined;
}

export interface ApplyOptions extends ChangeOptions {
  /** If the commit has not begun by this time of the node's clock, nothing is written: DEADLINE_EXCEEDED. */
  notAfter?: Date | undefined;
}

export interface PlanCascadeOptions<S extends Schema = Schema> extends CallOptions {
  /** The relations that mean "belongs to", such as `project#organization`. No other is followed. */
  belongsTo: OneOrMany<RelationReference<S>>;
}

export interface ApplyCascadeOptions extends ChangeOptions {
  /** Accepts that remaining entities lose the plan's `restrictions`. */
  liftRestrictions?: boolean | undefined;
}

export interface ReadOptions extends CallOptions {
  /** The state that a read shows; by default the newest. A check or a lookup is at least as new as this state. */
  snapToken?: string | undefined;
  /** Accepts an answer that misses the writes of this last period. 0 overrides a node's default with an exact answer. */
  maxStalenessMs?: number | undefined;
}

export interface CheckOptions<S extends Schema = Schema> extends ReadOptions {
  /** What rules read as `context.data`: JSON values, Dates and Sets. */
  context?: object | undefined;
  /** Relationships and attributes that apply to this request only. */
  contextual?: OneOrMany<Fact<S>> | undefined;
  schemaVersion?: string | undefined;
}

export interface ExplainOptions<S extends Schema = Schema> extends CheckOptions<S> {
  /** Whether `text` shows only the shortest path to the answer, which is the default, or all paths. */
  paths?: "shortest" | "all" | undefined;
}

export interface LookupOptions<S extends Schema = Schema> extends CheckOptions<S> {
  /** TooMany is thrown beyond this number of values. A result is never truncated. */
  limit?: number | undefined;
}

export interface PageOptions<S extends Schema = Schema> extends CheckOptions<S> {
  /** The most ids that the page may have; 100 by default. */
  size?: number | undefined;
  /** From the previous page of the same question; empty for the first. */
  cursor?: string | undefined;
}

export interface SyncOptions {
  /** How long `synced` waits after the commit. Default 5000; may be Infinity. */
  timeoutMs?: number | undefined;
}

export interface WatchOptions extends CallOptions {
  /** The commit to continue after. Without it, the watch starts when the iteration begins. */
  snapToken?: string | undefined;
  /** Reconnects after this much silence. Default 45 000; keep it above the node's heartbeat interval. */
  idleTimeoutMs?: number | undefined;
  /** Also yields commits without changes, at the start and at each heartbeat, so that a quiet watcher can save a token. */
  heartbeats?: boolean | undefined;
  /** Also yields a commit with `schemaVersion` and no changes, at the start and whenever the latest version changes. */
  schemas?: boolean | undefined;
}

/** Limits a watch. An empty list is an error. */
export interface WatchFilter<S extends Schema = Schema> {
  entityTypes?: readonly EntityType<S>[] | undefined;
  /** Only relationships with these relations, and no attributes. */
  relations?: readonly { [T in EntityType<S>]: Relation<S, T> }[EntityType<S>][] | undefined;
}
