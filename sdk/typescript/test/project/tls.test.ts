// Tests the reference's recipe for TLS against a node that requires client certificates.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Client, Unavailable } from "ringward-client";
import { Agent, fetch } from "undici";
import { env } from "./support.js";

const [ca, cert, key] = ["clients.crt", "tls.crt", "tls.key"].map((name) => readFileSync(`${env("TLS")}/${name}`));

function writeWith(connect: object): Promise<string> {
  const dispatcher = new Agent({ connect });
  const client = new Client({ address: env("ADDRESS"), fetch: (url, init) => fetch(url, { ...init, dispatcher }) });
  return client.using({ timeoutMs: Infinity }).writeSchema("entity user {}");
}

test("a private CA and a client certificate are both needed", async () => {
  assert.ok(await writeWith({ ca, cert, key }));
  await assert.rejects(writeWith({ ca }), Unavailable);
  await assert.rejects(writeWith({ cert, key }), { name: "Unavailable", message: /certificate/ });
});
