"""A node without the CEL library refuses schemas with rules, serves the others, and does not harm its peers."""

import grpc
import pytest

from tests.support.client import Client
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.platforms import WITHOUT_CEL

pytestmark = pytest.mark.extended

PLAIN = "entity user {} entity doc { relation owner @user permission view = owner }"
WITH_RULE = """
entity user {}
entity doc { relation owner @user attribute level integer permission view = owner not secret(level) }
rule secret(level integer) { level > 3 }
"""
USERS = [f"user:{number}" for number in range(20)]  # enough for each node to own some


async def test_a_mixed_ring_answers_correctly_or_names_the_missing_library(database, tmp_path):
    a = ClusterNode("a", tmp_path, f"--database-uri={database}")
    b = ClusterNode("b", tmp_path, f"--database-uri={database}", program=WITHOUT_CEL)
    with fleet_of([a, b]) as fleet:
        await fleet.begins_anew("ab")
        assert any("cel-expr-python" in event["event"] for event in b.events())
        async with (
            grpc.aio.insecure_channel(a.client_address) as to_a,
            grpc.aio.insecure_channel(b.client_address) as to_b,
        ):
            complete, lacking = Client(to_a), Client(to_b)
            owners = [f"doc:{doc}#owner@{user}" for doc in (1, 2) for user in USERS]
            with pytest.raises(grpc.aio.AioRpcError, match="cel-expr-python"):
                await lacking.write_schema(WITH_RULE)
            await complete.write_schema(WITH_RULE)
            await complete.write(*owners, attributes=["doc:2$level|integer:5"])
            await lacking.write_schema(PLAIN, tenant="plain")
            await lacking.write(*owners, tenant="plain")
            refusals = set()
            for user in USERS:
                assert await lacking.can(f"doc:2#view@{user}", tenant="plain")
                for question, is_allowed in ((f"doc:1#view@{user}", True), (f"doc:2#view@{user}", False)):
                    assert await complete.can(question) is is_allowed
                    try:
                        assert await lacking.can(question) is is_allowed  # its peer has answered
                    except grpc.aio.AioRpcError as error:
                        refusals.add((error.code(), "cel-expr-python" in error.details()))
            assert refusals == {(grpc.StatusCode.INTERNAL, True)}
