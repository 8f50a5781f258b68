"""The interface of a store, and the guarantees that every store gives.

- Errors are those of ``model/errors.py``; exceptions and messages of the database driver never leave a store.
- Data is separate for each tenant. A tenant does not have to be created before it is used.
- Names and ids are any text without NUL. A store may reject text with NUL, or invalid Unicode, with InvalidRequest.
- A write is atomic: once it returns, it is durable and visible in every later head. If it raises
  OutcomeUnknown or is cancelled, it may have been applied or may still be applied, but never in part. After any other
  error, nothing of it becomes visible. Concurrent writes of different keys may share a transaction and its snapshot.
- The snapshot returned by a write includes that write. Reads at equal snapshots return equal results, however much is
  written in between, until the snapshot falls behind the horizon and is rejected.
- A snapshot carries its epoch, by which a store notices that a restore has lost one of its writes. Such a snapshot is
  rejected with SnapshotExpired.
- Every change is recorded in the tenant's history under its ``author``, in the same transaction.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence, Set
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum
from hashlib import sha256
from math import inf
from typing import NamedTuple, Protocol

from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.erasure import Erasure, PastErasure, SubjectGrants, TenantHorizon
from ringward.model.errors import Conflict, ErrorCode, NotFound, SnapshotExpired, TokenFault
from ringward.model.history import UNKNOWN_AUTHOR, Author, HistoryEntry, HistoryFilter
from ringward.model.periods import Period, Relationship, text_of_time
from ringward.model.renames.log import NO_RENAMES, RenameLog
from ringward.model.renames.names import NO_NAMES, SchemaNames
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.model.turns import give_way
from ringward.model.undo import RowKey, RowUndo, Undo
from ringward.storage.atomic import Precondition
from ringward.storage.lease import LeaseStore
from ringward.storage.reads import DataFilter, Page, PageRequest, SnapshotReader, TupleFilter
from ringward.storage.scans.id_scans import ReadIdStep
from ringward.storage.scans.key_scans import KeyScanner
from ringward.storage.versions import VersionReader

# --- writes ---


@dataclass(frozen=True, slots=True)
class Changeset:
    """Changes that are applied in this order: write tuples, write attributes, delete tuples, delete attributes.

    Writing an existing tuple and deleting a missing item change nothing. Writing an attribute replaces its value; if
    one attribute is written twice, the last value wins.

    Attributes:
        periods: The times of some of the written tuples. Writing or deleting a tuple replaces the times it had. A
            written tuple that does not hold at the time of the transaction is deleted.
        additions: Some of ``tuples_written``, with times that are joined with the stored ones instead of replacing
            them; see ``schedule.with_additions``.
    """

    tuples_written: Sequence[RelationTuple] = ()
    attributes_written: Sequence[Attribute] = ()
    tuples_deleted: Sequence[RelationTuple] = ()
    attributes_deleted: Sequence[EntityAttribute] = ()
    periods: Mapping[RelationTuple, Period] = field(default_factory=dict)
    additions: Sequence[Relationship] = ()

    @classmethod
    def deleting(cls, keys: Collection[RelationTuple | EntityAttribute]) -> Changeset:
        """Return the changeset that deletes tuples and attributes."""
        return cls(
            tuples_deleted=[key for key in keys if isinstance(key, RelationTuple)],
            attributes_deleted=[key for key in keys if isinstance(key, EntityAttribute)],
        )

    @property
    def keys(self) -> Sequence[RelationTuple | EntityAttribute]:
        """The keys of all tuples and attributes that are written or deleted."""
        attributes = [attribute.key for attribute in self.attributes_written]
        return [*self.tuples_written, *attributes, *self.tuples_deleted, *self.attributes_deleted]


@dataclass(frozen=True, slots=True)
class AtomicChange:
    """Preconditions on the state before the change, then deletes by filter, then the changesets in order.

    An empty filter matches all tuples or attributes. A tuple that matches a delete and is also written stays as it
    is: the feed and the history show no change of it.
    """

    preconditions: Sequence[Precondition] = ()
    deletes: Sequence[DataFilter] = ()
    writes: Sequence[Changeset] = ()

    @property
    def tuples_written(self) -> Sequence[RelationTuple]:
        """The tuples that any of the changesets writes."""
        return [row for changes in self.writes for row in changes.tuples_written]


class AppliedChange(NamedTuple):
    """The result of an atomic change.

    Attributes:
        deleted: How many items its filters removed, pending relationships included.
    """

    snapshot: Snapshot
    deleted: int


class RequiredSchema(NamedTuple):
    """The schema version that a write took for the tenant's latest, which it must still be when the write is applied.

    Attributes:
        names: Given with ``era`` for a version that the caller has pinned, which a rename may then have retired.
        is_copy: Whether that version may be retired, and rows may have the old name of its clause after the rename.
    """

    version: str
    names: SchemaNames = NO_NAMES
    era: int = 0
    is_copy: bool = False

    def not_found(self, tenant: str) -> NotFound:
        """Return the error for a tenant that does not meet the requirement."""
        return NotFound(f"tenant {tenant!r} has no latest schema version {self.version!r}", ErrorCode.SCHEMA_NOT_FOUND)


FindKeys = Callable[[ReadIdStep], Awaitable[Collection[RowKey]]]
"""Returns the keys of the rows to delete, given a function that reads the tenant's present rows.

