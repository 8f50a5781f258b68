// Tests cancellation, retries, streams and malformed responses against scripted servers.

import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { Client, type ClientOptions, type FetchInit } from "../src/index.js";
import { RetryBudget } from "../src/retries.js";
import { JSON_TYPE, scripted, trickle, warnings } from "./scripted.js";
import { all } from "./support.js";

const ALLOWED = { can: "CHECK_RESULT_ALLOWED" };
const BUSY = {
  code: 8,
  message: "busy",
  details: [{ "@type": "type.googleapis.com/google.rpc.RetryInfo", retry_delay: "0.001s" }],
};
const QUESTION = ["user:ann", "view", "doc:1"] as const;
const GRANT = "doc:1#owner@user:ann";

async function served(t: TestContext, listener: RequestListener): Promise<Client> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  return new Client({ address: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, timeoutMs: Infinity });
}

function feedLine(snap_token: string, id: string, { incomplete = false, operation = "OPERATION_CREATE" } = {}): string {
  const tuple = { entity: { type: "doc", id }, relation: "owner", subject: { type: "user", id, relation: "" } };
  return `${JSON.stringify({ result: { changes: { snap_token, incomplete, data_changes: [{ operation, tuple }] } } })}\n`;
}

test("no method takes a foreign 200 response for an answer", async () => {
  for (const body of ["", "<html>", "{}", "null", "[]", '{"continuous_token": ""}']) {
    const client = scripted(() => new Response(body));
    const calls = [
      client.check(...QUESTION),
      client.checkMany([QUESTION]),
      client.explain(...QUESTION),
      client.lookupFilter("user:ann", "view", "doc"),
      client.lookupSubjects("user", "view", "doc:1"),
      client.entitiesPage("user:ann", "view", "doc", { size: 1 }),
      client.subjectsPage("user", "view", "doc:1", { size: 1 }),
      client.permissions("user:ann", "doc:1"),
      client.expand("view", "doc:1"),
      client.grants("view", "doc:1"),
      client.count(),
      client.write(GRANT),
      client.add(GRANT),
      client.delete(GRANT),
      client.writeSchema("entity user {}"),
      client.readSchema(),
      client.createTenant("a"),
      client.deleteTenant("a"),
      all(client.lookupEntities("user:ann", "view", "doc")),
      all(client.relationships()),
      all(client.attributes("doc")),
      all(client.tenants()),
      all(client.watch()),
      all(client.watch({ snapToken: "s" })),
    ];
    await Promise.all(calls.map((call) => assert.rejects(call, { name: "CallFailed", code: "DATA_LOSS" })));
  }
});

test("an unknown or inexact value in a response is named in the error", async () => {
  const given = (body: object) => scripted(() => Response.json(body));
  const filter = (operator: string) =>
    given({ condition: { operator, operands: [] } }).lookupFilter("user:a", "b", "c");
  await assert.rejects(given({ can: "CHECK_RESULT_MAYBE" }).check(...QUESTION), /MAYBE/);
  await assert.rejects(given({ results: [ALLOWED] }).checkMany([QUESTION, QUESTION]), /1 results for 2/);
  await assert.rejects(filter("OPERATOR_XOR"), /XOR/);
  await assert.rejects(filter("OPERATOR_NOT"), /one operand/);
  await assert.rejects(all(given({ tenants: [], continuous_token: "x" }).tenants()), /repeats a page/);
  const value = { "@type": "type.googleapis.com/base.v1.IntegerValue", data: 2 ** 53 };
  const attributes = [{ entity: { type: "doc", id: "1" }, attribute: "size", value }];
  await assert.rejects(all(given({ attributes, continuous_token: "" }).attributes("doc")), /9007199254740992/);
  const feed = scripted(() => trickle(feedLine("s", "1", { operation: "OPERATION_MOVE" })));
  await assert.rejects(all(feed.watch({ snapToken: "s" })), /MOVE/);
});

test("an error in the stream of a cascade is thrown", async () => {
  const lines = [
    { result: { shared: [], restrictions: [], summary: null } },
    { error: { code: 13, message: "broken" } },
  ];
  const client = scripted(() => new Response(lines.map((line) => `${JSON.stringify(line)}\n`).join("")));
  await assert.rejects(client.planCascade("team:a", { belongsTo: [] }), { name: "Unavailable", message: "broken" });
});

