// Converts the JSON of responses to values.
//
// A node sends every field, even at its default. A missing field is therefore an error, so that `{}` from another
// server cannot pass for a denial, an empty list or a completed change.

import { isPlainObject, show } from "./arguments.js";
import { CallFailed } from "./errors.js";
import {
  type Attribute,
  type CascadeEffects,
  type Condition,
  Everyone,
  type Expansion,
  type Relationship,
  type Subject,
  SubjectSet,
  type SubjectsPage,
  type Tenant,
} from "./values.js";

const VALUE_TYPE = /\/base\.v1\.(Boolean|String|Integer|Double)(Array)?Value$/;
const COMBINATIONS = ["union", "intersection", "exclusion"] as const;

/** A part of a response. Each accessor throws CallFailed if the part has another type. */
export class Reply {
  constructor(
    readonly value: unknown,
    readonly path = "body",
  ) {}

  /** Text that is not JSON stays a string, which errors then quote. */
  static parse(text: string): Reply {
    try {
      return new Reply(JSON.parse(text));
    } catch {
      return new Reply(text);
    }
  }

  get(key: string): Reply {
    return isPlainObject(this.value) ? new Reply(this.value[key], `${this.path}.${key}`) : this.refuse("an object");
  }

  optional(key: string): Reply | undefined {
    const part = this.get(key);
    return part.value === undefined || part.value === null ? undefined : part;
  }

  list(): Reply[] {
    return Array.isArray(this.value) ? this.value.map((item) => new Reply(item, this.path)) : this.refuse("a list");
  }

  entries(): [string, Reply][] {
    return isPlainObject(this.value)
      ? Object.keys(this.value).map((key) => [key, this.get(key)])
      : this.refuse("an object");
  }

  string(): string {
    return typeof this.value === "string" ? this.value : this.refuse("a string");
  }

  strings(): string[] {
    return this.list().map((item) => item.string());
  }

  boolean(): boolean {
    return typeof this.value === "boolean" ? this.value : this.refuse("a boolean");
  }

  integer(): number {
    return Number.isSafeInteger(this.value) ? Number(this.value) : this.refuse("a safe integer");
  }

  /** JSON has a 64-bit integer as a string. */
  uint64(): number {
    return /^\d{1,15}$/.test(this.string()) ? Number(this.value) : this.refuse("a safe integer");
  }

  double(): number {
    const isDouble = typeof this.value === "number" || /^(NaN|-?Infinity)$/.test(this.string());
    return isDouble ? Number(this.value) : this.refuse("a number");
  }

  date(): Date {
    const date = new Date(this.string());
    return Number.isNaN(date.getTime()) ? this.refuse("a time") : date;
  }

  refuse(expected: string): never {
    throw new CallFailed(
      `invalid response: expected ${expected} as ${this.path}, got ${show(this.value)}`,
      "DATA_LOSS",
    );
  }
}

export function verdict(reply: Reply): boolean {
  return isAllowed(reply.get("can"));
}

export function isAllowed(can: Reply): boolean {
  if (can.value === "CHECK_RESULT_ALLOWED") return true;
  return can.value === "CHECK_RESULT_DENIED" ? false : can.refuse("a verdict");
}

/** Reads a message that has either `tuple` or `attribute`. */
export function fact(reply: Reply): Relationship | Attribute {
  return reply.optional("tuple") ? relationship(reply) : attribute(reply.get("attribute"));
}

/** Reads a fact of an explanation. A relationship has its end. */
export function evidence(reply: Reply): Relationship | Attribute {
  const endsAt = reply.optional("until")?.date();
  return { ...fact(reply), ...(endsAt && { endsAt }) };
}

export function relationship(reply: Reply): Relationship {
  const tuple = reply.get("tuple");
  return {
    entity: entity(tuple.get("entity")),
    relation: tuple.get("relation").string(),
    subject: subject(tuple.get("subject")),
    ...times(reply),
  };
}

export function times(reply: Reply): { startsAt?: Date; endsAt?: Date } {
  const [startsAt, endsAt] = [reply.optional("starts_at")?.date(), reply.optional("ends_at")?.date()];
  return { ...(startsAt && { startsAt }), ...(endsAt && { endsAt }) };
}

export function attribute(reply: Reply): Attribute {
  return { entity: entity(reply.get("entity")), name: reply.get("attribute").string(), ...typed(reply.get("value")) };
}

