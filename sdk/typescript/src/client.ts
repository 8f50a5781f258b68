// Implements the methods of the client.

import { atLeast, flag, listed, show, wellFormed, withKeys } from "./arguments.js";
import { verdicts } from "./bulk.js";
import { type Call, Connection } from "./connection.js";
import * as decode from "./decode.js";
import * as encode from "./encode.js";
import { CallFailed, Denied, TooMany, Unavailable } from "./errors.js";
import { decodeGrant, type Grant } from "./grants.js";
import { deniesMissing, OBJECT_ID } from "./missing-ids.js";
import type {
  ApplyCascadeOptions,
  ApplyOptions,
  CallOptions,
  ChangeOptions,
  CheckOptions,
  ClientOptions,
  ExplainOptions,
  LookupOptions,
  PageOptions,
  PlanCascadeOptions,
  ReadOptions,
  Scope,
  WatchFilter,
  WatchOptions,
  WriteSchemaOptions,
} from "./options.js";
import { type Preview, type PreviewOptions, previewOf, previewTimeLimitMs } from "./preview.js";
import type { ColumnName, Entity, EntityType, EntityWith, Permission, Schema, TypeOf } from "./schema.js";
import type {
  Attribute,
  CascadePlan,
  CascadeResult,
  Change,
  ChangeResult,
  Check,
  Commit,
  Condition,
  Expansion,
  Explanation,
  Fact,
  Match,
  OneOrMany,
  Page,
  Permissions,
  ReadFilter,
  Relationship,
  Selection,
  Subject,
  SubjectsPage,
  Tenant,
} from "./values.js";
import { Subjects } from "./values.js";
import { commits } from "./watch.js";

const LIST_ATTEMPTS = 5;
const GRANTS_PAGE_SIZE = 10_000; // The maximum, since a list that changes between two pages must begin anew.
const MIN_CASCADE_TIMEOUT_MS = 300_000; // A client's timeout is meant for checks, and a cascade can take a minute.
const SCOPE_OPTIONS = ["tenant", "timeoutMs", "background"];
const CHECK_OPTIONS = ["context", "contextual", "schemaVersion"];

/** A client of one tenant. Make one for the application and share it. */
export class Client<S extends Schema = Schema> {
  readonly #options: ClientOptions<S>;
  readonly #tenant: string;
  readonly #timeoutMs: number;
  readonly #isBackground: boolean;
  #connection: Connection;

  constructor(options: ClientOptions<S> = {}) {
    withKeys(options, ["address", "addresses", "schema", "token", "depth", "fetch", ...SCOPE_OPTIONS]);
    this.#options = { tenant: "t1", ...options, depth: atLeast(0, options.depth ?? 100, "depth") };
    this.#tenant = encode.tenantSegment(this.#options.tenant);
    this.#timeoutMs = atLeast(1, options.timeoutMs ?? 5000, "timeoutMs");
    this.#isBackground = flag(options.background, "background");
    this.#connection = new Connection(options);
  }

