"""Runs changes as transactions under an author, and numbers and publishes those that are commits."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from sqlite3 import Connection
from typing import TypeVar

from ringward.model.history import SCHEDULE_AUTHOR, UNKNOWN_AUTHOR, Author
from ringward.model.snapshot import Snapshot
from ringward.storage.base import AppliedChange, AtomicChange, RequiredSchema
from ringward.storage.history import stored_author
from ringward.storage.schedule import NothingDue, TransitionsDue
from ringward.storage.sqlite import changes
from ringward.storage.sqlite.feed import SqliteCommitNotifier
from ringward.storage.sqlite.layout import microseconds
from ringward.storage.sqlite.reader import CommitRange
from ringward.storage.sqlite.writer import SqliteWriter

T = TypeVar("T")

LATEST_SCHEMA = "SELECT version FROM schemas WHERE tenant = ? ORDER BY sequence DESC LIMIT 1"


class SqliteCommitter:
    """Implements ``DataWriter``. Raises as ``SqliteWriter.run``. clock: Unix seconds."""

    def __init__(
        self,
        writer: SqliteWriter,
        commit_range: CommitRange,
        notifier: SqliteCommitNotifier,
        clock: Callable[[], float],
    ) -> None:
        self._writer = writer
        self._commit_range = commit_range
        self._notifier = notifier
        self.clock = clock

    async def apply(
        self,
        tenant: str,
        change: AtomicChange,
        *,
        schema: RequiredSchema | None = None,
        author: Author = UNKNOWN_AUTHOR,
    ) -> AppliedChange:
        """See DataWriter. Raises InvalidRequest (VALIDATION) for names that cannot be stored."""
        changes.ensure_storable(change.writes)
        deleted = 0

        def work(connection: Connection, number: int) -> None:
            nonlocal deleted
            if schema is not None:
                _ensure_schema(connection, tenant, schema)
            deleted = changes.apply_change(connection, tenant=tenant, number=number, change=change, time=self.clock())

        while True:
            with suppress(TransitionsDue):
                return AppliedChange(await self.commit(tenant, work, author), deleted)
            await self.apply_due(tenant)

    async def apply_due(self, tenant: str) -> None:
        """See VersionReader."""

        def work(connection: Connection, number: int) -> None:
            changes.apply_transitions(connection, tenant=tenant, number=number, time=self.clock())

        with suppress(NothingDue):
            while True:
                await self.commit(tenant, work, SCHEDULE_AUTHOR)

    async def commit(self, tenant: str, work: Callable[[Connection, int], object], author: Author) -> Snapshot:
        """Run work as the next commit, whose number it gets; return the snapshot that includes it."""

        def numbered(connection: Connection) -> int:
            number = self._commit_range.head + 1  # only this thread moves the head
            changes.record_commit(
                connection,
                number=number,
                epoch=self._commit_range.epochs.current,
                tenant=tenant,
                now_us=microseconds(self.clock()),
            )
            work(connection, number)
            return number

        def publish(number: int) -> None:
            self._commit_range.publish_head(number)
            self._notifier.announce(tenant)

        return self._commit_range.snapshot_at(await self.run(numbered, author, publish=publish))

    async def run(
        self, work: Callable[[Connection], T], author: Author, *, publish: Callable[[T], object] | None = None
    ) -> T:
        """As ``SqliteWriter.run``; the history's triggers record the changes under the author."""

        def as_author(connection: Connection) -> T:
            row = (microseconds(self.clock()), *stored_author(author))
            connection.execute("INSERT INTO author VALUES (?, ?, ?, ?)", row)
            result = work(connection)
            connection.execute("DELETE FROM author")
            return result

        return await self._writer.run(as_author, publish=publish)


def _ensure_schema(connection: Connection, tenant: str, schema: RequiredSchema) -> None:
    """Raise NotFound (SCHEMA_NOT_FOUND) if the tenant lacks the required schema."""
    if schema.must_be_latest:
        rows = connection.execute(LATEST_SCHEMA, (tenant,))
    else:
        rows = connection.execute(
            "SELECT version FROM schemas WHERE tenant = ? AND version = ?", (tenant, schema.version)
        )
    if rows.fetchall() != [(schema.version,)]:
        raise schema.not_found(tenant)
