// Follows the change feed across broken connections.

import type { Call, Connection } from "./connection.js";
import * as decode from "./decode.js";
import { CallFailed, resumeToken, Unavailable } from "./errors.js";
import { backoffMs, pause } from "./retries.js";
import type { Commit } from "./values.js";

interface Feed {
  snapToken: string;
  idleTimeoutMs: number;
  heartbeats: boolean;
  /** The fields of the request that select what to report. */
  wanted: { entity_types: string[] | undefined; relations: string[] | undefined; with_schemas: boolean };
  /** Returns a call below the tenant's path. */
  call(path: string, body: object): Call;
}

export async function* commits(connection: Connection, feed: Feed): AsyncGenerator<Commit, void> {
  let snapToken = feed.snapToken || (await presentToken(connection, feed));
  let failures = 0;
  let silences = 0; // Each doubles the idle timeout, since a huge commit may take longer.
  let reportedVersion = "";
  const warned = new Set<string>();
  while (true) {
    const call = feed.call("feed/watch", { snap_token: snapToken, send_start: true, ...feed.wanted });
    let changes: decode.Reply[] = [];
    try {
      for await (const message of connection.stream(call, feed.idleTimeoutMs * 2 ** silences)) {
        const start = message.optional("start");
        for (const warning of start?.get("warnings").strings() ?? []) {
          if (!warned.has(warning)) console.warn(`ringward: ${warning}`);
          warned.add(warning);
        }
        const part = message.get("changes");
        // An incomplete message has the token from before its transaction, so a new stream repeats all parts.
        snapToken = part.get("snap_token").string();
        changes = changes.concat(part.get("data_changes").list());
        if (part.get("incomplete").boolean()) continue;
        const schemaVersion = feed.wanted.with_schemas ? message.get("schema_version").string() : "";
        const isNewVersion = schemaVersion !== "" && schemaVersion !== reportedVersion;
        if (isNewVersion) {
          reportedVersion = schemaVersion;
          yield { ...commitOf(snapToken, changes), schemaVersion };
        } else if (changes.length > 0 || feed.heartbeats) yield commitOf(snapToken, changes);
        changes = [];
        if (start) continue; // Every connection has a start, even one that then fails at the same commit.
        failures = 0;
        silences = 0;
      }
    } catch (error) {
      if (!(error instanceof CallFailed)) throw error;
      const resumeAt = resumeToken(error.message);
      const canRenew = error.code === "UNAUTHENTICATED" && resumeAt && connection.renewsToken;
      snapToken ||= resumeAt;
      if (!snapToken || !(error instanceof Unavailable || canRenew)) throw error;
      if (error.code === "DEADLINE_EXCEEDED") silences++;
      if (failures > 0) console.warn(`ringward: resuming a watch: ${error.message}`);
    }
    await pause(backoffMs(failures++), call.signal);
  }
}

/** Returns the token of the present state, from an empty write; empty if the key may not write. */
async function presentToken(connection: Connection, feed: Feed): Promise<string> {
  try {
    return (await connection.send("watch", feed.call("data/write", { metadata: {} }))).get("snap_token").string();
  } catch (error) {
    if (!(error instanceof CallFailed) || error instanceof Unavailable || error.code === "DATA_LOSS") throw error;
    return "";
  }
}

function commitOf(snapToken: string, changes: decode.Reply[]): Commit {
  const commit: Commit = { snapToken, written: [], deleted: [], pending: [] };
  for (const change of changes) {
    const operation = change.get("operation");
    if (operation.value === "OPERATION_CREATE") commit.written.push(decode.fact(change));
    else if (operation.value === "OPERATION_DELETE") commit.deleted.push(decode.fact(change));
    else if (operation.value === "OPERATION_SCHEDULE") commit.pending.push(decode.relationship(change));
    else operation.refuse("a known operation");
  }
  return commit;
}