  /** Returns a client with other settings, which shares the retry budgets. */
  using(scope: Scope): Client<S> {
    withKeys(scope, SCOPE_OPTIONS);
    const timeoutMs = scope.timeoutMs ?? this.#timeoutMs;
    const background = scope.background ?? this.#isBackground;
    const client = new Client({ ...this.#options, ...scope, timeoutMs, background });
    client.#connection = this.#connection;
    return client;
  }

  /** Returns whether the subject has the permission. Always `await` it: a promise is truthy. */
  async check<E extends Entity<S>>(
    subject: Subject<S>,
    permission: Permission<S, TypeOf<S, E>>,
    entity: E,
    options: CheckOptions<S> = {},
  ): Promise<boolean> {
    const question = encode.question([subject, permission, entity]);
    const call = this.#questions(options)("check", question);
    if (deniesMissing([question])) return false;
    return decode.verdict(await this.#connection.send("read", call));
  }

  /** Throws Denied unless `check` allows. */
  async require<E extends Entity<S>>(
    subject: Subject<S>,
    permission: Permission<S, TypeOf<S, E>>,
    entity: E,
    options: CheckOptions<S> = {},
  ): Promise<void> {
    if (await this.check(subject, permission, entity, options)) return;
    throw new Denied(`${subject} does not have ${permission} on ${entity}`);
  }

  /** Answers any number of checks, in order. Throws CallFailed if one cannot be decided. */
  async checkMany(checks: Iterable<Check<S>>, options: CheckOptions<S> = {}): Promise<boolean[]> {
    const call = this.#questions(options);
    return verdicts(this.#connection, [...checks].map(encode.question), call);
  }

  /** Returns the verdict of each permission of the entity's type. Relations are left out. */
  async permissions<E extends Entity<S>>(
    subject: Subject<S>,
    entity: E,
    options: CheckOptions<S> = {},
  ): Promise<Permissions<S, TypeOf<S, E>>> {
    const references = { subject: encode.subject(subject), entity: encode.entity(entity) };
    const isDenied = deniesMissing([references]);
    // Only the node knows the names, and it accepts `undefined` but not `[object Object]`.
    const [who, what] = [references.subject, references.entity].map((each) =>
      each.id === OBJECT_ID ? { ...each, id: "undefined" } : each,
    );
    const call = this.#questions(options)(
      "subject-permission",
      { subject: who, entity: what },
      { only_permission: true },
    );
    const found = Object.create(null);
    for (const [name, can] of (await this.#connection.send("read", call)).get("results").entries()) {
      found[name] = decode.isAllowed(can) && !isDenied;
    }
    return found;
  }

  /** Returns the permitted items, in order. `key` returns an item's `type:id`. */
  filter<Item, P extends string>(
    subject: Subject<S>,
    permission: P,
    items: Iterable<Item>,
    options: CheckOptions<S> & { key: (item: Item) => EntityWith<S, P> },
  ): Promise<Item[]>;
  /** Returns the permitted entities, in order. */
  filter<E extends Entity<S>>(
    subject: Subject<S>,
    permission: Permission<S, TypeOf<S, E>>,
    entities: Iterable<E>,
    options?: CheckOptions<S>,
  ): Promise<E[]>;
  async filter(
    subject: unknown,
    permission: string,
    items: Iterable<unknown>,
    { key = (item) => item, ...options }: CheckOptions<S> & { key?: (item: unknown) => unknown } = {},
  ): Promise<unknown[]> {
    const candidates = [...items];
    const checks = candidates.map((item) => [subject, permission, key(item)] as const);
    const allowed = await this.checkMany(checks as Check<S>[], options);
    return candidates.filter((_, index) => allowed[index]);
  }

  /** Yields the ids of the entities on which the subject has the permission. */
  async *lookupEntities<T extends EntityType<S>>(
    subject: Subject<S>,
    permission: Permission<S, T>,
    type: T,
    options: LookupOptions<S> = {},
  ): AsyncGenerator<string, void> {
    const body = { subject: encode.subject(subject), permission, entity_type: type };
    const limit = atLeast(0, options.limit ?? Infinity, "limit");
    const call = this.#questions(options, "limit")("lookup-entity", body);
    if (deniesMissing([body])) return;
    let count = 0;
    for await (const page of this.#connection.pages(call)) {
      const ids = page.get("entity_ids").strings();
      count += ids.length;
      if (count > limit) {
        const remedy = "raise the limit, or select candidates first and pass them to filter()";
        throw new TooMany(`${subject} has ${permission} on more than ${limit} entities of type ${type}; ${remedy}`);
      }
      yield* ids;
    }
  }

  /** Returns one page of `lookupEntities`. Each page shows the newest data; any client can use the cursor. */
  async entitiesPage<T extends EntityType<S>>(
    subject: Subject<S>,
    permission: Permission<S, T>,
    type: T,
    options: PageOptions<S> = {},
  ): Promise<Page> {
    const call = this.#questions(options, "size", "cursor");
    const body = { subject: encode.subject(subject), permission, entity_type: type, ...encode.page(options) };
    if (deniesMissing([body])) return { ids: [], cursor: "" };
    const page = await this.#connection.send("read", call("lookup-entity", body));
    return { ids: page.get("entity_ids").strings(), cursor: page.get("continuous_token").string() };
  }

  /** Returns the condition for the permitted rows of a table that has the given columns. */
  async lookupFilter<T extends EntityType<S>>(
    subject: Subject<S>,
    permission: Permission<S, T>,
    type: T,
    options: CheckOptions<S> & { columns?: readonly NoInfer<ColumnName<S, T>>[] } = {},
  ): Promise<Condition & { snapToken: string }> {
    const body = { subject: encode.subject(subject), permission, entity_type: type, columns: options.columns };
    const call = this.#questions(options, "columns")("filter", body);
    if (deniesMissing([body])) return { operator: "any", operands: [], snapToken: options.snapToken ?? "" };
    const reply = await this.#connection.send("read", call);
    return { ...decode.condition(reply.get("condition")), snapToken: reply.get("snap_token").string() };
  }

  /** Returns all subjects of a type that have the permission; with `relation`, the ids of the subject sets. */
  async lookupSubjects<T extends EntityType<S>, E extends Entity<S>>(
    type: T,
    permission: Permission<S, TypeOf<S, E>>,
    entity: E,
    options: CheckOptions<S> & { relation?: Permission<S, T> } = {},
  ): Promise<Subjects> {
    const body = { entity: encode.entity(entity), permission, subject_reference: { type, relation: options.relation } };
    const call = this.#questions(options, "relation")("subjects", body);
    if (deniesMissing([body])) return new Subjects(type, new Set(), false, new Set());
    const everyone = (page: decode.Reply) => page.get("everyone").boolean();
    const agree = (pages: decode.Reply[]) => new Set(pages.map(everyone)).size === 1;
    const pages = await this.#wholeList(call, `the subjects with ${permission} on ${entity}`, agree);
    const ids = (field: string) => new Set(pages.flatMap((page) => page.get(field).strings()));
    return new Subjects(type, ids("subject_ids"), pages.every(everyone), ids("excluded_ids"));
  }

  /** Returns one page of `lookupSubjects`, with a cursor as in `entitiesPage`. */
  async subjectsPage<T extends EntityType<S>, E extends Entity<S>>(
    type: T,
    permission: Permission<S, TypeOf<S, E>>,
    entity: E,
    options: PageOptions<S> & { relation?: Permission<S, T> } = {},
  ): Promise<SubjectsPage> {
    const call = this.#questions(options, "relation", "size", "cursor");
    const reference = { type, relation: options.relation };
    const body = { entity: encode.entity(entity), permission, subject_reference: reference, ...encode.page(options) };
    if (deniesMissing([body])) return { ids: [], everyone: false, excluded: [], cursor: "" };
    return decode.subjectsPage(await this.#connection.send("read", call("subjects", body)));
  }

  /** Returns the tree of a permission or relation, with the subjects and attribute values at its leaves. */
  async expand<E extends Entity<S>>(
    permission: Permission<S, TypeOf<S, E>>,
    entity: E,
    options: CheckOptions<S> = {},
  ): Promise<Expansion<S>> {
    const call = this.#questions(options)("expand", { entity: encode.entity(entity), permission });
    return decode.expansion((await this.#connection.send("read", call)).get("tree")) as Expansion<S>;
  }

  /**
   * Returns the grants and bans that reach a permission, the nearest first, without expanding groups. With `subject`,
   * returns only those through which it has access now. Needs the role `read`.
   */
  async grants<E extends Entity<S>>(
    permission: Permission<S, TypeOf<S, E>>,
    entity: E,
    options: CheckOptions<S> & { subject?: Subject<S> } = {},
  ): Promise<Grant<S>[]> {
    // An undefined subject is an error: it may come from a missing user, and would list the grants of everyone.
    const subject = "subject" in options && { subject: encode.subject(options.subject) };
    const body = { entity: encode.entity(entity), permission, ...subject, page_size: GRANTS_PAGE_SIZE };
    const call = this.#questions(options, "subject")("grants", body);
    if (deniesMissing([body])) return [];
    const pages = await this.#wholeList(call, `the grants of ${permission} on ${entity}`);
    return pages.flatMap((page) => page.get("grants").list().map(decodeGrant)) as Grant<S>[];
  }

  /** Returns why a check is allowed or denied. Needs the role `insight`. */
  async explain<E extends Entity<S>>(
    subject: Subject<S>,
    permission: Permission<S, TypeOf<S, E>>,
    entity: E,
    options: ExplainOptions<S> = {},
  ): Promise<Explanation<S>> {
    const question = encode.question([subject, permission, entity]);
    const call = this.#questions(options, "paths")("explain", { ...question, paths: encode.paths(options.paths) });
    if (deniesMissing([question])) {
      const sentence = `${subject} does not have ${permission} on ${entity}: the client denies a missing id.`;
      return { allowed: false, sentence, text: sentence, evidence: [] };
    }
    const reply = await this.#connection.send("read", call);
    return {
      allowed: decode.verdict(reply),
      sentence: reply.get("sentence").string(),
      text: reply.get("text").string(),
      evidence: reply.get("evidence").list().map(decode.evidence) as Explanation<S>["evidence"],
    };
  }

  /** Yields the stored relationships with their times; those that have not started come last. */
  relationships(filter?: ReadFilter<S>, options?: ReadOptions): AsyncGenerator<Relationship<S>, void>;
  /** The same for a `Match`, which `delete` also takes. */
  relationships(match?: Match<S>, options?: ReadOptions): AsyncGenerator<Relationship<S>, void>;
  async *relationships(filter: ReadFilter<S> = {}, options: ReadOptions = {}): AsyncGenerator<Relationship<S>, void> {
    const call = this.#dataReads(options);
    const body = { ...encode.readFilter(filter), snap_token: options.snapToken };
    for await (const page of this.#connection.pages(call("relationships/list", body))) {
      yield* page.get("relationships").list().map(decode.relationship) as Relationship<S>[];
    }
  }

  /** Counts the relationships that hold, exactly and at one snapshot. Those that have not started are left out. */
  async count(filter: ReadFilter<S> = {}, options: ReadOptions = {}): Promise<number> {
    const call = this.#dataReads(options);
    const body = { ...encode.readFilter(filter), snap_token: options.snapToken };
    const reply = await this.#connection.send("read", call("relationships/count", body));
    if (!reply.get("snap_token").string()) reply.get("snap_token").refuse("a snap token");
    return reply.get("count").uint64();
  }

  /** Returns the snap token of the present state, to read at and then watch from. The key need not be able to write. */
  async currentToken(options: Omit<ReadOptions, "snapToken"> = {}): Promise<string> {
    withKeys(options, ["signal", "maxStalenessMs"]);
    const call = this.#reads(options)("relationships/list", { ...encode.readFilter({ entity: "_:_" }), page_size: 1 });
    const token = (await this.#connection.send("read", call)).get("snap_token");
    return token.string() || token.refuse("a snap token");
  }

  /** Yields the stored attributes of an entity, or of all entities of a type. */
  async *attributes(entity: Entity<S> | EntityType<S>, options: ReadOptions = {}): AsyncGenerator<Attribute<S>, void> {
    const call = this.#dataReads(options);
    const body = {
      metadata: { snap_token: options.snapToken },
      filter: { entity: encode.tupleFilter({ entity }).entity },
    };
    for await (const page of this.#connection.pages(call("data/attributes/read", body))) {
      yield* page.get("attributes").list().map(decode.attribute) as Attribute<S>[];
    }
  }

  /** Writes relationships and attributes in one transaction. */
  write(facts: OneOrMany<Fact<S>>, options: ApplyOptions = {}): Promise<ChangeResult> {
    return this.apply({ write: facts }, options);
  }

  /** As `write`, but never shortens access. Throws PreconditionFailed for a gap between the old and new periods. */
  async add(facts: OneOrMany<Fact<S>>, options: ChangeOptions = {}): Promise<ChangeResult> {
    const reply = await this.#dataChange("add", encode.facts(facts, this.#options.schema), options);
    return { snapToken: reply.get("snap_token").string(), deleted: 0 };
  }

  /** Deletes relationships, and everything that a `{ match }` selects, in one transaction. */
  delete(selections: OneOrMany<Selection<S>>, options: ApplyOptions = {}): Promise<ChangeResult> {
    return this.apply({ delete: selections }, options);
  }

  /** Tests the preconditions, deletes, then writes, in one transaction. Throws PreconditionFailed. */
  async apply(change: Change<S>, options: ApplyOptions = {}): Promise<ChangeResult> {
    const { notAfter, ...others } = withKeys(options, ["signal", "reason", "notAfter"]);
    const body = {
      ...encode.change(change, this.#options.schema),
      not_after: notAfter === undefined ? undefined : encode.timestamp(notAfter, "notAfter"),
    };
    const reply = await this.#dataChange("apply", body, others);
    const deleted = body.deletes.length > 0 ? reply.get("deleted").integer() : 0;
    return { snapToken: reply.get("snap_token").string(), deleted };
  }

  /**
   * Returns who would gain and who would lose access if `apply` made a change, and changes nothing. Needs the role
   * `read`, and throws where `apply` would. What the node cannot compare within the timeout is `incomplete`.
   */
  async preview(change: Change<S>, options: PreviewOptions = {}): Promise<Preview> {
    const call = this.#calls(options, "examples");
    const body = {
      ...encode.change(change, this.#options.schema),
      time_limit_ms: previewTimeLimitMs(this.#timeoutMs),
      examples: options.examples,
    };
    return previewOf(await this.#connection.send("read", call("preview/apply", body)));
  }

  /**
   * Returns what removing the entities with all that belongs to them would do, and changes nothing.
   * The timeout is five minutes, or the client's if that is longer. Needs the roles `read` and `write-data`.
   */
  async planCascade(entities: OneOrMany<Entity<S>>, options: PlanCascadeOptions<S>): Promise<CascadePlan> {
    const call = this.#calls(options, "belongsTo");
    const request = { entities: listed(entities) as string[], belongsTo: listed(options.belongsTo) as string[] };
    const reply = await this.#cascade("read", call("cascade/plan", encode.cascade(request)));
    const id = reply.get("summary").get("plan_id").string();
    return { id, tenant: decodeURIComponent(this.#tenant), ...request, ...decode.cascadeEffects(reply) };
  }

  /**
   * Removes the entities of a plan in one transaction, with the timeout of `planCascade`. Throws PreconditionFailed if
   * the plan is outdated, or has restrictions that you have not accepted. After Unavailable, plan again to find out
   * whether it was applied.
   */
  async applyCascade(plan: CascadePlan, options: ApplyCascadeOptions = {}): Promise<CascadeResult> {
    const call = this.#calls(options, "reason", "liftRestrictions");
    const { tenant } = this.#options;
    if (plan.tenant !== tenant) {
      throw new TypeError(`the plan is for the tenant ${show(plan.tenant)}, but the client is for ${show(tenant)}`);
    }
    const lifts = flag(options.liftRestrictions, "liftRestrictions");
    const body = { ...encode.cascade(plan), plan_id: plan.id, lift_restrictions: lifts };
    const reply = await this.#cascade("change", { ...call("cascade/apply", body), reason: options.reason });
    const summary = reply.get("summary");
    const [snapToken, requestId] = [summary.get("snap_token").string(), summary.get("request_id").string()];
    return { snapToken, requestId, ...decode.cascadeEffects(reply) };
  }

  /** Yields each commit once and in order. Reconnects without end once it has a snap token to resume from. */
  async *watch(options: WatchOptions & WatchFilter<S> = {}): AsyncGenerator<Commit<S>, void> {
    yield* commits(this.#connection, {
      call: this.#calls(options, "snapToken", "idleTimeoutMs", "heartbeats", "schemas", "entityTypes", "relations"),
      snapToken: wellFormed(options.snapToken ?? "", "snapToken"),
      idleTimeoutMs: atLeast(1, options.idleTimeoutMs ?? 45_000, "idleTimeoutMs"),
      heartbeats: flag(options.heartbeats, "heartbeats"),
      wanted: {
        entity_types: options.entityTypes === undefined ? undefined : encode.names(options.entityTypes, "entityTypes"),
        relations: options.relations === undefined ? undefined : encode.names(options.relations, "relations"),
        with_schemas: flag(options.schemas, "schemas"),
      },
    }) as AsyncGenerator<Commit<S>, void>;
  }

  /** Stores a schema as the tenant's newest, and returns its version. */
  async writeSchema(text: string, options: WriteSchemaOptions = {}): Promise<string> {
    const body = { schema: wellFormed(text, "schema") };
    const call = this.#calls(options, "reason", "liftBans", "reviveGrants")("schemas/write", body);
    const allow = [
      ...(flag(options.liftBans, "liftBans") ? ["lifted-bans"] : []),
      ...(flag(options.reviveGrants, "reviveGrants") ? ["revived-grants"] : []),
    ].join();
    const reply = await this.#connection.send("change", { ...call, reason: options.reason, allow });
    return reply.get("schema_version").string();
  }

  /** Returns the text of a schema version, by default the newest. Throws CallFailed with NOT_FOUND if there is none. */
  async readSchema(version = "", options: CallOptions = {}): Promise<string> {
    const call = this.#calls(options)("backup/list-schemas", { version, page_size: 1 });
    const [found] = (await this.#connection.send("read", call)).get("versions").list();
    if (found) return found.get("schema").string();
    const message = `tenant ${show(this.#options.tenant)} has no schema${version && ` version ${show(version)}`}`;
    throw new CallFailed(message, "NOT_FOUND", { reason: "ERROR_CODE_SCHEMA_NOT_FOUND" });
  }

  async createTenant(id: string, name = "", options: ChangeOptions = {}): Promise<Tenant> {
    encode.tenantSegment(id); // Refuses a tenant that no later call could address.
    return decode.tenant((await this.#change("create", { id, name }, options)).get("tenant"));
  }

  /** Removes a tenant with all its data. */
  async deleteTenant(id: string, options: ChangeOptions = {}): Promise<void> {
    (await this.#change(encode.tenantSegment(id), undefined, options)).get("tenant_id").string();
  }

  async *tenants(options: CallOptions = {}): AsyncGenerator<Tenant, void> {
    withKeys(options, ["signal"]);
    const call = { path: "list", body: {}, timeoutMs: this.#timeoutMs, signal: options.signal };
    for await (const page of this.#connection.pages(call)) yield* page.get("tenants").list().map(decode.tenant);
  }

  /** Returns all pages of a list. Starts over if the node refuses a page token, or the pages don't agree. */
  async #wholeList(call: Call, what: string, agree = (_pages: decode.Reply[]) => true): Promise<decode.Reply[]> {
    for (let attempt = 0; attempt < LIST_ATTEMPTS; attempt++) {
      const pages: decode.Reply[] = [];
      try {
        for await (const page of this.#connection.pages(call)) pages.push(page);
      } catch (error) {
        if (pages[0] && error instanceof CallFailed && error.reason === "ERROR_CODE_INVALID_CONTINUOUS_TOKEN") continue;
        throw error;
      }
      if (agree(pages)) return pages;
    }
    throw new Unavailable(`${what} changed during each of ${LIST_ATTEMPTS} attempts`, "ABORTED");
  }

  #change(path: string, body: object | undefined, options: ChangeOptions): Promise<decode.Reply> {
    withKeys(options, ["signal", "reason"]);
    const { signal, reason } = options;
    return this.#connection.send("change", { path, body, timeoutMs: this.#timeoutMs, signal, reason });
  }

  /** Sends a change of relationships and attributes, which may be background work. */
  #dataChange(method: "add" | "apply", body: object, options: ChangeOptions): Promise<decode.Reply> {
    const call = this.#calls(options, "reason")(`changes/${method}`, body);
    return this.#connection.send("change", { ...call, reason: options.reason, isBackground: this.#isBackground });
  }

  #cascade(kind: "read" | "change", call: Call): Promise<decode.Reply> {
    const timeoutMs = Math.max(call.timeoutMs, MIN_CASCADE_TIMEOUT_MS);
    const joinedLists = ["shared", "restrictions"];
    return this.#connection.send(kind, { ...call, timeoutMs, joinedLists });
  }

  /** Validates the options, and returns a function that makes calls below the tenant's path. */
  #calls(options: CallOptions, ...otherKeys: string[]): (path: string, body: object) => Call {
    withKeys(options, ["signal", ...otherKeys]);
    return (path, body) => ({
      path: `${this.#tenant}/${path}`,
      body,
      timeoutMs: this.#timeoutMs,
      signal: options.signal,
    });
  }

  /** As `#calls`, with a staleness bound. */
  #reads(options: ReadOptions, ...otherKeys: string[]): (path: string, body: object) => Call {
    const call = this.#calls(options, "snapToken", "maxStalenessMs", ...otherKeys);
    const maxStaleness = options.maxStalenessMs === undefined ? undefined : encode.staleness(options.maxStalenessMs);
    return (path, body) => ({ ...call(path, body), maxStaleness, snapToken: options.snapToken });
  }

  /** As `#reads`, for stored relationships and attributes, whose reads may be background work. */
  #dataReads(options: ReadOptions): (path: string, body: object) => Call {
    const call = this.#reads(options);
    return (path, body) => ({ ...call(path, body), isBackground: this.#isBackground });
  }

  /** As `#reads`, for checks and lookups, which share their metadata and context. */
  #questions(
    options: CheckOptions<S>,
    ...otherKeys: string[]
  ): (path: string, body: object, ownMetadata?: object) => Call {
    const call = this.#reads(options, ...CHECK_OPTIONS, ...otherKeys);
    const { depth, schema } = this.#options;
    const metadata = { depth, snap_token: options.snapToken, schema_version: options.schemaVersion };
    const hasContext = options.context !== undefined || options.contextual !== undefined;
    const context = hasContext ? encode.context(options.context ?? {}, options.contextual ?? [], schema) : undefined;
    return (path, body, own) => call(`permissions/${path}`, { metadata: { ...metadata, ...own }, context, ...body });
  }
}