A store calls it again if it retries its transaction.
"""


class DataWriter(Protocol):
    """Changes tuples and attributes.

    A write without changes is a transaction too, and returns a new snapshot.
    """

    async def apply(
        self,
        tenant: str,
        change: AtomicChange,
        *,
        schema: RequiredSchema | None = None,
        author: Author = UNKNOWN_AUTHOR,
        not_after: float = inf,
    ) -> AppliedChange:
        """Apply a change in one transaction.

        No other write of the tenant comes between its preconditions and its end. While a rename is live, a change of
        either name changes both, and both count in ``deleted``.

        Raises FailedPrecondition for the first precondition that does not hold, and NotFound (SCHEMA_NOT_FOUND) if the
        tenant lacks ``schema`` inside the transaction. Raises DeadlineExceeded if the commit has not begun by the Unix
        time ``not_after``, and LimitExceeded if too many writes of the tenant are waiting. Raises NotFound for a name
        that a rename has dropped, and for a version that it has retired.
        """


# --- the newest state ---


@dataclass(frozen=True, slots=True)
class Head:
    """The newest snapshot of a tenant, and its latest schema version; the version is empty if there is none."""

    snapshot: Snapshot
    schema_version: str
    renames: RenameLog = NO_RENAMES


# --- the change feed ---


class ChangeKind(Enum):
    """Whether a tuple or attribute was created or deleted, or a relationship was stored that starts later."""

    CREATE = "create"
    DELETE = "delete"
    SCHEDULE = "schedule"


class Change(NamedTuple):
    """One created or deleted item.

    A replaced value is a DELETE of the old attribute and a CREATE of the new one.

    Attributes:
        item: The tuple or attribute. Only ``Commit.with_times`` has items of the type ``Relationship``.
    """

    operation: ChangeKind
    item: RelationTuple | Relationship | Attribute


class Commit(NamedTuple):
    """The changes of one transaction: tuples, then attributes, each in the order they were written.

    A large transaction comes as a chain of parts, each of which is a ``Commit`` and may be empty.

    Attributes:
        xid: The transaction's id, as snapshots count it.
        snapshot: Includes this transaction and every earlier one of the feed, so the feed can be resumed from it.
        changes: Empty if the transaction changed nothing.
        with_times: The same changes with the times of created tuples, followed by the relationships of which only times
            or a pending start changed. None if no times changed.
        rest: Returns the next part, and can be called more than once; None if no part follows. It raises
            SnapshotExpired if rows of the transaction may have been removed or lost meanwhile.
    """

    xid: int
    snapshot: Snapshot
    changes: Sequence[Change]
    with_times: Sequence[Change] | None = None
    rest: Callable[[], Awaitable[Commit]] | None = None


class ChangeFeed(Protocol):
    """The committed transactions of each tenant, without gaps or duplicates.

    Transactions that change the same item come in commit order. Two readers may get others in different orders, and
    may get different snapshots for the same transaction.
    """

    async def commits_since(self, tenant: str, since: Snapshot, max_commits: int) -> Sequence[Commit]:
        """Return up to ``max_commits`` transactions of the tenant after a snapshot; empty if there are none yet.

        Their number of changes is limited, so there may be fewer. Raises SnapshotExpired if the snapshot is behind
        the horizon or older than a deletion of the tenant, since later changes may be gone.
        """

    async def wait_for_commit(self, tenant: str, since: Snapshot) -> None:
        """Wait until ``commits_since`` may return a transaction.

        The call may return too early, but never misses a commit.

        May raise what ``commits_since`` would raise, also for a deletion of the tenant that overlaps with the call.
        """


# --- times ---


class StoredSince(NamedTuple):
    """When a tuple or attribute was written.

    Attributes:
        is_at_latest: Whether the time is only an upper bound, since the exact one has been collected.
    """

    time: datetime
    is_at_latest: bool


class TimeReader(Protocol):
    """Relates times to snapshots.

    A transaction counts from when it has its locks; a large one, which may take long, from right before its commit.
    Garbage collection removes the times of old transactions, except for one transaction per hour.
    """

    async def now(self) -> datetime:
        """Return the time of the clock that dates transactions."""

    async def wait_for_writes(self, tenant: str, time: datetime) -> None:
        """Return once no running write of a tenant's data or schema can be dated up to a time, which has passed.

        A write is dated before it commits. So only after this call is the tenant's state at that time final.
        """

    async def snapshot_at(self, time: datetime) -> Snapshot:
        """Return the state at a time, as far as it is committed; for a future time the newest.

        Raises SnapshotExpired for one from before the horizon.
        """

    async def is_same_state(self, tenant: str, snapshot: Snapshot, other: Snapshot) -> bool:
        """Return whether two snapshots see the same transactions of a tenant; False if one is behind the horizon."""

    async def oldest_time(self, tenant: str) -> datetime | None:
        """Return the earliest time at which a tenant can be read; None if no state is gone.

        States are gone after garbage collection, the tenant's deletion, and an erasure that removed rows.
        """

    async def horizons(self, tenant: str) -> Sequence[TenantHorizon]:
        """Return the tenant's own horizons in order of id, except those that garbage collection has passed."""

    async def is_due(self, tenant: str, snapshot: Snapshot, time: int) -> bool:
        """Return whether a snapshot lacks a start or an end up to a Unix time.

        Raises SnapshotExpired as a ``SnapshotReader`` does.
        """

    async def time_of(self, snapshot: Snapshot) -> datetime | None:
        """Return when the newest transaction that a snapshot shows was committed; None if it shows none.

        Raises SnapshotExpired for one behind the horizon.
        """

    async def stored_since(
        self, tenant: str, snapshot: Snapshot, facts: Sequence[RelationTuple | Attribute]
    ) -> Sequence[StoredSince | None]:
        """Return when each fact was written, in the same order; None for those that the snapshot does not show.

        For an attribute this is when its value was written. Raises SnapshotExpired as a ``SnapshotReader`` does.
        """


