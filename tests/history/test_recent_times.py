"""A time of a moment ago has one state, although writes that are dated before it may still be committing."""

import asyncio
from contextlib import asynccontextmanager, contextmanager
from datetime import UTC, datetime, timedelta
from threading import Event
from unittest.mock import patch

import asyncpg
import pytest

from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.relationships_pb2 import ReadRelationshipsRequest
from ringward.storage.sqlite.commits import SqliteCommitter
from tests.support.client import check_request
from tests.support.eventually import eventually, wait_until
from tests.support.insight_calls import ask_past
from tests.support.insight_nodes import SCHEMA
from tests.support.patience import PATIENCE_S

ROWS = [f"doc:{number}#viewer@user:ann" for number in range(3)]
HEAD_START_S = 0.1  # for a question that does not wait; one that waits passes with any value

_HOLD_COMMITS = """
SELECT pg_advisory_lock(7);
CREATE FUNCTION public.hold() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN PERFORM set_config('lock_timeout', '0', true), pg_advisory_xact_lock_shared(7); RETURN NULL; END $$;
CREATE CONSTRAINT TRIGGER hold AFTER INSERT ON ringward.transactions INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION public.hold();
CREATE CONSTRAINT TRIGGER hold AFTER INSERT ON ringward.schemas INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION public.hold();
"""
_IS_HELD = """
SELECT count(*) > 0 FROM pg_locks JOIN pg_database ON database = oid
WHERE datname = current_database() AND locktype = 'advisory' AND objid = 7 AND NOT granted
"""


@pytest.fixture
async def node(any_node):
    for tenant in ("t1", "other"):
        await any_node.client.write_schema(SCHEMA, tenant)
    await any_node.client.write(*ROWS[:2])
    return any_node


@asynccontextmanager
async def committing(node, write):
    """Hold a write between its dating and its commit, and yield a time in between."""
    hold = _held_in_postgres if node.database.postgres else _held_in_sqlite
    async with asyncio.TaskGroup() as group, hold(node) as until_held:
        group.create_task(write)
        await until_held()
        yield datetime.now(UTC)


@asynccontextmanager
async def _held_in_sqlite(_node):
    is_held = Event()
    may_commit = Event()
    real = SqliteCommitter._authored

    @contextmanager
    def authored(*arguments):
        with real(*arguments):
            yield
        is_held.set()
        may_commit.wait(PATIENCE_S)

    with patch.object(SqliteCommitter, "_authored", authored):
        try:
            yield lambda: wait_until(is_held.is_set)
        finally:
            may_commit.set()


@asynccontextmanager
async def _held_in_postgres(node):
    connection = await asyncpg.connect(node.database.postgres.writer_uri)
    try:
        await connection.execute(_HOLD_COMMITS)
        yield lambda: eventually(lambda: connection.fetchval(_IS_HELD))
    finally:
        await connection.close()


async def asked_during(node, write, **question):
    """Return a time at which a write was committing, and the answer to a question that was asked right then."""
    async with committing(node, write) as time:
        asking = asyncio.create_task(ask_past(node.client, time, **question))
        await asyncio.wait([asking], timeout=HEAD_START_S)
    return time, await asking


def first_pages():
    lookup = pb.PermissionLookupEntityRequest(
        metadata={"depth": 20}, entity_type="doc", permission="view", subject={"type": "user", "id": "ann"}, page_size=1
    )
    return {"lookup_entity": lookup, "read_relationships": ReadRelationshipsRequest(filter={}, page_size=1)}


async def count_pages(node, time, field, first):
    request = first_pages()[field]
    request.continuous_token = getattr(first, field).continuous_token
    count = 1
    while request.continuous_token:
        request.continuous_token = getattr(
            await ask_past(node.client, time, **{field: request}), field
        ).continuous_token
        count += 1
    return count


@pytest.mark.parametrize("field", first_pages())
@pytest.mark.parametrize(("tenant", "rows"), [("t1", 3), ("other", 2)])
async def test_a_list_that_begins_during_a_commit_can_be_continued(node, field, tenant, rows):
    time, first = await asked_during(node, node.client.write(ROWS[2], tenant=tenant), **{field: first_pages()[field]})
    assert await count_pages(node, time, field, first) == rows


async def test_a_time_during_the_commit_of_a_schema_has_that_version(node):
    write = node.client.write_schema(SCHEMA + "entity team {}")
    question = check_request("doc:1#view@user:ann")
    time, first = await asked_during(node, write, check=question)
    assert first.moment == (await ask_past(node.client, time, check=question)).moment


async def test_a_time_before_a_running_write_does_not_wait_for_it(node):
    before = datetime.now(UTC)
    async with committing(node, node.client.write(ROWS[2])):
        assert (await ask_past(node.client, before, count_relationships={})).count_relationships.count == 2


@pytest.mark.parametrize("stored_in", [pytest.param("postgres", marks=pytest.mark.slow)], indirect=True)
async def test_on_postgres_a_question_does_not_wait_for_another_tenant(node):
    async with committing(node, node.client.write(ROWS[2], tenant="other")) as time:
        assert (await ask_past(node.client, time, count_relationships={})).count_relationships.count == 2


async def test_a_time_of_a_clock_that_is_ahead_is_answered_once_it_has_come(node):
    time = datetime.now(UTC) + timedelta(seconds=0.2)
    first = await ask_past(node.client, time, lookup_entity=first_pages()["lookup_entity"])
    await node.client.write(ROWS[2])
    assert await count_pages(node, time, "lookup_entity", first) == 2
    assert first.moment.time.ToDatetime(UTC) == time
