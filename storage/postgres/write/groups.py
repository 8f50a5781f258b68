"""Applies a group of writes in one transaction, most often by one call of ``ringward.write``.

That call only tries its locks. If one is taken, the group waits for it in an open transaction, so that the node can
still drop a write whose caller gives up meanwhile. It then makes the same call, and commits.

A transaction is also open if the node has to decide something under the locks:

- whether preconditions hold, and what added periods make of the stored ones;
- whether a filter that may match any number of rows is too large for a group. The history names the author of each key,
  so a group reads the keys, and is split if they are too many. A write that runs alone deletes by such filters
  directly, for as long as that takes.

A group that only adds relationships takes shared locks, and its rows are their own entries of the history. Any other
group takes exclusive locks, and a deferred trigger copies its changes to the history.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain
from typing import NamedTuple

import asyncpg
from cachetools import TTLCache

from ringward.model.errors import FailedPrecondition, LimitExceeded, NotFound, OutcomeUnknown, Unavailable
from ringward.model.history import SCHEDULE_AUTHOR, Author
from ringward.model.snapshot import Snapshot
from ringward.model.undo import RowUndo, Undo
from ringward.storage.atomic import deletions_of
from ringward.storage.base import AppliedChange, AppliedUndo, Changeset, FindKeys, RequiredSchema
from ringward.storage.history.undo import changeset_of, parts_of
from ringward.storage.postgres.read.key_scans import read_live_ids
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.write.authors import authors_setting
from ringward.storage.postgres.write.changes import (
    FIND_BY_KEY,
    NO_SORT,
    PLAN_FOR_FILTERS,
    NamedRow,
    NetChange,
    RowPattern,
    split_deletes,
)
from ringward.storage.postgres.write.filters import delete_matches, have_matches, read_matches
from ringward.storage.postgres.write.history import decide_undo
from ringward.storage.postgres.write.locks import locks_on_stripes, locks_on_tenant
from ringward.storage.postgres.write.permits import TransactionKind
from ringward.storage.postgres.write.renames import read_rename_log
from ringward.storage.postgres.write.schedule import ensure_none_due, read_due, read_stored
from ringward.storage.postgres.write.transaction_record import (
    CallRefused,
    TransactionRecord,
    WriteCall,
    change_rows,
    finish_long,
    record_transaction,
)
from ringward.storage.postgres.write.writer import MAX_DELAY_S, LoneCall, PostgresWriter
from ringward.storage.renames.twins import with_twins
from ringward.storage.schedule import (
    TRANSITIONS_PER_COMMIT,
    NothingDue,
    TransitionsDue,
    has_periods,
    transitions_of,
    with_additions,
)
from ringward.storage.stripes import exclusive_stripes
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
_MIN_NEW_ROWS = 20  # for trying without a search for duplicates, which uses up a second transaction id
_DUPLICATES_S = 10.0  # for how long a tenant that has written a relationship again is expected to do so


class _WriteRows(NamedTuple):
    """The rows that one write deletes first, and its changesets."""

    deleted: Sequence[NamedRow]
    changesets: Sequence[Changeset]


class GroupCommitter:
    """Commits the groups of its ``queue``, the starts and ends that are due, undos and cascades.

    Raises as ``PostgresWriter.commit``.

    Attributes:
        fallbacks: How many groups were meant to be one call, and needed an open transaction after all.
    """

    def __init__(self, writer: PostgresWriter, settings: PostgresSettings) -> None:
        self._writer = writer
        self.fallbacks = 0
        self._with_duplicates: TTLCache[str, None] = TTLCache(10_000, _DUPLICATES_S)
        # One tenant gets at most half of the permits (``permits.py``), if the pool has enough for that.
        max_running = min(max(2, settings.max_connections // 4), _MAX_RUNNING)
        limits = QueueLimits(
            settings.max_waiting, settings.statement_timeout_s, max_running=max_running, max_delay_s=MAX_DELAY_S
        )
        if not settings.group_commit:
            limits = limits._replace(max_group_size=1, max_running=max(1, settings.max_connections // 2))
        self.queue = WriteQueue(self._commit, limits)

    async def apply_due(self, tenant: str) -> None:
        """See VersionReader."""
        applied = TRANSITIONS_PER_COMMIT
        call = WriteCall(tenant, authors=authors_setting([SCHEDULE_AUTHOR]))

        async def work(connection: asyncpg.Connection) -> TransactionRecord:
            nonlocal applied
            due = await read_due(connection, tenant)
            applied = len(due)
            if not applied:
                raise NothingDue
            return await _apply(connection, call, transitions_of(due))

        with suppress(NothingDue):
            # A full transaction may have left further transitions that are due.
            while applied == TRANSITIONS_PER_COMMIT:
                await self._writer.commit_recorded(TransactionKind(locks_on_tenant(tenant), FIND_BY_KEY), work)

    async def undo(self, tenant: str, undo: Undo, *, schema: RequiredSchema, author: Author) -> AppliedUndo:
        """See Storage."""
        parts = await parts_of(undo)
        call = WriteCall(tenant, schema=schema, authors=authors_setting([author]))
        rows: list[RowUndo] = []

        async def work(connection: asyncpg.Connection) -> TransactionRecord:
            rows[:] = await decide_undo(connection, tenant, undo, parts)
            changes = with_twins(changeset_of(rows), await read_rename_log(connection, tenant))
            return await finish_long(connection, await _apply(connection, call, [changes]))

        kind = TransactionKind(locks_on_tenant(tenant), FIND_BY_KEY, is_unbounded=True)
        record = await self._writer.commit_recorded(kind, work)
        return AppliedUndo(record.snapshot, rows)

    async def delete_found(self, tenant: str, find: FindKeys, *, schema: RequiredSchema, author: Author) -> Snapshot:
        """See Storage."""
        call = WriteCall(tenant, schema=schema, authors=authors_setting([author]))

        async def work(connection: asyncpg.Connection) -> TransactionRecord:
            keys = await find(partial(read_live_ids, connection, tenant))
            return await finish_long(connection, await _apply(connection, call, [Changeset.deleting(keys)]))

        kind = TransactionKind(locks_on_tenant(tenant), FIND_BY_KEY, is_unbounded=True)
        return (await self._writer.commit_recorded(kind, work)).snapshot

    async def _commit(self, group: WriteGroup) -> Sequence[AppliedChange]:
        """Commit a group, and return a result for each write that was sealed; see ``CommitGroup``."""
        is_large = sum(write.rows for write in group.writes) >= _MIN_NEW_ROWS
        transaction = _GroupTransaction(group, are_new=is_large and group.tenant not in self._with_duplicates)
        try:
            record = await self._run(transaction)
        except (NotFound, RenamesChanged) as error:
            # This happens after each change of the schema. The writes that require a version all require the same, so
            # all of them are refused without splitting the group. The others are queued again.
            for write in group.writes:
                if write.refusal is None and (write.schema or isinstance(error, RenamesChanged)):
                    write.refusal = error
            raise Regroup from error
        if record.has_skipped:
            self._with_duplicates[group.tenant] = None
        deleted = Counter(record.deleted)
        deleted[0] += transaction.deleted_by_filters
        return [AppliedChange(record.snapshot, deleted[place]) for place in range(len(group.committing))]

    async def _run(self, transaction: _GroupTransaction) -> TransactionRecord:
        group = transaction.group
        is_lone_call = transaction.fits_one_call
        while True:
            try:
                if is_lone_call:
                    return await self._writer.commit_call(transaction.kind.locks, transaction.lone_call)
                return await self._writer.commit_recorded(transaction.kind, transaction.work)
            except CallRefused as refusal:
                self.fallbacks += is_lone_call
                is_lone_call = False
                transaction.only_adds &= not refusal.needs_exclusive_locks
                group.take_back()
            except TransitionsDue:
                # Preconditions must see the starts and ends that are due, so apply those and try again. If that fails,
                # no write of the group is at fault, and the queue must not split the group.
                group.has_begun = False
                try:
                    await self.apply_due(group.tenant)
                except OutcomeUnknown as error:
                    # Only the outcome of the transitions is unknown. The group's own writes were not applied.
                    raise Unavailable(f"a start or end of a relationship is due: {error}") from error


class _GroupTransaction:
    """The attempts to commit one group.

    Args:
        are_new: See ``WriteCall``.

    Attributes:
        only_adds: Whether the next attempt takes shared locks, and stores the authors in the rows.
        deleted_by_filters: How many items a write that runs alone has deleted directly by its filters.
    """

    def __init__(self, group: WriteGroup, *, are_new: bool) -> None:
        self.group = group
        self._are_new = are_new
        self.only_adds = group.only_adds
        self.deleted_by_filters = 0
        self._deletes = {write: split_deletes(write.change) for write in group.writes}
        self._has_filters = any(deletes.filters for deletes in self._deletes.values())
        self._has_preconditions = any(write.change.preconditions for write in group.writes)
        # A write that runs alone may delete any number of rows. A group with too many is split.
        self._is_unbounded = self._has_filters and len(group.writes) == 1
        self._is_long = group.writes[0].rows > MAX_GROUP_ROWS

    @property
    def fits_one_call(self) -> bool:
        """Whether the node has nothing to decide under the locks."""
        has_additions = any(changes.additions for write in self.group.writes for changes in write.change.writes)
        return not (self._has_preconditions or self._has_filters or self._is_long or has_additions)

    @property
    def kind(self) -> TransactionKind:
        """What the next attempt needs."""
        stripes = self.group.stripes if self.only_adds else exclusive_stripes(self.group.stripes)
        locks = locks_on_stripes(self.group.tenant, stripes, is_shared=self.only_adds)
        setup = PLAN_FOR_FILTERS + NO_SORT if self._has_filters or self._has_preconditions else FIND_BY_KEY
        return TransactionKind(locks, setup, self._is_unbounded)

    def lone_call(self, server_time: float) -> LoneCall:
        """Begin and seal an attempt that is one call, and return that call."""
        writes = self.group.begin()
        rows = [_WriteRows(self._deletes[write].rows, write.change.writes) for write in writes]
        call = self._call(writes, rows)._replace(rows=_net_change(rows, server_time))
        self.group.seal(writes, is_one_call=True)
        commit_within_s = min(write.not_after for write in writes) - time.time()
        begin_within_s = min(write.deadline_s for write in writes) - time.monotonic()
        return LoneCall(call, min(begin_within_s, commit_within_s), commit_within_s)

    async def work(self, connection: asyncpg.Connection) -> TransactionRecord:
        """Run an attempt in an open transaction that holds the locks."""
        tenant = self.group.tenant
        writes = self.group.begin()
        # Tested before the transaction gets its id, so that a failed precondition uses up none.
        if self._has_preconditions:
            writes = await _test_preconditions(connection, tenant, writes)
        matches = await self._matches(connection, writes) if self._has_filters and not self._is_unbounded else {}
        rows = [
            _WriteRows([*self._deletes[write].rows, *matches.get(write, ())], write.change.writes) for write in writes
        ]
        call = self._call(writes, rows)
        # Times need the transaction's clock, and filters must not match the rows that it adds.
        if self._is_unbounded or self._is_long or any(has_periods(each.changesets) for each in rows):
            record = await record_transaction(connection, call)
            if self._is_unbounded:
                deletions = deletions_of(self._deletes[writes[0]].filters, writes[0].change.tuples_written)
                self.deleted_by_filters = await delete_matches(connection, record, deletions)
            record = await _change(connection, record, rows)
            if writes[0].may_take_long(self.deleted_by_filters):
                record = await finish_long(connection, record)
        else:
            record = await record_transaction(connection, call._replace(rows=_net_change(rows, 0.0)))
        self.group.seal(writes)
        return record

    def _call(self, writes: Sequence[QueuedWrite], rows: Sequence[_WriteRows]) -> WriteCall:
        """Return the call for some writes, without its rows; raise as ``authors_setting``."""
        schema = next((write.schema for write in writes if write.schema), None)
        authors = [write.author for write in writes]
        call = WriteCall(self.group.tenant, schema=schema, renames=writes[0].renames)
        if self.only_adds:
            return call._replace(row_authors=authors, are_new=self._are_new)
        # The function itself names the author of the rows that a pattern finds.
        keys = (
            chain((row for row in deleted if not isinstance(row, RowPattern)), *(each.keys for each in changesets))
            for deleted, changesets in rows
        )
        return call._replace(authors=authors_setting(authors, keys))

    async def _matches(
        self, connection: asyncpg.Connection, writes: Sequence[QueuedWrite]
    ) -> Mapping[QueuedWrite, set[NamedRow]]:
        """Return the keys that the filters of each write delete.

        Raises LimitExceeded, which splits the group, if there are too many.
        """
        filters = [(write, where) for write in writes for where in self._deletes[write].filters]
        # ``write.rows`` counts each filter as a row already, which its matches now replace.
        room = MAX_GROUP_ROWS - sum(write.rows for write in writes) + len(filters)
        found = await read_matches(connection, self.group.tenant, [where for _, where in filters], limit=room + 1)
        if len(found) > room:
            raise LimitExceeded(f"the filters of a group match more than {room} rows")
        matches: dict[QueuedWrite, set[NamedRow]] = {}
        for place, key in found:
            matches.setdefault(filters[place][0], set()).add(key)
        # A tuple that a write both matches and writes stays as it is.
        return {write: keys.difference(write.change.tuples_written) for write, keys in matches.items()}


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


async def _apply(connection: asyncpg.Connection, call: WriteCall, changesets: Sequence[Changeset]) -> TransactionRecord:
    """Record the transaction, and apply changesets of any size."""
    return await _change(connection, await record_transaction(connection, call), [_WriteRows((), changesets)])


async def _change(
    connection: asyncpg.Connection, record: TransactionRecord, writes: Sequence[_WriteRows]
) -> TransactionRecord:
    """Apply writes as of the time of their transaction."""
    time = record.created_at.timestamp()
    added = [key for write in writes for changes in write.changesets for key, _ in changes.additions]
    stored = {each.key: each for each in await read_stored(connection, record.tenant, added)}

    def joined(changes: Changeset) -> Changeset:
        own = [stored[key] for key, _ in changes.additions if key in stored]
        return with_additions(changes, own, time) if changes.additions else changes

    writes = [_WriteRows(deleted, [*map(joined, changesets)]) for deleted, changesets in writes]
    return await change_rows(connection, record, _net_change(writes, time))


def _net_change(writes: Sequence[_WriteRows], time: float) -> NetChange:
    change = NetChange()
    for place, (deleted, changesets) in enumerate(writes):
        change.include(place, deleted, changesets, time)
    return change