def state_expired(time: datetime) -> SnapshotExpired:
    """Return the error for a time whose state has been collected."""
    return SnapshotExpired(f"the state of {text_of_time(time)} has been collected", token_fault=TokenFault.EXPIRED)


# --- starts and ends ---


class DueTenants(NamedTuple):
    """Tenants with starts or ends to apply, and the Unix time of the database."""

    tenants: Sequence[str]
    time: float


class ScheduleStore(Protocol):
    """Keeps the times of relationships until their last start or end is applied.

    Deletes by filter also remove pending relationships. Preconditions see the starts and ends that are due. Methods
    that take a snapshot raise as those of ``SnapshotReader``.
    """

    async def due_tenants(self) -> DueTenants:
        """Return the tenants with the earliest due starts and ends; none if nothing is due."""

    async def read_periods(
        self, tenant: str, snapshot: Snapshot, tuples: Sequence[RelationTuple]
    ) -> Mapping[RelationTuple, Period]:
        """Return the periods of the given tuples, leaving out tuples without times."""

    async def read_pending(
        self, tenant: str, snapshot: Snapshot, where: TupleFilter, page: PageRequest, *, or_ending: bool = False
    ) -> Page[Relationship]:
        """Return the relationships whose start the snapshot does not show, in order of writing.

        Args:
            or_ending: Also returns those that have started, and whose end it does not show.
        """


