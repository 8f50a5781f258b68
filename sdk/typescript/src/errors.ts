// Defines the client's errors, and translates the statuses of nodes and proxies into them.

import { isPlainObject, listed, show } from "./arguments.js";
import { shareClasses } from "./copies.js";

/** In order of their numbers. */
export const CODES = [
  "OK",
  "CANCELLED",
  "UNKNOWN",
  "INVALID_ARGUMENT",
  "DEADLINE_EXCEEDED",
  "NOT_FOUND",
  "ALREADY_EXISTS",
  "PERMISSION_DENIED",
  "RESOURCE_EXHAUSTED",
  "FAILED_PRECONDITION",
  "ABORTED",
  "OUT_OF_RANGE",
  "UNIMPLEMENTED",
  "INTERNAL",
  "UNAVAILABLE",
  "DATA_LOSS",
  "UNAUTHENTICATED",
] as const;

/** The name of a gRPC status code. */
export type Code = (typeof CODES)[number];

const TRANSIENT: Code[] = [
  "UNAVAILABLE",
  "DEADLINE_EXCEEDED",
  "RESOURCE_EXHAUSTED",
  "ABORTED",
  "CANCELLED",
  "INTERNAL",
];
const PROXY_CODES: Record<number, Code> = { 401: "UNAUTHENTICATED", 403: "PERMISSION_DENIED", 404: "UNIMPLEMENTED" };

// The wire has no codes for these two cases, only texts.
const RESUME_POINT = /; go on from the snap token (\S+)$/;
const MALFORMED_REFERENCE =
  /^(invalid \S+: embedded message failed validation \| caused by: )*invalid ((Entity|Subject|Tuple|RelationReference)(Filter)?\.(Id|Type|Relation)|\w+\.EntityType): /;

/** `require` was answered with a denial. */
export class Denied extends Error {
  override name = "Denied";
}

/** A lookup or a list filter has more values than its limit. */
export class TooMany extends Error {
  override name = "TooMany";
}

/** An entity, subject or relationship is malformed. If the node found that, `cause` is its CallFailed. */
export class InvalidReference extends Error {
  override name = "InvalidReference";
}

interface Details {
  reason?: string;
  detailCode?: string;
  retryAfterMs?: number | undefined;
  cause?: unknown;
}

/** A node refused a call or did not answer it. This is never a verdict. */
export class CallFailed extends Error {
  override name = "CallFailed";
  readonly code: Code;
  /** Such as `ERROR_CODE_SCHEMA_NOT_FOUND`; empty if the node sent none. */
  readonly reason: string;
  /** Narrows the reason, as `OUTSIDE_SCHEMA` does; empty if the node sent none. */
  readonly detailCode: string;
  /** Set if the node refused the call because it is busy. */
  readonly retryAfterMs: number | undefined;

  constructor(message: string, code: Code, details: Details = {}) {
    super(message, details);
    this.code = code;
    this.reason = details.reason ?? "";
    this.detailCode = details.detailCode ?? "";
    this.retryAfterMs = details.retryAfterMs;
  }
}

/** The service is unreachable, overloaded, failing or too slow. A change may still have been applied. */
export class Unavailable extends CallFailed {
  override name = "Unavailable";
}

/** A precondition of a change does not hold. Nothing was written. */
export class PreconditionFailed extends CallFailed {
  override name = "PreconditionFailed";
}

/** The request, or the work it takes, exceeds a limit of the node or a proxy. A retry does not help. */
export class TooLarge extends CallFailed {
  override name = "TooLarge";
}

/** The transaction of `synced` has committed, but checks may not see its changes. Do not repeat the transaction. */
export class CommittedNotSynced extends Error {
  override name = "CommittedNotSynced";
  /**
   * `pending`: the timeout has passed, and the changes will still arrive. `refused`: Ringward refused a row, or grants
   * are withheld. `unknown`: the wait failed, and `cause` says why.
   */
  readonly state: "pending" | "refused" | "unknown";
  /** For the SQL function `ringward_sync.wait`. */
  readonly receipt: string;
  readonly #result: unknown;

  constructor(
    problem: string,
    state: CommittedNotSynced["state"],
    details: { result: unknown; receipt: string; cause?: unknown },
  ) {
    super(`the transaction has committed, but ${problem}`, details);
    this.state = state;
    this.receipt = details.receipt;
    this.#result = details.result;
  }

  /** What the transaction's callback returned. It is a getter, so that logging the error does not log rows. */
  get result(): unknown {
    return this.#result;
  }
}

shareClasses({
  Denied,
  TooMany,
  InvalidReference,
  CallFailed,
  Unavailable,
  PreconditionFailed,
  TooLarge,
  CommittedNotSynced,
});

/** Whether the schema lacks the type or permission of a check, lookup or filter. False if there is no schema. */
export function isOutsideSchema(error: unknown): boolean {
  return error instanceof CallFailed && error.detailCode === "OUTSIDE_SCHEMA";
}

/** Returns the snap token in the message with which a node ended a watch; empty for any other message. */
export function resumeToken(message: string): string {
  return RESUME_POINT.exec(message)?.[1] ?? "";
}

/** Returns the error for a `google.rpc.Status`; undefined if the value is not one. */
export function nodeError(status: unknown): Error | undefined {
  if (!isPlainObject(status) || typeof status.code !== "number" || typeof status.message !== "string") return undefined;
  const code = CODES[status.code];
  if (!code || code === "OK") return undefined;
  const detail = (type: string) =>
    listed(status.details)
      .filter(isPlainObject)
      .find((each) => each["@type"] === `type.googleapis.com/google.rpc.${type}`);
  const info = detail("ErrorInfo");
  const metadata = isPlainObject(info?.metadata) ? info.metadata : {};
  const delayMs = Number.parseFloat(String(detail("RetryInfo")?.retry_delay)) * 1000;
  const retryAfterMs = delayMs >= 0 ? delayMs : undefined;
  const message = String(metadata.explanation || status.message || code);
  const details = { reason: String(info?.reason ?? ""), detailCode: String(metadata.code ?? ""), retryAfterMs };

  if (code === "FAILED_PRECONDITION") return new PreconditionFailed(message, code, details);
  if (code === "RESOURCE_EXHAUSTED" && info && retryAfterMs === undefined && !resumeToken(message)) {
    return new TooLarge(message, code, details);
  }
  if (details.reason.startsWith("ERROR_CODE_MAX_")) return new TooLarge(message, code, details);
  if (TRANSIENT.includes(code)) return new Unavailable(message, code, details);
  const cause = new CallFailed(message, code, details);
  return code === "INVALID_ARGUMENT" && MALFORMED_REFERENCE.test(message)
    ? new InvalidReference(message, { cause })
    : cause;
}

/** Returns the error for an HTTP status whose body is not a node's. */
export function proxyError(address: string, status: number, body: string): CallFailed {
  const isRedirect = status === 0 || (status >= 300 && status < 400);
  const message = `${address} answered with HTTP ${status}: ${isRedirect ? "redirects are not followed" : show(body)}`;
  if ([413, 431].includes(status)) return new TooLarge(message, "RESOURCE_EXHAUSTED");
  if ([429, 502, 503, 504].includes(status)) return new Unavailable(message, "UNAVAILABLE");
  if (status >= 500 || status === 408) return new Unavailable(message, "UNKNOWN");
  return new CallFailed(message, PROXY_CODES[status] ?? "UNKNOWN");
}
