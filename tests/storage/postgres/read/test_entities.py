"""Reads of entities by several callers at once."""

from __future__ import annotations

import asyncio

import pytest

from ringward.model.tuples import RelationTuple, SubjectRef
from ringward.storage.base import Changeset
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import EntityRead, Facts, Wanted
from tests.support.writes import write_to

_VIEWER = Wanted(memberships=("viewer",), subjects=("viewer",))


@pytest.mark.slow
async def test_a_wide_read_does_not_affect_its_batch(store: PostgresStorage) -> None:
    rows = [RelationTuple("doc", "wide", "viewer", "user", f"{n:05}") for n in range(5000)]
    rows += [RelationTuple("doc", f"d{n}", "viewer", "user", str(n)) for n in range(20)]
    snapshot = await write_to(store, "t1", [Changeset(rows)])

    async def read(entity_id: str, user: str) -> Facts:
        (facts,) = await store.read("t1", snapshot, [EntityRead("doc", entity_id, SubjectRef("user", user), _VIEWER)])
        return facts

    async with asyncio.TaskGroup() as group:
        narrow = [group.create_task(read(f"d{n}", str(n))) for n in range(20)]
        wide = group.create_task(read("wide", "00007"))
    for number, task in enumerate(narrow):
        assert task.result() == Facts({"viewer"}, {}, {"viewer": [SubjectRef("user", str(number))]}, {})
    assert wide.result().memberships == {"viewer"}
    assert wide.result().subjects["viewer"] == [row.subject for row in rows[:5000]]


async def test_unstorable_text_finds_nothing_and_fails_no_other_read(store: PostgresStorage) -> None:
    snapshot = await write_to(store, "t1", [Changeset([RelationTuple("doc", "1", "viewer", "user", "1")])])
    reads = [
        EntityRead("doc", "1\0", SubjectRef("user", "1"), _VIEWER),
        EntityRead("doc", "1", SubjectRef("user", "\ud800"), _VIEWER),
        EntityRead("doc", "1", SubjectRef("user", "1"), _VIEWER),
    ]
    facts = await store.read("t1", snapshot, reads)
    assert [one.memberships for one in facts] == [set(), set(), {"viewer"}]