test("a proxy's status is an error whatever its body says", async () => {
  const names = {
    202: "CallFailed",
    403: "CallFailed",
    409: "CallFailed",
    413: "TooLarge",
    429: "Unavailable",
    500: "Unavailable",
  };
  for (const [status, name] of Object.entries(names)) {
    const client = scripted(() => Response.json({ snap_token: "s" }, { status: Number(status) }));
    await assert.rejects(client.write(GRANT), { name });
  }
});

test("a redirect is not followed", async (t) => {
  const client = await served(t, (request, response) => {
    response.writeHead(request.url === "/moved" ? 200 : 307, { location: "/moved" }).end(JSON.stringify(ALLOWED));
  });
  await assert.rejects(client.check(...QUESTION), /307: redirects are not followed/);
});

test("cancelling throws the signal's reason and closes the connection", async (t) => {
  const [controller, reason] = [new AbortController(), new Error("gone")];
  const closed: Promise<unknown>[] = [];
  const client = await served(t, (_, response) => {
    closed.push(once(response, "close"));
    controller.abort(reason);
  });
  await assert.rejects(client.check(...QUESTION, { signal: controller.signal }), reason);
  await assert.rejects(client.write(GRANT, { signal: controller.signal }), reason);
  assert.equal((await Promise.all(closed)).length, 1);
});

test("cancelling ends a backoff and a waiting watch", async () => {
  const refusal = { ...BUSY, details: [{ ...BUSY.details[0], retry_delay: "3600s" }] };
  const [busy, silent] = [scripted(() => Response.json(refusal, { status: 429 })), scripted(() => trickle(""))];
  await assert.rejects(busy.check(...QUESTION, { signal: AbortSignal.timeout(50) }), { name: "TimeoutError" });
  await assert.rejects(all(silent.watch({ snapToken: "s", signal: AbortSignal.timeout(50) })), {
    name: "TimeoutError",
  });
});

test("the timeout covers the body and the token function", async () => {
  const stalled = scripted(() => trickle("{"));
  const tokenless = scripted(() => Response.json(ALLOWED), { token: () => new Promise(() => {}) });
  for (const client of [stalled, tokenless]) {
    await assert.rejects(client.using({ timeoutMs: 20 }).check(...QUESTION), { code: "DEADLINE_EXCEEDED" });
  }
});

