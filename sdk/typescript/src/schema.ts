// Derives the valid names from a generated schema. Without a schema, each name is a plain string.

/** The value of an attribute, by its kind in the schema. */
export interface AttributeValues {
  boolean: boolean;
  string: string;
  integer: number;
  double: number;
  "boolean[]": readonly boolean[];
  "string[]": readonly string[];
  "integer[]": readonly number[];
  "double[]": readonly number[];
}

export type AttributeKind = keyof AttributeValues;

/** The constant that `ringward schema types` generates. */
export interface Schema {
  readonly [type: string]: {
    /** The subjects that each relation admits, such as `user`, `user:*` and `team#member`. */
    readonly relations: { readonly [name: string]: readonly string[] };
    readonly permissions: readonly string[];
    readonly attributes: { readonly [name: string]: AttributeKind };
  };
}

export type IfTyped<S, Typed, Untyped> = string extends keyof S ? Untyped : Typed;

export type EntityType<S extends Schema> = keyof S & string;

/** The text `type:id`. It always names one entity, never a subject set or a wildcard. */
export type Entity<S extends Schema = Schema, T extends EntityType<S> = EntityType<S>> = string &
  IfTyped<S, `${T}:${string}`, string>;

/** The type in `type:id`, or in a type alone. */
export type TypeOf<S extends Schema, E> = (E extends `${infer T}:${string}` ? T : E) & EntityType<S>;

export type Relation<S extends Schema, T extends keyof S> = keyof S[T]["relations"] & string;

/** The text `type#relation`. */
export type RelationReference<S extends Schema = Schema> = string &
  IfTyped<S, { [T in EntityType<S>]: `${T}#${Relation<S, T>}` }[EntityType<S>], string>;

export type AttributeName<S extends Schema, T extends keyof S> = keyof S[T]["attributes"] & string;

export type Target<S extends Schema, T extends keyof S, R extends Relation<S, T>> = S[T]["relations"][R][number];

type Members<S extends Schema> = { [T in keyof S]: Record<S[T]["permissions"][number] | Relation<S, T>, true> };

// With the template, a compile error lists the valid names instead of printing the whole schema.
/** A permission or a relation. For a union of types, only the names that all of them have. */
export type Permission<S extends Schema, T extends keyof S> = `${keyof Members<S>[T] & string}`;

/** An entity of any type that has the permission. */
export type EntityWith<S extends Schema, P> = {
  [T in EntityType<S>]: [P] extends [Permission<S, T>] ? Entity<S, T> : never;
}[EntityType<S>];

/** A column of a list filter: a boolean attribute, or a relation as `owner` or `viewer@team#member`. */
export type ColumnName<S extends Schema, T extends keyof S> = string &
  (
    | { [R in Relation<S, T>]: R | `${R}@${Exclude<Target<S, T, R>, `${string}:*`>}` }[Relation<S, T>]
    | { [A in AttributeName<S, T>]: S[T]["attributes"][A] extends "boolean" ? A : never }[AttributeName<S, T>]
  );
