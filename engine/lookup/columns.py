"""Tracks the entities for which a column of a list filter may differ from its relation (docs/adr/0023).

An application's column holds one subject and has no start or end: ``documents.owner_id`` cannot show a second owner, or
that the first has expired. So the *candidates* are the entities with several subjects, and those with a relationship
that has or had times. A filter reads each candidate at its own snapshot. A needless candidate only costs a read, while
a missing one gives a wrong answer.

Filters run concurrently at different snapshots, in any order. Each set of candidates therefore knows the snapshots
for which it is complete, and is not used for others.

A filter names the entity of a relationship that has ended, which no snapshot shows. It must stop doing so once the
subject is erased. So if it names a candidate with times, it asks the store whether anything was erased meanwhile.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Collection, Sequence, Set
from contextlib import aclosing, suppress
from contextvars import Context
from dataclasses import dataclass, field
from typing import Protocol

from ringward.model.errors import AuthzError, FailedPrecondition, SnapshotExpired
from ringward.model.renames.log import NO_RENAMES, RenameLog
from ringward.model.snapshot import Snapshot
from ringward.model.turns import give_way
from ringward.storage.history.removals import Removals
from ringward.storage.reads import TimedPair, TypedRelation, WithSeveral
from ringward.storage.versions import Gap, IndexedStore, ScheduleVersion, StoreHead, Versions

MAX_SEVERAL = 10_000
"""A relation cannot be used as a column if more entities than this have several subjects in it."""

MAX_TIMED = 50_000
"""The most timed relationships of one relation that are kept in memory, at about 200 bytes each."""

_MAX_CHANGED = 100_000  # with more changes, the relation is scanned again when it is next needed
_MAX_GAP_BYTES = 2**25
_MAX_CLEARED = 10_000
_IDS_PER_READ = 1_000
_EMPTY = Snapshot.at_commit(0)


class ReadRemovals(Protocol):
    """``read_removals`` on the node's store."""

    async def __call__(self, tenant: str, known: Removals, *, is_collected: bool) -> Removals:
        """See ``read_removals``."""


@dataclass(slots=True)
class _Several:
    """The entities that may have several subjects in a relation, at the snapshots from ``oldest`` up to the head.

    Attributes:
        scan: The first scan of the relation. It continues if the call that started it is cancelled.
        changed: The entities that have gained a subject since, each with the head that showed it.
        cleared: Former entries of ``changed``, oldest first, each with a head from which on it has at most one subject.
    """

    oldest: Snapshot
    scan: asyncio.Task[Set[str] | AuthzError]
    changed: dict[str, Snapshot] = field(default_factory=dict)
    cleared: deque[tuple[str, Snapshot]] = field(default_factory=deque)

    def changed_for(self, snapshot: Snapshot) -> set[str]:
        """Return the candidates at a snapshot that the scan may lack."""
        ids = set(self.changed)
        for entity, cleared_at in reversed(self.cleared):
            if snapshot.covers(cleared_at):
                break
            ids.add(entity)
        return ids


@dataclass(slots=True)
class _TimedRelationships:
    """The relationships of a relation that were given times up to a snapshot.

    Attributes:
        newest: That snapshot; None before the first scan.
        pairs: The relationships; None if they are too many.
        scan: The scan in progress. It continues if the call that started it is cancelled.
    """

    newest: Snapshot | None
    pairs: set[TimedPair] | None = field(default_factory=set)
    scan: asyncio.Task[AuthzError | None] | None = None


