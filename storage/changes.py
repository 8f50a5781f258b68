"""Validates the changes of a write, and orders the changes of a transaction for the change feed."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from ringward.model.attributes import Attribute, AttributeValue, EntityAttribute
from ringward.model.errors import ErrorCode, InvalidRequest
from ringward.model.periods import Relationship
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Change, ChangeKind, Changeset, Commit
from ringward.storage.schedule import PENDING, ScheduleRow


def ensure_no_nul(changesets: Sequence[Changeset]) -> None:
    """Raise InvalidRequest (VALIDATION) if a name or an id contains NUL, which no store can hold and filter by."""
    for changes in changesets:
        _ensure_no_nul(changes.tuples_written)
        _ensure_no_nul([attribute.key for attribute in changes.attributes_written])


def last_values(attributes: Iterable[Attribute]) -> Mapping[EntityAttribute, AttributeValue]:
    """Return the last value written for each attribute, in the order of those writes."""
    last: dict[EntityAttribute, AttributeValue] = {}
    for attribute in attributes:
        last.pop(attribute.key, None)  # moves it to the end
        last[attribute.key] = attribute.value
    return last


def _ensure_no_nul(keys: Sequence[Sequence[str]]) -> None:
    if "\0" in "".join(map("".join, keys)):
        culprit = next(part for key in keys for part in key if "\0" in part)
        raise InvalidRequest(f"{culprit[:200]!r} contains a NUL character", ErrorCode.VALIDATION)


class CommitChanges:
    """Collects the changes of one transaction and orders them for the change feed.

    Tuples come first, in the order they were added, then deleted attributes, then created ones. The old value of a
    replaced attribute comes right before the new one. Deleted attributes must be added before created ones.
    """

    def __init__(self) -> None:
        self._tuples: list[Change] = []
        self._deleted: dict[EntityAttribute, Change] = {}
        self._created: list[Change] = []
        self._old_times: dict[RelationTuple, ScheduleRow] = {}
        self._new_times: dict[RelationTuple, ScheduleRow] = {}

    def add(self, operation: ChangeKind, item: RelationTuple | Attribute | ScheduleRow) -> None:
        """Add the next row that was created or expired."""
        if isinstance(item, ScheduleRow):
            (self._old_times if operation is ChangeKind.DELETE else self._new_times)[item.relationship] = item
        elif isinstance(item, RelationTuple):
            self._tuples.append(Change(operation, item))
        elif operation is ChangeKind.DELETE:
            self._deleted[item.key] = Change(operation, item)
        else:
            replaced, change = self._deleted.pop(item.key, None), Change(operation, item)
            self._created.extend((replaced, change) if replaced else (change,))

    def commit(self, snapshot: Snapshot) -> Commit:
        """Return the transaction with all changes in order."""
        attributes = [*self._deleted.values(), *self._created]
        with_times = [*self._tuples_with_times(), *attributes] if self._old_times or self._new_times else None
        return Commit(snapshot, [*self._tuples, *attributes], with_times)

    def _tuples_with_times(self) -> Iterator[Change]:
        new, unreported = self._new_times, {**self._old_times, **self._new_times}
        for operation, key in self._tuples:
            assert isinstance(key, RelationTuple)
            is_created = operation is ChangeKind.CREATE
            yield Change(operation, Relationship(key, new[key].period) if is_created and key in new else key)
            if is_created or key not in new:
                unreported.pop(key, None)
        for key, row in unreported.items():
            is_pending = row.state == PENDING
            if key in new:
                yield Change(ChangeKind.SCHEDULE if is_pending else ChangeKind.CREATE, Relationship(key, row.period))
            else:  # a start was cancelled, or an end
                yield Change(ChangeKind.DELETE if is_pending else ChangeKind.CREATE, key)
