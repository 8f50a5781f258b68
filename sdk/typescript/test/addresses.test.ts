// Tests how calls are spread over several nodes, some of which are down.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { Addresses } from "../src/addresses.js";
import { Client, Unavailable } from "../src/index.js";

const QUESTION = ["user:ann", "view", "doc:1"] as const;
const GRANT = "doc:1#owner@user:ann";

const answer: RequestListener = (_, response) => response.end('{"can": "CHECK_RESULT_ALLOWED", "snap_token": "s"}');

/** Returns a client, and the number of requests that each node got. Calls begin at the first; null is a closed port. */
async function cluster(t: TestContext, ...listeners: (RequestListener | null)[]): Promise<[Client, number[]]> {
  const counts = listeners.map(() => 0);
  const servers = listeners.map((listener, index) =>
    createServer((request, response) => {
      counts[index] = Number(counts[index]) + 1;
      listener?.(request, response);
    }).listen(0, "127.0.0.1"),
  );
  await Promise.all(servers.map((server) => once(server, "listening")));
  const addresses = servers.map((server) => `http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  for (const [index, server] of servers.entries()) {
    if (listeners[index]) t.after(() => server.close().closeAllConnections());
    else server.close();
  }
  t.mock.method(Math, "random", () => 0);
  return [new Client({ addresses, timeoutMs: Infinity }), counts];
}

test("calls take turns, also after using()", async (t) => {
  const [client, counts] = await cluster(t, answer, answer, answer);
  for (let count = 0; count < 6; count++) await client.using({ tenant: "b" }).check(...QUESTION);
  assert.deepEqual(counts, [2, 2, 2]);
});

test("a read is retried on another node, and the next calls avoid the first", async (t) => {
  const [client, counts] = await cluster(t, (_, response) => response.writeHead(503).end(), answer);
  for (let count = 0; count < 4; count++) await client.check(...QUESTION);
  assert.deepEqual(counts, [1, 4]);
});

test("a frozen node is avoided after a timeout", async (t) => {
  const [client] = await cluster(t, () => {}, answer);
  await assert.rejects(client.using({ timeoutMs: 20 }).check(...QUESTION), { code: "DEADLINE_EXCEEDED" });
  await Promise.all([client.check(...QUESTION), client.check(...QUESTION)]);
});

test("a change goes to another node if no connection was made", async (t) => {
  const [client, counts] = await cluster(t, null, null, answer);
  await client.write(GRANT);
  assert.deepEqual(counts, [0, 0, 1]);
  await assert.rejects((await cluster(t, null, null))[0].write(GRANT), Unavailable);
});

test("a change that may have arrived is not sent again", async (t) => {
  const [client, counts] = await cluster(t, (request) => request.socket.destroy(), answer);
  await assert.rejects(client.write(GRANT), Unavailable);
  assert.deepEqual(counts, [1, 0]);
});

test("a node that was down gets one call after ten seconds, and its share once it answers", (t) => {
  t.mock.method(Math, "random", () => 0);
  const addresses = new Addresses({ addresses: ["http://a", "http://b"] });
  const taken = (now: number) => Array.from({ length: 4 }, () => addresses.take(now).at(-1)).join("");
  addresses.recordError("http://a", new Unavailable("down", "UNAVAILABLE"), 0);
  assert.deepEqual([taken(9999), taken(10_000)], ["bbbb", "abbb"]);
  addresses.recordAnswer("http://a");
  assert.equal(taken(10_000), "abab");
});

test("an empty or ambiguous list is refused", () => {
  for (const addresses of [[], "http://a", [undefined], ["a:1"]] as string[][]) {
    assert.throws(() => new Client({ addresses }), TypeError);
  }
  assert.throws(() => new Client({ address: "http://a", addresses: ["http://b"] }), TypeError);
});
