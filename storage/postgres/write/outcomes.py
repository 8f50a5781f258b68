"""Finds out whether a transaction was committed, after its connection was lost.

Each transaction leaves a row with the number of its *attempt*, and no two rows have the same. If the row is there, and
a later commit is acknowledged, it is durable. If it is missing, the node stores an empty transaction under that number.
That waits for the attempt if it is still running, and makes it fail if it is still on its way to the server.
"""

from __future__ import annotations

import asyncpg

from ringward.model.errors import Unavailable
from ringward.model.snapshot import Snapshot
from ringward.storage.postgres.epochs import CONCURRENT
from ringward.storage.postgres.horizon import HORIZON
from ringward.storage.postgres.snapshots import raised, trimmed
from ringward.storage.postgres.write.changes import FIND_BY_KEY
from ringward.storage.postgres.write.permits import TransactionKind
from ringward.storage.postgres.write.transaction_record import TransactionRecord, WriteCall, record_transaction

ABANDONED = "(abandoned)"  # no tenant's id has parentheses
"""The tenant of the empty transactions."""

SETTLING = TransactionKind(setup=f"{FIND_BY_KEY} SET LOCAL lock_timeout = '250ms';")
"""The kind of transaction for ``settle``. It gives up on a running attempt soon, since it holds a connection."""

# The lock makes the next commit wait for the standby, which proves that the standby has the row.
_FIND = f"""
SELECT tenant, id, created_at, epoch, ARRAY({CONCURRENT}) AS unseen, deleted_items, (SELECT id_offset FROM {HORIZON})
FROM ringward.transactions AS recorded WHERE attempt = $1::text::uuid FOR KEY SHARE OF recorded
"""  # noqa: S608 - constants
# Garbage collection keeps the row of the newest transaction that the horizon sees. The first horizon sees none.
_IS_KEPT = f"""
SELECT pg_snapshot_xmax(snapshot) = '1' OR (
    SELECT date_part('epoch', created_at) < $1 FROM ringward.transactions
    WHERE id >= (pg_snapshot_xmax(snapshot)::text::bigint - 1)::text::xid8 ORDER BY id LIMIT 1
) FROM {HORIZON}
"""  # noqa: S608 - a constant


async def settle(connection: asyncpg.Connection, *, attempt: str, sent_at: float) -> TransactionRecord | None:
    """Return the record of an attempt if it is committed, and None if it never will be once this transaction is.

    Raises Unavailable or the driver's errors if that is not known now.

    Args:
        sent_at: A Unix time of the server at which the attempt had no transaction id yet.
    """
    if row := await connection.fetchrow(_FIND, attempt):
        tenant, xid, created_at, epoch, unseen, deleted, id_offset = row
        snapshot = raised(trimmed(Snapshot(0, 0, frozenset(unseen)), xid), id_offset)._replace(epoch=epoch)
        record = TransactionRecord(tenant, attempt, xid, created_at, snapshot, deleted=deleted or ())
        return None if tenant == ABANDONED else record
    await record_transaction(connection, WriteCall(ABANDONED), attempt)
    # A missing row proves a rollback only if garbage collection cannot have removed it.
    if not await connection.fetchval(_IS_KEPT, sent_at):
        raise Unavailable("the transaction's row may have been collected")
    return None
