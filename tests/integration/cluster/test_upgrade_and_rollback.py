"""Three nodes go from the last release to the current code and back, one at a time and under load, and lose nothing.

The steps are those of docs/guides/upgrades.md. The read lease is on throughout, and so is a rename of the
relation that the load grants. Temporary grants start and end. The old release first gives another tenant a long past.
"""

import asyncio
import json
import re
from collections import defaultdict
from contextlib import asynccontextmanager
from functools import partial

import asyncpg
import grpc
import pytest

from ringward.convert import tuple_from_proto
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.storage.postgres.admin.readiness import APPLIED_STEPS, step_files
from tests.integration.cluster import aged_tenant, temporary_grants
from tests.integration.cluster.temporary_grants import temporary_grants_on
from tests.support.client import TENANT
from tests.support.cluster_load import BALANCED, SCHEMA, Load, client_of, load_on
from tests.support.eventually import eventually, wait_until
from tests.support.fleet import ClusterNode, addresses, fleet_of
from tests.support.patience import PATIENCE_S
from tests.support.programs import RINGWARD, finished, started
from tests.support.releases import NEWEST, program_of

BEFORE = "opq"
UPGRADED = "abc"
ROLLED_BACK = "xyz"
RENAMED = SCHEMA.replace("viewer @user @group#member", "reader @user @group#member renamed from viewer").replace(
    "= viewer", "= reader"
)
CALLERS = ("first", "second", "third")  # each has one writer and three askers
USERS = [f"group:users#member@user:u{number}" for number in range(6)]  # those of the load
LEASE = "200ms"  # long enough for nodes on a busy machine to renew it in time
LAST_MIGRATION = 15  # of the last release
FAR_PERIODS = {  # written by an old node and by a new one
    "o": "doc:far#viewer@user:old from 2099-01-01T09:00:00Z until 2099-02-01T17:00:00Z",
    "b": "doc:far#viewer@user:new from 2099-03-01T09:00:00Z until 2099-04-01T17:00:00Z",
}
LARGE_IMPORT = 10_000  # enough rows for the import to group them, and to write its batches side by side


