// Spreads calls over the addresses of the nodes, and avoids those that are down.

import { Unavailable } from "./errors.js";
import type { ClientOptions } from "./options.js";

const AVOID_MS = 10_000;
// As Node.js, Bun and Deno report that no connection was made.
const NOT_CONNECTED = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|ConnectionRefused)$|tcp connect error/;

/** Round robin. An address that failed gets one call in ten seconds, until it answers. */
export class Addresses {
  readonly #queue: string[];
  readonly #avoidedUntil = new Map<string, number>();

  constructor({ address, addresses }: Pick<ClientOptions, "address" | "addresses">) {
    if (addresses !== undefined && (address !== undefined || !Array.isArray(addresses) || addresses.length === 0)) {
      throw new TypeError("addresses must be a non-empty array of URLs, in place of address");
    }
    const urls = [...new Set([...(addresses ?? [address === undefined ? "http://localhost:3476" : address])].map(url))];
    // Short-lived clients would otherwise all call the first node.
    const first = urls.length > 1 ? Math.floor(Math.random() * urls.length) : 0;
    this.#queue = [...urls.slice(first), ...urls.slice(0, first)];
  }

  get size(): number {
    return this.#queue.length;
  }

  /** Returns the address that has waited longest; one that is avoided only if all are. */
  take(now: number): string {
    const index = this.#queue.findIndex((each) => (this.#avoidedUntil.get(each) ?? now) <= now);
    const [address] = this.#queue.splice(Math.max(index, 0), 1) as [string];
    this.#queue.push(address);
    if (this.#avoidedUntil.has(address)) this.#avoidedUntil.set(address, now + AVOID_MS);
    return address;
  }

  recordAnswer(address: string): void {
    this.#avoidedUntil.delete(address);
  }

  /** A node that refuses a call, even because it is busy, is not down. */
  recordError(address: string, error: unknown, now: number): void {
    const isOutage = error instanceof Unavailable && ["UNAVAILABLE", "DEADLINE_EXCEEDED"].includes(error.code);
    if (isOutage && error.retryAfterMs === undefined) this.#avoidedUntil.set(address, now + AVOID_MS);
  }
}

/** Whether an error of fetch proves that the request was not sent. */
export function isUnsent(error: unknown): boolean {
  const { cause } = Object(error);
  return [error, cause].some((each) => NOT_CONNECTED.test(String(Object(each).code ?? each)));
}

function url(address: string): string {
  if (/^https?:\/\/[^@?#]+$/i.test(address)) return new URL(address).href.replace(/\/$/, "");
  // The address is not quoted, since it may hold a password.
  throw new TypeError("address must be a URL such as http://localhost:3476, without credentials or a query");
}
