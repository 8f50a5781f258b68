// Defines the values that the client takes and returns.

import { show } from "./arguments.js";
import { shareClasses } from "./copies.js";
import { InvalidReference } from "./errors.js";
import { deniesMissing } from "./missing-ids.js";
import type {
  AttributeKind,
  AttributeName,
  AttributeValues,
  Entity,
  EntityType,
  IfTyped,
  Permission,
  Relation,
  Schema,
  Target,
} from "./schema.js";

/** All subjects that have a relation to an entity. It is a class so that parsed JSON cannot pass for one. */
export class SubjectSet<const E extends string = string, const R extends string = string> {
  declare protected readonly nominal: never;

  constructor(
    readonly entity: E,
    readonly relation: R,
  ) {}

  toString(): string {
    return `${this.entity}#${this.relation}`;
  }
}

/** Every subject of a type, for a relation that declares `@type:*`. */
export class Everyone<const T extends string = string> {
  declare protected readonly nominal: never;

  constructor(readonly type: T) {}

  toString(): string {
    return `${this.type}:*`;
  }
}

export type Subject<S extends Schema = Schema> =
  | Entity<S>
  | Everyone<EntityType<S>>
  | { [T in EntityType<S>]: SubjectSet<Entity<S, T>, Permission<S, T>> }[EntityType<S>];

type Admitted<Name extends string> = string extends Name
  ? Subject
  : Name extends `${infer T}#${infer R}`
    ? SubjectSet<`${T}:${string}`, R>
    : Name extends `${infer T}:*`
      ? Everyone<T>
      : `${Name}:${string}`;

type TargetType<Name> = Name extends `${infer T}#${string}` ? T : Name extends `${infer T}:*` ? T : Name;

/** The ways to name each relation of the schema. */
type RelationForms<S extends Schema> = {
  [T in EntityType<S>]: {
    [R in Relation<S, T>]: {
      object: {
        entity: Entity<S, T>;
        relation: R;
        subject: Admitted<Target<S, T, R>>;
        startsAt?: Date | undefined;
        endsAt?: Date | undefined;
      };
      text: `${T}:${string}#${R}@${Exclude<Target<S, T, R>, `${string}#${string}` | `${string}:*`>}:${string}`;
      match: {
        entity?: T | Entity<S, T>;
        relation?: R;
        subject?: Admitted<Target<S, T, R>> | TargetType<Target<S, T, R>> | `${TargetType<Target<S, T, R>>}:${string}`;
      };
    };
  }[Relation<S, T>];
}[EntityType<S>];

/** The ways to name each attribute of the schema. */
type AttributeForms<S extends Schema> = {
  [T in EntityType<S>]: {
    [A in AttributeName<S, T>]: {
      object: {
        entity: Entity<S, T>;
        name: A;
        value: AttributeValues[S[T]["attributes"][A] & AttributeKind];
        kind?: S[T]["attributes"][A];
      };
      match: { entity: Entity<S, T>; attribute: A; relation?: never; subject?: never };
    };
  }[AttributeName<S, T>];
}[EntityType<S>];

/** `{ entity, relation, subject }`, which holds from `startsAt` until `endsAt` if it has these. */
export type Relationship<S extends Schema = Schema> = RelationForms<S>["object"];

/** `{ entity, name, value }`. Without a schema, an empty list or a whole number for a double also needs `kind`. */
export type Attribute<S extends Schema = Schema> = AttributeForms<S>["object"];

type RelationshipText<S extends Schema> = IfTyped<S, RelationForms<S>["text"], string>;

/** An attribute, or a relationship as an object or as `type:id#relation@type:id`. */
export type Fact<S extends Schema = Schema> = Relationship<S> | RelationshipText<S> | Attribute<S>;

type MatchParts<S extends Schema> = { attribute?: never } & (
  | RelationForms<S>["match"]
  | { entity?: Entity<S> | EntityType<S>; relation?: never; subject?: Subject<S> | EntityType<S> }
);

/** The parts of a `ReadFilter` that a deletion must not have, even in a variable. */
type NotNarrowed = { idPrefix?: never; relations?: never };

/** Selects relationships. An omitted part matches everything; an undefined or empty part is an error. */
export type Match<S extends Schema = Schema> = MatchParts<S> & NotNarrowed;

/** A `Match` for reading and counting, which may also have a prefix of the entity's id, or several relations. */
export type ReadFilter<S extends Schema = Schema> =
  | Match<S>
  | {
      [T in EntityType<S>]: { attribute?: never; subject?: Subject<S> | EntityType<S> } & (
        | { entity: T; idPrefix: string }
        | { entity?: T | Entity<S, T>; idPrefix?: never }
      ) &
        ({ relation?: Relation<S, T>; relations?: never } | { relation?: never; relations: readonly Relation<S, T>[] });
    }[EntityType<S>];

/**
 * One relationship, or everything that fits `match`, where the entity or the subject needs an id.
 * An entity alone also matches its attributes, except in `mustExist`.
 */
export type Selection<S extends Schema = Schema> =
  Relationship<S> | RelationshipText<S> | { match: Match<S> | (AttributeForms<S>["match"] & NotNarrowed) };

export type Check<S extends Schema = Schema> = {
  [T in EntityType<S>]: readonly [subject: Subject<S>, permission: Permission<S, T>, entity: Entity<S, T>];
}[EntityType<S>];

export type OneOrMany<T> = T | readonly T[];

/** The parts of an atomic change, in the order in which they apply. */
export interface Change<S extends Schema = Schema> {
  mustExist?: OneOrMany<Selection<S>>;
  mustNotExist?: OneOrMany<Selection<S>>;
  delete?: OneOrMany<Selection<S>>;
  write?: OneOrMany<Fact<S>>;
}

