# The TypeScript client's background calls.
echo '{"type": "module"}' >package.json
npm install --offline --no-audit "$TYPESCRIPT_CLIENT"
cat >app.js <<'END'
import assert from "node:assert/strict";
import { newTenant } from "ringward-client/testing";

const schemaText = "entity user {} entity document { relation owner @user }";
const { client } = await newTenant({ schemaText, timeoutMs: 120_000 });
await client.using({ background: true }).write("document:1#owner@user:ann");
assert.equal(await client.check("user:ann", "owner", "document:1"), true);
END
TEST_RINGWARD_ADDRESS=$REST node app.js
