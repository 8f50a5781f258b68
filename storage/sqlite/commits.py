"""Runs changes as transactions under an author, and numbers and publishes those that are commits."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from sqlite3 import Connection

from ringward.model.errors import AuthzError
from ringward.model.history import SCHEDULE_AUTHOR, Author
from ringward.model.renames.log import RenameStep
from ringward.model.snapshot import Snapshot
from ringward.model.undo import RowKey, RowUndo, Undo, plan_lost
from ringward.storage.atomic import deletions_of
from ringward.storage.base import AppliedChange, AppliedUndo, Changeset, RequiredSchema
from ringward.storage.history.entries import stored_author
from ringward.storage.history.undo import changeset_of, parts_of
from ringward.storage.renames.rows import author_of_rows
from ringward.storage.renames.twins import with_twins
from ringward.storage.schedule import NothingDue, TransitionsDue
from ringward.storage.sqlite import changes
from ringward.storage.sqlite.feed import SqliteCommitNotifier
from ringward.storage.sqlite.layout import microseconds
from ringward.storage.sqlite.reader import CommitRange
from ringward.storage.sqlite.renames import apply_step, current_log, mark_live_renames
from ringward.storage.sqlite.undo import decide_undo
from ringward.storage.sqlite.writer import SqliteWriter
from ringward.storage.write_queue import QueuedWrite, RenamesChanged, WriteGroup

InsertVersion = Callable[[Connection, RenameStep | None], int]
"""Stores a version with its step, and returns the newest sequence number."""

LATEST_SCHEMA = "SELECT version FROM schemas WHERE tenant = ? ORDER BY sequence DESC LIMIT 1"
_DATE_AGAIN = "UPDATE commits SET created_at_us = ? WHERE number = ?"


class SqliteCommitter:
    """Makes the commits of a store.

    Raises as ``SqliteWriter.run``.

    Args:
        clock: Returns Unix seconds.
    """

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

    async def apply_due(self, tenant: str) -> None:
        """See VersionReader."""

        def work(connection: Connection, number: int) -> None:
            changes.apply_transitions(connection, tenant=tenant, number=number, time=self.clock())

        with suppress(NothingDue):
            while True:
                await self.commit(tenant, work, SCHEDULE_AUTHOR)

    async def undo(self, tenant: str, undo: Undo, *, schema: RequiredSchema, author: Author) -> AppliedUndo:
        """See Storage."""
        if not self._commit_range.epochs.has(undo.planned_at):
            raise plan_lost()
        parts = await parts_of(undo)
        rows: list[RowUndo] = []

        def work(connection: Connection, number: int) -> None:
            _ensure_schema(connection, tenant, schema)
            time = self.clock()
            with self._writer.long_work():
                rows[:] = decide_undo(connection, tenant, undo, parts, time)
                changeset = with_twins(changeset_of(rows), current_log(connection, tenant))
                changes.apply_changesets(connection, tenant=tenant, number=number, changesets=[changeset], time=time)
            self._date_again(connection, number)

        return AppliedUndo(await self.commit(tenant, work, author), rows)

    async def delete_found(
        self,
        tenant: str,
        find: Callable[[Snapshot], Awaitable[Collection[RowKey]]],
        *,
        schema: RequiredSchema,
        author: Author,
    ) -> Snapshot:
        """See Storage.

        Args:
            find: Gets the head. It runs on the event loop, where it can give way to checks.
        """
        keys: Collection[RowKey] = ()

        async def prepare() -> None:
            nonlocal keys
            keys = await find(self._commit_range.snapshot_at(self._commit_range.head))

        def work(connection: Connection, number: int) -> None:
            _ensure_schema(connection, tenant, schema)
            changesets = [Changeset.deleting(keys)]
            with self._writer.long_work():
                changes.apply_changesets(
                    connection, tenant=tenant, number=number, changesets=changesets, time=self.clock()
                )
            self._date_again(connection, number)

        return await self.commit(tenant, work, author, prepare=prepare)

    async def commit_step(
        self, tenant: str, plan_step: Callable[[Connection], RenameStep | None], insert: InsertVersion, author: Author
    ) -> None:
        """Store a schema version in one commit with the rows that it copies or deletes.

        Args:
            plan_step: Returns the version's step; None if it is an ordinary one.
        """

        def work(connection: Connection) -> tuple[int, int]:
            number = self._commit_range.head + 1
            self._record(connection, tenant, number)
            with self._writer.long_work():
                step = plan_step(connection)
            if step:
                step = step._replace(xid=number, time=self.clock())
                with self._writer.long_work(), self._authored(connection, author_of_rows(author, step.version)):
                    apply_step(connection, tenant=tenant, number=number, step=step)
                self._date_again(connection, number)
            with self._authored(connection, author):
                sequence = insert(connection, step)
            mark_live_renames(connection)
            return sequence, number

        def publish(result: tuple[int, int]) -> None:
            sequence, number = result
            # In this order a reader can tell that it came in between, since the step names a commit after the head.
            self._commit_range.publish_schema(sequence)
            self._publish(tenant, number)

        await self._writer.run(work, publish=publish)

    async def commit(
        self,
        tenant: str,
        work: Callable[[Connection, int], object],
        author: Author,
        *,
        prepare: Callable[[], Awaitable[None]] | None = None,
    ) -> Snapshot:
        """Run ``work`` as the next commit, and return the snapshot that includes it.

        Args:
            work: Called with the connection and the number of the commit.
            prepare: See ``SqliteWriter.run``.
        """

        def numbered(connection: Connection) -> int:
            number = self._commit_range.head + 1  # only this thread moves the head
            self._record(connection, tenant, number)
            work(connection, number)
            return number

        number = await self.run(numbered, author, publish=partial(self._publish, tenant), prepare=prepare)
        return self._commit_range.snapshot_at(number)

    async def run[T](
        self,
        work: Callable[[Connection], T],
        author: Author,
        *,
        publish: Callable[[T], object] | None = None,
        prepare: Callable[[], Awaitable[None]] | None = None,
    ) -> T:
        """Run ``work`` as ``SqliteWriter.run`` does; the history's triggers record its changes under the author."""

        def as_author(connection: Connection) -> T:
            with self._authored(connection, author):
                return work(connection)

        return await self._writer.run(as_author, publish=publish, prepare=prepare)

    async def commit_group(self, group: WriteGroup) -> Sequence[AppliedChange]:
        """See CommitGroup.

        The writes share one transaction and its wait for the disk, but each is a commit with its own number.
        """
        tenant = group.tenant

        def publish(results: Sequence[AppliedChange]) -> None:
            self._publish(tenant, self._commit_range.head + len(results))

        while True:
            with suppress(TransitionsDue):
                return await self._writer.run(partial(self._apply_group, group), publish=publish)
            # Preconditions must see the starts and ends that are due, so apply those and try again.
            await self.apply_due(tenant)

    def _apply_group(self, group: WriteGroup, connection: Connection) -> Sequence[AppliedChange]:
        tenant = group.tenant
        results: dict[QueuedWrite, AppliedChange] = {}
        renames = current_log(connection, tenant)
        for write in group.begin():
            change = write.change
            # The head is published only after the whole group, so count the commits that the group has made so far.
            number = self._commit_range.head + len(results) + 1
            time = self.clock()
            if write.renames != renames:
                write.refusal = RenamesChanged()
                continue
            try:
                if write.schema is not None:
                    _ensure_schema(connection, tenant, write.schema)
                changes.ensure_applicable(connection, tenant, change=change, time=time)
            except AuthzError as error:
                # This write has changed nothing yet, so the others can go on without a rollback.
                write.refusal = error
                continue
            self._record(connection, tenant, number)
            deletions = list(deletions_of(change.deletes, change.tuples_written))
            with self._authored(connection, write.author):
                deleted = changes.apply_changesets(
                    connection, tenant=tenant, number=number, changesets=change.writes, time=time, deletions=deletions
                )
            if write.may_take_long(deleted):
                self._date_again(connection, number)
            results[write] = AppliedChange(self._commit_range.snapshot_at(number), deleted)
        group.seal(list(results))
        return list(results.values())

    @contextmanager
    def _authored(self, connection: Connection, author: Author) -> Iterator[None]:
        """Put the author into the table ``author``, where the history's triggers read it, for the time of the block."""
        row = (microseconds(self.clock()), *stored_author(author))
        connection.execute("INSERT INTO author VALUES (?, ?, ?, ?)", row)
        yield  # after an error, the rollback removes the row
        connection.execute("DELETE FROM author")

    def _record(self, connection: Connection, tenant: str, number: int) -> None:
        epoch = self._commit_range.epochs.current
        now_us = microseconds(self.clock())
        changes.record_commit(connection, number=number, epoch=epoch, tenant=tenant, now_us=now_us)

    def _date_again(self, connection: Connection, number: int) -> None:
        """Date a long commit by the end of its work, since checks did not see its changes before."""
        connection.execute(_DATE_AGAIN, (microseconds(self.clock()), number))

    def _publish(self, tenant: str, number: int) -> None:
        self._commit_range.publish_head(number)
        self._notifier.announce(tenant)


def _ensure_schema(connection: Connection, tenant: str, schema: RequiredSchema) -> None:
    """Raise NotFound (SCHEMA_NOT_FOUND) if the tenant lacks the required schema."""
    if connection.execute(LATEST_SCHEMA, (tenant,)).fetchall() != [(schema.version,)]:
        raise schema.not_found(tenant)