test("a failing token function is an outage, and no listener stays on the signal", async () => {
  let calls = 0;
  const { signal } = new AbortController();
  const client = scripted(() => Response.json(ALLOWED), { token: () => (++calls > 2 ? "key" : assert.fail("down")) });
  await assert.rejects(client.write(GRANT, { signal }), { name: "Unavailable", message: /down/ });
  assert.equal(await client.check(...QUESTION, { signal }), true);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

test("an overload limits the retries of reads, also after using(), but not those of changes", async (t) => {
  t.mock.method(performance, "now", () => 0);
  const sent = { reads: 0, changes: 0 };
  const client = scripted((body) => {
    sent[body.permission ? "reads" : "changes"]++;
    return Response.json(BUSY, { status: 429 });
  });
  const refused = () => assert.rejects(client.using({ tenant: "b" }).check(...QUESTION), { retryAfterMs: 1 });
  await Promise.all(Array.from({ length: 10 }, refused));
  assert.equal(sent.reads, 50);
  await Promise.all([...Array.from({ length: 30 }, refused), assert.rejects(client.write(GRANT))]);
  assert.deepEqual(sent, { reads: 50 + 33, changes: 5 });
});

test("the budget recovers after five seconds", () => {
  const budget = new RetryBudget();
  for (let count = 0; count < 10; count++) budget.recordFailure(0);
  assert.deepEqual([budget.takeRetry(5000), budget.takeRetry(5001)], [false, true]);
});

test("a watch that falls silent inside a commit resumes before it", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const clock = setInterval(() => t.mock.timers.tick(1000));
  t.after(() => clearInterval(clock));
  const first = feedLine("s1", "é", { incomplete: true });
  const streams = [`${feedLine("s1", "a")}${first}{"resu`, first + feedLine("s2", "😀")];
  const tokens: unknown[] = [];
  const commits = scripted((body) => trickle(streams[tokens.push(body.snap_token) - 1] ?? "")).watch({
    snapToken: "s0",
  });
  const next = async () => (await commits.next()).value?.written.map((each) => each.entity);
  assert.deepEqual([await next(), await next()], [["doc:a"], ["doc:é", "doc:😀"]]);
  assert.deepEqual(tokens, ["s0", "s1"]);
  await commits.return();
});

test("leaving a watch closes its connection", async (t) => {
  const closed: Promise<unknown>[] = [];
  const client = await served(t, (_, response) => {
    closed.push(once(response, "close"));
    response.writeHead(200, JSON_TYPE).write(feedLine("s1", "a"));
  });
  for await (const _ of client.watch({ snapToken: "s0" })) break;
  assert.equal((await Promise.all(closed)).length, 1);
});

test("a watch resumes after its token expired only if it can get another", async () => {
  const expired = `${JSON.stringify({ error: { code: 16, message: "expired; go on from the snap token s0" } })}\n`;
  const first = (token: ClientOptions["token"]) => {
    const streams = [expired, feedLine("s1", "a")];
    return scripted(() => trickle(streams.shift() ?? ""), { token })
      .watch({ snapToken: "s0" })
      .next();
  };
  await assert.rejects(first("key"), { code: "UNAUTHENTICATED" });
  assert.equal((await first(() => "key")).value?.snapToken, "s1");
});

test("a list of subjects starts again if it changes between pages", async () => {
  const details = [
    { "@type": "type.googleapis.com/google.rpc.ErrorInfo", reason: "ERROR_CODE_INVALID_CONTINUOUS_TOKEN" },
  ];
  const responses = [
    Response.json({ everyone: true, subject_ids: [], excluded_ids: ["a"], continuous_token: "x" }),
    Response.json({ code: 3, message: "", details }, { status: 400 }),
    Response.json({ everyone: false, subject_ids: ["b"], excluded_ids: [], continuous_token: "" }),
  ];
  const client = scripted(() => responses.shift() ?? assert.fail());
  assert.deepEqual([...(await client.lookupSubjects("user", "view", "doc:1"))], ["b"]);
});

test("no cache may answer, and no two requests are equal", async () => {
  const sent: (FetchInit & { cache?: string })[] = [];
  const client = new Client({ fetch: async (_, init) => Response.json(sent.push(init) && ALLOWED) });
  await Promise.all([client.check(...QUESTION), client.check(...QUESTION)]);
  const [first, second] = sent.map((each) => each.headers.accept);
  assert.equal(sent[0]?.cache, "no-store");
  assert.match(String(first), /^application\/json/);
  assert.notEqual(first, second);
});

test("the error with which Next.js stops prerendering is passed on", async () => {
  const dynamic = Object.assign(new Error("Dynamic server usage"), { digest: "DYNAMIC_SERVER_USAGE" });
  await assert.rejects(new Client({ fetch: () => Promise.reject(dynamic) }).check(...QUESTION), dynamic);
});

test("calls in flight and in a backoff share one listener on a signal", async () => {
  const refusal = { ...BUSY, details: [{ ...BUSY.details[0], retry_delay: "3600s" }] };
  const clients = [scripted(() => Response.json(refusal, { status: 429 })), scripted(() => trickle(""))];
  const controller = new AbortController();
  const { signal } = controller;
  const calls = clients.flatMap((client) => Array.from({ length: 12 }, () => client.check(...QUESTION, { signal })));
  await scripted(() => Response.json(ALLOWED)).check(...QUESTION, { signal });
  await new Promise(setImmediate);
  const listeners = getEventListeners(signal, "abort").length;
  controller.abort(new Error("gone"));
  await Promise.all(calls.map((call) => assert.rejects(call, /gone/)));
  assert.equal(listeners, 1);
});

test("an item of a batch needs a verdict or an error", async () => {
  const answering = (result: object) => scripted(({ items }) => Response.json(items ? { results: [result] } : ALLOWED));
  const can = "CHECK_RESULT_UNSPECIFIED";
  assert.deepEqual(await answering({ can, error: { code: 14 } }).checkMany([QUESTION]), [true]);
  await assert.rejects(answering({ can, error: null }).checkMany([QUESTION]), { code: "DATA_LOSS" });
});

test("a count needs a snap token", async () => {
  await assert.rejects(scripted(() => Response.json({ count: "0", snap_token: "" })).count(), { code: "DATA_LOSS" });
});

test("an inherited name is no permission", async () => {
  const found = await scripted(() => Response.json({ results: {} })).permissions("user:ann", "doc:1");
  assert.equal(found.constructor, undefined);
});

test("a replaced snap token causes one warning", async (t) => {
  const found = warnings(t);
  const client = scripted(() => Response.json(ALLOWED, { headers: { "ringward-snap-token": "replaced" } }));
  await client.check("user:ann", "view", "doc:1");
  assert.equal(found.length, 0);
  for (const snapToken of ["s1", "s2"]) assert.ok(await client.check("user:ann", "view", "doc:1", { snapToken }));
  assert.equal(found.length, 1);
  assert.match(found.join(), /answered at the newest state/);
});
