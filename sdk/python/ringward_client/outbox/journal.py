"""Records recent deliveries, and marks their entities again if Ringward's database has lost them.

A failover to a lagging standby, or a restore, can lose a revocation whose mark is already gone. A node refuses to read
at a snap token that includes a lost write. So each delivery leaves an *entry* with the tokens of its writes, and the
worker verifies each entry once.

An entry can also be lost after that. The *checkpoint* is a token that includes all verified entries, and the worker
verifies it in every round. If it is refused, the entries are verified again.

Both are rows of ``ringward_leases``. An entry's ``ends_at`` is the time of its verification, or 0 before that.
"""
# ruff: noqa: S608 - constants

from __future__ import annotations

import json
import logging
import time
from collections.abc import Collection, Mapping
from typing import NamedTuple
from uuid import uuid4

import grpc

from ..errors import CallFailed, is_lost_token
from ..rows import StoredRows
from .tables import Database, Mark, Transaction, add_marks, places, qualified

log = logging.getLogger("ringward_client")

_RETENTION_S = 600.0
_BATCH_SIZE = 100  # entries; the worker delivers nothing while it verifies them
_CHECKPOINT = "/checkpoint"
_ENTRY = "/delivered:"
_IS_ENTRY = f"substr(entity, 1, {len(_ENTRY)}) = '{_ENTRY}'"


class JournalEntry(NamedTuple):
    """The writes of one delivery.

    Attributes:
        entities: For each entity, whether it was delivered as deleted.
    """

    snap_tokens: Collection[str]
    entities: Mapping[str, bool]


def add_entry(transaction: Transaction, entry: JournalEntry) -> None:
    """Record a delivery, in the transaction that removes its marks."""
    statement = "INSERT INTO ringward_leases (entity, holder, ends_at) VALUES (?, ?, 0)"
    entities = {qualified(each, transaction.tenant): is_deleted for each, is_deleted in entry.entities.items()}
    transaction.execute(statement, [f"{_ENTRY}{time.time_ns()}:{uuid4().hex}", json.dumps([entry[0], entities])])


def verify_next_entries(database: Database, stored: StoredRows) -> bool:
    """Verify the checkpoint and a batch of entries, and return whether that leaves marks or entries to process.

    Raises CallFailed.
    """
    with database.transaction(is_snapshot=True) as transaction:
        checkpoint = _checkpoint_of(transaction)
        entries = _unverified_entries(transaction)
    if not (checkpoint or entries):
        return False
    # Read it before verifying. A token from after a failover would lack entries that were verified just before it.
    next_checkpoint = stored.current_token()
    refusal = _refusal_of(stored, checkpoint) if checkpoint else None
    if not (refusal or entries):
        return False
    lost = {name: entry for name, entry in entries.items() if _is_lost(stored, entry)}
    with database.transaction() as transaction:
        if not _replace_checkpoint(transaction, checkpoint, next_checkpoint):
            return False
        if refusal:
            transaction.execute(f"UPDATE ringward_leases SET ends_at = 0 WHERE {_IS_ENTRY}")
        for name, entry in lost.items():
            _mark_again(transaction, name, entry)
        _record_verified(transaction, entries.keys())
    if lost or (refusal and is_lost_token(refusal)):
        log.warning(
            "Ringward's database has lost writes in a failover or a restore; lost deliveries of the last %g minutes"
            " are repeated. If it has lost older ones, run reconcile --repair",
            _RETENTION_S / 60,
        )
    return bool(refusal or lost) or len(entries) == _BATCH_SIZE


def _checkpoint_of(transaction: Transaction) -> str:
    rows = transaction.execute("SELECT holder FROM ringward_leases WHERE entity = ?", [_CHECKPOINT])
    return str(rows[0][0]) if rows else ""


def _unverified_entries(transaction: Transaction) -> dict[str, JournalEntry]:
    """Return a batch by name. It has the newest ones, since a failover loses those."""
    rows = transaction.execute(
        f"SELECT entity, holder FROM ringward_leases WHERE ends_at = 0 AND {_IS_ENTRY}"
        f" ORDER BY entity DESC LIMIT {_BATCH_SIZE}"
    )
    return {name: JournalEntry(*json.loads(text)) for name, text in rows}


def _is_lost(stored: StoredRows, entry: JournalEntry) -> bool:
    """Return whether a write is known to be lost.

    A token that has only expired does not count: repeating its delivery could undo an erasure.
    """
    refusals = (_refusal_of(stored, token) for token in entry.snap_tokens)
    return any(each and is_lost_token(each) for each in refusals)


def _refusal_of(stored: StoredRows, snap_token: str) -> CallFailed | None:
    try:
        stored.ensure_readable(snap_token)
    except CallFailed as error:
        if error.code is not grpc.StatusCode.INVALID_ARGUMENT:
            raise
        return error
    return None


def _replace_checkpoint(transaction: Transaction, old: str, new: str) -> bool:
    """Lock and replace the checkpoint; return False if another worker has replaced it first."""
    statement = (
        "INSERT INTO ringward_leases (entity, holder, ends_at) VALUES (?, ?, 0)"
        " ON CONFLICT (entity) DO UPDATE SET holder = excluded.holder WHERE ringward_leases.holder = ? RETURNING 1"
    )
    return bool(transaction.execute(statement, [_CHECKPOINT, new, old]))


def _mark_again(transaction: Transaction, name: str, entry: JournalEntry) -> None:
    """Replace an entry by marks, unless another worker has done so."""
    if transaction.execute("DELETE FROM ringward_leases WHERE entity = ? RETURNING 1", [name]):
        marks = (Mark(entity, time.time(), is_deleted) for entity, is_deleted in entry.entities.items())
        add_marks(transaction, marks)


def _record_verified(transaction: Transaction, names: Collection[str]) -> None:
    """Give entries the time of their verification, and delete those that are older than the retention."""
    now = time.time()
    if names:
        transaction.execute(f"UPDATE ringward_leases SET ends_at = ? WHERE entity IN ({places(names)})", [now, *names])
    statement = f"DELETE FROM ringward_leases WHERE ends_at > 0 AND ends_at < ? AND {_IS_ENTRY}"
    transaction.execute(statement, [now - _RETENTION_S])
