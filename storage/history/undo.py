"""Divides the rows of an undo into parts whose entries one statement reads, and collects the decisions about them.

The history has no index by row, only by entity and by subject. So a statement reads all entries of some entities, and
returns those that have one of the part's subject ids. An entity with more rows than fit into a part would be read
again for each part, so its rows are found by their subjects instead.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Any, NamedTuple

from ringward.model.attributes import Attribute
from ringward.model.erasure import SubjectMentions
from ringward.model.history import HistoryEntry
from ringward.model.periods import ALWAYS, Relationship
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.model.undo import RowKey, RowUndo, Undo, UndoAction, key_of_entry
from ringward.storage.base import Changeset
from ringward.storage.history.entries import entry_of

_KEYS_PER_PART = 400  # a few milliseconds of the event loop


class KeyPart(NamedTuple):
    """Some keys, and how to search their entries.

    Attributes:
        side: ``entity`` or ``subject``: by which index to search.
        types: With ``ids``, the entities or subjects to search for.
        other_ids: The ids on the other side of the keys. An attribute's subject id is empty.
    """

    keys: Sequence[RowKey]
    side: str
    other_side: str
    types: Sequence[str]
    ids: Sequence[str]
    other_ids: Sequence[str]


class UndoDecisions:
    """Collects the decisions about the rows of an undo.

    Args:
        marks: The rows of ``erasure.MARKS``.
        time: The Unix time of the store.
    """

    def __init__(self, tenant: str, undo: Undo, *, marks: Iterable[Any], time: float) -> None:
        self._tenant = tenant
        self._undo = undo
        self._erasures = [SubjectMentions(EntityRef(*mark)) for mark in marks]
        self._time = time
        self._decided: dict[RowKey, RowUndo | None] = dict.fromkeys(undo.keys)

    def add(self, part: KeyPart, rows: Iterable[Any]) -> None:
        """Decide about the keys of a part, given the rows of its search with ``entries.COLUMNS``, in any order."""
        entries: dict[RowKey, list[HistoryEntry]] = defaultdict(list)
        for row in sorted(rows, key=itemgetter(0, 1)):
            entry = entry_of(self._tenant, row)
            entries[key_of_entry(entry)].append(entry)
        for key in part.keys:
            self._decided[key] = self._undo.decide(key, entries[key], time=self._time, erasures=self._erasures)

    def rows(self) -> Sequence[RowUndo]:
        """Return the decisions in the order of the undo's keys."""
        return [row for row in self._decided.values() if row is not None]


async def parts_of(undo: Undo) -> Sequence[KeyPart]:
    """Divide the keys of an undo into parts, on a thread."""
    return await asyncio.to_thread(lambda: list(_parts_of(undo.keys)))


def changeset_of(rows: Sequence[RowUndo]) -> Changeset:
    """Return the changes that carry out the decisions."""
    restored = [row.earlier for row in rows if row.action is UndoAction.RESTORE]
    relationships = [row for row in restored if isinstance(row, Relationship)]
    removals = Changeset.deleting([row.key for row in rows if row.action is UndoAction.REMOVE])
    return Changeset(
        tuples_written=[row.key for row in relationships],
        attributes_written=[row for row in restored if isinstance(row, Attribute)],
        tuples_deleted=removals.tuples_deleted,
        attributes_deleted=removals.attributes_deleted,
        periods={row.key: row.period for row in relationships if row.period != ALWAYS},
    )


def _parts_of(keys: Sequence[RowKey]) -> Iterator[KeyPart]:
    of_entities: dict[Sequence[str], list[RowKey]] = defaultdict(list)
    for key in keys:
        of_entities[key[:2]].append(key)
    by_entity: list[RowKey] = []
    by_subject: list[RelationTuple] = []
    for own in of_entities.values():
        for key in own:
            if len(own) > _KEYS_PER_PART and isinstance(key, RelationTuple):
                by_subject.append(key)
            else:
                by_entity.append(key)
    for start in range(0, len(by_entity), _KEYS_PER_PART):
        some = by_entity[start : start + _KEYS_PER_PART]
        types, ids = zip(*{key[:2] for key in some}, strict=True)
        subject_ids = {key.subject_id if isinstance(key, RelationTuple) else "" for key in some}
        yield KeyPart(some, "entity", "subject", types, ids, list(subject_ids))
    by_subject.sort(key=lambda key: key.subject_id)
    for start in range(0, len(by_subject), _KEYS_PER_PART):
        tuples = by_subject[start : start + _KEYS_PER_PART]
        types, ids = zip(*{(key.subject_type, key.subject_id) for key in tuples}, strict=True)
        yield KeyPart(tuples, "subject", "entity", types, ids, list({key.entity_id for key in tuples}))
