"""Applies a group of writes in one transaction, with the statements that a single write would take.

Most groups take three round trips:

1. BEGIN and the locks of all writes (``locks.py``).
2. The transaction's row, the authors and the first change (``transaction_record.py``). This needs a snapshot taken
   after the locks. Each further statement of ``changes.py`` adds a round trip. So do preconditions, and the statements
   of ``schedule.py`` in a tenant with timed relationships.
3. COMMIT. A deferred trigger first copies the changes to the history.

The history names the author of each key. So a group first reads the keys that its filters match, and is split if they
are too many. A write that runs alone deletes by its filters directly, for as long as that takes.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain, zip_longest
from typing import NamedTuple

import asyncpg

from ringward.model.attributes import EntityAttribute
from ringward.model.errors import Conflict, FailedPrecondition, LimitExceeded, NotFound, OutcomeUnknown, Unavailable
from ringward.model.history import SCHEDULE_AUTHOR, Author
from ringward.model.renames.log import RenameLog
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.model.undo import RowUndo, Undo
from ringward.storage.atomic import Deletion, deletions_of
from ringward.storage.base import AppliedChange, AppliedUndo, AtomicChange, Changeset, FindKeys, RequiredSchema
from ringward.storage.history.undo import changeset_of, parts_of
from ringward.storage.postgres.read.key_scans import read_live_ids
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.write.authors import authors_setting
from ringward.storage.postgres.write.changes import (
    FIND_BY_KEY,
    ChangeStatement,
    changeset_statements,
    deletion_statements,
    execute_changes,
    planner_settings,
)
from ringward.storage.postgres.write.filters import have_matches, read_matches
from ringward.storage.postgres.write.history import decide_undo
from ringward.storage.postgres.write.locks import locks_on_stripes, locks_on_tenant
from ringward.storage.postgres.write.permits import TransactionKind
from ringward.storage.postgres.write.renames import read_rename_log
from ringward.storage.postgres.write.schedule import (
    FENCE,
    WITH_TIMES,
    ensure_none_due,
    read_due,
    read_stored,
    update_schedule,
)
from ringward.storage.postgres.write.transaction_record import TransactionRecord, finish_long, record_transaction
from ringward.storage.postgres.write.writer import PostgresWriter
from ringward.storage.renames.twins import with_twins
from ringward.storage.schedule import (
    TRANSITIONS_PER_COMMIT,
    NothingDue,
    TransitionsDue,
    effective_at,
    has_periods,
    transitions_of,
    with_additions,
)
from ringward.storage.write_queue import (
    MAX_GROUP_ROWS,
    QueuedWrite,
    QueueLimits,
    Regroup,
    RenamesChanged,
    WriteGroup,
    WriteQueue,
)

_MAX_RUNNING = 4  # groups of one tenant; an import sends as many batches at once
_NO_CHANGES = Changeset()


class _Changes(NamedTuple):
    """What a transaction changes.

    Attributes:
        authors: The result of ``authors_setting``.
        renames: The log that the tenant must have; None if the changes are right for any.
        statements: Those of the changesets, if they are encoded already.
    """

    changesets: Sequence[Changeset]
    authors: str
    deletions: Sequence[Deletion] = ()
    schema: RequiredSchema | None = None
    renames: RenameLog | None = None
    statements: Sequence[ChangeStatement] | None = None


class GroupCommitter:
    """Commits the groups of its ``queue``, the starts and ends that are due, undos and cascades.

    Raises as ``PostgresWriter.commit``.
    """

    def __init__(self, writer: PostgresWriter, settings: PostgresSettings) -> None:
        self._writer = writer
        # One tenant gets at most half of the permits (``permits.py``), if the pool has enough for that.
        max_running = min(max(2, settings.max_connections // 4), _MAX_RUNNING)
        limits = QueueLimits(settings.max_waiting, settings.statement_timeout_s, max_running=max_running)
        if not settings.group_commit:
            limits = limits._replace(max_group_size=1, max_running=max(1, settings.max_connections // 2))
        self.queue = WriteQueue(self._commit, limits)

    async def apply_due(self, tenant: str) -> None:
        """See VersionReader."""
        applied = TRANSITIONS_PER_COMMIT
        authors = authors_setting([SCHEDULE_AUTHOR])

        async def work(connection: asyncpg.Connection) -> TransactionRecord:
            nonlocal applied
            due = await read_due(connection, tenant)
            applied = len(due)
            if not applied:
                raise NothingDue
            return await _apply(connection, tenant, _Changes(transitions_of(due), authors))

        with suppress(NothingDue):
            # A full transaction may have left further transitions that are due.
            while applied == TRANSITIONS_PER_COMMIT:
                await self._writer.commit_recorded(TransactionKind(locks_on_tenant(tenant), WITH_TIMES), work)

    async def undo(self, tenant: str, undo: Undo, *, schema: RequiredSchema, author: Author) -> AppliedUndo:
        """See Storage."""
        parts = await parts_of(undo)
        authors = authors_setting([author])
        rows: list[RowUndo] = []

        async def work(connection: asyncpg.Connection) -> TransactionRecord:
            rows[:] = await decide_undo(connection, tenant, undo, parts)
            changes = with_twins(changeset_of(rows), await read_rename_log(connection, tenant))
            record = await _apply(connection, tenant, _Changes([changes], authors, schema=schema))
            return await finish_long(connection, record)

        kind = TransactionKind(locks_on_tenant(tenant), FIND_BY_KEY, is_unbounded=True)
        record = await self._writer.commit_recorded(kind, work)
        return AppliedUndo(record.snapshot, rows)

    async def delete_found(self, tenant: str, find: FindKeys, *, schema: RequiredSchema, author: Author) -> Snapshot:
        """See Storage."""
        authors = authors_setting([author])

        async def work(connection: asyncpg.Connection) -> TransactionRecord:
            keys = await find(partial(read_live_ids, connection, tenant))
            record = await _apply(connection, tenant, _Changes([Changeset.deleting(keys)], authors, schema=schema))
            return await finish_long(connection, record)

        kind = TransactionKind(locks_on_tenant(tenant), FIND_BY_KEY, is_unbounded=True)
        return (await self._writer.commit_recorded(kind, work)).snapshot

    async def _commit(self, group: WriteGroup) -> Sequence[AppliedChange]:
        """Commit a group, and return a result for each write that was sealed; see ``CommitGroup``."""
        tenant = group.tenant
        is_alone = len(group.writes) == 1
        whole = _concatenated([write.change for write in group.writes])
        # Only a write that runs alone may delete any number of rows. A group with too many is split.
        is_unbounded = is_alone and not all(isinstance(where, RelationTuple) for where in whole.deletes)
        kind = TransactionKind(locks_on_stripes(tenant, group.stripes), planner_settings(whole), is_unbounded)
        # Encode now, while the group before this one commits, and not under the locks.
        prepared = _prepared(group)
        deleted: list[int] = []

        async def work(connection: asyncpg.Connection) -> TransactionRecord:
            writes = group.begin()
            # Tested before the transaction gets its id, so that a failed precondition uses up none.
            if whole.preconditions:
                writes = await _test_preconditions(connection, tenant, writes)
            if is_alone and prepared:
                record, counts = await _apply_alone(connection, tenant, writes[0], prepared)
            else:
                is_complete = len(writes) == len(group.writes)
                record, counts = await _apply_together(connection, tenant, writes, prepared if is_complete else None)
            # Replaced, not extended, since a retry runs this function again.
            deleted[:] = counts
            group.seal(writes)
            return record

        while True:
            with suppress(TransitionsDue):
                record = await self._writer.commit_recorded(kind, work)
                return [AppliedChange(record.snapshot, count) for count in deleted]
            # Preconditions must see the starts and ends that are due, so apply those and try again. If that fails, no
            # write of the group is at fault, and the queue must not split the group.
            group.has_begun = False
            try:
                await self.apply_due(tenant)
            except OutcomeUnknown as error:
                # Only the outcome of the transitions is unknown. The group's own writes were not applied.
                raise Unavailable(f"a start or end of a relationship is due: {error}") from error


async def _test_preconditions(
    connection: asyncpg.Connection, tenant: str, writes: Sequence[QueuedWrite]
) -> Sequence[QueuedWrite]:
    """Refuse each write with its first failed precondition, and return the others.

    Raises TransitionsDue if starts or ends have to be applied first, and Regroup if no write is left.
    """
    await ensure_none_due(connection, tenant)
    # No write of a group reads what an earlier one changes, so all can be tested before any change is made.
    tested = [(write, precondition) for write in writes for precondition in write.change.preconditions]
    found = await have_matches(connection, tenant, [precondition.where for _, precondition in tested])
    for (write, precondition), exists in zip(tested, found, strict=True):
        try:
            precondition.ensure(exists=exists)
        except FailedPrecondition as error:
            write.refusal = write.refusal or error
    passed = [write for write in writes if write.is_wanted and write.refusal is None]
    if not passed:
        raise Regroup
    return passed


async def _apply_alone(
    connection: asyncpg.Connection, tenant: str, write: QueuedWrite, changes: _Changes
) -> tuple[TransactionRecord, Sequence[int]]:
    """Apply a single write; return the record, and a list with how many items its filters deleted."""
    record = await _apply(connection, tenant, changes)
    if write.may_take_long(record.deleted):
        record = await finish_long(connection, record)
    return record, [record.deleted]


async def _apply_together(
    connection: asyncpg.Connection, tenant: str, writes: Sequence[QueuedWrite], prepared: _Changes | None
) -> tuple[TransactionRecord, Sequence[int]]:
    """Apply several writes; return the record, and how many items the filters of each write deleted."""
    deletions = {} if prepared else await _matched_keys(connection, tenant, writes)
    try:
        record = await _apply(connection, tenant, prepared or _changes_together(writes, deletions))
    except NotFound as error:
        # This happens after each change of the schema. The writes that require a version all require the same, so all
        # of them are refused without splitting the group. The others are queued again.
        for write in writes:
            write.refusal = error if write.schema else None
        raise Regroup from error
    except RenamesChanged as error:
        for write in writes:
            write.refusal = error
        raise Regroup from error
    return record, [len(deletions[write].keys) if write in deletions else 0 for write in writes]


def _changes_alone(write: QueuedWrite) -> _Changes:
    change = write.change
    deletions = list(deletions_of(change.deletes, change.tuples_written))
    return _Changes(change.writes, authors_setting([write.author]), deletions, write.schema, write.renames)


def _changes_together(writes: Sequence[QueuedWrite], deletions: Mapping[QueuedWrite, Changeset]) -> _Changes:
    """Merge several writes, given the keys that their filters delete.

    Raises as ``authors_setting``.
    """
    # The steps of a write are its deletions and then its changesets. Writes have no key in common, so the first steps
    # of all are merged, then the second, and so on: each write keeps its order, and they share statements.
    steps = [(deletions.get(write, _NO_CHANGES), *write.change.writes) for write in writes]
    changesets = [*map(_merged, zip_longest(*steps, fillvalue=_NO_CHANGES))]
    authors = authors_setting([w.author for w in writes], [[k for c in own for k in c.keys] for own in steps])
    schema = next((write.schema for write in writes if write.schema), None)
    return _Changes(changesets, authors, schema=schema, renames=writes[0].renames)


def _prepared(group: WriteGroup) -> _Changes | None:
    """Return the changes of a group with their statements; None if that has to wait for the locks."""
    if len(group.writes) == 1:
        changes = _changes_alone(group.writes[0])
    elif any(write.change.deletes for write in group.writes):
        return None
    else:
        try:
            changes = _changes_together(group.writes, {})
        except Conflict:
            # It is raised again once the group has begun, and then splits the group.
            return None
    # Times need the transaction's clock, and a very large write would block the event loop if it were encoded at once.
    if has_periods(changes.changesets) or group.writes[0].rows > 2 * MAX_GROUP_ROWS:
        return changes
    return changes._replace(statements=list(changeset_statements(changes.changesets)))


async def _matched_keys(
    connection: asyncpg.Connection, tenant: str, writes: Sequence[QueuedWrite]
) -> Mapping[QueuedWrite, Changeset]:
    """Return the keys that the filters of each write delete.

    Raises LimitExceeded, which splits the group, if there are too many.
    """
    filters = [(write, where) for write in writes for where in write.change.deletes]
    # ``write.rows`` counts each filter as a row already, which its matches now replace.
    room = MAX_GROUP_ROWS - sum(write.rows for write in writes) + len(filters)
    found = await read_matches(connection, tenant, [where for _, where in filters], limit=room + 1)
    if len(found) > room:
        raise LimitExceeded(f"the filters of a group match more than {room} rows")
    matches: dict[QueuedWrite, set[RelationTuple | EntityAttribute]] = {}
    for place, key in found:
        matches.setdefault(filters[place][0], set()).add(key)
    # A tuple that a write both matches and writes stays as it is.
    return {write: Changeset.deleting(keys.difference(write.change.tuples_written)) for write, keys in matches.items()}


def _concatenated(changes: Sequence[AtomicChange]) -> AtomicChange:
    return AtomicChange(
        [precondition for change in changes for precondition in change.preconditions],
        [where for change in changes for where in change.deletes],
        [each for change in changes for each in change.writes],
    )


def _merged(changesets: Sequence[Changeset]) -> Changeset:
    """Return one changeset for several that have no key in common."""
    # Merging moves the writes of one changeset ahead of the deletes of another, which matters only for a shared key.
    return Changeset(
        [row for each in changesets for row in each.tuples_written],
        [row for each in changesets for row in each.attributes_written],
        [key for each in changesets for key in each.tuples_deleted],
        [key for each in changesets for key in each.attributes_deleted],
        {key: period for each in changesets for key, period in each.periods.items()},
        [row for each in changesets for row in each.additions],
    )


async def _apply(connection: asyncpg.Connection, tenant: str, wanted: _Changes) -> TransactionRecord:
    """Record the transaction, delete by filter, apply the changesets, and update the schedule."""
    changesets, authors, deletions, schema, renames, statements = wanted
    expiries = deletion_statements(deletions)
    is_timed = has_periods(changesets)
    if is_timed:
        # Which tuples to write depends on the time in the record, so no change can be sent together with it.
        await connection.execute(WITH_TIMES + FENCE)
        record = await record_transaction(connection, tenant, schema=schema, renames=renames, authors=authors)
        time = record.created_at.timestamp()
        changesets = [
            with_additions(each, await read_stored(connection, tenant, each.tuples_written), time)
            if each.additions
            else each
            for each in changesets
        ]
        changes = chain(expiries, changeset_statements(effective_at(changesets, time)))
    else:
        changes = chain(expiries, changeset_statements(changesets) if statements is None else statements)
        # Send the first change with the record, which saves a round trip.
        record = await record_transaction(
            connection, tenant, change=next(changes, None), schema=schema, renames=renames, authors=authors
        )
        # The history's trigger rejects a write to a tenant with times unless it declares that it maintains them.
        if record.has_times:
            await connection.execute(WITH_TIMES)
    deleted = record.deleted + await execute_changes(connection, tenant, changes)
    # Even a write without times replaces the times of the relationships that it names.
    if is_timed or record.has_times:
        time = record.created_at.timestamp()
        deleted += await update_schedule(connection, tenant, deletions=deletions, changesets=changesets, time=time)
    return record._replace(deleted=deleted)
