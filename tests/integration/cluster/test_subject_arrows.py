"""Changes to the subject's own entity reach every cached answer of a cluster that read it through ``@user.NAME``."""

import asyncio
from contextlib import AsyncExitStack
from itertools import cycle

from tests.support.cluster_load import client_of

SCHEMA = """
entity user { attribute suspended boolean }
entity doc {
    relation viewer @user
    permission view = viewer not @user.suspended
}
"""
DOCUMENTS = range(12)  # enough that each node owns some


async def test_a_suspension_is_seen_at_once_on_every_node(fleet):
    async with AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(client_of(fleet[name].client_address)) for name in "abc"]
        await clients[0].write_schema(SCHEMA)
        await clients[0].write(*(f"doc:{doc}#viewer@user:{user}" for doc in DOCUMENTS for user in ("ann", "ben")))

        async def answers(user, token=""):
            askers = [each.at_snapshot() if token else each for each in clients]
            asked = (each.can(f"doc:{doc}#view@user:{user}", snap_token=token) for each in askers for doc in DOCUMENTS)
            return set(await asyncio.gather(*asked))

        assert await answers("ann") == {True}
        past = []
        for writer, is_suspended in zip(clients, cycle((True, False))):
            token = await writer.write(attributes=[f"user:ann$suspended|boolean:{str(is_suspended).lower()}"])
            past.append((token, is_suspended))
            for _ in range(2):  # the second time from the caches
                assert (await answers("ann"), await answers("ben")) == ({not is_suspended}, {True})
        for token, was_suspended in past:
            assert await answers("ann", token) == {not was_suspended}
    assert sum([(await fleet[name].report()).counts.answered_for_peers for name in "abc"]) > 0
