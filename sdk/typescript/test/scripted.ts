// Makes clients whose responses a test writes.

import type { TestContext } from "node:test";
import { Client, type ClientOptions } from "../src/index.js";

export const JSON_TYPE = { "content-type": "application/json" };

export function scripted(
  respond: (body: Record<string, unknown>, url: string) => Response,
  options: ClientOptions = {},
): Client {
  return new Client({
    timeoutMs: Infinity,
    ...options,
    fetch: async (url, init) => respond(JSON.parse(init.body ?? "{}"), url),
  });
}

/** Sends the text byte by byte, then stays silent. */
export function trickle(text: string): Response {
  const body = new ReadableStream({
    start(controller) {
      for (const byte of new TextEncoder().encode(text)) controller.enqueue(Uint8Array.of(byte));
    },
  });
  return new Response(body, { headers: JSON_TYPE });
}

/** Returns a list that collects the warnings during a test. */
export function warnings(t: TestContext): string[] {
  const found: string[] = [];
  t.mock.method(console, "warn", (text: string) => found.push(text));
  return found;
}