export interface ChangeResult {
  snapToken: string;
  /** The number of relationships and attributes removed. */
  deleted: number;
}

/** What the entities of one type lose in a cascade. */
export interface CascadeCount {
  entityType: string;
  /** How many are removed. `relationships` and `attributes` count their rows. */
  entities: number;
  relationships: number;
  attributes: number;
  /** How many relationships of remaining entities are deleted, because their subject is removed. */
  references: number;
}

/** An entity that stays in a cascade, because it also belongs to the remaining entity `belongsTo`. */
export interface SharedEntity {
  entity: string;
  belongsTo: string;
}

/** A relationship or attribute whose deletion can allow more than is allowed now. */
export interface LostRestriction {
  /** The relationship, or the attribute without its value. */
  row: string;
  /** One permission that the row restricts, such as `project.download`. */
  permission: string;
  /** The operand of that permission by which the row restricts it. */
  operand: string;
}

/** What a cascade would do, or did. */
export interface CascadeEffects {
  /** The number of relationships and attributes in all. */
  deleted: number;
  types: CascadeCount[];
  shared: SharedEntity[];
  restrictions: LostRestriction[];
  /** Why the request may not mean what you want. */
  warnings: string[];
}

/** What a cascade would do, and the request that `applyCascade` repeats. It may be stored as JSON. */
export interface CascadePlan extends CascadeEffects {
  id: string;
  tenant: string;
  entities: string[];
  belongsTo: string[];
}

/** What a cascade did. That differs from its plan if there were writes in between. */
export interface CascadeResult extends CascadeEffects {
  snapToken: string;
  /** The id under which the history has the cascade, and by which it can be undone. */
  requestId: string;
}

/** Why a check is allowed or denied. Test `allowed`: the object itself is always truthy. */
export interface Explanation<S extends Schema = Schema> {
  allowed: boolean;
  sentence: string;
  text: string;
  evidence: (Relationship<S> | Attribute<S>)[];
}

/** What one transaction changed. Pass `snapToken` to `watch` to continue after it. */
export interface Commit<S extends Schema = Schema> {
  snapToken: string;
  written: (Relationship<S> | Attribute<S>)[];
  deleted: (Relationship<S> | Attribute<S>)[];
  /** Relationships that were stored and start later. */
  pending: Relationship<S>[];
  /** The tenant's latest schema version. Only with the option `schemas`, in a commit without changes. */
  schemaVersion?: string;
}

/** A page of a lookup. `cursor` leads to the next page, and is empty on the last. */
export interface Page {
  ids: string[];
  cursor: string;
}

/** With `everyone`, the page lists the exceptions in `excluded`, and `ids` is empty. */
export interface SubjectsPage extends Page {
  everyone: boolean;
  excluded: string[];
}

/** The verdict of each permission of a type. The object has no prototype, so that `constructor` is not truthy. */
export type Permissions<S extends Schema = Schema, T extends keyof S = keyof S> = {
  [Each in T]: Record<S[Each]["permissions"][number], boolean>;
}[T];

/** The tree of a permission. An exclusion holds for its first child, except for the others. */
export type Expansion<S extends Schema = Schema> = { entity: Entity<S>; permission: string } & (
  | { operator: "union" | "intersection" | "exclusion"; children: Expansion<S>[] }
  | { operator: "subjects"; subjects: Subject<S>[] }
  | { operator: "attribute" | "rule"; values: Record<string, AttributeValues[AttributeKind]> }
);

/** A condition on rows. An empty `column` is the row's id. Without operands, `any` is false and `all` is true. */
export type Condition =
  | { operator: "any" | "all"; operands: Condition[] }
  | { operator: "not"; operands: [Condition] }
  | { operator: "in"; column: string; values: string[] }
  | { operator: "is_true"; column: string };

export interface Tenant {
  id: string;
  name: string;
  createdAt: Date;
}

/** The ids that have a permission; or, with `everyone`, all subjects of the type except `excluded`. */
export class Subjects implements Iterable<string> {
  constructor(
    readonly type: string,
    readonly ids: ReadonlySet<string>,
    readonly everyone: boolean,
    readonly excluded: ReadonlySet<string>,
  ) {}

  /**
   * Tests an id without its type. `user:7` may be an id too, so it is never taken for the user 7: the result is false
   * if either is excluded, and InvalidReference is thrown if only `7` is in `ids`.
   */
  has(id: string | number | bigint): boolean {
    if (id === "" || !(typeof id === "string" || typeof id === "bigint" || Number.isSafeInteger(id))) {
      throw new TypeError(`expected an id as a string, a safe integer or a bigint, got ${show(id)}`);
    }
    const text = String(id);
    const bare = text.startsWith(`${this.type}:`) ? text.slice(this.type.length + 1) : text;
    if (deniesMissing([{ subject: { type: this.type, id: bare } }])) return false;
    if (this.everyone) return !this.excluded.has(text) && !this.excluded.has(bare);
    if (this.ids.has(bare) && !this.ids.has(text)) {
      throw new InvalidReference(`expected an id without its type, such as ${show(bare)}, got ${show(text)}`);
    }
    return this.ids.has(text);
  }

  /** Iterates over the ids. Throws TypeError if `everyone` is set. */
  [Symbol.iterator](): Iterator<string> {
    if (this.everyone) {
      throw new TypeError(`cannot list everyone of type ${this.type}; use has(), or everyone and excluded`);
    }
    return this.ids.values();
  }
}

shareClasses({ SubjectSet, Everyone, Subjects });
