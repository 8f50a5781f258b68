"""Stores new schema versions, each step of a rename together with its rows.

Most versions need only the lock on the tenant's schemas, so that writes of data go on. Whether a version is a step can
only be decided under that lock. If it is one, or has a guard, the transaction ends, and another takes the tenant's lock
too.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

import asyncpg

from ringward.model.history import Author
from ringward.model.renames.log import RenameStep
from ringward.storage.base import NewVersion
from ringward.storage.postgres.sequences import sequence_behind
from ringward.storage.postgres.write.authors import author_statement, authors_setting
from ringward.storage.postgres.write.changes import PLAN_FOR_FILTERS
from ringward.storage.postgres.write.filters import read_groups
from ringward.storage.postgres.write.locks import locks_on_schemas, locks_on_tenant_and_schemas
from ringward.storage.postgres.write.permits import TransactionKind
from ringward.storage.postgres.write.renames import apply_step, read_rename_log
from ringward.storage.postgres.write.transaction_record import (
    TransactionRecord,
    WriteCall,
    finish_long,
    record_transaction,
)
from ringward.storage.postgres.write.writer import PostgresWriter
from ringward.storage.renames.rows import author_of_rows

_LATEST = "SELECT version FROM ringward.schemas WHERE tenant = $1 ORDER BY sequence DESC LIMIT 1"
_TEXT = "SELECT text FROM ringward.schemas WHERE tenant = $1 AND version = $2"
_IS_LATEST = """
SELECT (SELECT sequence FROM ringward.schemas WHERE tenant = $1 AND version = $2) > ALL (
    SELECT sequence FROM ringward.schemas WHERE tenant = $1 AND version <> $2 ORDER BY sequence DESC LIMIT 1
)
"""
_INSERT = "INSERT INTO ringward.schemas (tenant, version, text, created_at) VALUES ($1, $2, $3, {})"
# A statement of its own, so that other versions can be written to tables from before migration 14.
_RECORD_STEP = "UPDATE ringward.schemas SET rename_step = $3 WHERE tenant = $1 AND version = $2"
_INSERT_RESTORED = _INSERT.format("$4")
# $4 is the whole second in the version's id. The fraction is added from the server's clock, which dates transactions.
_INSERT_NEW = _INSERT.format("least(greatest(clock_timestamp(), $4), $4 + interval '0.999999 s')")


async def append_versions(
    writer: PostgresWriter, tenant: str, versions: Sequence[NewVersion], *, author: Author, is_restored: bool
) -> None:
    """Store versions in order; see ``SchemaStore.write``.

    Args:
        is_restored: Whether the versions keep their times, and are skipped if the tenant has them.
    """
    appender = _Appender(tenant, author, is_restored=is_restored)
    with_rows = TransactionKind(locks_on_tenant_and_schemas(tenant), author_statement(author), is_unbounded=True)
    while versions:
        rest = await writer.run(partial(appender.up_to_step, versions), locks_on_schemas(tenant), author=author)
        if rest:
            await writer.commit_recorded(with_rows, partial(appender.with_rows, rest[0]))
        versions = rest[1:]


class _Appender:
    """The work of the two kinds of transaction."""

    def __init__(self, tenant: str, author: Author, *, is_restored: bool) -> None:
        self._tenant = tenant
        self._author = author
        self._is_restored = is_restored

    async def up_to_step(self, versions: Sequence[NewVersion], connection: asyncpg.Connection) -> Sequence[NewVersion]:
        """Store the versions before the first step or guard, and return the others."""
        log = await read_rename_log(connection, self._tenant)
        for place, new in enumerate(versions):
            if not await self._is_needed(connection, new):
                continue
            if log.step_to(new.record.version, new.names) or new.guard:
                return versions[place:]
            await self._insert(connection, new, None)
        return ()

    async def with_rows(self, new: NewVersion, connection: asyncpg.Connection) -> TransactionRecord:
        """Store a version that has a guard, or was a step before the locks were released and most likely still is."""
        version = new.record.version
        authors = authors_setting([author_of_rows(self._author, version)])
        record = await record_transaction(connection, WriteCall(self._tenant, authors=authors))
        if not await self._is_needed(connection, new):
            return record
        step = (await read_rename_log(connection, self._tenant)).step_to(version, new.names)
        if new.guard:
            await connection.execute(PLAN_FOR_FILTERS)
            new.guard.judge([await read_groups(connection, self._tenant, where) for where in new.guard.filters])
        if step is not None:
            step = step._replace(xid=record.id + record.id_offset, time=record.created_at.timestamp())
            await apply_step(connection, record, step)
            record = await finish_long(connection, record)
        # Inserted last, so that the history dates the version as it dates the rows.
        await self._insert(connection, new, step)
        return record

    async def _is_needed(self, connection: asyncpg.Connection, new: NewVersion) -> bool:
        """Return False for a restored version that the tenant has; raise Conflict if it can't be stored."""
        if new.replacing is not None:
            new.ensure_follows(await connection.fetchval(_LATEST, self._tenant) or "")
        stored = await connection.fetchval(_TEXT, self._tenant, new.record.version) if self._is_restored else None
        if stored is not None:
            new.record.ensure_text(stored)
        return stored is None

    async def _insert(self, connection: asyncpg.Connection, new: NewVersion, step: RenameStep | None) -> None:
        record = new.record
        statement = _INSERT_RESTORED if self._is_restored else _INSERT_NEW
        await connection.execute(statement, self._tenant, record.version, record.text, record.created_at)
        if step is not None:
            await connection.execute(_RECORD_STEP, self._tenant, record.version, step.encode())
        # It is not the latest if its sequence is behind the rows, which a node may meet after a switch of servers.
        if not await connection.fetchval(_IS_LATEST, self._tenant, record.version):
            raise sequence_behind("schemas")
