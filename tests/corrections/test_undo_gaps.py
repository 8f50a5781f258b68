"""Where the history has gaps, an undo takes a row from the earlier state, or leaves it as unknown."""

from contextlib import asynccontextmanager
from datetime import UTC, datetime

import grpc
import pytest

from ringward.corrections import undo as undo_service
from ringward.node.node import opened_storage
from ringward.node.settings import DatabaseEngine, DatabaseSettings
from ringward.storage.postgres.settings import PostgresSettings
from tests.corrections.undo_calls import (
    ALL_DOCS,
    BAN,
    as_call,
    call,
    move_entries_to_table,
    outcomes,
    run_sql,
    truncate,
    undo,
    write_until,
)
from tests.support.insight_calls import history
from tests.support.insight_nodes import SCHEMA, refusal, running

GRANT = "doc:1#viewer@user:ann"
RESET = "INSERT INTO ringward.transactions (tenant) VALUES ('')"

with_and_without_state = pytest.mark.parametrize("is_collected", [False, True])


@pytest.fixture
def postgres(database):
    return DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(database))


@asynccontextmanager
async def client_on(database, *, is_collected=False):
    if is_collected:
        async with opened_storage(database) as store:
            await store.collect_garbage(0)
    async with running(database) as node:
        yield node.client


@pytest.mark.slow
@with_and_without_state
async def test_a_grant_that_sql_has_deleted_does_not_return(postgres, is_collected):
    async with client_on(postgres) as client:
        await client.write_schema(SCHEMA)
        await client.write(GRANT)
        await run_sql(postgres, f"DELETE FROM ringward.tuples; {RESET}")
        await write_until(as_call(client), GRANT, 2**32)
    async with client_on(postgres, is_collected=is_collected) as client:
        assert outcomes(await undo(client)) == {GRANT: "UNKNOWN_TIMES" if is_collected else "REMOVE"}


@pytest.mark.slow
@with_and_without_state
async def test_a_ban_that_sql_has_made_is_not_removed(postgres, is_collected):
    async with client_on(postgres) as client:
        await client.write_schema(SCHEMA)
        await client.write(GRANT)
        await run_sql(postgres, f"UPDATE ringward.tuples SET relation = 'blocked'; {RESET}")
        await write_until(as_call(client), BAN, 2**32)
    async with client_on(postgres, is_collected=is_collected) as client:
        assert outcomes(await undo(client)) == {BAN: "UNKNOWN_TIMES" if is_collected else "RESTORE"}


async def test_a_row_on_which_history_and_state_disagree_is_left(stored_in):
    async with client_on(stored_in) as client:
        await client.write_schema(SCHEMA)
        await client.write(GRANT)
        await client.write("doc:2#viewer@user:ann")
    await move_entries_to_table(stored_in)
    await run_sql(stored_in, "DELETE FROM ringward.tuples WHERE entity_id = '1'")
    async with client_on(stored_in) as client:
        await write_until(as_call(client), GRANT, 2**32)
        assert outcomes(await undo(client)) == {GRANT: "UNKNOWN_TIMES"}


@with_and_without_state
async def test_a_row_that_sql_has_deleted_with_its_entry_does_not_return(postgres, is_collected):
    async with client_on(postgres) as client:
        await client.write_schema(SCHEMA)
        await client.write(GRANT)
        await client.write("doc:2#viewer@user:ann")
    await run_sql(postgres, "DELETE FROM ringward.tuples WHERE entity_id = '1'")
    async with client_on(postgres) as client:
        await write_until(as_call(client), GRANT, 2**32)
    async with client_on(postgres, is_collected=is_collected) as client:
        assert outcomes(await undo(client)) == {GRANT: "REMOVE"}


async def test_a_grant_whose_end_was_truncated_does_not_become_permanent(stored_in):
    async with client_on(stored_in) as client:
        await client.write_schema(SCHEMA)
        await client.write(GRANT)
        await write_until(client, GRANT, 2**32)
        await truncate(stored_in)
        await write_until(as_call(client), GRANT, 2**33)
    async with client_on(stored_in, is_collected=True) as client:
        assert outcomes(await call(client, "Plan")) == {GRANT: "UNKNOWN_TIMES"}


async def test_a_call_from_before_a_truncation_is_not_undone(any_node):
    client = any_node.client
    await client.write_schema(SCHEMA)
    await as_call(client).write(BAN)
    await write_until(client, BAN, 2**32)
    await truncate(any_node.database)
    assert (await refusal(call(client, "Plan")))[0] is grpc.StatusCode.NOT_FOUND


