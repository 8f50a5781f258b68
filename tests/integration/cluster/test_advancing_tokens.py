"""An old token sees a revocation on every node of a ring, unless the call asks for its snapshot."""

from contextlib import AsyncExitStack

import pytest

from tests.support.cluster_load import client_of
from tests.support.fleet import ClusterNode, fleet_of

SCHEMA = (
    "entity user {} entity doc { relation viewer @user  relation banned @user  permission view = viewer not banned }"
)


@pytest.mark.slow
async def test_an_old_token_sees_a_ban_on_every_node(database_uri, tmp_path):
    with fleet_of([ClusterNode(name, tmp_path, f"--database-uri={database_uri}") for name in "abcd"]) as fleet:
        await fleet.begins_anew()
        async with AsyncExitStack() as stack:
            clients = [await stack.enter_async_context(client_of(fleet[name].client_address)) for name in "abc"]
            await clients[0].write_schema(SCHEMA)
            token = await clients[0].write(*(f"doc:{doc}#viewer@user:ann" for doc in range(12)))

            async def answers(clients=clients):
                return {
                    await each.can(f"doc:{doc}#view@user:ann", snap_token=token)
                    for each in clients
                    for doc in range(12)
                }

            assert await answers() == {True}
            await clients[1].write(*(f"doc:{doc}#banned@user:ann" for doc in range(12)))
            assert await answers() == {False}
            assert await answers([each.at_snapshot() for each in clients]) == {True}
        assert sum([(await fleet[name].report()).counts.answered_for_peers for name in "abc"]) > 0
