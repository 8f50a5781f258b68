"""Records a write transaction, in one statement that also makes its first change.

The statement begins when all locks are held, so its snapshot sees all transactions that held them before, including a
deletion of the tenant. It also checks the required schema and renames, and the server's counter. If a check fails, it
changes nothing and uses no transaction id.
"""

from __future__ import annotations

from datetime import datetime
from functools import lru_cache
from typing import NamedTuple

import asyncpg

from ringward.model.renames.log import RenameLog
from ringward.model.snapshot import Snapshot
from ringward.storage.base import RequiredSchema
from ringward.storage.postgres.admin.readiness import ensure_counter
from ringward.storage.postgres.horizon import HORIZON
from ringward.storage.postgres.rename_fence import LAST_STEP
from ringward.storage.postgres.snapshots import LIVE, raised, snapshot_of, snapshot_with, trimmed
from ringward.storage.postgres.write.changes import COUNT_DELETED, ChangeStatement
from ringward.storage.write_queue import RenamesChanged

_RECORD = """
WITH state AS (
    SELECT pg_current_snapshot() AS taken,
        coalesce((SELECT id FROM ringward.transactions ORDER BY id DESC LIMIT 1), '0') AS newest,
        {has_renames} AS has_renames
), recorded AS (
    INSERT INTO ringward.transactions (tenant)
    SELECT $1::text FROM state WHERE newest < pg_snapshot_xmax(taken) AND has_renames AND {has_schema}
    RETURNING id, created_at, epoch
){change}
SELECT id, created_at, epoch, taken, newest, (SELECT id_offset FROM {horizon}),
    (SELECT id FROM ringward.schedule WHERE tenant = $1 ORDER BY id DESC LIMIT 1) IS NOT NULL, ({deleted}),
    has_renames, set_config('ringward.authors', ${authors}, true) IS NULL
FROM state LEFT JOIN recorded ON true
"""
_IS_LATEST = "${} = (SELECT version FROM ringward.schemas WHERE tenant = $1 ORDER BY sequence DESC LIMIT 1)"
_LAST_STEP = LAST_STEP.format("$1")
_RECORD_HISTORY_NOW = "SET CONSTRAINTS ALL IMMEDIATE"  # runs the history's deferred trigger
# The conditions are those of ``read/head_query.py``, which keep the planner to the indexes by transaction.
_OWN_ROWS = " UNION ALL ".join(
    f"SELECT entity_type FROM ringward.{table} WHERE {condition}"  # noqa: S608 - names are constants
    for table in ("tuples", "attributes")
    for condition in (
        "created = own.id AND created BETWEEN own.id AND own.id",
        f"expired = own.id AND expired BETWEEN own.id AND own.id AND expired < '{LIVE}' AND created <> own.id",
    )
)
_RECORD_TYPES = f"""
UPDATE ringward.transactions AS own SET changed_types = (
    SELECT jsonb_object_agg(entity_type, count)
    FROM (SELECT entity_type, count(*) FROM ({_OWN_ROWS}) AS changed GROUP BY 1) AS counted
) WHERE tenant = $1 AND id = $2
"""  # noqa: S608 - names are constants
_DATE_AGAIN = """
UPDATE ringward.transactions SET created_at = clock_timestamp() WHERE tenant = $1 AND id = $2 RETURNING created_at
"""


class TransactionRecord(NamedTuple):
    """A row of ``ringward.transactions``, and the snapshot that includes it.

    Attributes:
        id: The transaction id, as stored.
        snapshot: Its ids have the id offset added.
        has_times: Whether the tenant had rows in the schedule, live or not, when the transaction held its locks.
        deleted: How many items its filters have removed.
    """

    tenant: str
    id: int
    created_at: datetime
    snapshot: Snapshot
    has_times: bool = False
    deleted: int = 0
    id_offset: int = 0


async def record_transaction(
    connection: asyncpg.Connection,
    tenant: str,
    *,
    change: ChangeStatement | None = None,
    schema: RequiredSchema | None = None,
    renames: RenameLog | None = None,
    authors: str = "",
) -> TransactionRecord:
    """Give the transaction its id and its row, and make a change.

    Raises as ``ensure_counter``, and NotFound (SCHEMA_NOT_FOUND) if the tenant lacks the required schema. Raises
    RenamesChanged if it has another log than ``renames``.

    Args:
        authors: The result of ``authors_setting``.
    """
    template, arguments, is_counted = change or ChangeStatement("", ())
    has_schema = "true"
    if schema is not None:
        arguments = (*arguments, schema.version)
        has_schema = _IS_LATEST.format(1 + len(arguments))
    has_renames = "true"
    if renames is not None:
        arguments = (*arguments, renames.last_text)
        has_renames = f"{_LAST_STEP} = ${1 + len(arguments)}"
    statement = _statement(template, has_schema, has_renames, 1 + len(arguments), COUNT_DELETED if is_counted else "0")
    (row,) = await connection.fetch(statement, tenant, *arguments, authors)
    xid, created_at, epoch, taken, newest, id_offset, has_times, deleted, are_renames_same, _ = row
    # No row was inserted, so one of the checks has failed.
    if xid is None:
        ensure_counter(next_id=snapshot_of(taken).xmax, newest_id=newest)
        if not are_renames_same:
            raise RenamesChanged
        assert schema is not None, "there is no other precondition"
        raise schema.not_found(tenant)
    snapshot = raised(trimmed(snapshot_with(snapshot_of(taken), xid), xid), id_offset)._replace(epoch=epoch)
    return TransactionRecord(tenant, xid, created_at, snapshot, has_times, deleted, id_offset)


async def finish_long(connection: asyncpg.Connection, record: TransactionRecord) -> TransactionRecord:
    """Prepare the commit of a transaction that may have taken long, and return its new record.

    This copies its changes to the history now, since COMMIT has a time limit and cannot be cancelled. It then dates the
    transaction again, or questions about the past would see its changes from its start on, unlike the checks back then.

    It also records which entity types have changed, so the transaction must change no row afterwards.
    """
    await connection.execute(_RECORD_HISTORY_NOW)
    await connection.execute(_RECORD_TYPES, record.tenant, record.id)
    return record._replace(created_at=await connection.fetchval(_DATE_AGAIN, record.tenant, record.id))


@lru_cache(256)
def _statement(template: str, has_schema: str, has_renames: str, last_parameter: int, deleted: str) -> str:
    change = template.format(guard="EXISTS (SELECT FROM recorded)")
    return _RECORD.format(
        horizon=HORIZON,
        deleted=deleted,
        authors=last_parameter + 1,
        has_schema=has_schema,
        has_renames=has_renames,
        change=change and f", changed AS ({change})",
    )
