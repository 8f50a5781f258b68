"""Copies and deletes the rows of a step of a rename, in a transaction that holds the tenant's lock."""

from __future__ import annotations

import asyncpg

from ringward.model.renames.log import RenameLog, RenameStep, name_in_use, rename_log_of
from ringward.storage.postgres.rename_log import READ_RENAME_LOG
from ringward.storage.postgres.snapshots import LIVE
from ringward.storage.postgres.write.changes import PLAN_FOR_FILTERS
from ringward.storage.postgres.write.filters import ON_EXPIRY
from ringward.storage.postgres.write.transaction_record import TransactionRecord
from ringward.storage.renames.rows import NamePlace, places_of


async def read_rename_log(connection: asyncpg.Connection, tenant: str) -> RenameLog:
    """Return a tenant's log, which stays the same while the transaction holds a lock of that tenant."""
    return rename_log_of(await connection.fetchval(READ_RENAME_LOG, tenant))


async def apply_step(connection: asyncpg.Connection, record: TransactionRecord, step: RenameStep) -> None:
    """Delete the rows of the dropped names, and copy rows to the filled ones.

    Raises FailedPrecondition if a name that is to be filled has rows.
    """
    tenant = record.tenant
    has_times = record.has_times
    await connection.execute(PLAN_FOR_FILTERS)
    for change in step.filled:
        for place in places_of(change.name, has_times=has_times):
            if await connection.fetch(_any_row(place), tenant, change.name.entity_type, change.name.name):
                raise name_in_use(change)
    # Deleted first, so that no row is both created and expired by this transaction.
    for name, _ in step.dropped:
        for place in places_of(name, has_times=has_times):
            await connection.execute(_expiry(place), tenant, name.entity_type, name.name)
    # Each statement also copies the copies of those before it, so a tuple with two renamed names gets all its twins.
    for change in step.filled:
        name = change.name
        for place in places_of(name, has_times=has_times):
            await connection.execute(_copy(place), tenant, name.entity_type, change.twin.name, name.name)


def _rows(place: NamePlace) -> str:
    return f"tenant = $1 AND {place.type_column} = $2 AND {place.name_column} = $3 AND expired = '{LIVE}'"


def _any_row(place: NamePlace) -> str:
    return f"SELECT FROM ringward.{place.table.name} WHERE {_rows(place)} LIMIT 1"


def _expiry(place: NamePlace) -> str:
    table = f"ringward.{place.table.name}"
    return f"UPDATE {table} SET expired = pg_current_xact_id(){ON_EXPIRY[place.table.name]} WHERE {_rows(place)}"  # noqa: S608


def _copy(place: NamePlace) -> str:
    table = f"ringward.{place.table.name}"
    # The copies keep the order of writing. With ``ORDER BY id``, the planner might read the whole tenant in that order.
    return (
        f"INSERT INTO {table} (tenant, {', '.join(place.columns)})"  # noqa: S608 - the same
        f" SELECT tenant, {place.copied('$4::text')} FROM {table} WHERE {_rows(place)} ORDER BY id + 0"
    )
