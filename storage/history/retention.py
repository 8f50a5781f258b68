"""Decides which old entries the retention removes, and records up to which time it may have removed any.

The nodes of a database may have different retentions, and a retention can be raised. So a node's own setting doesn't
tell it which entries are complete, but the *watermark* does. That is an entry of a placeholder tenant, whose column
``value`` has the time. Like the mark of an erasure, it is written by the trigger of ``deletions_of_tenants``, since a
node's role may lack the right to insert entries. A reset on PostgreSQL adds such an entry too, since the history has no
entries for changes by SQL (migration 9). The retention raises the value of them all, so its own entry has a reason.
"""
# ruff: noqa: S608 - names in statements are constants

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Protocol, cast

from ringward.model.history import ItemKind
from ringward.model.pacer import paced_step
from ringward.model.renames.log import RenameLog
from ringward.storage.base import RetentionReport
from ringward.storage.history.entries import IS_HIDDEN, SCHEMA_ENTRIES, time_in, time_of
from ringward.storage.history.scans import Sql, SqlRunner, windows
from ringward.storage.tables import TUPLES

WATERMARK_TENANT = "(watermark)"  # no tenant's id has parentheses

IS_MARK = "(subject_type = '(erasure)' AND subject_id = '')"  # no type has parentheses
"""SQL for the entries that are marks of unfinished erasures."""

# OFFSET keeps PostgreSQL from hashing the whole table for each window. Only the index by entity has this order, so with
# sorting disabled each test is one descent to the live version. Another index would pass over all versions of the key.
_IS_STORED = f"""EXISTS (
    SELECT 1 FROM ringward.{{}} AS stored
    WHERE stored.expired >= '{2**63 - 1}' AND stored.tenant = history.tenant AND {{}}
    ORDER BY stored.expired LIMIT 1 OFFSET 0
)"""
_SAME_TUPLE = " AND ".join(f"stored.{column} = history.{column}" for column in TUPLES.columns)
_SAME_VALUE = """stored.entity_type = history.entity_type AND stored.entity_id = history.entity_id
    AND stored.name = history.relation AND stored.value = history.value"""
# The range of ids and the order leave the planner only the index by entity.
_IS_WRITTEN_AGAIN = f"""EXISTS (
    SELECT 1 FROM ringward.history AS later
    WHERE history.tenant = later.tenant AND history.entity_type = later.entity_type
        AND (history.entity_id, history.changed_at, history.id) < (later.entity_id, later.changed_at, later.id)
        AND history.entity_id >= later.entity_id AND history.relation = later.relation
        AND later.kind = {ItemKind.ATTRIBUTE:d} AND NOT later.{{is_deletion}}
    ORDER BY later.entity_id, later.changed_at, later.id LIMIT 1 OFFSET 0
)"""

_IS_REMOVABLE = f"""CASE
    WHEN kind = {ItemKind.RELATIONSHIP:d}
        THEN NOT {_IS_STORED.format("tuples", _SAME_TUPLE)} AND NOT {_IS_STORED.format("schedule", _SAME_TUPLE)}
    WHEN {IS_MARK} THEN false
    WHEN {{is_deletion}} THEN kind <> {ItemKind.TENANT:d}
    WHEN kind = {ItemKind.ATTRIBUTE:d} THEN NOT {_IS_STORED.format("attributes", _SAME_VALUE)} OR {_IS_WRITTEN_AGAIN}
    ELSE kind <> {ItemKind.SCHEMA:d}
END"""

OLD_SCHEMA_ENTRIES = f"""tenant = $1 AND entity_type = '' AND entity_id = '' AND changed_at < $2
    AND kind = {ItemKind.SCHEMA:d} AND NOT {IS_HIDDEN}"""
"""SQL for the entries that the retention hides, given a tenant and a time."""

_FULL_PASS_S = 86_400
_OF_WATERMARK = f"tenant = '{WATERMARK_TENANT}'"

WATERMARK = f"SELECT max(value) FROM ringward.history WHERE {_OF_WATERMARK}"
"""SQL for the value that ``watermark_of`` takes."""

LAST_TRUNCATION = f"""
SELECT max(changed_at) FROM ringward.history AS mark WHERE tenant = '(truncation)' AND NOT EXISTS (
    {SCHEMA_ENTRIES} AND changed_at < mark.changed_at LIMIT 1 OFFSET 0
)
"""
"""SQL for when a TRUNCATE has left a tenant only the entries in live rows (migration 15); null if none has.

An earlier entry of a schema shows that the table was filled again, as by a restore.
"""


class OldEntries(Protocol):
    """Finds and removes the old entries of one store. Times are microseconds since 1970."""

    def stored_time(self, time_us: int) -> object:
        """Return a time as statements take it."""

    def tenants_with_entries(self, start_us: int, end_us: int) -> AsyncIterator[str]:
        """Yield the tenants that have entries between two times, in byte order; the end is exclusive."""

    async def read_renames(self, tenant: str) -> RenameLog:
        """Return a tenant's log of renames."""

    async def hide_schema_entries(self, tenant: str, end_us: int) -> int:
        """Hide the ``OLD_SCHEMA_ENTRIES``; return how many there were."""

    async def remove_window(self, window: Sql, is_removable: str, end_us: int) -> int | None:
        """Remove the entries of a window that meet a condition; return how many, or None if the pass must stop."""


@dataclass(slots=True)
class _Pass:
    """A pass over the entries between two times.

    Attributes:
        tenant: The tenants before this one are done.
        after: The time and id of that tenant's last examined entry; empty if there is none.
    """

    start_us: int
    end_us: int
    tenant: str = ""
    after: Sequence[object] = ()


