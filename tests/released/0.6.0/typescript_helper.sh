# The test helper for TypeScript, on a node that it starts and on a running one.
echo '{"type": "module"}' >package.json
npm install --offline --no-audit "$TYPESCRIPT_CLIENT"
cat >app.js <<'END'
import assert from "node:assert/strict";
import { newTenant, startNode } from "ringward-client/testing";

const schemaText = "entity user {} entity document { relation owner @user  permission view = owner }";
const node = await startNode();
process.env.TEST_RINGWARD_ADDRESS = node.address;
for (const where of [{}, { address: process.env.REST }]) {
  const filled = await newTenant({ ...where, schemaText, rows: ["document:1#owner@user:ann"] });
  const empty = await newTenant({ ...where, schemaText, timeoutMs: 120_000 });
  assert.equal(await filled.client.check("user:ann", "view", "document:1"), true);
  assert.equal(await empty.client.check("user:ann", "view", "document:1"), false);
  assert.notEqual(filled.tenant, empty.tenant);
  assert.equal(filled.address, where.address ?? node.address);
}
await node.stop();
END
node app.js