# --- schemas, tenants, bundles ---


@dataclass(frozen=True, slots=True)
class SchemaRecord:
    """A stored schema version: its text, and an id that sorts by time.

    Attributes:
        era: See ``model/renames/log.py``. Only ``SchemaStore.read`` sets it.
    """

    version: str
    text: str
    created_at: datetime
    era: int = field(default=0, compare=False)

    def ensure_text(self, stored: str) -> None:
        """Raise Conflict (UNIQUE_CONSTRAINT) if the text that is stored under this id differs."""
        if stored != self.text:
            raise Conflict(f"schema version {self.version!r} exists with another text", ErrorCode.UNIQUE_CONSTRAINT)


NO_COMPILED_TEXTS: Mapping[str, SchemaNames] = {}


class RowGroup(NamedTuple):
    """Live or pending rows that differ only in ids and values; wildcards and zero values have groups of their own.

    Attributes:
        sample: A row that would be in the group. It need not be stored.
    """

    sample: RelationTuple | Attribute
    size: int


class RowGuard(NamedTuple):
    """A test of the tenant's rows, between which and the new version no write can come.

    Attributes:
        judge: Gets the groups of each filter, and raises to refuse the version. It may run on another thread.
    """

    filters: Sequence[DataFilter]
    judge: Callable[[Sequence[Sequence[RowGroup]]], None]


class NewVersion(NamedTuple):
    """A version that is to be stored.

    Attributes:
        replacing: The version that must be the latest until then, if any.
    """

    record: SchemaRecord
    names: SchemaNames
    replacing: str | None = None
    guard: RowGuard | None = None

    def ensure_follows(self, latest: str) -> None:
        """Raise Conflict unless the version may follow the latest one."""
        if self.replacing is not None and self.replacing != latest:
            raise Conflict(f"schema version {self.replacing!r} is not the latest any more, {latest!r} is")


class StoredVersion(NamedTuple):
    """When a schema version was stored in this database, which for a restored one is later than its ``created_at``.

    Attributes:
        is_in_history: Whether the history has its entry. If not, the time is that of its creation.
    """

    version: str
    time: datetime
    is_in_history: bool


class SchemaStore(Protocol):
    """Stores schema versions, which never change once written."""

    async def write(
        self,
        tenant: str,
        text: str,
        *,
        names: SchemaNames = NO_NAMES,
        replacing: str | None = None,
        guard: RowGuard | None = None,
        author: Author = UNKNOWN_AUTHOR,
    ) -> str:
        """Store a new version, which becomes the latest; return its id.

        If the version is a step of a rename, the same transaction copies or deletes the rows. It then has no time
        limit, and the tenant's other writes wait. They also wait while the rows for a ``guard`` are counted.

        Raises what the guard raises, Conflict if ``replacing`` is given and is not the latest version, and
        FailedPrecondition if the tenant's renames or rows don't allow the version.

        Args:
            names: The compiled text.
        """

    async def restore(
        self,
        tenant: str,
        records: Sequence[SchemaRecord],
        *,
        names: Mapping[str, SchemaNames] = NO_COMPILED_TEXTS,
        author: Author = UNKNOWN_AUTHOR,
    ) -> None:
        """Append the versions that the tenant lacks, in order.

        That is one transaction, except that each step of a rename has its own. Raises Conflict (UNIQUE_CONSTRAINT) if
        an id exists with another text, and FailedPrecondition as ``write``.

        Args:
            names: The compiled form of each text.
        """

    async def read(self, tenant: str, version: str) -> SchemaRecord | None:
        """Return a version, or None if the tenant does not have it."""

    async def tenant_ids(self, after: str, limit: int) -> Sequence[str]:
        """Return the next tenants that have a schema, in byte order, whether or not they were created."""

    async def digests(self, versions: Sequence[tuple[str, str]]) -> Sequence[str | None]:
        """Return the ``version_digest`` of each (tenant, version), in order; None if it does not exist.

        This is one statement on the writer, meant for about a hundred versions.
        """

    async def read_page(self, tenant: str, page: PageRequest) -> Page[SchemaRecord]:
        """Return a page of versions, newest first.

        Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) for a malformed token.
        """

    async def stored_times(self, tenant: str) -> Sequence[StoredVersion]:
        """Return when each version was stored, the oldest first."""