class Rollout:
    """Replaces nodes, and changes data with the commands of each node's release.

    Attributes:
        running: The names of the running nodes.
        changes: For each row that a command has changed, its writes (+) and deletions (-) in order.
    """

    def __init__(self, fleet, home):
        self.running = set(BEFORE)
        self.changes = defaultdict(str)
        self._fleet = fleet
        self._home = home

    async def replace(self, leaving, joining, load):
        assert await asyncio.to_thread(self._fleet[leaving].end) == 0
        self.running.remove(leaving)
        await load.goes_on(*CALLERS)
        # The first start of a release waits for its fork server, which would stall the load in this loop.
        await asyncio.to_thread(self._fleet[joining].start)
        await self._fleet[joining].serves(members=3)
        self.running.add(joining)
        await load.goes_on(*CALLERS, more=100)

        async def is_forwarding():
            return any(peer.answered for peer in (await self._fleet[joining].report()).peers)

        await eventually(is_forwarding)

    async def run(self, name, *words, code=""):
        """Return the standard output and error of a command that calls a node; by default, of that node's release."""
        code = code or (RINGWARD if name in UPGRADED else program_of(NEWEST))
        with started(*words, "--address", self._fleet[name].client_address, home=self._home, code=code) as process:
            output, errors = await asyncio.to_thread(process.communicate, timeout=PATIENCE_S)
        assert process.returncode == 0, errors
        return output, errors

    async def ensure_lease_used(self, load):
        """Return once every node has answered checks under the lease without waiting for the database."""

        async def all_use_it():
            reports = [await self._fleet[each].report() for each in self.running]
            return all(any(span.lease_calls > span.lease_waits for span in each.load.intervals) for each in reports)

        await eventually(all_use_it)
        await load.goes_on(*CALLERS, more=200)

    async def ensure_status(self):
        """The current command shows all nodes and their counters through any of them."""
        for name in self.running:
            words = ("cluster", "status", "--json")
            nodes = json.loads((await self.run(name, *words, code=RINGWARD))[0])
            assert {node["address"] for node in nodes} == {self._fleet[each].address for each in self.running}
            assert {node["health"] for node in nodes} == {"serving"}
            assert nodes[0]["verdict"]["state"] != "failing"
            assert all(len(node["members"]) == 3 and node["cache"]["asked"] for node in nodes)

    async def ensure_forwarding(self):
        """Wait until an old node has answered for an upgraded one, and the other way round."""
        upgraded = {self._fleet[name].address for name in self.running if name in UPGRADED}

        async def goes_both_ways():
            reports = [await self._fleet[name].report() for name in self.running]
            answered = [(one.address, peer.address) for one in reports for peer in one.peers if peer.answered]
            return {(True, False), (False, True)} <= {(one in upgraded, other in upgraded) for one, other in answered}

        await eventually(goes_both_ways)

    async def import_rows(self, name, rows):
        """Return the import's standard error, which has the command that undoes it."""
        (self._home / "rows.txt").write_text("\n".join(rows))
        _, errors = await self.run(name, "import", "rows.txt")
        await self.expect("+", rows)
        return errors

    async def write_far_period(self, name):
        await self.run(name, "data", "write", FAR_PERIODS[name], "--tenant", temporary_grants.TENANT)

    async def undo(self, name, request_id):
        await self.run(name, "undo", "--request-id", request_id, "--yes")

    async def history(self, name, *options):
        """Return the entries of relationships, oldest first."""
        output, _ = await self.run(name, "history", "--kind=relationship", "--limit=0", "--output=jsonl", *options)
        return [json.loads(line) for line in reversed(output.splitlines())]

    async def expect(self, sign, rows):
        """Record an acknowledged change, and see that every running node answers accordingly."""
        for row in rows:
            self.changes[row] += sign
        for name in self.running:
            async with client_of(self._fleet[name].client_address) as client:
                for row in rows[:: len(rows) // 20]:
                    assert await client.can(row.replace("#viewer@", "#view@")) == (sign == "+"), (name, row)


def list_three_hosts(fleet):
    """Give each node the peer address of the one that it replaces."""
    listed = [f"127.0.0.1:{fleet[name].peer_port}" for name in BEFORE]
    for generation in (BEFORE, UPGRADED, ROLLED_BACK):
        for name, first, address in zip(generation, BEFORE, listed, strict=True):
            fleet[name].peer_port = fleet[first].peer_port
            fleet[name].point_to(f"static://{','.join(listed)}", address)


def viewers(prefix, count):
    return [f"doc:{prefix}{number // 100}#viewer@user:v{number % 100}" for number in range(count)]


def changes_of(load):
    """Return the acknowledged writes and deletions of the load's rows."""
    changes = dict.fromkeys(USERS, "+")
    for group in load.groups:
        changes |= {f"doc:{group.name}-{number}#viewer@group:{group.name}#member": "+" for number in range(6)}
        if group.changes:
            changes[f"group:{group.name}#member@group:users#member"] = ("+-" * group.changes)[: group.changes]
    return changes


@asynccontextmanager
async def watching(target, beginning):
    """Yield the changes of each row as Watch sends them. If its node stops, the watch resumes on another."""
    changes = defaultdict(str)

    async def follow(watch, token):
        while True:
            try:
                async for message in watch(pb.WatchRequest(tenant_id=TENANT, snap_token=token), wait_for_ready=True):
                    token = message.changes.snap_token
                    for change in message.changes.data_changes:
                        is_write = change.operation == base.DataChange.OPERATION_CREATE
                        changes[str(tuple_from_proto(change.tuple))] += "+" if is_write else "-"
            except grpc.aio.AioRpcError as error:
                if error.code() is not grpc.StatusCode.UNAVAILABLE:
                    raise

    async with grpc.aio.insecure_channel(target, BALANCED) as channel, asyncio.TaskGroup() as group:
        watch = channel.unary_stream(
            "/base.v1.Watch/Watch", pb.WatchRequest.SerializeToString, pb.WatchResponse.FromString
        )
        follower = group.create_task(follow(watch, beginning))
        yield changes
        follower.cancel()


async def migration_of(uri):
    connection = await asyncpg.connect(uri)
    try:
        return max(int(row[0]) for row in await connection.fetch(APPLIED_STEPS))
    finally:
        await connection.close()


async def recorded_changes(rollout, *options):
    recorded = defaultdict(str)
    for entry in await rollout.history("y", *options):
        recorded[entry["item"]] += "+" if entry["operation"] == "HISTORY_OPERATION_WRITE" else "-"
    return recorded


async def ensure_schedule_kept(rollout, grants):
    """After the rollback, each start and end was applied once, and those to come are still stored."""
    tenant = ("--tenant", temporary_grants.TENANT)
    expected = grants.changes()

    async def all_are_applied():
        recorded = await recorded_changes(rollout, *tenant)
        return {row: recorded[row] for row in expected} == expected

    await eventually(all_are_applied)
    for name in ROLLED_BACK:
        stored, _ = await rollout.run(name, "data", "read", *tenant)
        assert sorted(stored.splitlines()) == sorted([*FAR_PERIODS.values(), *(pair.starting for pair in grants.pairs)])


async def ensure_stored(rollout, expected):
    """After the rollback, the history has exactly the expected changes, and each node reads their result."""
    assert await recorded_changes(rollout) == expected
    for name in ROLLED_BACK:
        stored, _ = await rollout.run(name, "data", "read")
        assert sorted(stored.split()) == sorted(row for row, signs in expected.items() if signs.endswith("+"))


async def upgrade(rollout, uri, load, grants):
    await rollout.ensure_lease_used(load)
    await rollout.write_far_period("o")
    old_rows = viewers("old", 100)
    await rollout.import_rows("o", old_rows)
    before_mistake, _ = await rollout.run("o", "data", "token")
    await rollout.run("o", "data", "delete", "doc:old0", "--yes")
    await rollout.expect("-", old_rows)

    # Beside two old nodes, the first new one migrates, and looks into and undoes what they did.
    await rollout.replace("o", "a", load)
    assert await migration_of(uri) == max(step_files())
    await rollout.ensure_forwarding()
    await rollout.ensure_status()
    past, _ = await rollout.run("a", "data", "read", "doc:old0", "--as-of", before_mistake.strip())
    assert set(past.split()) == with_twins(dict.fromkeys(old_rows)).keys()
    mistake = await rollout.history("a", "doc:old0", "--deleted")
    await rollout.undo("a", mistake[0]["author"]["request_id"])
    await rollout.expect("+", old_rows)
    await rollout.import_rows("a", viewers("large", LARGE_IMPORT))
    await rollout.replace("p", "b", load)
    await grants.one_passes()
    await rollout.replace("q", "c", load)

    await rollout.ensure_lease_used(load)
    await rollout.write_far_period("b")
    await grants.one_passes()
    wrong_rows = viewers("wrong", 500)
    hint = await rollout.import_rows("b", wrong_rows)
    await rollout.undo("c", re.search(r"undo --request-id (\S+)", hint)[1])
    await rollout.expect("-", wrong_rows)


async def roll_back(rollout, uri, load, home):
    result = await asyncio.to_thread(finished, "migrate", "down", f"--database-uri={uri}", home=home)
    assert result.returncode == 0, result.stderr
    assert await migration_of(uri) == LAST_MIGRATION
    await load.goes_on(*CALLERS)
    for leaving, joining in zip(UPGRADED, ROLLED_BACK, strict=True):
        await rollout.replace(leaving, joining, load)
    await rollout.ensure_lease_used(load)


def with_twins(changes):
    return changes | {row.replace("#viewer@", "#reader@"): signs for row, signs in changes.items()}


@pytest.mark.extended  # starts nine nodes
async def test_an_upgrade_and_a_rollback_under_load_lose_nothing(databases, tmp_path):
    database = "upgrade_and_rollback"
    databases.server.execute(f"CREATE DATABASE {database}")  # those of new() have all migrations already
    uri = databases.server.uri(database)
    options = (f"--database-uri={uri}", "--server-drain-delay=2s", "--service-watch-enabled")
    nodes = [ClusterNode(name, tmp_path, *options, program=program_of(NEWEST)) for name in BEFORE + ROLLED_BACK]
    nodes += [ClusterNode(name, tmp_path, *options) for name in UPGRADED]
    with fleet_of(nodes, is_wired=False) as fleet:
        list_three_hosts(fleet)
        await fleet.begins_anew(BEFORE)
        assert await migration_of(uri) == LAST_MIGRATION
        rollout = Rollout(fleet, tmp_path)
        target = "ipv4:" + ",".join(addresses(fleet, BEFORE + UPGRADED + ROLLED_BACK).values())
        async with client_of(fleet["o"].client_address) as client:
            await client.write_schema(SCHEMA)
            await client.write_schema(RENAMED)
            beginning = await client.write()
            await client.write(*USERS)
        aged = aged_tenant.AgedTenant()
        await aged.fill(fleet["o"].client_address)
        await rollout.run("o", "lease", "set", LEASE)
        load = Load()
        calling = partial(load_on, dict.fromkeys(CALLERS, target), *BALANCED, beside=load)

        async with watching(target, beginning) as watched:
            async with calling(), temporary_grants_on(target) as grants:
                await upgrade(rollout, uri, load, grants)
                await aged.ensure_whole(fleet["c"].client_address)
            async with calling():
                await roll_back(rollout, uri, load, tmp_path)
                await rollout.import_rows("x", viewers("wrong", 100))
                await load.goes_on(*CALLERS, more=200)

            load.ensure_exact()
            expected = with_twins(rollout.changes | changes_of(load))
            await wait_until(lambda: sum(map(len, watched.values())) >= sum(map(len, expected.values())))
        assert watched == expected
        await ensure_stored(rollout, expected)
        await ensure_schedule_kept(rollout, grants)
        await aged.ensure_whole(fleet["z"].client_address)
        assert await recorded_changes(rollout, "--tenant", aged_tenant.TENANT) == aged.changes
        assert not fleet.troubles()
    databases.remove(database)
