// Defines the entries of a list of grants, and reads them from responses.

import * as decode from "./decode.js";
import type { Entity, Schema } from "./schema.js";
import type { Subject } from "./values.js";

const EFFECTS = ["grant", "ban", "exception"] as const;

/** A relationship or a condition that reaches a permission. */
export type Grant<S extends Schema = Schema> = {
  /** Where the relationship is stored, or the condition is evaluated. */
  entity: Entity<S>;
  /** A ban stands behind a `not`, and an exception behind a `not` within a ban. */
  effect: (typeof EFFECTS)[number];
  /** Whether `entity` is the one that was asked about. */
  direct: boolean;
  /** The relationships that lead from there to `entity`. */
  chain: string[];
  /** The latest start of the relationship and its chain, if that is still to come. */
  startsAt?: Date;
  /** Their earliest end; with a subject, also that of its membership in the group, or of its access. */
  endsAt?: Date;
  /** Whether it stands under an `and`. */
  partial: boolean;
  /** Whether it stands before a `not`. */
  bannable: boolean;
  /** Whether the subject that was asked about would lose access without this relationship. */
  required: boolean;
} & (
  | { relation: string; subject: Subject<S>; condition?: never }
  // A boolean attribute that is true, the call of a rule, or `@user.name`.
  | { condition: string; relation?: never; subject?: never }
);

export function decodeGrant(reply: decode.Reply): Grant {
  const [subject, effect] = [reply.optional("subject"), reply.get("effect")];
  const source = subject
    ? { relation: reply.get("relation").string(), subject: decode.subject(subject) }
    : { condition: reply.get("condition").string() };
  return {
    entity: decode.entity(reply.get("entity")),
    ...source,
    effect: EFFECTS.find((each) => effect.value === `EFFECT_${each.toUpperCase()}`) ?? effect.refuse("a known effect"),
    direct: reply.get("direct").boolean(),
    chain: reply.get("chain").strings(),
    ...decode.times(reply),
    partial: reply.get("partial").boolean(),
    bannable: reply.get("bannable").boolean(),
    required: reply.get("required").boolean(),
  };
}