def version_digest(text: str, era: int = 0) -> str:
    """Return what identifies the text and the era of a version: the text's hex SHA-256, followed by any era above 0."""
    return sha256(text.encode(errors="surrogatepass")).hexdigest() + (str(era) if era else "")


async def schema_versions(store: SchemaStore, tenant: str) -> AsyncIterator[SchemaRecord]:
    """Yield all versions of a tenant, newest first."""
    token: str | None = ""
    while token is not None:
        page = await store.read_page(tenant, PageRequest(50, token))
        for record in page.items:
            yield record
        token = page.next_token or None


async def schema_texts(store: SchemaStore, tenant: str) -> AsyncIterator[str]:
    """Yield the texts of a tenant's versions for a search, newest first, and give way to other tasks between them.

    Many applications write their schema again at each start, so a text that repeats the previous one is left out.
    """
    text = None
    async for record in schema_versions(store, tenant):
        if record.text != text:
            text = record.text
            await give_way()
            yield text


@dataclass(frozen=True, slots=True)
class Tenant:
    """A registered tenant.

    Attributes:
        created_at: In UTC.
    """

    id: str
    name: str
    created_at: datetime


class TenantStore(Protocol):
    """Stores the list of registered tenants.

    A tenant can be used without being registered.
    """

    async def create(self, tenant_id: str, name: str, *, author: Author = UNKNOWN_AUTHOR) -> Tenant:
        """Register a tenant.

        Raises Conflict (UNIQUE_CONSTRAINT) if the id is taken.
        """

    async def restore(self, tenant: Tenant, *, author: Author = UNKNOWN_AUTHOR) -> None:
        """Register a tenant with its time, or replace the name and time of a registered one."""

    async def read(self, tenant_id: str) -> Tenant | None:
        """Return a tenant, or None if it is not registered."""

    async def read_ids(self, page: PageRequest) -> Page[str]:
        """Return the ids of tenants that are registered or have a schema or a bundle, as ``read_page`` does.

        Nodes write data only under a schema, so this includes every tenant with data.
        """

    async def delete(self, tenant_id: str, *, author: Author = UNKNOWN_AUTHOR) -> None:
        """Delete a tenant and all its data.

        The deletion is a commit, so the head moves. Snapshots from before it are refused for this tenant, in the feed
        too. Raises NotFound (NOT_FOUND) if the tenant is not registered and has no data.
        """

    async def read_page(self, page: PageRequest) -> Page[Tenant]:
        """Return a page of tenants, in order of id.

        Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) for a malformed token.
        """


@dataclass(frozen=True, slots=True)
class BundleOperation:
    """One step of a bundle: templates of changes, applied in the order of a Changeset."""

    relationships_write: Sequence[str] = ()
    relationships_delete: Sequence[str] = ()
    attributes_write: Sequence[str] = ()
    attributes_delete: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Bundle:
    """A named set of templated changes."""

    name: str
    arguments: Sequence[str]
    operations: Sequence[BundleOperation]


class BundleStore(Protocol):
    """Stores bundles by name."""

    async def write(self, tenant: str, bundles: Sequence[Bundle], *, author: Author = UNKNOWN_AUTHOR) -> None:
        """Store the bundles in one transaction, replacing those of the same name."""

    async def read(self, tenant: str, name: str) -> Bundle | None:
        """Return the bundle, or None if there is none of that name."""

    async def read_page(self, tenant: str, page: PageRequest) -> Page[Bundle]:
        """Return a page of bundles, in order of name.

        Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) for a malformed token.
        """

    async def delete(self, tenant: str, name: str, *, author: Author = UNKNOWN_AUTHOR) -> bool:
        """Delete the bundle; return False if there is none of that name."""


