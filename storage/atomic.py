"""Describes an atomic change: preconditions, deletes by filter and writes, which a store applies in one transaction."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ringward.model.errors import FailedPrecondition
from ringward.model.tuples import RelationTuple
from ringward.storage.reads import AttributeFilter, DataFilter, TupleFilter

_MAX_SHOWN = 5  # how many ids of one list a message shows


class Precondition(NamedTuple):
    """Requires that at least one stored item matches a filter, or that none does."""

    where: DataFilter
    must_exist: bool

    def ensure(self, *, exists: bool) -> None:
        """Raise FailedPrecondition, naming the filter, unless the precondition holds."""
        if exists != self.must_exist:
            raise FailedPrecondition(f"precondition failed: {self}")

    def __str__(self) -> str:
        """Return the filter and whether a match must exist."""
        return f"{filter_text(self.where)} must {'exist' if self.must_exist else 'not exist'}"


class Deletion(NamedTuple):
    """Deletes what matches a filter, except the ``kept`` tuples."""

    where: DataFilter
    kept: Sequence[RelationTuple] = ()


def deletions_of(filters: Sequence[DataFilter], written: Sequence[RelationTuple]) -> Iterator[Deletion]:
    """Yield a deletion for each filter, which keeps the written tuples.

    Each lists only the tuples that share an id with its filter, so that the work does not grow with filters times
    tuples.
    """
    by_id: dict[str, list[RelationTuple]] = defaultdict(list)
    # A write without filters does not pay for the index.
    if not filters:
        return
    for row in written:
        for name in {row.entity_id, row.subject_id}:
            by_id[name].append(row)
    for where in filters:
        if isinstance(where, RelationTuple):
            # A tuple that is both deleted and written stays as it is, so it needs no deletion.
            if where not in by_id[where.entity_id]:
                yield Deletion(where)
        elif isinstance(where, AttributeFilter):
            yield Deletion(where)
        elif ids := where.entity_ids or where.subject_ids:
            yield Deletion(where, [row for name in set(ids) for row in by_id[name]])
        else:
            yield Deletion(where, written)


def size_of(where: DataFilter) -> int:
    """Return how many items a filter counts as in the limit of a write: the length of its longest list."""
    if isinstance(where, RelationTuple):
        return 1
    return max(len(where.entity_ids), len(where.subject_ids if isinstance(where, TupleFilter) else where.names))


def is_broad(where: DataFilter) -> bool:
    """Return whether a filter names neither entities nor subjects by type and id."""
    if isinstance(where, RelationTuple) or (where.entity_type and where.entity_ids):
        return False
    return not (isinstance(where, TupleFilter) and where.subject_type and where.subject_ids)


def filter_text(where: DataFilter) -> str:
    """Return a filter as a pattern for messages, such as ``doc:1#viewer@user`` or ``doc:{1, 2}$public``."""
    if isinstance(where, RelationTuple):
        return str(where)
    text = where.entity_type + _part(":", where.entity_ids)
    if isinstance(where, TupleFilter):
        subject = where.subject_type + _part(":", where.subject_ids)
        subject += f"#{where.subject_relation}" if where.subject_relation else ""
        text += f"#{where.relation}" if where.relation or subject else ""
        return text + (f"@{subject}" if subject else "")
    return text + (_part("$", where.names) or "$*")


def _part(sign: str, values: Sequence[str]) -> str:
    if len(values) <= 1:
        return "".join(sign + value for value in values)
    ellipsis = ", …" if len(values) > _MAX_SHOWN else ""
    return sign + "{" + ", ".join(values[:_MAX_SHOWN]) + ellipsis + "}"
