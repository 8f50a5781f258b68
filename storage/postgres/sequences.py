"""Finds and sets sequences that are behind the rows of their tables.

Logical replication copies rows but no sequences. A new row would then take the id of an old one, and a new schema
version would sort before the old ones.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

import structlog
from asyncpg import Record

from ringward.model.errors import ErrorCode, StorageFailed

log = structlog.get_logger(__name__)

Fetch = Callable[..., Awaitable[Sequence[Record]]]
"""Runs one statement with its arguments, and returns its rows."""

_MARGIN = 1000  # so that a sequence is not set back if nodes take numbers from it meanwhile

_SEQUENCES = """
SELECT relname, attname, name, has_sequence_privilege(name, 'SELECT'), has_sequence_privilege(name, 'UPDATE')
FROM pg_class JOIN pg_attribute ON attrelid = pg_class.oid,
    pg_get_serial_sequence(pg_class.oid::regclass::text, attname) AS name
WHERE relnamespace = 'ringward'::regnamespace AND attidentity <> ''
    AND relname IN ('tuples', 'attributes', 'schedule', 'history', 'schemas', 'moments')
ORDER BY relname
"""
# The sequence is read in a later statement than the rows, so that a concurrent write cannot make it seem behind.
_HIGHEST = "SELECT coalesce(max({column}), 0) FROM (SELECT {column} FROM ringward.{table} {rows}) AS found"
_LAST_GIVEN = "SELECT last_value - (NOT is_called)::int FROM {name}"
_NEWEST = "ORDER BY created DESC LIMIT 1000"
# The check at start-up reads only these rows of the large tables.
_SAMPLED_ROWS = {"tuples": _NEWEST, "attributes": _NEWEST, "schedule": _NEWEST, "history": "LIMIT 1000"}


class LaggingSequence(NamedTuple):
    """A sequence that is behind the highest number in its table.

    Attributes:
        may_set: Whether the user has the privilege to set it.
    """

    table: str
    name: str
    highest: int
    may_set: bool


def sequence_behind(table: str) -> StorageFailed:
    """Return the error for a table whose sequence is behind its rows."""
    return StorageFailed(
        f"the sequence of ringward.{table} is behind its rows, as after logical replication; end the replication and"
        " run `ringward repair datastore`",
        ErrorCode.DATASTORE,
    )


async def ensure_sequences(fetch: Fetch) -> None:
    """Raise StorageFailed if a sequence is behind.

    Only a thousand rows of each large table are read.
    """
    lagging, unreadable = await _examine(fetch, is_quick=True)
    if lagging:
        raise sequence_behind(lagging[0].table)
    if unreadable:
        log.warning("sequences are not verified; grant SELECT on them", sequences=unreadable)


async def lagging_sequences(fetch: Fetch) -> Sequence[LaggingSequence]:
    """Return the sequences that are behind, after reading all rows.

    Raises StorageFailed if the user may not read a sequence.
    """
    lagging, unreadable = await _examine(fetch, is_quick=False)
    if unreadable:
        raise StorageFailed(f"the user of the database may not read {unreadable[0]}; it must own the schema ringward")
    return lagging


async def set_sequences(fetch: Fetch, lagging: Sequence[LaggingSequence]) -> None:
    """Move sequences beyond their rows, never back.

    Raises StorageFailed if the user may not set one.
    """
    for sequence in lagging:
        if not sequence.may_set:
            raise StorageFailed(
                f"the user of the database may not set {sequence.name}; it must own the schema ringward"
            )
        await fetch(
            f"SELECT setval(tableoid, {sequence.highest + _MARGIN}) FROM {sequence.name}"  # noqa: S608 - quoted by the server
            f" WHERE last_value <= {sequence.highest}"
        )


async def _examine(fetch: Fetch, *, is_quick: bool) -> tuple[list[LaggingSequence], list[str]]:
    """Return the sequences that are behind, and the names of those that cannot be read."""
    lagging = []
    unreadable = []
    for table, column, name, may_read, may_set in await fetch(_SEQUENCES):
        if not may_read:
            unreadable.append(name)
            continue
        rows = _SAMPLED_ROWS.get(table, "") if is_quick else ""
        ((highest,),) = await fetch(_HIGHEST.format(table=table, column=column, rows=rows))
        ((last_given,),) = await fetch(_LAST_GIVEN.format(name=name))
        if last_given < highest:
            lagging.append(LaggingSequence(table, name, highest, may_set))
    return lagging, unreadable