@dataclass(slots=True, eq=False)
class ColumnTracker:
    """The candidates of one tenant.

    Attributes:
        head: The head of the last update.
        horizon: The horizon of the last update.
        changed_at: The first head that showed the current tuples.
        timed_at: The last head at which the tenant had times; None if there was none.
        removals: Nothing in ``timed`` was read before these.
        confirmed_at: The head of the last update before ``removals`` was read.
        gap: The span of changes that ``several`` has not seen. The next filter reads it.
        reading: The read of the gap. It continues if the call that started it is cancelled.
    """

    head: Snapshot = _EMPTY
    horizon: Snapshot = _EMPTY
    changed_at: Snapshot = _EMPTY
    timed_at: Snapshot | None = None
    several: dict[TypedRelation, _Several] = field(default_factory=dict)
    timed: dict[TypedRelation, _TimedRelationships] = field(default_factory=dict)
    removals: Removals = field(default_factory=Removals)
    confirmed_at: Snapshot = _EMPTY
    gap: Gap | None = None
    reading: asyncio.Task[AuthzError | None] | None = None

    def follow(self, head: StoreHead, changes: Versions | None, *, has_times: bool) -> None:
        """Record an update of the tenant.

        Call it for every update, even one without changes: a pending start changes no tuple.

        Args:
            changes: None if the changes were not read, which leaves a gap.
        """
        previous = self.head
        self.head = head.snapshot
        self.horizon = head.horizon
        if has_times:
            self.timed_at = self.head
        if changes is None or changes.tuples or previous is _EMPTY:
            self.changed_at = self.head
        if changes is not None:
            self.record(changes, since=previous)
        elif self.several:
            self.gap = Gap(self.gap.since if self.gap else previous, head)

    def record_times(self, head: Snapshot, changes: Sequence[ScheduleVersion]) -> None:
        """Note the changes of the schedule up to a new head, which saves a scan; call it before ``follow``."""
        for relation, timed in self.timed.items():
            if timed.pairs is None or timed.scan or timed.newest is None or not timed.newest.covers(self.head):
                continue
            for row, *_ in changes:
                if (row.entity_type, row.relation, row.subject_type, row.subject_relation) == relation:
                    timed.pairs.add((row.entity_id, row.subject_id))
            timed.newest = head
            if len(timed.pairs) > MAX_TIMED:
                timed.pairs = None

    def record(self, changes: Versions, *, since: Snapshot) -> None:
        """Note the entities that have gained a subject since a snapshot."""
        for relation, several in [*self.several.items()]:
            for entity_type, entity_id, name, subject_type, _, subject_relation, created_by, _ in changes.tuples:
                # A new row counts even if it has expired: a snapshot between the two heads may see it.
                if (entity_type, name, subject_type, subject_relation) == relation and not since.sees(created_by):
                    several.changed[entity_id] = self.head
            if len(several.changed) > _MAX_CHANGED:
                del self.several[relation]


