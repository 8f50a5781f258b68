// Validates arguments at run time, since callers may be untyped and JSON drops what it cannot represent.

const MAX_SHOWN = 200;

/** Describes any value for an error message. */
export function show(value: unknown): string {
  if (typeof value === "string")
    return JSON.stringify(value.length > MAX_SHOWN ? `${value.slice(0, MAX_SHOWN)}…` : value);
  return Object(value) === value && !(value instanceof Date) ? Object.prototype.toString.call(value) : String(value);
}

/** Whether the value is an object literal, of this realm or another. */
export function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (typeof value !== "object" || value === null) return false;
  const prototype = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Returns a plain object that has no other keys. Ignoring a misspelt key could widen a grant or a deletion. */
export function withKeys(value: unknown, keys: readonly string[]): Record<string, unknown> {
  if (!isPlainObject(value)) throw new TypeError(`expected a plain object with ${keys.join(", ")}, got ${show(value)}`);
  const unknown = Object.keys(value).find((key) => !keys.includes(key));
  if (unknown !== undefined) throw new TypeError(`unknown key ${show(unknown)}; expected ${keys.join(", ")}`);
  return value;
}

/** Returns a number that is at least `min`, which may be Infinity. */
export function atLeast(min: number, value: unknown, name: string): number {
  if (typeof value === "number" && value >= min) return value;
  throw new RangeError(`${name} must be a number of at least ${min}, got ${show(value)}`);
}

/** Returns an optional boolean. The string "false" is an error. */
export function flag(value: unknown, name: string): boolean {
  if (value === undefined || typeof value === "boolean") return value ?? false;
  throw new TypeError(`${name} must be true or false, got ${show(value)}`);
}

/** Returns a string that UTF-8 can encode. */
export function wellFormed(value: unknown, name: string): string {
  if (typeof value === "string" && !/\p{Surrogate}/u.test(value)) return value;
  throw new TypeError(`${name} must be a well-formed string, got ${show(value)}`);
}

/** Returns the items of an array, with holes as undefined. Any other value is a list of one. */
export function listed(items: unknown): unknown[] {
  return Array.isArray(items) ? [...items] : [items];
}
