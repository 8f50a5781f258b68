// An application that makes one kind of call for each path. It prints its port, and ends with its input.

import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { Client } from "ringward-client";
import * as undici from "undici";

const { ADDRESS: address, TRANSPORT: transport } = process.env;
const [ca, cert, key] = ["clients.crt", "tls.crt", "tls.key"].map((name) => readFileSync(name));
const dispatcher = new undici.Agent({ connect: { ca, cert, key } });
const send = { global: undefined, tls: fetch, undici: undici.fetch }[transport];
const authz = new Client({
  address,
  timeoutMs: Infinity,
  fetch: send && ((url, init) => send(url, { ...init, dispatcher })),
});

await authz.writeSchema("entity user {}\nentity document { relation owner @user }");
const { snapToken } = await authz.write("document:first#owner@user:ann");

const calls = {
  check: (id) => authz.check("user:ann", "owner", `document:${id}`),
  write: (id) => authz.write(`document:${id}#owner@user:ann`),
  lookup: () => authz.lookupEntities("user:ann", "owner", "document").next(),
  async watch() {
    const watch = authz.watch({ snapToken, heartbeats: true });
    await watch.next();
    await watch.return();
  },
};

const server = createServer(async (request, response) => {
  const [, kind, id] = request.url.split("/");
  await calls[kind](id);
  response.end();
});
server.listen(0, "127.0.0.1", () => console.log(server.address().port));
process.stdin.resume().on("end", process.exit);
