"""Finds what an atomic change would do to the rows of a snapshot, without applying it.

The rules are those of ``AtomicChange`` and ``Changeset``, which each store implements in SQL.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import aclosing
from functools import cache, partial
from typing import NamedTuple

from ringward.model.attributes import AttributeValue, EntityAttribute
from ringward.model.errors import LimitExceeded
from ringward.model.periods import ALWAYS, Period
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple, SubjectRef
from ringward.model.turns import in_slices
from ringward.storage.base import AtomicChange, Storage
from ringward.storage.changes import last_values
from ringward.storage.matches import has_match, matching_tuples, pages
from ringward.storage.reads import AttributeFilter, DataFilter, EntityRead, Wanted, membership_of

MAX_DELETED_ROWS = 250_000

_ROWS_PER_READ = 200


class TupleEdit(NamedTuple):
    """When a relationship holds without a change and with it; None if it is not stored."""

    before: Period | None
    after: Period | None

    def holds_at(self, time: int) -> tuple[bool, bool]:
        """Return whether it holds at a Unix time without the change, and whether it does with it."""
        before, after = (period is not None and period.holds_at(time) for period in self)
        return before, after

    def times_from(self, now: int) -> list[int]:
        """Return the present, and the later starts and ends of either period."""
        return [now, *(bound for period in self if period for bound in period if bound is not None and bound > now)]


class AttributeEdit(NamedTuple):
    """The value of an attribute without a change and with it; None if it has none."""

    before: AttributeValue | None
    after: AttributeValue | None


class RowEdits(NamedTuple):
    """The rows that a change deletes or writes, including those that it writes as they are."""

    tuples: Mapping[RelationTuple, TupleEdit]
    attributes: Mapping[EntityAttribute, AttributeEdit]


class RowsAtSnapshot:
    """A tenant's rows at a snapshot, as a write finds them; errors of the store propagate.

    Args:
        now: The Unix time of the write. Starts and ends up to it count, whether or not they have been applied.
    """

    def __init__(self, storage: Storage, tenant: str, snapshot: Snapshot, now: int) -> None:
        self.now = now
        self._storage = storage
        self._at = (tenant, snapshot._replace(time=0))

    async def ensure_preconditions(self, change: AtomicChange) -> None:
        """Raise FailedPrecondition for the first precondition that does not hold."""
        for precondition in change.preconditions:
            precondition.ensure(exists=await self._exists(precondition.where))

    async def edits_by(self, change: AtomicChange) -> RowEdits:
        """Return the rows that a change edits. Its changesets may only write, and have no additions.

        Raises LimitExceeded if its filters match more than ``MAX_DELETED_ROWS``.
        """
        stored, values = await self._matches(change.deletes)
        written = {row: each.periods.get(row, ALWAYS) for each in change.writes for row in each.tuples_written}
        new_values = last_values(one for each in change.writes for one in each.attributes_written)
        await self._read_tuples([row for row in written if row not in stored], stored)
        await self._read_values([key for key in new_values if key not in values], values)
        tuples: dict[RelationTuple, TupleEdit] = {}
        async for rows in in_slices([*stored, *(row for row in written if row not in stored)], _ROWS_PER_READ):
            periods = await self._storage.schedule.read_periods(*self._at, rows)
            for row in rows:
                tuples[row] = TupleEdit(periods.get(row, ALWAYS if row in stored else None), written.get(row))
        attributes: dict[EntityAttribute, AttributeEdit] = {}
        async for keys in in_slices([*values, *new_values], _ROWS_PER_READ):
            attributes.update((key, AttributeEdit(values.get(key), new_values.get(key))) for key in keys)
        return RowEdits(tuples, attributes)

    async def _exists(self, where: DataFilter) -> bool:
        if isinstance(where, AttributeFilter):
            return await has_match(self._storage, *self._at, where)
        async with aclosing(matching_tuples(self._storage, *self._at, where)) as rows:
            async for row in rows:
                periods = await self._storage.schedule.read_periods(*self._at, [row])
                if periods.get(row, ALWAYS).holds_at(self.now):
                    return True
        return False

    async def _matches(
        self, filters: Sequence[DataFilter]
    ) -> tuple[dict[RelationTuple, None], dict[EntityAttribute, AttributeValue]]:
        """Return the stored and pending tuples that match any filter, and the attributes."""
        tuples: dict[RelationTuple, None] = {}
        values: dict[EntityAttribute, AttributeValue] = {}

        def ensure_within_limit() -> None:
            if len(tuples) + len(values) > MAX_DELETED_ROWS:
                raise LimitExceeded(f"the change deletes more than {MAX_DELETED_ROWS} rows")

        for where in filters:
            if isinstance(where, AttributeFilter):
                async with aclosing(pages(partial(self._storage.read_attributes, *self._at, where))) as found:
                    async for attributes in found:
                        values.update(last_values(attributes))
                        ensure_within_limit()
            else:
                async with aclosing(matching_tuples(self._storage, *self._at, where)) as rows:
                    async for row in rows:
                        tuples[row] = None
                        ensure_within_limit()
        return tuples, values

    async def _read_tuples(self, tuples: Sequence[RelationTuple], stored: dict[RelationTuple, None]) -> None:
        """Add those of the tuples that are stored to ``stored``."""
        async for rows in in_slices(tuples, _ROWS_PER_READ):
            reads = [EntityRead(*row.entity, row.subject, membership_of(row.relation)) for row in rows]
            found = await self._storage.read(*self._at, reads)
            stored.update((row, None) for row, facts in zip(rows, found, strict=True) if facts.memberships)

    async def _read_values(
        self, keys: Sequence[EntityAttribute], values: dict[EntityAttribute, AttributeValue]
    ) -> None:
        """Add the stored values of attributes to ``values``."""
        wanted = cache(lambda name: Wanted(attributes=(name,)))
        async for some in in_slices(keys, _ROWS_PER_READ):
            reads = [EntityRead(kind, id_, SubjectRef(kind, id_), wanted(name)) for kind, id_, name in some]
            found = await self._storage.read(*self._at, reads)
            for key, facts in zip(some, found, strict=True):
                if key.name in facts.attributes:
                    values[key] = facts.attributes[key.name]