# --- the history ---


class AppliedUndo(NamedTuple):
    """The snapshot that includes an undo, and what was done with each row."""

    snapshot: Snapshot
    rows: Sequence[RowUndo]


@dataclass(slots=True)
class RetentionReport:
    """What a removal of old history has done so far."""

    entries_removed: int = 0


class HistoryStore(Protocol):
    """Keeps an entry for each item that a transaction changed.

    Garbage collection does not remove entries. Deleting a tenant removes its entries, except those of the kinds TENANT
    and ERASURE.
    """

    async def read(self, tenant: str, where: HistoryFilter, page: PageRequest) -> Page[HistoryEntry]:
        """Return a page of entries, newest first.

        The work for a page is limited, so any page may be short or empty. Raises InvalidRequest
        (INVALID_CONTINUOUS_TOKEN) for a malformed token.
        """

    async def remove(self, retention_s: float, report: RetentionReport | None = None) -> int:
        """Remove the entries of all tenants that are older than ``retention_s``; return how many were removed.

        These entries are kept at any age: deletions of tenants, all entries of a relationship that still holds or is
        pending, and the last write of a stored attribute. Once that relationship or value is deleted, its old
        entries may stay for another day, or for ``retention_s`` if that is shorter.

        After a call that failed or was cancelled, the next one continues where that call stopped.

        Args:
            report: Updated after each step, so that the caller also knows what such a call has removed.
        """

    async def complete_since(self) -> datetime | None:
        """Return the time from which no entry is missing; None if none ever was.

        Before it, ``remove`` may have removed entries on any node, or rows were changed by SQL.
        """

    async def last_reset(self) -> datetime | None:
        """Return when a change by SQL was last recorded; None if none ever was."""

    async def grants_of(
        self, tenant: str, subject: EntityRef, *, types: Set[str], relations: Set[str]
    ) -> SubjectGrants:
        """Return the grants of a subject that have any row or entry left. This scans the tenant.

        Args:
            types: The grant types that the subject can hold; not empty.
            relations: The relations with which it can hold them, and "" if it can hold one directly.
        """

    async def begin_erasure(self, tenant: str, subject: EntityRef) -> None:
        """Count the erasure of a subject as unfinished, until ``Storage.erase`` succeeds or the tenant is deleted.

        It waits for a running undo.
        """

    async def cancel_erasure(self, tenant: str, subject: EntityRef) -> None:
        """Take back one ``begin_erasure`` that has deleted nothing; other erasures of the subject stay unfinished."""

    async def unfinished_erasures(self, tenant: str) -> Sequence[EntityRef]:
        """Return the subjects whose erasure is running or was interrupted."""

    async def erasures(self, tenant: str) -> Sequence[PastErasure]:
        """Return the finished erasures, in any order."""

    async def oldest_time(self, tenant: str) -> datetime | None:
        """Return the time of a tenant's oldest entry, even a hidden one; None if it has none.

        After a TRUNCATE of the history only later entries count, and without any it is the time of the TRUNCATE.
        """

    async def plan_undo(self, tenant: str, undo: Undo) -> Sequence[RowUndo]:
        """Return what ``Storage.undo`` would do now, without changing anything."""


async def newest_entry(store: HistoryStore, tenant: str, where: HistoryFilter) -> HistoryEntry | None:
    """Return the newest entry that matches a filter; None if there is none."""
    page = await store.read(tenant, where, PageRequest(1))
    # The store scans a limited number of entries for each page, so an empty page need not be the last.
    while page.next_token and not page.items:
        page = await store.read(tenant, where, PageRequest(1, page.next_token))
    return page.items[0] if page.items else None


# --- the store as a whole ---


