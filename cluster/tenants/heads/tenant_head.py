"""Defines what a node knows about a tenant at its last head read, and which calls may use that.

Calls may accept older heads (docs/reference/consistency.md). A head's age counts from the start of its read. A head
from before a write that this node acknowledged is never accepted.

Once the next start or end of a tenant's timed relationships is *due*, a head is used only together with a time
(docs/adr/0020). The database's clock decides what is due. Between reads, this node's clock bounds how far that clock
may have advanced.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from math import inf

from ringward.cluster.tenants.heads.invalidation_log import InvalidationLog
from ringward.cluster.tenants.heads.schedule_window import ScheduleWindow
from ringward.engine.lookup.columns import ColumnTracker
from ringward.model.errors import SnapshotExpired, TokenFault
from ringward.model.renames.log import NO_RENAMES, RenameLog
from ringward.model.snapshot import DatabaseId, Snapshot
from ringward.storage.lease import CLOCK_MARGIN
from ringward.storage.versions import StoreHead, TenantUpdate

_CHANGING_S = 0.2  # for this long after a change, a tenant is expected to change again


@dataclass(slots=True)
class HeadReading:
    """A head, with the times of the last read that returned it.

    Attributes:
        read_at: When that read began, by this node's clock.
        time: The database's Unix time during that read, plus ``lead_s``.
        leased_until: The head shows every write that is acknowledged before then (``lease.py``).
        took_s: The duration of that read.
        lead_s: How far the database's clock is behind that of the former primary.
    """

    head: StoreHead
    read_at: float
    time: float = 0.0
    leased_until: float = -inf
    took_s: float = 0.0
    lead_s: float = 0.0

    def earliest_time(self, now: float) -> float:
        """Return the Unix time that has certainly come at ``now``, a time of this node's clock."""
        return self.time + (now - self.read_at - self.took_s) / CLOCK_MARGIN

    def latest_time(self, now: float) -> float:
        """Return the latest Unix time that may have come at ``now``."""
        return self.time + (now - self.read_at) * CLOCK_MARGIN


