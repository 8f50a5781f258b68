"""The work of an undo follows its own size, not that of the history."""

import pytest

from ringward.storage.history.undo import UndoDecisions
from ringward.storage.sqlite.writer import SqliteWriter
from tests.corrections.undo_calls import BAN, as_call, call, outcomes, undo, write_until
from tests.support.insight_nodes import SCHEMA


@pytest.fixture
def reads(monkeypatch):
    """How many entries each read has returned."""
    counts = []
    add = UndoDecisions.add

    def counting(self, read, rows):
        counts.append(len(rows))
        return add(self, read, rows)

    monkeypatch.setattr(UndoDecisions, "add", counting)
    return counts


@pytest.mark.slow
async def test_the_other_changes_of_a_row_are_not_read(any_node, reads):
    await any_node.client.write_schema(SCHEMA)
    for run in range(60):
        job = as_call(any_node.client, f"run-{run}")
        await job.write(attributes=[f"doc:2$note|string:{run}"])
        await write_until(job, BAN, 2**32 + run)
    for run, outcome in ((0, "CHANGED"), (30, "CHANGED"), (59, "RESTORE")):
        reads.clear()
        applied = await undo(any_node.client, request_id=f"run-{run}")
        assert outcomes(applied) == {"doc:2$note": outcome, BAN: outcome}
        assert sum(reads) <= 64


@pytest.mark.parametrize("pattern", ["group:all#member@user:{}", "doc:{}#viewer@user:ann"])
async def test_a_new_row_is_searched_on_its_side_with_fewer_entries(any_node, reads, pattern):
    await any_node.client.write_schema(SCHEMA)
    await any_node.client.write(*map(pattern.format, range(500)))
    await as_call(any_node.client).write(pattern.format("new"))
    assert outcomes(await call(any_node.client, "Plan")) == {pattern.format("new"): "REMOVE"}
    assert len(reads) <= 2


async def test_an_earlier_entry_is_found_behind_many_others_on_both_sides(any_node):
    client = any_node.client
    await client.write_schema(SCHEMA)
    await client.write(BAN)
    await client.write(*(row for n in range(150) for row in (f"doc:1#viewer@user:{n}", f"doc:x{n}#viewer@user:ann")))
    await write_until(as_call(client), BAN, 2**32)
    assert outcomes(await undo(client)) == {BAN: "RESTORE"}


async def test_a_plan_does_not_use_the_writer_of_the_embedded_store(memory_node, monkeypatch):
    await memory_node.client.write_schema(SCHEMA)
    await as_call(memory_node.client).write(BAN)
    with monkeypatch.context() as patched:
        patched.delattr(SqliteWriter, "run")
        assert outcomes(await call(memory_node.client, "Plan")) == {BAN: "REMOVE"}
