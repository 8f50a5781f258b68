"""A ring of current and older nodes answers correctly, though they do not forward to each other."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import grpc
import pytest
import pytest_asyncio

from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.client import context
from tests.support.cluster_load import BALANCED, SCHEMA, client_of, load_on
from tests.support.fleet import ClusterNode, Fleet, addresses, fleet_of
from tests.support.postgres import Databases
from tests.support.releases import program_of, since

USERS = [f"user:m{number}" for number in range(60)]  # enough for each node to own some
PAGES = "// é }\r\nentity page { relation viewer @user /* { */ relation editor @user; action view = (%s) }"


@pytest_asyncio.fixture
async def mixed(databases: Databases, tmp_path: Path) -> AsyncIterator[Fleet]:
    """Nodes a and b are current, o and p are old; a and o are running."""
    database = databases.new()
    uri = f"--database-uri={databases.server.uri(database)}"
    old = program_of("0.1.0-2")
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
            past = client.at_snapshot()
            assert [user for user in USERS if await past.can(f"{page}#view@{user}", **options)] == viewers, name


@pytest.mark.extended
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
        for _ in range(2):  # the questions are hot by now
            await ensure_viewers(mixed, "ao", page, USERS[:40], schema_version=version)
    for name in "ao":
        (peer,) = (await mixed[name].report()).peers
        assert (peer.answered, "is not the peer port of a node" in peer.trouble) == (0, True)


@pytest.mark.extended
async def test_old_nodes_read_wider_ids_but_refuse_them_in_requests(mixed: Fleet) -> None:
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
        await new.allowing("ineffective-rows").write(
            "page:1#editor@user:*", *(f"page:1#viewer@{user}" for user in USERS)
        )
        await ensure_viewers(mixed, "ao", "page:1", USERS)
        await new.write_schema(pages.replace("editor @user", "editor @user:*"))
        outcomes = [{await outcome(client, user) for user in USERS} for client in (new, old)]
        assert outcomes == [{False}, {grpc.StatusCode.INVALID_ARGUMENT}]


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
            for failure in ("no answers were taken over", "no tenants were taken over"):
                assert not mixed[joining].events(failure)
            await ensure_viewers(mixed, joining + running, f"doc:{joining}", USERS)
        async with load_on(addresses(mixed, "pb"), beside=load):
            await load.goes_on(*"abop", more=150)
    load.ensure_exact()


@pytest.mark.extended
@since("0.1.0-3")
async def test_a_rolling_upgrade_fails_no_call(databases: Databases, tmp_path: Path, release: str) -> None:
    database = databases.new()
    options = (f"--database-uri={databases.server.uri(database)}", "--server-drain-delay=2s")
    old = program_of(release)
    nodes = [ClusterNode(name, tmp_path, *options, program=old) for name in "opq"]
    with fleet_of([*nodes, *(ClusterNode(name, tmp_path, *options) for name in "abc")]) as fleet:
        await fleet.begins_anew("opq")
        async with load_on({"all": "ipv4:" + ",".join(addresses(fleet, "opqabc").values())}, *BALANCED) as load:
            for leaving, joining in zip("opq", "abc", strict=True):
                await load.goes_on("all")
                fleet[joining].start()
                await fleet[joining].serves()
                await load.goes_on("all", more=200)
                assert await asyncio.to_thread(fleet[leaving].end) == 0
            await load.goes_on("all", more=200)
        load.ensure_exact()
        for name in "abc":  # until the old nodes are probed and removed, they may own all keys of the tenant
            await fleet[name].serves(members=3)
        await ensure_viewers(fleet, "abc", "doc:unshared", [])
        assert sum([peer.answered for name in "abc" for peer in (await fleet[name].report()).peers]) > 0
        assert not fleet.troubles()
    databases.remove(database)
