// Tests refusals of a watch, its start message, and the kinds of commit that it yields on request.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { WatchOptions } from "../src/index.js";
import { JSON_TYPE, scripted, warnings } from "./scripted.js";

const tuple = { entity: { type: "doc", id: "1" }, relation: "owner", subject: { type: "user", id: "a", relation: "" } };
const START = { start: { warnings: [] } };

function line(snap_token: string, fields: object = {}, data_changes: object[] = []): string {
  const changes = { snap_token, incomplete: false, data_changes };
  return `${JSON.stringify({ result: { changes, start: null, schema_version: "", ...fields } })}\n`;
}

const change = (token: string) => line(token, {}, [{ operation: "OPERATION_CREATE", tuple }]);

/** Returns the token and schema version of each commit. Each stream ends after its text, and the last is refused. */
async function watched(streams: string[], options: WatchOptions = {}): Promise<string[]> {
  const refusal = Response.json({ error: { code: 7, message: "the end" } }, { status: 403 });
  const responses = streams.map((text) => new Response(text, { headers: JSON_TYPE }));
  const found: string[] = [];
  await assert.rejects(async () => {
    for await (const commit of scripted(() => responses.shift() ?? refusal).watch({ snapToken: "s0", ...options })) {
      found.push(`${commit.snapToken}${commit.schemaVersion ?? ""}`);
    }
  }, /the end/);
  return found;
}

test("a refusal is thrown with its reason", async () => {
  const details = [{ "@type": "type.googleapis.com/google.rpc.ErrorInfo", reason: "OFF" }];
  const client = scripted(() =>
    Response.json({ error: { code: 12, message: "turned off", details } }, { status: 501 }),
  );
  const commits = client.watch({ snapToken: "s0", signal: AbortSignal.timeout(10_000) });
  await assert.rejects(commits.next(), { code: "UNIMPLEMENTED", reason: "OFF", message: "turned off" });
});

test("heartbeats and schema versions are yielded only on request", async () => {
  const start = (token: string, schema_version: string) => line(token, { ...START, schema_version });
  const streams = [
    start("s0", "v1") + change("s1") + line("s2"),
    start("s2", "v1") + line("s3", { schema_version: "v2" }),
  ];
  assert.deepEqual(await watched(streams), ["s1"]);
  assert.deepEqual(await watched(streams, { heartbeats: true }), ["s0", "s1", "s2", "s2", "s3"]);
  assert.deepEqual(await watched(streams, { schemas: true }), ["s0v1", "s1", "s3v2"]);
});

test("a warning is logged once, and a start does not reset the backoff", async (t) => {
  const logged = warnings(t);
  const start = line("s0", { start: { warnings: ["no schema"] } });
  await watched([start, start]);
  assert.equal(logged.length, 2);
  assert.match(logged.join("\n"), /^ringward: no schema\nringward: resuming a watch/);
});
