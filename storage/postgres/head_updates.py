"""Reads the newest state, and what was changed by the transactions after an earlier snapshot.

Usually there are none, as the statement that reads the head shows (``heads.py``). Otherwise a second statement reads
what they changed. It serves all callers whose heads were read together, since they all get here in the same iteration
of the event loop.

*Which transactions.* Let V be the view of the statement that read the head H, and W the later view of the second one.
Each transaction of the store leaves a row with its id, so a view sees the row exactly if it sees the id. H is V, cut
off behind the newest id on record in V. So of the transactions on record H sees exactly those that V sees. It may see
more ids, which changed nothing here: they were rolled back, or are not of this store. The second statement takes the
ids on record that H sees and the earlier snapshot does not. W has all that V has, so none is missing. A transaction
that came on record between V and W was in progress in V or had not begun, and H, for which ids beyond the newest have
not begun, does not see it; so none is returned too early. The next update begins at H: each transaction is returned
once, with the first head that sees it.

*What they changed* is in the rows that they created or expired, as long as the horizon has not passed the earlier
snapshot and the tenant has not been deleted since. The statement that reads the rows also reads both. If it finds the
old horizon, it began before the new one was committed, so before anything was removed. A deletion is on record in the
same transaction that removes the rows. The history is read again, too, since the rows of another server prove nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import NamedTuple

import asyncpg

from ringward.model.attributes import EntityAttribute
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import HeadUpdate, TransactionChanges
from ringward.storage.postgres.heads import HISTORY, MOST_TRANSACTIONS, UNSEEN, HeadReader
from ringward.storage.postgres.pools import Pool
from ringward.storage.postgres.snapshots import LIVE, is_possible, raised, snapshot_of, text_of
from ringward.storage.statement_batcher import StatementBatcher

MOST_ROWS = 20_000
"""An update has at most so many changed rows."""

_MOST_ROWS_TOGETHER = 3 * MOST_ROWS  # of one statement; beyond that, no caller gets any
_MOST_QUESTIONS = 1000
_ROWS_PER_PART = 500  # what the event loop takes in in about a millisecond

# Each SELECT has a LIMIT, so that it is one descent into an index: without statistics the planner would otherwise join
# it in another way and read the whole table.
_SELECT = f"""(
    SELECT {{columns}} FROM ringward.{{table}} WHERE tenant = asked.tenant AND {{condition}} LIMIT {MOST_ROWS + 1}
)"""  # noqa: S608 - names are constants
_TUPLE = "number, entity_type, entity_id, relation, subject_type, subject_id, subject_relation"
_ATTRIBUTE = "number, entity_type, entity_id, name, NULL, NULL, NULL"
# Two conditions with one meaning make the planner expect few rows. With "=" alone it would read a whole table that was
# loaded by few transactions, with BETWEEN alone all rows of the tenant if the table was empty when it was analysed.
_CREATED = "created = number AND created BETWEEN number AND number"
_EXPIRED = f"expired = number AND expired BETWEEN number AND number AND expired < '{LIVE}'"
_SELECTS = " UNION ALL ".join(
    _SELECT.format(columns=columns, table=table, condition=condition)
    for columns, table in ((_TUPLE, "tuples"), (_ATTRIBUTE, "attributes"))
    for condition in (_CREATED, _EXPIRED)
)
_SEEN_BY_HEAD = "AND id < pg_snapshot_xmax(asked.head) AND pg_visible_in_snapshot(id, asked.head)"
_CHANGED = f"""
WITH asked AS MATERIALIZED (
    SELECT place, tenant, since, {UNSEEN.format(condition=_SEEN_BY_HEAD)} AS numbers
    FROM (
        SELECT tenant, since::pg_snapshot AS since, head::pg_snapshot AS head, place
        FROM unnest($1::text[], $2::text[], $3::text[]) WITH ORDINALITY AS given (tenant, since, head, place)
    ) AS asked
)
SELECT place, numbers, {HISTORY} AS history, (SELECT snapshot FROM ringward.horizon) AS horizon,
    EXISTS (
        SELECT FROM ringward.deletions_of_tenants
        WHERE tenant = asked.tenant AND NOT pg_visible_in_snapshot(id, asked.since)
    ) AS is_deleted,
    NULL::xid8 AS number, NULL, NULL, NULL, NULL, NULL, NULL
