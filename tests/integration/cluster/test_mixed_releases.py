"""A ring of current nodes and nodes of the previous release answers correctly in both directions."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import grpc
import pytest
import pytest_asyncio

from ringward.proto.base.v1 import service_pb2 as pb
from tests.integration.cluster.fleet import ClusterNode, Fleet, fleet_of
from tests.integration.cluster.load import SCHEMA, client_of, load_on
from tests.integration.cluster.test_faults import addresses
from tests.support.client import context
from tests.support.postgres import Databases
from tests.support.releases import PREVIOUS_RELEASE, program_of

USERS = [f"user:m{number}" for number in range(60)]  # enough for each node to own some
PAGES = "entity page { relation viewer @user  relation editor @user  permission view = %s }"


@pytest_asyncio.fixture
async def mixed(databases: Databases, tmp_path: Path) -> AsyncIterator[Fleet]:
    """Nodes a and b are current, o and p are old; a and o are running."""
    database = databases.new()
    uri = f"--database-uri={databases.server.uri(database)}"
    old = program_of(PREVIOUS_RELEASE, tmp_path / "release")
    nodes = [ClusterNode(name, tmp_path, uri) for name in "ab"]
    nodes += [ClusterNode(name, tmp_path, uri, program=old) for name in "op"]
    with fleet_of(nodes) as fleet:
        await fleet.begins_anew("ao")
        yield fleet
        assert not fleet.troubles()
    databases.remove(database)


async def ensure_viewers(fleet: Fleet, names: str, page: str, viewers: list[str], **options: object) -> None:
    for name in names:
        async with client_of(fleet[name].client_address) as client:
            assert [user for user in USERS if await client.can(f"{page}#view@{user}", **options)] == viewers, name


async def test_schema_changes_tokens_and_contexts_cross_releases(mixed: Fleet) -> None:
    for writer in "ao":
        page = f"page:{writer}"
        async with client_of(mixed[writer].client_address) as client:
            version = await client.write_schema(SCHEMA + PAGES % "viewer")
            token = await client.write(*(f"{page}#viewer@{user}" for user in USERS[:20]))
            await ensure_viewers(mixed, "ao", page, USERS[:20])
            await client.write(*(f"{page}#viewer@{user}" for user in USERS[20:40]))
            await client.write_schema(SCHEMA + PAGES % "editor")
        await ensure_viewers(mixed, "ao", page, [])
        await ensure_viewers(mixed, "ao", page, USERS[:20], schema_version=version, snap_token=token)
        editors = context(*(f"{page}#editor@{user}" for user in USERS[40:]))
        await ensure_viewers(mixed, "ao", page, USERS[40:], context=editors)
        for _ in range(2):  # the questions are hot by now, so the old node asks for evidence and gets none
            await ensure_viewers(mixed, "ao", page, USERS[:40], schema_version=version)
    for name in "ao":
        (peer,) = (await mixed[name].report()).peers
        assert peer.answered > 10 * (1 + peer.failed)


@pytest.mark.extended
async def test_old_nodes_evaluate_wider_ids_but_refuse_them_in_requests(mixed: Fleet) -> None:
    users = [f"user:josé'{{{number}}}" for number in range(60)]
    async with client_of(mixed["a"].client_address) as new, client_of(mixed["o"].client_address) as old:
        await new.write_schema(SCHEMA + PAGES % "viewer not editor")
        await new.write(*(f"page:é#viewer@{user}" for user in users), *(f"page:é#editor@{user}" for user in users[30:]))
        assert [user for user in users if await new.can(f"page:é#view@{user}")] == users[:30]
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await old.can(f"page:1#view@{users[0]}")
        assert caught.value.code() is grpc.StatusCode.INVALID_ARGUMENT
        read = await old.call(
            "Data.ReadRelationships", pb.RelationshipReadRequest(tenant_id="t1", metadata={}, filter={})
        )
        assert read.tuples[0].entity.id == "é"
    (peer,) = (await mixed["a"].report()).peers
    assert peer.answered > peer.failed


@pytest.mark.extended
async def test_old_nodes_fail_on_a_schema_with_wildcards(mixed: Fleet) -> None:
    async def outcome(client, user):
        try:
            return await client.can(f"page:1#view@{user}")
        except grpc.aio.AioRpcError as error:
            return error.code()

    pages = SCHEMA + PAGES % "viewer not editor"
    async with client_of(mixed["a"].client_address) as new, client_of(mixed["o"].client_address) as old:
        await new.write_schema(pages)
        await new.write("page:1#editor@user:*", *(f"page:1#viewer@{user}" for user in USERS))
        await ensure_viewers(mixed, "ao", "page:1", USERS)
        await new.write_schema(pages.replace("editor @user", "editor @user:*"))
        outcomes = {await outcome(client, user) for client in (new, old) for user in USERS}
        assert outcomes == {False, grpc.StatusCode.INVALID_ARGUMENT}  # as the new or the old node evaluates


@pytest.mark.extended  # starts both releases several times
async def test_nodes_of_both_releases_join_and_warm_up_under_writes(mixed: Fleet) -> None:
    async with load_on(addresses(mixed, "ao")) as load, client_of(mixed["a"].client_address) as client:
        await client.write(*(f"doc:{n}#viewer@{user}" for n in "pb" for user in USERS))
        for running, joining in (("ao", "p"), ("aop", "b")):
            for _ in range(5):  # until the questions are hot, and so cached on all nodes
                await ensure_viewers(mixed, running, f"doc:{joining}", USERS)
            mixed[joining].start()
            for name in running + joining:
                await mixed[name].serves(members=len(running) + 1)
            taken = {event["peer"]: event["answers"] for event in mixed[joining].events("answers were taken over")}
            assert joining == "b" or taken[mixed["a"].address] > 0  # among four, the tenant may have no slot on b
            assert taken[mixed["o"].address] + taken.get(mixed["p"].address, 0) > 0
            await ensure_viewers(mixed, joining + running, f"doc:{joining}", USERS)
        async with load_on(addresses(mixed, "pb"), beside=load):
            await load.goes_on(*"abop", more=150)
    load.ensure_exact()
