export { Client } from "./client.js";
export {
  CallFailed,
  type Code,
  CommittedNotSynced,
  Denied,
  InvalidReference,
  isOutsideSchema,
  PreconditionFailed,
  TooLarge,
  TooMany,
  Unavailable,
} from "./errors.js";
export type { Grant } from "./grants.js";
export type * from "./options.js";
export type { AccessChange, ChangedCheck, PermissionImpact, Preview, PreviewOptions } from "./preview.js";
export type {
  AttributeKind,
  ColumnName,
  Entity,
  EntityType,
  Permission,
  Relation,
  RelationReference,
  Schema,
} from "./schema.js";
export * from "./values.js";
