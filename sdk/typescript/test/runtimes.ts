// Uses each kind of I/O with web-standard APIs only, for Bun, Deno and workerd. Prints what it found.

import { Client } from "../src/index.js";

export default {
  async test(_: unknown, { address }: { address: string }): Promise<void> {
    const authz = new Client({ address, tenant: crypto.randomUUID(), timeoutMs: 60_000 });
    const { id } = await authz.createTenant(crypto.randomUUID());
    await authz.deleteTenant(id);
    await authz.writeSchema("entity user {} entity doc { relation owner @user }");
    const { snapToken } = await authz.write("doc:a#owner@user:ann");
    await authz.write("doc:é#owner@user:bob", { reason: "für Bob" });
    const controller = new AbortController();
    const commits = authz.watch({ snapToken, signal: controller.signal });
    const found = [
      await authz.filter("user:ann", "owner", ["doc:a", "doc:é"]),
      await authz.count({ entity: "doc", idPrefix: "é" }, { maxStalenessMs: 0 }),
      await authz.check("user:ann", "veiw", "doc:a").catch((error) => error.detailCode),
      (await commits.next()).value?.written[0]?.entity,
    ];
    setTimeout(() => controller.abort("cancelled"), 10);
    found.push(await commits.next().catch(String));
    console.log(found.join(" "));
  },
};