@dataclass(slots=True, eq=False)
class TenantHead:
    """What this node knows about a tenant at its last head read.

    It is replaced by a new object, with a new log, whenever changes may have been missed.

    Attributes:
        changed_at: The head at which its last change was found. All snapshots from that one on show the same data.
        used_at: When a call last used the tenant; minus infinity if it was only preloaded.
        deleted_by: See ``TenantUpdate``.
        revision: Replaced whenever an answer may change.
        written_at: The commit time of the last write that this node acknowledged.
        awaited_at: When a batch last began to wait for its head.
        serves_stale: Whether any call has accepted an older head.
        changing_until: The tenant changed recently, so until then a read asks for its changes in its first statement.
        due_at: See ``TenantUpdate``.
        timed_by: See ``TenantUpdate``.
        setbacks: How often a timeline had lost commits without ending when this head was started.
        before_schema: The last reading at which another schema version was the latest, if this head has seen one.
        former_version: That version.
        versions_known_after: The schema version of a reading up to this time is unknown.
        schedule: Its next starts and ends, if they are in memory (``../index/read_ahead.py``).
    """

    name: str
    database: DatabaseId
    reading: HeadReading
    changed_at: Snapshot
    used_at: float
    schema_version: str = ""
    deleted_by: int = 0
    log: InvalidationLog = field(default_factory=InvalidationLog)
    revision: object = field(default_factory=object)
    written_at: float = -inf
    awaited_at: float = -inf
    serves_stale: bool = False
    changing_until: float = -inf
    due_at: float = inf
    timed_by: int = 0
    columns: ColumnTracker = field(default_factory=ColumnTracker)
    setbacks: int = 0
    before_schema: HeadReading | None = None
    former_version: str = ""
    versions_known_after: float = -inf
    schedule: ScheduleWindow | None = None
    renames: RenameLog = NO_RENAMES

    @property
    def is_due(self) -> bool:
        """Whether the head lacks a start or end whose time had come when it was read."""
        return self.due_at <= self.reading.time

    @property
    def can_apply_due(self) -> bool:
        """As ``is_due``, but by the clock of the present primary alone, which decides what a transaction applies."""
        return self.due_at <= self.reading.time - self.reading.lead_s

    @property
    def has_times(self) -> bool:
        """Whether the tenant has timed relationships, or had them since the horizon."""
        return self.due_at < inf or self.timed_by > 0

    def move_to(self, reading: HeadReading, update: TenantUpdate) -> None:
        """Take the result of a head read."""
        # An answer can change although no row did: by a new schema, or because its token has expired or is outdated.
        old_inputs = self.schema_version, self.reading.head.horizon, self.timed_by, self.deleted_by
        if old_inputs != (update.schema_version, reading.head.horizon, update.timed_by, update.deleted_by):
            self.revision = object()
        self.reading = reading
        self.schema_version = update.schema_version
        self.renames = update.renames
        self.deleted_by = update.deleted_by
        self.due_at = update.due_at
        self.timed_by = update.timed_by
        if update.schedule is None:
            self.schedule = None
        else:
            self.columns.record_times(reading.head.snapshot, update.schedule)
            if self.schedule is not None:
                self.schedule.apply(update.schedule)
        self.columns.follow(reading.head, update.changes, has_times=self.has_times)

    def record_change(self) -> None:
        """Record that the last head read has found changed rows."""
        self.revision = object()
        self.changed_at = self.reading.head.snapshot
        self.changing_until = self.reading.read_at + _CHANGING_S

    def record_schema_change(self, former_version: str, before: HeadReading) -> None:
        """Record that the last head read has found a new schema version."""
        if self.before_schema is not None:
            self.versions_known_after = self.before_schema.read_at
        self.before_schema = before
        self.former_version = former_version

    def version_at(self, reading: HeadReading) -> str:
        """Return the schema version for a stale answer at the tenant's reading, or at an earlier one."""
        # Earlier rows with a later schema could allow what no state ever did.
        is_before = self.before_schema is not None and reading.read_at <= self.before_schema.read_at
        return self.former_version if is_before and reading is not self.reading else self.schema_version

    def may_be_due(self, now: float) -> bool:
        """Return whether the next start or end may be due at ``now``, a time of this node's clock."""
        return self.due_at < inf and self.due_at <= self.reading.latest_time(now)

    def has_read_ahead(self, now: float) -> bool:
        """Return whether memory has all starts and ends that may be due."""
        return self.schedule is not None and int(self.reading.latest_time(now)) <= self.schedule.through

    def is_within(self, limit_s: float, now: float, reading: HeadReading | None = None) -> bool:
        """Return whether a call that accepts the age ``limit_s`` may use the head, or the given earlier reading."""
        if limit_s <= 0 or (reading or self.reading).read_at < max(self.written_at, now - limit_s):
            return False
        return not self.may_be_due(now) or self.has_read_ahead(now)

    def expiry_of(self, snapshot: Snapshot) -> TokenFault | None:
        """Return why a snapshot has expired; None if it has not."""
        if not snapshot.covers(self.reading.head.horizon):
            return TokenFault.EXPIRED
        if self.deleted_by and not snapshot.sees(self.deleted_by):
            return TokenFault.ERASED
        return None

    def expiry_error(self, snapshot: Snapshot) -> SnapshotExpired:
        """Return the error for a snapshot that has expired."""
        expiry = self.expiry_of(snapshot)
        cause = "its state has been collected, or the database was reset by SQL"
        if expiry is TokenFault.ERASED:
            cause = "the tenant was deleted since, or a subject was erased"
        message = f"the snap token for transaction {snapshot.xmax - 1} is too old: {cause}"
        return SnapshotExpired(message, token_fault=expiry)

    def accepts(self, reading: HeadReading, limit_s: float, now: float) -> bool:
        """Return whether an earlier reading is within the age ``limit_s``, and neither expired nor outdated."""
        if reading.read_at <= self.versions_known_after:
            return False
        snapshot = reading.head.snapshot
        return self.is_within(limit_s, now, reading) and not self.expiry_of(snapshot) and not self.is_outdated(snapshot)

    def is_outdated(self, snapshot: Snapshot) -> bool:
        """Return whether a snapshot shows other data than the head, and may miss a change of starts or ends."""
        if snapshot.covers(self.changed_at):
            return False
        # Transactions don't commit in order of id. One below timed_by that the snapshot misses may have changed times
        # too, if it can have changed the tenant's data at all.
        late = (xid for xid in snapshot.in_progress if xid < self.timed_by)
        return not snapshot.sees(self.timed_by) or any(map(self.changed_at.sees, late))
