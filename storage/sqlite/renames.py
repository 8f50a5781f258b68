"""Reads the steps of renames, and copies and deletes their rows on the writer thread."""

from __future__ import annotations

from collections.abc import Iterable
from sqlite3 import Connection

from ringward.model.errors import ErrorCode, LimitExceeded
from ringward.model.renames.log import RenameLog, RenameStep, name_in_use, rename_log_of
from ringward.storage.renames.rows import NamePlace, places_of
from ringward.storage.sqlite import schedule
from ringward.storage.sqlite.layout import LIVE, ROWS_PER_COMMIT, LayoutFeature, mark_layout
from ringward.storage.sqlite.reader import Reader, Row

_STEPS = "FROM schemas INDEXED BY schemas_with_renames WHERE rename_step IS NOT NULL"
_LOG = f"SELECT rename_step {_STEPS} AND tenant = ? AND sequence <= ? ORDER BY sequence"
# With max(), SQLite takes the other column from the same row.
_LAST_STEPS = f"SELECT rename_step, max(sequence) {_STEPS} GROUP BY tenant"

ERA = f"(SELECT count(*) {_STEPS} AND tenant = own.tenant AND sequence <= own.sequence)"
"""SQL: the era of the version in the row ``own``."""


def read_log(reader: Reader, tenant: str, sequence: int = LIVE) -> RenameLog:
    """Return a tenant's log up to the sequence number of a version."""
    return _log_of(reader.rows(_LOG, (tenant, sequence)))


def current_log(connection: Connection, tenant: str) -> RenameLog:
    """Return a tenant's log within the writer's transaction."""
    return _log_of(connection.execute(_LOG, (tenant, LIVE)))


def mark_live_renames(connection: Connection) -> None:
    """Shut earlier releases out of the file while any tenant has a live rename, and let them in again afterwards."""
    is_live = any(RenameStep.decode(text).live for text, _ in connection.execute(_LAST_STEPS).fetchall())
    mark_layout(connection, LayoutFeature.RENAMES, is_used=is_live)


def apply_step(connection: Connection, *, tenant: str, number: int, step: RenameStep) -> None:
    """Delete the rows of the dropped names, and copy rows to the filled ones, as commit ``number``.

    Raises FailedPrecondition if a name that is to be filled has rows, and LimitExceeded for more copies than one commit
    can number.
    """
    has_times = schedule.next_due(connection, tenant) is not None
    last_entry = schedule.last_history_row(connection)
    for change in step.filled:
        for place in places_of(change.name, has_times=has_times):
            if connection.execute(_any_row(place), (tenant, change.name.entity_type, change.name.name)).fetchall():
                raise name_in_use(change)
    # Deleted first, so that no row is both created and expired by this commit.
    for name, _ in step.dropped:
        for place in places_of(name, has_times=has_times):
            connection.execute(_expiry(place), (tenant, name.entity_type, name.name, number))
    copied = 0
    # Each statement also copies the copies of those before it, so a tuple with two renamed names gets all its twins.
    for change in step.filled:
        name = change.name
        for place in places_of(name, has_times=has_times):
            arguments = (tenant, name.entity_type, change.twin.name, name.name, number * ROWS_PER_COMMIT + copied)
            copied += connection.execute(_copy(place), arguments).rowcount
    if copied >= ROWS_PER_COMMIT:
        message = f"the rename would copy {copied} rows; the embedded store takes fewer than {ROWS_PER_COMMIT} at once"
        raise LimitExceeded(message, ErrorCode.MAX_DATA_PER_WRITE_EXCEEDED)
    if has_times:
        schedule.record_times(connection, tenant=tenant, number=number, after_row=last_entry)


def _log_of(rows: Iterable[Row]) -> RenameLog:
    return rename_log_of("\n".join(text for (text,) in rows))


def _source(place: NamePlace) -> str:
    side = place.type_column.removesuffix("_type")
    return f"{place.table.name} INDEXED BY {place.table.name}_by_{side}"


def _rows(place: NamePlace) -> str:
    return f"tenant = ?1 AND {place.type_column} = ?2 AND {place.name_column} = ?3 AND expired = {LIVE}"


def _any_row(place: NamePlace) -> str:
    return f"SELECT 1 FROM {_source(place)} WHERE {_rows(place)} LIMIT 1"  # noqa: S608 - names are constants


def _expiry(place: NamePlace) -> str:
    return f"UPDATE {_source(place)} SET expired = ?4{place.on_expiry} WHERE {_rows(place)}"  # noqa: S608 - the same


def _copy(place: NamePlace) -> str:
    return (
        f"INSERT INTO {place.table.name} (id, tenant, {', '.join(place.columns)})"  # noqa: S608 - the same
        f" SELECT ?5 + row_number() OVER (ORDER BY id) - 1, tenant, {place.copied('?4')}"
        f" FROM {_source(place)} WHERE {_rows(place)}"
    )