async def test_a_history_that_was_truncated_and_loaded_again_is_complete(postgres):
    async with client_on(postgres) as client:
        await client.write_schema(SCHEMA)
        await as_call(client).write(GRANT)
        await run_sql(
            postgres,
            "CREATE TEMPORARY TABLE saved AS TABLE ringward.history; TRUNCATE ringward.history;"
            " INSERT INTO ringward.history OVERRIDING SYSTEM VALUE TABLE saved",
        )
        assert outcomes(await undo(client)) == {GRANT: "REMOVE"}


@pytest.mark.slow
@pytest.mark.parametrize("statement", [RESET, "DELETE FROM ringward.history WHERE relation = 'blocked'"])
async def test_a_gap_that_opens_after_the_selection_stops_the_undo(postgres, statement, monkeypatch):
    async def open_gap(*_):
        await run_sql(postgres, statement)
        return []

    async with client_on(postgres) as client:
        await client.write_schema(SCHEMA)
        await client.write(GRANT, BAN)
        await as_call(client).call("Changes.Delete", ALL_DOCS)
        plan = await call(client, "Plan")
        monkeypatch.setattr(undo_service, "possible_gaps", open_gap)
        code, _ = await refusal(call(client, "Apply", plan_id=plan.summary.plan_id))
        assert code is grpc.StatusCode.FAILED_PRECONDITION
        assert not await client.can("doc:1#view@user:ann")


@with_and_without_state
async def test_a_ban_whose_first_entry_the_retention_has_removed_is_not_forgotten(stored_in, is_collected):
    new = "group:a#member@user:ann"
    async with client_on(stored_in) as client:
        await client.write_schema(SCHEMA)
        await client.write(GRANT, BAN)
        since = datetime.now(UTC)
        await write_until(as_call(client), BAN, 2**32)
        await write_until(as_call(client), new, 2**32)
        await as_call(client).call("Changes.Delete", ALL_DOCS)
    long_ago = "1" if stored_in.engine is DatabaseEngine.SQLITE else "'2000-01-01'"
    await run_sql(stored_in, f"UPDATE ringward.history SET changed_at = {long_ago} WHERE request_id <> 'bad'")
    async with opened_storage(stored_in) as store:
        assert await store.history.remove(86_400)
    async with client_on(stored_in, is_collected=is_collected) as client:
        if is_collected:
            (warning,) = (await call(client, "Plan", since=since)).summary.warnings
            code, reason = await refusal(undo(client, since=since))
            assert (code, BAN in warning, BAN in reason) == (grpc.StatusCode.FAILED_PRECONDITION, True, True)
            await client.write(BAN)
        applied = await undo(client, since=since)
        assert not await client.can("doc:1#view@user:ann")
    assert outcomes(applied) == {GRANT: "RESTORE", BAN: "CHANGED" if is_collected else "RESTORE", new: "REMOVE"}
    assert not applied.summary.warnings


async def test_the_plan_warns_if_until_is_a_whole_second_in_which_the_calls_go_on(any_node):
    client = any_node.client
    await client.write_schema(SCHEMA)
    await as_call(client).write(GRANT)
    await as_call(client).write(BAN)
    second = "1000000" if any_node.database.engine is DatabaseEngine.SQLITE else "interval '1s'"
    later = f"UPDATE ringward.history SET changed_at = changed_at + {second} WHERE relation = 'blocked'"
    await move_entries_to_table(any_node.database)
    await run_sql(any_node.database, later)
    last = (await history(client))[0].time
    (warning,) = (await call(client, "Plan", until={"seconds": last.seconds})).summary.warnings
    assert last.ToJsonString() in warning
    assert not (await call(client, "Plan", until=last)).summary.warnings


async def test_the_plan_warns_if_a_grant_returns_and_a_ban_that_was_changed_since_does_not(memory_node):
    client = memory_node.client
    await client.write_schema(SCHEMA)
    await client.write(GRANT, BAN)
    await as_call(client).call("Changes.Delete", ALL_DOCS)
    await as_call(client, "later").write(BAN)
    assert not (await call(client, "Plan")).summary.warnings
    await undo(client, request_id="later")
    (warning,) = (await call(client, "Plan")).summary.warnings
    assert BAN in warning