class ColumnCandidates:
    """The candidates for one filter.

    The tracker must have followed the head up to the snapshot. Methods raise the same errors as ``GraphReader``.

    Args:
        can_scan: False in an outage. ``several`` and ``timed`` then return None instead of reading the store.
        renames: The tenant's. A rename copies no relationship that has ended, so its record has an earlier name.
    """

    def __init__(
        self,
        tracker: ColumnTracker,
        *,
        store: IndexedStore,
        read_removals: ReadRemovals,
        tenant: str,
        snapshot: Snapshot,
        can_scan: bool = True,
        renames: RenameLog = NO_RENAMES,
    ) -> None:
        self._renames = renames
        self._can_scan = can_scan
        self._tracker = tracker
        self._store = store
        self._read_removals = read_removals
        self._removals = tracker.removals
        self._tenant = tenant
        # Drop the time: it affects only timed relationships, which are candidates anyway.
        self._snapshot = snapshot._replace(time=0)
        self._has_time = bool(snapshot.time)

    async def several(self, relation: TypedRelation) -> Set[str] | None:
        """Return a superset of ``scan_several``; None if the snapshot is too old for that.

        Raises the same errors as ``scan_several``.
        """
        tracker = self._tracker
        # Unread changes may add candidates, unless the snapshot is from before them. Concurrent filters share one read,
        # which is shielded so that cancelling one does not fail the others.
        while tracker.gap and not tracker.gap.since.covers(self._snapshot):
            if not self._can_scan:
                return None
            tracker.reading = tracker.reading or asyncio.create_task(self._read_gap(tracker.gap), context=Context())
            if error := await asyncio.shield(tracker.reading):
                raise error
        if not self._can_scan and not (relation in tracker.several and tracker.several[relation].scan.done()):
            return None
        if relation not in tracker.several:
            # Only later changes are recorded, so the scan must see the current tuples, even if this filter's snapshot
            # is older.
            head = self._snapshot if self._snapshot.covers(tracker.changed_at) else tracker.head
            scan = asyncio.create_task(self._first_scan(relation, head), context=Context())
            tracker.several[relation] = _Several(tracker.changed_at, scan)
        several = tracker.several[relation]
        if not self._snapshot.covers(several.oldest):
            return None
        # Take these before the await, during which entries may be dropped and ``oldest`` may advance.
        changed = several.changed_for(self._snapshot)
        found = await asyncio.shield(several.scan)
        if isinstance(found, AuthzError):
            raise found
        return changed.union(found)

    def clear(self, relation: TypedRelation, ids: Collection[str]) -> None:
        """Record that entities have at most one subject at the snapshot, so that later filters need not read them."""
        several = self._tracker.several.get(relation)
        if several is None or self._has_time:
            return
        for entity in ids:
            # If the entity gained a subject after this snapshot, it stays a candidate.
            if entity in several.changed and self._snapshot.covers(several.changed[entity]):
                del several.changed[entity]
                several.cleared.append((entity, self._tracker.changed_at))
        while len(several.cleared) > _MAX_CLEARED:
            # Without the dropped entry, the candidates are incomplete for snapshots from before it was cleared.
            _, several.oldest = several.cleared.popleft()

    async def timed(self, relation: TypedRelation) -> Collection[TimedPair] | None:
        """Return a superset of ``scan_timed``, which may grow at any await; None for more than ``MAX_TIMED``."""
        found: list[set[TimedPair]] = []
        for form in self._forms(relation):
            if (pairs := await self._timed_as(form)) is None:
                return None
            found.append(pairs)
        return found[0] if len(found) == 1 else set[TimedPair]().union(*found)

    async def confirm_timed(self) -> bool:
        """Return whether the store still has all that ``timed`` has returned. If not, ``timed`` scans again."""
        tracker = self._tracker
        head = tracker.head
        # An erasure is a write of the tenant, so it moves the tracker's head.
        if self._can_scan and not tracker.confirmed_at.covers(head):
            known = tracker.removals
            found = await self._read_removals(self._tenant, known, is_collected=not _EMPTY.covers(tracker.horizon))
            if tracker.removals is not known:
                # Another filter has found a removal meanwhile, perhaps an earlier one than this.
                return False
            tracker.confirmed_at = head
            if found is not known:
                tracker.removals = found
                tracker.timed = {}
        is_confirmed = self._removals is tracker.removals
        self._removals = tracker.removals
        return is_confirmed

    def _forms(self, relation: TypedRelation) -> Sequence[TypedRelation]:
        """Return a relation under all names that it and its subjects' relation have had."""
        names = self._renames.all_names_of(relation.entity_type, relation.name)
        usersets = self._renames.all_names_of(relation.subject_type, relation.subject_relation)
        return [relation._replace(name=name, subject_relation=userset) for name in names for userset in usersets]

    async def _timed_as(self, relation: TypedRelation) -> set[TimedPair] | None:
        tracker = self._tracker
        if relation not in tracker.timed:
            # ``timed_at`` knows nothing of times from before the horizon, so the first scan is skipped only if the
            # horizon has never moved.
            never_had_times = tracker.timed_at is None and _EMPTY.covers(tracker.horizon)
            tracker.timed[relation] = _TimedRelationships(tracker.head if never_had_times else None)
        timed = tracker.timed[relation]
        while timed.pairs is not None and not self._is_complete(timed):
            if not self._can_scan:
                return None
            timed.scan = timed.scan or asyncio.create_task(self._extend(relation, timed), context=Context())
            if error := await asyncio.shield(timed.scan):
                raise error
        return timed.pairs

    async def scan_several(self, relation: TypedRelation) -> Set[str]:
        """Read the entities with several subjects.

        Raises FailedPrecondition for more than ``MAX_SEVERAL``.
        """
        return await self._scan_several(relation, self._snapshot)

    async def scan_timed(self, relation: TypedRelation) -> AsyncGenerator[Sequence[TimedPair]]:
        """Do as ``IndexedStore.scan_timed`` does, for all names that the relation has had."""
        for form in self._forms(relation):
            async with aclosing(self._store.scan_timed(self._tenant, self._snapshot, form)) as pages:
                async for page in pages:
                    yield page

    def _is_complete(self, timed: _TimedRelationships) -> bool:
        newest = timed.newest
        timed_at = self._tracker.timed_at
        return newest is not None and (timed_at is None or newest.covers(timed_at) or newest.covers(self._snapshot))

    async def _extend(self, relation: TypedRelation, timed: _TimedRelationships) -> AuthzError | None:
        assert timed.pairs is not None, "a relation with too many is not read again"
        removed_at = self._tracker.removals.shown_at
        snapshot = self._snapshot if self._snapshot.covers(removed_at) else removed_at
        pages = self._store.scan_timed(self._tenant, snapshot, relation, since=timed.newest)
        try:
            async with aclosing(pages):
                async for page in pages:
                    timed.pairs.update(page)
                    if len(timed.pairs) > MAX_TIMED:
                        timed.pairs = None
                        break
        except AuthzError as error:
            return error.copy()
        finally:
            timed.scan = None
        timed.newest = snapshot
        return None

    async def _read_gap(self, gap: Gap) -> AuthzError | None:
        """Read and record the changes of a gap.

        If they are too many or have expired, the relations are dropped, and scanned again when they are needed.
        """
        tracker = self._tracker
        pages = None
        try:
            with suppress(SnapshotExpired):
                pages = await self._store.read_changes(
                    self._tenant, gap, max_rows=_MAX_CHANGED, max_bytes=_MAX_GAP_BYTES
                )
            for page in pages or ():
                tracker.record(page.versions(), since=gap.since)
                await give_way()
        except AuthzError as error:
            return error.copy()
        finally:
            tracker.reading = None
        if pages is None:
            tracker.several.clear()
        # The gap may have grown during the read. Then its new part is still to be read.
        has_grown = tracker.several and tracker.gap is not gap
        tracker.gap = tracker.gap._replace(since=gap.until.snapshot) if has_grown and tracker.gap else None
        return None

    async def _first_scan(self, relation: TypedRelation, head: Snapshot) -> Set[str] | AuthzError:
        try:
            return await self._scan_several(relation, head)
        except AuthzError as error:
            # Don't cache the failure: the next filter scans again.
            self._tracker.several.pop(relation, None)
            return error.copy()

    async def _scan_several(self, relation: TypedRelation, snapshot: Snapshot) -> Set[str]:
        found: set[str] = set()
        beyond: str | None = ""
        while beyond is not None:
            ((ids, beyond),) = await self._store.list_ids(
                self._tenant, snapshot, [WithSeveral(*relation)], beyond=beyond, about=_IDS_PER_READ
            )
            found.update(ids)
            ensure_column(relation, len(found))
        return found


def ensure_column(relation: TypedRelation, several: int) -> None:
    """Raise FailedPrecondition if too many entities have several subjects in a relation."""
    if several > MAX_SEVERAL:
        name = f"{relation.entity_type}#{relation.name}"
        raise FailedPrecondition(f"{name} is no column: more than {MAX_SEVERAL} entities have several subjects in it")
