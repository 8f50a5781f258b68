"""While the database has a read lease, nodes of earlier releases answer checks exactly, and cannot write."""

import asyncio
import time

import grpc
import pytest

from ringward.model.errors import FailedPrecondition
from ringward.model.history import Author
from ringward.model.periods import Period
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.storage.base import AtomicChange, Changeset
from ringward.storage.lease import change_lease
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from tests.support.client import TENANT
from tests.support.eventually import wait_until
from tests.support.extended import if_extended, if_slow
from tests.support.patience import PATIENCE_S
from tests.support.postgres import migrate
from tests.support.programs import read_until, started
from tests.support.releases import node_running, program_of
from tests.support.store_examples import tuples
from tests.support.writes import write_to

SCHEMA = "entity user {}\nentity doc { relation viewer @user }"
ANN, BEN = (f"doc:1#viewer@user:{name}" for name in ("ann", "ben"))
REMEDY = "upgrade the node, or run `ringward lease set 0`"
BUILDS_OF_0_1 = ("0.1.0-2", "0.1.0-3")
BEFORE_0_6 = (*BUILDS_OF_0_1, "0.2.0", "0.3.0", "0.4.0", "0.5.0")


@pytest.fixture
async def store(database):
    opened = await PostgresStorage.open(PostgresSettings(database))
    yield opened
    await opened.close()


def run_0_6(*arguments, home):
    """Return the exit code and all output of a command."""
    with started(*arguments, home=home, code=program_of("0.6.0")) as command:
        output = " ".join(part or "" for part in command.communicate(timeout=PATIENCE_S))
    return command.returncode, " ".join(output.split())


def writes_of(old):
    deletion = pb.DataDeleteRequest(tenant_id=TENANT, tuple_filter={"entity": {"type": "doc"}}, attribute_filter={})
    yield old.write(ANN)  # changes nothing
    yield old.write(BEN)
    yield old.call("Data.Delete", deletion)
    yield old.write_schema(SCHEMA)
    yield old.call("Bundle.Write", pb.BundleWriteRequest(tenant_id=TENANT, bundles=[{"name": "b"}]))
    yield old.call("Bundle.Delete", pb.BundleDeleteRequest(tenant_id=TENANT, name="b"))
    yield old.call("Tenancy.Create", pb.TenantCreateRequest(id="t2", name="two"))
    yield old.call("Tenancy.Delete", pb.TenantDeleteRequest(id=TENANT))


@pytest.mark.parametrize("release", [*if_slow("0.6.0"), *if_extended(*BEFORE_0_6)])
async def test_an_old_node_answers_checks_and_writes_again_once_the_lease_is_0(store, database, tmp_path, release):
    await store.schemas.write(TENANT, SCHEMA)
    await change_lease(store.lease, 5)
    async with node_running(program_of(release), tmp_path, "postgres", database) as old:
        assert not await old.can(ANN)
        await write_to(store, TENANT, [Changeset(tuples(ANN))])
        for write in writes_of(old):
            with pytest.raises(grpc.aio.AioRpcError) as refusal:
                await write
            # Not FAILED_PRECONDITION, which a caller could take for "this ban exists already".
            assert refusal.value.code() == grpc.StatusCode.INTERNAL
        assert [await old.can(ANN), await old.can(BEN)] == [True, False]

        await change_lease(store.lease, 0)
        for write in writes_of(old):
            await write


@pytest.mark.extended
async def test_0_6_counts_starts_and_ends_that_it_cannot_apply(store, database, tmp_path):
    await store.schemas.write(TENANT, SCHEMA)
    await change_lease(store.lease, 5)
    async with node_running(program_of("0.6.0"), tmp_path, "postgres", database) as old:
        handover = int(time.time()) + 2
        ann, ben = tuples(ANN, BEN)
        periods = {ann: Period(None, handover), ben: Period(handover, None)}
        await write_to(store, TENANT, [Changeset([ann, ben], periods=periods)])
        await old.can(ANN)
        await wait_until(lambda: time.time() > handover)
        assert [await old.can(ANN), await old.can(BEN)] == [False, True]
        await store.apply_due(TENANT)
        assert [await old.can(ANN), await old.can(BEN)] == [False, True]


@pytest.mark.extended
async def test_commands_of_0_6_fail_and_its_node_logs_the_remedy(store, database, tmp_path):
    await store.schemas.write(TENANT, SCHEMA)
    await store.apply(TENANT, AtomicChange(writes=[Changeset(tuples(ANN))]), author=Author("job", "bad", ""))
    await change_lease(store.lease, 5)
    listeners = ("--grpc-port=0", "--http-enabled=false", "--server-host=127.0.0.1", "--log-level=error")
    at = ("--database-engine=postgres", f"--database-uri={database}")
    with started("serve", *listeners, *at, home=tmp_path, code=program_of("0.6.0")) as node:
        address = read_until(node, "gRPC").split()[1]
        for command in (
            f"data apply --forbid {BEN} --write {BEN}",
            "undo --request-id bad --yes",
            "erase user:ann --yes",
        ):
            code, output = run_0_6(*command.split(), f"--address={address}", home=tmp_path)
            assert code == 2, output
        node.terminate()
        assert REMEDY in " ".join(part or "" for part in node.communicate(timeout=PATIENCE_S))


@pytest.mark.extended
@pytest.mark.parametrize("target", [1, 3])
async def test_a_migration_restores_the_fence_that_0_6_has_dropped(store, database, tmp_path, target):
    for arguments in (["down", f"--target={target}"], ["up"]):
        code, output = run_0_6("migrate", *arguments, f"--database-uri={database}", home=tmp_path)
        assert code == 0, output
    if target > 1:
        with pytest.raises(FailedPrecondition, match="ringward migrate up"):
            await change_lease(store.lease, 5)
    await asyncio.to_thread(migrate, database)
    await change_lease(store.lease, 5)
    await write_to(store, TENANT, [Changeset(tuples(ANN))])
    assert (await store.lease.read()).lease_ms == 5
