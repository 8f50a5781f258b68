"""Finds the tenants that changed between two heads, at a cost that depends only on the writes between them.

Each write of data leaves a row in ``transactions``, and a trigger gives each schema version the id of its transaction
(migration 11). Both tables have an index on that id, in which the head query looks up the ids that the previous head
did not see. A restored dump keeps the ids of another server. When this server reaches one, its tenant is named without
having changed, which is harmless.

The result is complete only if the trigger was enabled all the time. So each head also reads the ``xmin`` of the
trigger's row in the catalogue, which changes whenever the trigger is created or enabled.

If a position names the session (``position.py``), any new session may be the first after a crash, which reuses ids. It
reuses none up to a commit that was flushed. So the search then starts right after the newest write of data or a schema.
"""
# ruff: noqa: S608 - names are constants

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from ringward.storage.postgres.position import Position
from ringward.storage.postgres.read.unseen import NEXT_ID, unseen_rows
from ringward.storage.postgres.snapshots import text_of, trimmed
from ringward.storage.versions import MAX_WRITES_BETWEEN, StoreHead

_SCHEMA_WRITES = "(SELECT tenant, written_by AS id, xmin AS stored_by FROM ringward.schemas) AS schema_writes"

SCHEMA_TRIGGER = """(
    SELECT xmin::text FROM pg_trigger
    WHERE tgrelid = 'ringward.schemas'::regclass AND tgname = 'written_by' AND tgenabled = 'A'
)"""
"""SQL: the version of the trigger's row; null unless the trigger fires for all writes."""

NEWEST_SCHEMA_WRITE = f"""(
    SELECT CASE WHEN stored_by = id::xid THEN id END FROM {_SCHEMA_WRITES} WHERE id < {NEXT_ID} ORDER BY id DESC LIMIT 1
)"""
"""SQL: the newest transaction that wrote a schema; null if there is none, or if it ran on another server."""

_SEEN = "$1::text::pg_snapshot"
_LIMIT = MAX_WRITES_BETWEEN + 1
WRITES_BY_TENANT = f"""(
    SELECT tenant, count(*) AS writes FROM (
        SELECT tenant FROM {unseen_rows("ringward.transactions", since=_SEEN, limit=_LIMIT)}
        UNION ALL SELECT tenant FROM {unseen_rows(_SCHEMA_WRITES, since=_SEEN, limit=_LIMIT)}
        LIMIT (SELECT {_LIMIT})
    ) AS written GROUP BY tenant
) AS counted"""
"""SQL: the number of writes of each tenant after the previous head, whose ``HeadCursor.seen`` is $1."""


class HeadCursor(NamedTuple):
    """The parts of ``StoreHead.cursor``.

    Attributes:
        seen: The snapshot after which the next head read looks for writes, as text and with ids as they are stored.
        trigger: The result of ``SCHEMA_TRIGGER``; empty for null.
    """

    seen: str
    trigger: str

    @classmethod
    def at(cls, position: Position, *, newest_write: int, trigger: str) -> HeadCursor:
        """Return the cursor of a new head."""
        seen = trimmed(position.view, newest_write) if position.is_durable_session else position.view
        return cls(text_of(seen), trigger)


def changed_tenants(previous: StoreHead, head: StoreHead, writes: Mapping[str, int]) -> Collection[str] | None:
    """Return ``StoreUpdate.changed`` for two heads of one timeline, given the rows of ``WRITES_BY_TENANT``."""
    before = Position.parse(previous.position)
    now = Position.parse(head.position)
    # A recovery may have lost or reused ids that the cursor sees.
    if before.recovery != now.recovery and not (before.is_durable_session and now.is_durable_session):
        return None
    trigger = HeadCursor(*head.cursor).trigger
    if not trigger or trigger != HeadCursor(*previous.cursor).trigger:
        return None
    # Garbage collection removes only transactions that the horizon sees. A reset moves the horizon past itself, and
    # only a restore moves it back.
    if not (previous.snapshot.covers(head.horizon) and head.horizon.covers(previous.horizon)):
        return None
    return set(writes) if sum(writes.values()) <= MAX_WRITES_BETWEEN else None
