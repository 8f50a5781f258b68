// Converts the JSON of responses to values.
//
// A node sends every field, even at its default. A missing field is therefore an error, so that `{}` from another
// server cannot pass for a denial, an empty list or a completed change.

import { isPlainObject, show } from "./arguments.js";
import { CallFailed } from "./errors.js";
import {
  type Attribute,
  type Condition,
  Everyone,
  type Relationship,
  type Subject,
  SubjectSet,
  type Tenant,
} from "./values.js";

const VALUE_TYPE = /\/base\.v1\.(Boolean|String|Integer|Double)(Array)?Value$/;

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
  const can = reply.get("can");
  if (can.value === "CHECK_RESULT_ALLOWED") return true;
  return can.value === "CHECK_RESULT_DENIED" ? false : can.refuse("a verdict");
}

/** Reads a message that has either `tuple` or `attribute`. */
export function fact(reply: Reply): Relationship | Attribute {
  return reply.optional("tuple") ? relationship(reply) : attribute(reply.get("attribute"));
}

export function relationship(reply: Reply): Relationship {
  const tuple = reply.get("tuple");
  const [startsAt, endsAt] = [reply.optional("starts_at")?.date(), reply.optional("ends_at")?.date()];
  return {
    entity: entity(tuple.get("entity")),
    relation: tuple.get("relation").string(),
    subject: subject(tuple.get("subject")),
    ...(startsAt && { startsAt }),
    ...(endsAt && { endsAt }),
  };
}

export function attribute(reply: Reply): Attribute {
  const [type, data] = [reply.get("value").get("@type"), reply.get("value").get("data")];
  const [, message = "", isList] = VALUE_TYPE.exec(type.string()) ?? type.refuse("a known type");
  const scalar = message.toLowerCase() as "boolean" | "string" | "integer" | "double";
  return {
    entity: entity(reply.get("entity")),
    name: reply.get("attribute").string(),
    value: isList ? (data.list().map((item) => item[scalar]()) as Attribute["value"]) : data[scalar](),
    kind: isList ? `${scalar}[]` : scalar,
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

export function tenant(reply: Reply): Tenant {
  return { id: reply.get("id").string(), name: reply.get("name").string(), createdAt: reply.get("created_at").date() };
}

function entity(reply: Reply): string {
  return `${reply.get("type").string()}:${reply.get("id").string()}`;
}

function subject(reply: Reply): Subject {
  const relation = reply.get("relation").string();
  if (relation) return new SubjectSet(entity(reply), relation);
  return reply.get("id").value === "*" ? new Everyone(reply.get("type").string()) : entity(reply);
}
