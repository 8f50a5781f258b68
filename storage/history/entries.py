"""Converts between rows of the history table, which has the same columns in both stores, and entries.

Some rows are *hidden*: pages leave them out, and they have no author. They keep what an undo or a question about the
past needs to know after an erasure or the retention has removed an entry.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Any, NamedTuple

from ringward.model.attributes import Attribute
from ringward.model.history import Author, HistoryEntry, ItemKind
from ringward.model.periods import ALWAYS
from ringward.model.tuples import RelationTuple
from ringward.storage.base import StoredVersion
from ringward.storage.encoding import decode_value
from ringward.storage.schedule import decode_period
from ringward.storage.tables import TUPLES

KIND = f"(CASE WHEN kind = {ItemKind.TENANT:d} AND relation <> '' THEN {ItemKind.ERASURE:d} ELSE kind END)"
"""SQL for the kind of a row. An erasure is stored as a write of the tenant with a relation."""

COLUMNS = (
    f"changed_at, id, {KIND}, is_deletion, caller, request_id, reason, value_kind, value, {', '.join(TUPLES.columns)}"
)
"""SQL for the columns that ``entry_of`` takes."""

IS_HIDDEN = "(caller = '(hidden)' AND request_id = '')"  # every call has a request id
"""SQL for the hidden rows."""

HIDE = "caller = '(hidden)', request_id = '', reason = ''"
"""SQL for the assignments that hide a row."""

SCHEMA_ENTRIES = f"""
SELECT relation, changed_at FROM ringward.history
WHERE tenant = $1 AND entity_type = '' AND entity_id = '' AND kind = {ItemKind.SCHEMA:d}
"""  # noqa: S608 - a number
"""SQL for the schema versions of a tenant that have an entry, each with its time."""

_BUNDLE_SEPARATOR = "\x1e\x1e"  # between the reason and the bundle; a new column would stop logical subscribers
_KINDS = {int(kind): kind for kind in ItemKind}
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


class HistoryPosition(NamedTuple):
    """The sort key of a row, which is the same in every index."""

    time: datetime
    id: int

    def __str__(self) -> str:
        return f"{_text_of_time(self.time)}-{self.id}"


def entry_of(tenant: str, row: Sequence[Any]) -> HistoryEntry:
    """Return the entry for a row that has ``COLUMNS``."""
    time, id_, number, is_deletion, caller, request_id, reason, value_kind, value, *key = row
    kind = _KINDS[number]
    period = ALWAYS
    item: RelationTuple | Attribute | str
    if kind is ItemKind.RELATIONSHIP:
        item = RelationTuple(_shared(key[0]), key[1], _shared(key[2]), _shared(key[3]), key[4], _shared(key[5]))
        period = decode_period(value)
    elif kind is ItemKind.ATTRIBUTE:
        item = Attribute(_shared(key[0]), key[1], _shared(key[2]), decode_value(value_kind, value))
    else:
        item = tenant if kind is ItemKind.TENANT else key[2]
        is_deletion = is_deletion or kind is ItemKind.ERASURE
    author = _author_of(caller, request_id, reason)
    return HistoryEntry(f"{_text_of_time(time)}-{id_}", time, kind, bool(is_deletion), item, author, period)


def position_of(entry: HistoryEntry) -> HistoryPosition:
    """Return the position of an entry's row."""
    return HistoryPosition(entry.time, int(entry.id.rpartition("-")[2]))


def stored_author(author: Author) -> tuple[str, str, str]:
    """Return the columns ``caller``, ``request_id`` and ``reason`` for an author."""
    caller, request_id, reason, bundle = author
    if bundle or _BUNDLE_SEPARATOR in reason:
        reason += _BUNDLE_SEPARATOR + bundle.replace(_BUNDLE_SEPARATOR[0], " ")
    return caller, request_id, reason


def stored_versions(created: Mapping[str, datetime], recorded: Mapping[str, datetime]) -> Sequence[StoredVersion]:
    """Return the result of ``SchemaStore.stored_times``, given the times of all versions and of their entries."""
    return [
        StoredVersion(version, recorded.get(version, time), version in recorded) for version, time in created.items()
    ]


def microseconds_of(time: datetime) -> int:
    """Return a time as microseconds since 1970."""
    return (time - _EPOCH) // timedelta(microseconds=1)


@lru_cache(16)
def time_of(microseconds: int) -> datetime:
    """Return the time for microseconds since 1970."""
    return _EPOCH + timedelta(microseconds=microseconds)


def time_in(column: datetime | int) -> datetime:
    """Return the time in ``changed_at``, which SQLite has in microseconds."""
    return time_of(column) if isinstance(column, int) else column


@lru_cache(256)
def _shared(name: str) -> str:
    """Return one object for equal names of a schema, since an undo keeps many entries in memory."""
    return name


# The entries of a transaction follow each other, and share their time and author. Small caches save half of the time.
@lru_cache(16)
def _text_of_time(time: datetime) -> str:
    return str(microseconds_of(time))


@lru_cache(16)
def _author_of(caller: str, request_id: str, stored_reason: str) -> Author:
    reason, separator, bundle = stored_reason.rpartition(_BUNDLE_SEPARATOR)
    # Without a separator, ``rpartition`` has put the whole reason into ``bundle``.
    return Author(caller, request_id, reason, bundle) if separator else Author(caller, request_id, bundle)
