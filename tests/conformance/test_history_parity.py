"""After the same random calls, PostgreSQL's history gives the answers of SQLite's, where no row holds an entry."""

from __future__ import annotations

import asyncio
from collections import Counter
from contextlib import AsyncExitStack
from dataclasses import asdict, replace
from datetime import UTC, datetime

import pytest

from ringward.corrections.undo_selection import select
from ringward.model.attributes import Attribute
from ringward.model.erasure import Erasure, SubjectMentions
from ringward.model.history import RENAME_CALLER, Author, HistoryFilter, ItemKind
from ringward.model.periods import Period
from ringward.model.renames.lineage import Lineage
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.model.undo import HistoryGaps, Undo
from ringward.schema.compiler import compile_schema
from ringward.storage.base import AtomicChange, Changeset
from ringward.storage.history import undo
from ringward.storage.postgres.write import row_entries
from ringward.storage.postgres.write.history import PostgresTable
from ringward.storage.reads import TupleFilter
from tests.support.renamed_schemas import LIVE, NEW, OLD
from tests.support.seeds import seeded
from tests.support.store_reads import entries

STEPS = 45
SCHEMAS = {0: OLD, 15: LIVE, 25: NEW}
USERS = ["ann", "ben", "zoe"]
NO_GAPS = HistoryGaps(datetime.min.replace(tzinfo=UTC), None, None, set())


class Calls:
    """Makes random calls of one store; the same seed makes the same calls."""

    def __init__(self, store, seed):
        self.answers = []
        self._store = store
        self._chance = seeded(seed)
        self._ban = "blocked"

    async def run(self):
        steps = {self._grant: 8, self._group: 2, self._revoke: 4, self._add_times: 2, self._set_attribute: 1}
        steps |= {self._erase: 1, self._retain: 0.5}
        for number in range(STEPS):
            author = Author(self._chance.choice(USERS), f"r{number // 3}", f"step {number}")
            if text := SCHEMAS.get(number):
                await self._store.schemas.write("t", text, names=compile_schema(text), author=author)
                self._ban = "banned" if text == NEW else "blocked"
            (step,) = self._chance.choices(list(steps), list(steps.values()))
            await step(author)
            await self._ask(number)

    def _row(self):
        pick = self._chance.choice
        return RelationTuple("doc", pick("123"), pick(["viewer", self._ban]), "user", pick(USERS))

    async def _write(self, author, *arguments, **fields):
        await self._store.apply("t", AtomicChange(writes=[Changeset(*arguments, **fields)]), author=author)

    async def _grant(self, author):
        await self._write(author, sorted({self._row() for _ in range(self._chance.randint(1, 4))}))

    async def _group(self, author):
        rows = sorted({self._row() for _ in range(3)})
        await asyncio.gather(*(self._write(author._replace(reason=str(row)), [row]) for row in rows))

    async def _revoke(self, author):
        where = self._chance.choice([self._row(), TupleFilter("doc", [self._chance.choice("123")])])
        await self._store.apply("t", AtomicChange(deletes=[where]), author=author)

    async def _add_times(self, author):
        row = self._row()
        await self._write(author, [row], periods={row: self._chance.choice([Period(2**33, None), Period(None, 2**33)])})

    async def _set_attribute(self, author):
        await self._write(author, (), [Attribute.parse(f"doc:1$owner|string:{self._chance.choice(USERS)}")])

    async def _retain(self, _author):
        self.answers.append(await self._store.history.remove(0))

    async def _erase(self, author):
        viewers = TupleFilter("doc", (), "viewer", "user", ["zoe"])
        deletion = (await self._store.apply("t", AtomicChange(deletes=[viewers]), author=author)).snapshot
        for is_dry_run in (True, False):
            erasure = Erasure("t", SubjectMentions(EntityRef("user", "zoe"), owns_caller=True), is_dry_run=is_dry_run)
            await self._store.erase(erasure, deletion, author=author)
            self.answers.append(asdict(replace(erasure.report, similar=dict(+erasure.report.similar))))

    async def _ask(self, number):
        row = self._row()
        where = self._chance.choice(
            [
                {},
                {"involving": ("user", row.subject_id)},
                {"entity_type": "doc", "entity_id": row.entity_id, "is_deletion": False},
                {"subject_type": "user", "subject_id": row.subject_id, "caller": "ann"},
                {"relation": row.relation},
                row._asdict(),
            ]
        )
        found = await entries(self._store, size=self._chance.choice([2, 5, 100]), **where)
        assert found == sorted(found, key=lambda entry: (entry.time, int(entry.id.partition("-")[2])), reverse=True)
        self.answers.append(Counter(map(_comparable, found)))
        self.answers.append(await self._plan(f"r{self._chance.randint(0, number // 3)}"))

    async def _plan(self, request_id):
        head = await self._store.head("t")
        where = HistoryFilter(request_id=request_id, kinds=frozenset({ItemKind.RELATIONSHIP, ItemKind.ATTRIBUTE}))
        found = await select(self._store.history, "t", where, Lineage(head.renames))
        if not found.ids:
            return None
        # So late that the retention never stops the plan.
        since = datetime.max.replace(tzinfo=UTC)
        wanted = Undo(found.ids, found.first_entries, since, NO_GAPS, None, head.snapshot, admits=lambda _: True)
        rows = await self._store.history.plan_undo("t", replace(wanted, lineage=found.lineage, merged=found.merged))
        return {row.key: row._replace(changed_by=row.changed_by and _comparable(row.changed_by)) for row in rows}


def _comparable(entry):
    """Return an entry without its id, its time and the ids of schema versions."""
    author = entry.author._replace(request_id="") if entry.author.caller == RENAME_CALLER else entry.author
    return entry.kind, entry.is_deletion, "" if entry.kind is ItemKind.SCHEMA else str(entry.item), author, entry.period


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(each, marks=pytest.mark.extended) for each in range(1, 12))])
async def test_pages_undos_and_erasures_are_the_same_in_both_stores(factories, monkeypatch, seed):
    monkeypatch.setattr(row_entries, "_FEW_ROWS", 2)
    monkeypatch.setattr(row_entries, "_MANY_ROWS", 6)
    monkeypatch.setattr(PostgresTable, "window_rows", 4)
    monkeypatch.setattr(undo, "_FIRST_DEPTH", 1)
    answers = []
    async with AsyncExitStack() as stack:
        for kind in ("postgres", "sqlite-memory"):
            store = await stack.enter_context(factories.of(kind)).open()
            stack.push_async_callback(store.close)
            calls = Calls(store, seed)
            await calls.run()
            answers.append(calls.answers)
    for number, (found, expected) in enumerate(zip(*answers, strict=True)):
        assert found == expected, number