class Retention:
    """Removes old entries, and remembers which it has examined, since it may keep millions of them.

    All entries are examined again once a day, or after the retention if that is shorter. A pass that has failed
    continues where it stopped. Otherwise, on a database that is often too slow, it would never reach the last tenants.
    """

    def __init__(self, entries: OldEntries, runner: SqlRunner) -> None:
        self._entries = entries
        self._runner = runner
        self._examined_us = self._full_pass_us = 0
        self._unfinished: _Pass | None = None

    async def remove(self, end_us: int, retention_s: float, report: RetentionReport) -> None:
        """Remove the entries from before a time in microseconds since 1970; see ``HistoryStore.remove``."""
        # If the clock has gone back, the unfinished pass would remove entries that are not old enough.
        unfinished = self._unfinished
        if unfinished and unfinished.end_us <= end_us and not await self._finish(unfinished, report):
            return
        is_due = abs(end_us - self._full_pass_us) >= min(retention_s, _FULL_PASS_S) * 1e6
        await self._finish(_Pass(0 if is_due else self._examined_us, end_us), report)

    async def _finish(self, current: _Pass, report: RetentionReport) -> bool:
        """Run a pass from its position on, and return whether it has reached its end."""
        self._unfinished = current
        is_marked = False
        async for tenant in self._entries.tenants_with_entries(current.start_us, current.end_us):
            if tenant == WATERMARK_TENANT or tenant < current.tenant:
                continue
            if not is_marked:
                await raise_watermark(self._runner, current.end_us)
                is_marked = True
            if tenant != current.tenant:
                current.tenant = tenant
                current.after = ()
            if not await self._finish_tenant(current, report):
                return False
        self._unfinished = None
        self._examined_us = current.end_us
        if not current.start_us:
            self._full_pass_us = current.end_us
        return True

    async def _finish_tenant(self, current: _Pass, report: RetentionReport) -> bool:
        entries = self._entries
        report.entries_removed += await entries.hide_schema_entries(current.tenant, current.end_us)
        start, end = ((entries.stored_time(each), 0) for each in (current.start_us, current.end_us))  # ids begin at 1
        is_removable = _removable_after(removable_rows(self._runner), await entries.read_renames(current.tenant))
        async for window, last in windows(
            self._runner, "history", current.tenant, after=current.after or start, until=end
        ):
            async with paced_step():
                removed = await entries.remove_window(window, is_removable, current.end_us)
            if removed is None:
                return False
            report.entries_removed += removed
            current.after = last
        return True


def removable_rows(runner: SqlRunner) -> str:
    """Return SQL for the rows of the table that the retention applies to.

    Entries of a relationship or value that is still stored are kept, since they say who granted it. That includes the
    relationship's earlier deletions, which tell its earlier grants from the present one. Of an attribute, only the last
    write is kept, or a nightly job that writes the same value would fill the history. The deletion of a tenant is kept
    because it must outlast the tenant's records in the decision log. The entry of a schema version is hidden instead of
    removed, since only it says when a restore has stored the version. The mark of an unfinished erasure is kept, since
    it is older than the deletions that it protects from an undo.
    """
    return _IS_REMOVABLE.format(is_deletion=runner.deletion_column)


def _removable_after(is_removable: str, renames: RenameLog) -> str:
    """Return ``is_removable``, except for the entries of a row that is still stored under its new name."""
    successors = renames.successors()
    if not successors:
        return is_removable
    under_new_names = is_removable
    for type_column, name_column in (("entity_type", "relation"), ("subject_type", "subject_relation")):
        # These names come from compiled schemas, and have only letters, digits and underscores.
        cases = " ".join(
            f"WHEN history.{type_column} = '{entity_type}' AND history.{name_column} = '{old}' THEN '{new}'"
            for (entity_type, old), new in successors.names.items()
        )
        column = f"history.{name_column}"
        under_new_names = under_new_names.replace(f"= {column}", f"= CASE {cases} ELSE {column} END")
    return f"({is_removable} AND {under_new_names})"


async def raise_watermark(runner: SqlRunner, end_us: int) -> None:
    """Record that entries before a time may be removed from now on; the watermark never falls."""
    table = "ringward.deletions_of_tenants"
    exists = f"EXISTS (SELECT 1 FROM ringward.history WHERE {_OF_WATERMARK})"
    update = f"UPDATE ringward.history SET value = $1 WHERE {_OF_WATERMARK} AND coalesce(value, '') < $1"
    await runner.execute(
        Sql(f"INSERT INTO {table} (tenant) SELECT '{WATERMARK_TENANT}' WHERE NOT {exists}"),
        Sql(f"DELETE FROM {table} WHERE {_OF_WATERMARK}"),
        Sql(f"UPDATE ringward.history SET reason = 'retention' WHERE {_OF_WATERMARK} AND value IS NULL"),
        Sql(update, (f"{end_us:020d}",)),  # padded, so that texts compare like times
    )


async def read_watermark(runner: SqlRunner) -> datetime | None:
    """See ``HistoryStore.complete_since``."""
    ((value,),) = await runner.fetch(Sql(WATERMARK))
    return watermark_of(value)


async def read_oldest_time(runner: SqlRunner, tenant: str) -> datetime | None:
    """See ``HistoryStore.oldest_time``."""
    ((truncated_at,),) = await runner.fetch(Sql(LAST_TRUNCATION, (tenant,)))
    oldest = Sql("SELECT min(changed_at) FROM ringward.entries WHERE tenant = $1", (tenant,))
    ((time,),) = await runner.fetch(oldest.then("AND changed_at >= {0}", truncated_at) if truncated_at else oldest)
    return time_in(time) if time is not None else cast("datetime | None", truncated_at)


def watermark_of(value: str | None) -> datetime | None:
    """Return the time in the result of ``WATERMARK``."""
    return None if value is None else time_of(int(value))