export function subjectsPage(reply: Reply): SubjectsPage {
  return {
    ids: reply.get("subject_ids").strings(),
    everyone: reply.get("everyone").boolean(),
    excluded: reply.get("excluded_ids").strings(),
    cursor: reply.get("continuous_token").string(),
  };
}

export function expansion(reply: Reply): Expansion {
  const head = { entity: entity(reply.get("entity")), permission: reply.get("permission").string() };
  const branch = reply.optional("expand");
  if (branch) {
    const operation = branch.get("operation");
    const operator = COMBINATIONS.find((each) => operation.value === `OPERATION_${each.toUpperCase()}`);
    const children = branch.get("children").list().map(expansion);
    return { ...head, operator: operator ?? operation.refuse("a known operation"), children };
  }
  const leaf = reply.get("leaf");
  const [subjects, value] = [leaf.optional("subjects"), leaf.optional("value")];
  if (subjects) return { ...head, operator: "subjects", subjects: subjects.get("subjects").list().map(subject) };
  if (value) return { ...head, operator: "attribute", values: { [head.permission]: typed(value).value } };
  const values = leaf.get("values").get("values").entries();
  return {
    ...head,
    operator: "rule",
    values: Object.fromEntries(values.map(([key, each]) => [key, typed(each).value])),
  };
}

export function condition(reply: Reply): Condition {
  const operands = reply.get("operands").list().map(condition);
  switch (reply.get("operator").value) {
    case "OPERATOR_ANY":
      return { operator: "any", operands };
    case "OPERATOR_ALL":
      return { operator: "all", operands };
    case "OPERATOR_NOT":
      if (!operands[0] || operands[1]) return reply.get("operands").refuse("one operand of NOT");
      return { operator: "not", operands: [operands[0]] };
    case "OPERATOR_IN":
      if (operands[0]) return reply.get("operands").refuse("no operands of IN");
      return { operator: "in", column: reply.get("column").string(), values: reply.get("values").strings() };
    case "OPERATOR_IS_TRUE":
      if (operands[0]) return reply.get("operands").refuse("no operands of IS_TRUE");
      return { operator: "is_true", column: reply.get("column").string() };
    default:
      return reply.get("operator").refuse("a known operator");
  }
}

export function cascadeEffects(reply: Reply): CascadeEffects {
  const summary = reply.get("summary");
  const [types, shared, restrictions] = [summary.get("types"), reply.get("shared"), reply.get("restrictions")];
  return {
    deleted: summary.get("deleted").integer(),
    types: types.list().map((each) => ({
      entityType: each.get("entity_type").string(),
      entities: each.get("entities").integer(),
      relationships: each.get("relationships").integer(),
      attributes: each.get("attributes").integer(),
      references: each.get("references").integer(),
    })),
    shared: shared.list().map((each) => ({
      entity: each.get("entity").string(),
      belongsTo: each.get("belongs_to").string(),
    })),
    restrictions: restrictions.list().map((each) => ({
      row: each.get("row").string(),
      permission: each.get("permission").string(),
      operand: each.get("operand").string(),
    })),
    warnings: summary.get("warnings").strings(),
  };
}

export function tenant(reply: Reply): Tenant {
  return { id: reply.get("id").string(), name: reply.get("name").string(), createdAt: reply.get("created_at").date() };
}

/** Reads the value of an attribute. */
function typed(reply: Reply): Pick<Required<Attribute>, "value" | "kind"> {
  const [type, data] = [reply.get("@type"), reply.get("data")];
  const [, message = "", isList] = VALUE_TYPE.exec(type.string()) ?? type.refuse("a known type");
  const scalar = message.toLowerCase() as "boolean" | "string" | "integer" | "double";
  return {
    value: isList ? (data.list().map((item) => item[scalar]()) as Attribute["value"]) : data[scalar](),
    kind: isList ? `${scalar}[]` : scalar,
  };
}

export function entity(reply: Reply): string {
  return `${reply.get("type").string()}:${reply.get("id").string()}`;
}

export function subject(reply: Reply): Subject {
  const relation = reply.get("relation").string();
  if (relation) return new SubjectSet(entity(reply), relation);
  return reply.get("id").value === "*" ? new Everyone(reply.get("type").string()) : entity(reply);
}