FROM asked
UNION ALL (
    SELECT place, NULL, NULL, NULL, NULL, changed.*
    FROM asked CROSS JOIN LATERAL (
        SELECT found.* FROM unnest(asked.numbers) AS number CROSS JOIN LATERAL ({_SELECTS}) AS found
        LIMIT {MOST_ROWS + 1}
    ) AS changed
    WHERE cardinality(asked.numbers) <= {MOST_TRANSACTIONS}
    LIMIT {_MOST_ROWS_TOGETHER + 1}
)
"""  # noqa: S608 - names are constants


class _UpdateQuery(NamedTuple):
    """Asks what changed between two snapshots of one history, of which the later covers the earlier."""

    tenant: str
    since: Snapshot
    head: Snapshot
    history: str


class PostgresHeadUpdateReader:
    """Reads head updates from the writer."""

    def __init__(self, heads: HeadReader, writer: Pool) -> None:
        self._heads = heads
        self._writer = writer
        # one at a time, so that callers that arrive together share a statement
        self._joint = StatementBatcher(self._read, at_once=1, most=_MOST_QUESTIONS)

    async def head_since(self, tenant: str, since: Snapshot | None) -> HeadUpdate:
        """See Storage. Raises as ``HeadReader.read``."""
        update, is_whole = await self._heads.read(tenant, since)
        head = update.head
        if is_whole or since is None or not is_possible(since) or not head.snapshot.covers(since):
            return update
        return HeadUpdate(head, update.history, await self._ask(tenant, since, head.snapshot, update.history))

    async def transactions_between(
        self, tenant: str, since: Snapshot, until: Snapshot
    ) -> Sequence[TransactionChanges] | None:
        """See TransactionReader. Raises as ``HeadReader.read``."""
        update, _ = await self._heads.read(tenant)
        if not (is_possible(since) and is_possible(until) and until.covers(since)):
            return None
        if not update.head.snapshot.covers(until):  # of another database, or of this one before it was restored
            return None
        return await self._ask(tenant, since, until, update.history)

    async def _ask(
        self, tenant: str, since: Snapshot, head: Snapshot, history: str
    ) -> Sequence[TransactionChanges] | None:
        answers = await self._joint.ask([_UpdateQuery(tenant, since, head, history)])
        assert answers is not None, "a batch returns None for single questions, never as a whole"
        return answers[0]

    async def _read(self, questions: Sequence[_UpdateQuery]) -> Sequence[Sequence[TransactionChanges] | None]:
        asked = list(dict.fromkeys(questions))
        offset = self._heads.id_offset  # it changes only together with the history, which is compared
        rows = await self._writer.fetch(
            _CHANGED,
            [question.tenant for question in asked],
            [text_of(raised(question.since, -offset)) for question in asked],
            [text_of(raised(question.head, -offset)) for question in asked],
        )
        if len(rows) > len(asked) + _MOST_ROWS_TOGETHER:
            return [None] * len(questions)
        found = [_ChangedItems(question, offset) for question in asked]
        for start in range(0, len(rows), _ROWS_PER_PART):
            if start:
                await asyncio.sleep(0)
            for row in rows[start : start + _ROWS_PER_PART]:
                found[row["place"] - 1].add(row)
        results = {changed.question: changed.result() for changed in found}
        return [results[question] for question in questions]


class _ChangedItems:
    """Collects the rows that answer one question."""

    def __init__(self, question: _UpdateQuery, id_offset: int) -> None:
        self.question = question
        self._id_offset = id_offset
        self._numbers: Sequence[int] = ()
        self._is_whole = False
        self._rows = 0
        self._items: dict[int, dict[RelationTuple | EntityAttribute, None]] = {}

    def add(self, row: asyncpg.Record) -> None:
        """Add a row of _CHANGED: the first one has the proof, the others have one changed item each."""
        if row["numbers"] is not None:
            self._numbers, self._is_whole = row["numbers"], self._is_proven(row)
            return
        number, entity_type, entity_id, name, *subject = row[5:]
        item = (
            EntityAttribute(entity_type, entity_id, name)
            if subject[0] is None
            else RelationTuple(entity_type, entity_id, name, *subject)
        )
        self._items.setdefault(number, {})[item] = None
        self._rows += 1

    def result(self) -> Sequence[TransactionChanges] | None:
        """Return what each transaction changed, in order of ids; None if that is not known for sure."""
        if not self._is_whole or self._rows > MOST_ROWS:
            return None
        numbers = sorted(self._numbers)
        return [TransactionChanges(number + self._id_offset, tuple(self._items.get(number, ()))) for number in numbers]

    def _is_proven(self, row: asyncpg.Record) -> bool:
        """Return whether the rows are complete."""
        return (
            len(row["numbers"]) <= MOST_TRANSACTIONS
            and row["history"] == self.question.history
            and not row["is_deleted"]
            and self.question.since.covers(raised(snapshot_of(row["horizon"]), self._id_offset))
        )
