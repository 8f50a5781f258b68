"""A series of checks at a node that does not own it is answered there for the most part, and exactly."""

from ringward.bench.node_metrics import read_metric
from tests.integration.cluster.fleet import ClusterNode, fleet_of
from tests.integration.cluster.load import client_of
from tests.support.processes import free_port

SCHEMA = """
entity user {}
entity folder { relation viewer @user  relation banned @user  permission view = viewer not banned }
entity document { relation parent @folder  permission view = parent.view }
"""
USERS = range(30)  # enough for some to belong to the other node


async def test_the_rest_of_a_folder_is_not_passed_on_and_sees_the_next_write(database_uri, tmp_path):
    port, database = free_port(), f"--database-uri={database_uri}"
    asked = ClusterNode("a", tmp_path, database, "--metrics-enabled", f"--metrics-port={port}")
    with fleet_of([asked, ClusterNode("b", tmp_path, database)]) as fleet:
        await fleet.begins_anew("ab")
        async with client_of(asked.client_address) as client, client_of(fleet["b"].client_address) as writer:
            await writer.write_schema(SCHEMA)
            await writer.write(*(f"document:{number}#parent@folder:f" for number in range(21)))
            await writer.write(*(f"folder:f#viewer@user:{user}" for user in USERS))
            for user in USERS:
                for number in range(20):
                    assert await client.can(f"document:{number}#view@user:{user}")
                await writer.write(f"folder:f#banned@user:{user}")
                assert not await client.can(f"document:20#view@user:{user}")
        near, passed_on = [
            await read_metric(f"127.0.0.1:{port}", "ringward_checks_routed_total", route=route)
            for route in ("near", "passed_on")
        ]
        assert near > passed_on > 0
        assert not fleet.troubles()