@dataclass(slots=True)
class CollectionReport:
    """The result of a garbage collection, or what it has done so far.

    Attributes:
        horizon: Snapshots older than this are rejected from now on.
    """

    horizon: Snapshot = Snapshot(1, 1)  # noqa: RUF009 - immutable
    tuples_removed: int = 0
    attributes_removed: int = 0


@dataclass(frozen=True, slots=True)
class TableSizes:
    """The sizes of a store's tables, each by the table's name. A figure that is unknown is left out.

    Attributes:
        size_bytes: The space that a table takes with its indexes. The name ``all`` stands for the whole store, if it
            cannot cheaply tell its tables apart.
        rows: An estimate of a table's rows, expired ones included.
        collectable_rows: An estimate of the rows that garbage collection would remove.
        errors: Why figures of a table are missing.
    """

    size_bytes: dict[str, int] = field(default_factory=dict)
    rows: dict[str, int] = field(default_factory=dict)
    collectable_rows: dict[str, int] = field(default_factory=dict)
    errors: dict[str, str] = field(default_factory=dict)


class Storage(SnapshotReader, VersionReader, DataWriter, Protocol):
    """An open store.

    It reads and writes relationships and attributes itself. Everything else is in one of its attributes.
    """

    schedule: ScheduleStore
    keys: KeyScanner
    feed: ChangeFeed
    times: TimeReader
    schemas: SchemaStore
    tenants: TenantStore
    bundles: BundleStore
    history: HistoryStore

    lease: LeaseStore | None
    """None if the store belongs to one process, which needs no read lease."""

    """Whether writes of different stripes run side by side; see ``stripes.py``."""

    @property
    def mark(self) -> int:
        """The number that identifies the database in its snap tokens; a copy of the database has the same one."""

    async def head(self, tenant: str) -> Head:
        """Return the newest state, which includes every write that was acknowledged before the call.

        Raises Unavailable if the server does not accept writes, since another server may.
        """

    async def undo(self, tenant: str, undo: Undo, *, schema: RequiredSchema, author: Author) -> AppliedUndo:
        """Decide about each row of an undo and apply the result, in one transaction without a time limit.

        No other write of the tenant comes between the decisions and the commit. Raises as ``apply``, and
        FailedPrecondition if changes that the undo relies on are gone.
        """

    async def delete_found(self, tenant: str, find: FindKeys, *, schema: RequiredSchema, author: Author) -> Snapshot:
        """Find rows and delete them with their times, in one transaction without a time limit.

        No other write of the tenant comes between the reads of ``find`` and the commit. During a rename, ``find`` must
        return the twins too. Raises as ``apply`` and as ``find``.
        """

    async def collect_garbage(self, window_s: float, report: CollectionReport | None = None) -> CollectionReport:
        """Move the horizon to the newest commit older than ``window_s`` seconds, and remove the rows expired by then.

        No snapshot from the horizon on can see those rows. Reads and writes may run at the same time. The horizon never
        moves back.

        Args:
            report: Updated after each step, so that the caller also knows what a failed or cancelled call has removed.
        """

    async def release_space(self) -> int:
        """Give free space back to the file system if there is much, and return how many bytes that were.

        Reads go on meanwhile. A database server manages its files itself, so its store does nothing.
        """

    async def measure_tables(self, window_s: float | None) -> TableSizes:
        """Return the sizes of the tables, without reading large ones completely.

        Args:
            window_s: The window of garbage collection. With None, all expired rows count as collectable.
        """

    async def erase(self, erasure: Erasure, deletion: Snapshot, *, author: Author = UNKNOWN_AUTHOR) -> None:
        """Remove the deleted rows, the history and the decisions of a subject, and redact its id in those of others.

        Adds a history entry of the kind ERASURE if the report has changes. After an error, the erasure may be partly
        done.

        Args:
            deletion: The snapshot returned by the write that deleted the subject's data; in a dry run, the head. If
                rows are removed, snapshots that don't see it are refused for this tenant from now on, in the feed too.
        """

    async def ping(self) -> None:
        """Raise Unavailable or StorageFailed, with the reason, if the store can't read and write now."""

    async def close(self) -> None:
        """Finish running writes and release all resources; idempotent."""
