"""The interface for keeping a copy of tenants in memory: scan their row versions once, then follow the changes."""

from __future__ import annotations

import struct
from collections.abc import AsyncGenerator, Callable, Collection, Iterator, Mapping, Sequence
from itertools import compress
from math import inf
from typing import Any, NamedTuple, Protocol

from ringward.model.attributes import AttributeValue
from ringward.model.periods import Period
from ringward.model.renames.log import NO_RENAMES, RenameLog
from ringward.model.snapshot import Epochs, Snapshot
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.storage.encoding import decode_value, encode_value
from ringward.storage.lease import NO_LEASE, ReadLease
from ringward.storage.reads import GraphReader, TimedPair, TypedRelation

TupleVersion = tuple[str, str, str, str, str, str, int, int]
"""The six fields of a ``RelationTuple``, then the transactions that created and expired it.

The last is 0 if the snapshot of the read does not see an expiry. A store may return its driver's rows, which unpack and
index like tuples.
"""

AttributeVersion = tuple[str, str, str, AttributeValue, int, int]
"""The four fields of an ``Attribute``, then the transactions that created and expired it, as in ``TupleVersion``."""

MAX_CHANGED_ROWS = 100
"""The most row versions in one ``TenantUpdate``. All checks of a node wait while it applies them, about 2 ms."""

MAX_SCHEDULE_CHANGES = 300
"""The most versions of the schedule in one ``TenantUpdate``."""

MAX_WRITES_BETWEEN = 100_000
"""The most transactions and schema versions between two heads for which ``StoreUpdate.changed`` names the tenants."""

CHANGES_PER_PAGE = 50
"""The most row versions in a page of ``read_changes``; an index applies them in under a millisecond."""

MAX_ENTITY_ROWS = 200
"""The most row versions of an entity that ``read_versions`` returns."""

NONE_DUE: Mapping[str, float] = {}  # the default of ``due`` in ``read_head``: no tenant's ``due_at`` is known


class TypeRange(NamedTuple):
    """The entity types from ``first`` to below ``end``, in byte order.

    All names of types are ASCII, so the defaults include every type.
    """

    first: str = ""
    end: str = "\x7f"

    @classmethod
    def only(cls, entity_type: str) -> TypeRange:
        """Return the range of one type."""
        return cls(entity_type, f"{entity_type}\x01")  # no stored text has NUL

    @classmethod
    def all_but(cls, entity_types: Collection[str]) -> Sequence[TypeRange]:
        """Return the ranges before, between and after some types."""
        holes = sorted(map(cls.only, entity_types))
        firsts = [ALL_TYPES.first, *(hole.end for hole in holes)]
        ends = [*(hole.first for hole in holes), ALL_TYPES.end]
        return [*map(cls, firsts, ends, strict=True)]


ALL_TYPES = TypeRange()


class Versions(NamedTuple):
    """Row versions of one tenant, each at most once."""

    tuples: Sequence[TupleVersion] = ()
    attributes: Sequence[AttributeVersion] = ()

    def of_types(self, is_wanted: Callable[[str], bool]) -> Versions:
        """Return the versions whose entity type is wanted."""
        return Versions(
            [row for row in self.tuples if is_wanted(row[0])], [row for row in self.attributes if is_wanted(row[0])]
        )

    def parts(self, size: int) -> Iterator[Versions]:
        """Yield the versions in parts of up to ``size``."""
        for start in range(0, len(self.tuples), size):
            yield Versions(tuples=self.tuples[start : start + size])
        for start in range(0, len(self.attributes), size):
            yield Versions(attributes=self.attributes[start : start + size])


class ScheduleVersion(NamedTuple):
    """A row of the schedule, with the transactions that created and expired it, as in ``TupleVersion``.

    Attributes:
        due_at: Its first start or end that is not applied.
    """

    relationship: RelationTuple
    period: Period
    due_at: int
    created: int
    expired: int

    @classmethod
    def of(cls, row: Sequence[Any], id_offset: int = 0) -> ScheduleVersion:
        """Return the version in a row that starts with ``schedule.VERSION_COLUMNS``, the creation and the expiry."""
        expired = int(row[10])
        created = int(row[9]) + id_offset
        return cls(RelationTuple(*row[:6]), Period(*row[6:8]), row[8], created, expired and expired + id_offset)


class VersionPage(NamedTuple):
    """One or more row versions, column by column, so that many can be moved and kept without an object for each.

    Each text is UTF-8 and ends with NUL; each transaction id has 8 bytes, big-endian. An attribute has its name as the
    relation, no subject type, and its ``value_text`` as the subject id.
    """

    entity_types: bytes
    entity_ids: bytes
    relations: bytes
    subject_types: bytes
    subject_ids: bytes
    subject_relations: bytes
    created: bytes
    expired: bytes

    @classmethod
    def split(cls, versions: Versions, size: int) -> Iterator[VersionPage]:
        """Yield the versions in pages of up to ``size`` rows."""
        rows = [*versions.tuples, *((*row[:3], "", value_text(row[3]), "", *row[4:]) for row in versions.attributes)]
        for start in range(0, len(rows), size):
            *texts, created, expired = zip(*rows[start : start + size], strict=True)
            yield cls._make([*("\0".join((*each, "")).encode() for each in texts), *map(_pack_ids, (created, expired))])

    @property
    def rows(self) -> int:
        """The number of row versions."""
        return len(self.created) // 8

    @property
    def size_bytes(self) -> int:
        """An estimate of the page's memory."""
        return 400 + sum(map(len, self))

    def texts(self, column: int) -> Sequence[str]:
        """Return one of the first six columns."""
        return self[column][:-1].decode().split("\0")

    def types(self) -> set[str]:
        """Return the entity types that occur in the page."""
        return {*self.texts(0)}

    def of_types(self, entity_types: Collection[str]) -> VersionPage:
        """Return a page with only the rows of these entity types."""
        is_kept = [each in entity_types for each in self.texts(0)]
        texts = (b"\0".join((*compress(column.split(b"\0"), is_kept), b"")) for column in self[:6])
        return VersionPage(*texts, *(_pack_ids([*compress(unpack_ids(column), is_kept)]) for column in self[6:]))

    def entities(self) -> set[str]:
        """Return the entities that occur in the page, each as ``type:id``."""
        return {*map(":".join, zip(self.texts(0), self.texts(1), strict=True))}

    def versions(self) -> Versions:
        """Return the rows."""
        rows: list[Any] = [*zip(*map(self.texts, range(6)), *map(unpack_ids, self[6:]), strict=True)]
        # Only attributes have an empty subject type.
        attributes: list[Any] = [(*row[:3], value_of_text(row[4]), *row[6:]) for row in rows if not row[3]]
        return Versions([row for row in rows if row[3]] if attributes else rows, attributes)

    def raised(self, by: int) -> VersionPage:
        """Return the page with a number added to every transaction id."""
        if not by:
            return self
        # An expiry of 0 stands for none, and stays 0.
        created, expired = (_pack_ids([xid and xid + by for xid in unpack_ids(column)]) for column in self[6:])
        return self._replace(created=created, expired=expired)


def value_text(value: AttributeValue) -> str:
    """Return the two columns that store a value, joined by a colon."""
    return "{}:{}".format(*encode_value(value))


def value_of_text(text: str) -> AttributeValue:
    """Return the value that ``value_text`` encoded."""
    kind, _, encoded = text.partition(":")
    return decode_value(int(kind), encoded)


def attribute_version_of(row: Sequence[Any]) -> AttributeVersion:
    """Return the version in a row that starts with the table's columns, the creation and the expiry."""
    return row[0], row[1], row[2], decode_value(int(row[3]), row[4]), row[5], row[6]


def _pack_ids(ids: Sequence[int]) -> bytes:
    return struct.pack(f">{len(ids)}Q", *ids)


def unpack_ids(column: bytes) -> Sequence[int]:
    """Return the transaction ids in a column of a ``VersionPage``."""
    return struct.unpack(f">{len(column) // 8}Q", column)


class StoreHead(NamedTuple):
    """The newest state of a store.

    Attributes:
        timeline: Identifies the sequence of transaction ids. It changes after a failover, restore or restart, and
            snapshots of different timelines can't be compared.
        horizon: Snapshots that don't cover it have expired.
        position: An opaque value. Two heads with equal timeline and position, from any node, show the same data,
            schemas and horizon.
        lineage: Stays the same through restarts and failovers, and changes when a repair or a dump may have rewritten
            rows.
        losses: How many crashes that may have lost commits this node's head reads have noticed on this timeline.
        cursor: An opaque value, from which the store finds the tenants that change after this head.
        last_write_time: The latest Unix time with which any timeline had dated its last write, when this node began to
            read the present one; 0 if there was no write. A clock that shows an earlier time has gone back.
    """

    timeline: str
    snapshot: Snapshot
    horizon: Snapshot
    position: str
    epochs: Epochs = Epochs()
    lineage: str = ""
    losses: int = 0
    cursor: tuple[str, ...] = ()
    lease: ReadLease = NO_LEASE
    last_write_time: float = 0.0

    def continues(self, previous: StoreHead) -> bool:
        """Return whether transaction ids mean the same as at the previous head."""
        return self.timeline == previous.timeline and self.losses == previous.losses

    def includes(self, snapshot: Snapshot) -> bool:
        """Return whether the head shows every write of a snapshot, which may be of another timeline."""
        return self.snapshot.covers(snapshot) and self.epochs.has(snapshot)


class Gap(NamedTuple):
    """The changes that a head shows and an earlier snapshot does not."""

    since: Snapshot
    until: StoreHead


class TenantUpdate(NamedTuple):
    """The state of one tenant at a head.

    Attributes:
        schema_version: The latest version; empty if there is none.
        deleted_by: The newest transaction that deleted the tenant or an erased subject; 0 if there is none or the
            horizon has passed it.
        changes: The versions whose creation or expiry the head sees and the given snapshot does not, in any order. None
            if no snapshot was given; if it has expired, is not covered by the head or misses ``deleted_by``; if the
            head does not continue the previous one; or if there are too many.
        due_at: The Unix time of the earliest start or end that the head does not show.
        timed_by: The newest transaction that applied, replaced or deleted times, or wrote a start or an end that had
            come already; 0 if there is none or it has been collected.
        has_gap: Whether ``changes`` is None only because there are too many, so that ``read_changes`` has them.
        schedule: As ``changes``, for the schedule, with a limit of its own. May be None unless the tenant is in the
            argument ``due`` of ``read_head``.
    """

    schema_version: str
    deleted_by: int
    changes: Versions | None
    due_at: float = inf
    timed_by: int = 0
    has_gap: bool = False
    schedule: Sequence[ScheduleVersion] | None = None
    renames: RenameLog = NO_RENAMES


class StoreUpdate(NamedTuple):
    """The result of one head read; all parts show the same moment.

    Attributes:
        changed: Includes every tenant whose data or schemas changed since the previous head; None if any may have.
            That is so after a reset by SQL, a crash, more than ``MAX_WRITES_BETWEEN`` writes, and if the previous
            head's snapshot has expired. Otherwise a move of the horizon changes no tenant.
        tenants: One update for each tenant that was asked for.
        time: The Unix time of the database during the read.
    """

    head: StoreHead
    changed: Collection[str] | None
    tenants: Mapping[str, TenantUpdate]
    time: float = 0.0


class IndexedStore(GraphReader, Protocol):
    """The reads that a request makes for data that is not in memory."""

    async def read_versions(
        self, tenant: str, snapshot: Snapshot, entities: Sequence[EntityRef]
    ) -> Sequence[Versions | None]:
        """Return the versions of each entity that are visible at a snapshot; None for an entity with too many."""

    async def read_changes(
        self, tenant: str, gap: Gap, *, max_rows: int, max_bytes: int, types: Collection[str] | None = None
    ) -> Sequence[VersionPage] | None:
        """Return what ``TenantUpdate.changes`` would have without its limit; None if that exceeds these limits.

        Raises SnapshotExpired if rows may have been removed, or the timeline has ended.

        Args:
            types: If given, only the rows of these entity types are counted and returned.
        """

    def scan_timed(
        self, tenant: str, snapshot: Snapshot, relation: TypedRelation, *, since: Snapshot | None = None
    ) -> AsyncGenerator[Sequence[TimedPair]]:
        """Yield in pages the relationships that were given times up to a snapshot, whether or not they still exist.

        Later ones and duplicates may be among them. One is missing only after both garbage collection and the history's
        retention have removed it.

        Args:
            since: Relationships that were given times up to this snapshot may be left out.
        """


class VersionReader(IndexedStore, Protocol):
    """Reads heads and row versions.

    Methods that take a snapshot raise as those of ``SnapshotReader``.
    """

    async def read_head(
        self, previous: StoreHead | None, tenants: Mapping[str, Snapshot | None], due: Mapping[str, float] = NONE_DUE
    ) -> StoreUpdate:
        """Read the newest state, which includes every write acknowledged before the call.

        Returns ``previous`` itself as the head if nothing was committed since. Raises Unavailable if the server does
        not accept writes, since another server may.

        Args:
            tenants: The tenants to read an update for, each with the snapshot at which the caller knows it.
            due: For those with times, ``due_at`` at that snapshot. It spares a store the search among applied
                transitions.
        """

    async def count_changes(self, tenant: str, gap: Gap, *, max_rows: int) -> Mapping[str, int] | None:
        """Count the rows of ``read_changes`` by entity type; None if there are more than ``max_rows``.

        A row that is both created and expired within the gap may count twice. Raises as ``read_changes``.
        """

    async def apply_due(self, tenant: str) -> None:
        """Apply the tenant's starts and ends that are due, earliest first, in transactions of limited size.

        Any number of nodes may do so at once. Commits nothing if none is due. Raises as a write does.
        """

    def scan_schedule(
        self, tenant: str, snapshot: Snapshot, seconds: range
    ) -> AsyncGenerator[Sequence[ScheduleVersion]]:
        """Yield in pages the rows of the schedule at a snapshot that are due in some seconds, earliest first."""

    async def has_times(self, tenant: str, snapshot: Snapshot) -> bool:
        """Return whether the tenant has or had timed relationships.

        The result is False only if the snapshot shows none. The call needs no head read.
        """

    async def read_renames(self, tenant: str, snapshot: Snapshot) -> RenameLog:
        """Return the tenant's log with at least the steps that a snapshot sees.

        The call needs no head read.
        """

    async def count_versions(self, tenant: str, limit: int, types: TypeRange = ALL_TYPES) -> Mapping[str, int]:
        """Count the live tuples and attributes of each entity type that has any, each up to the limit."""

    def scan_expiries(self, tenant: str, types: TypeRange, *, per_entity: int) -> AsyncGenerator[Sequence[int]]:
        """Yield in pages the transaction that expired each stored version, in any order.

        This reads at no snapshot, so it is only an estimate of what ``scan_versions`` finds.

        Args:
            per_entity: How many of an entity's expiries are enough. The others may be left out.
        """

    def scan_versions(
        self, tenant: str, snapshot: Snapshot, size: int = 2000, types: TypeRange = ALL_TYPES, *, expired_from: int = 0
    ) -> AsyncGenerator[VersionPage]:
        """Yield the versions whose creation a snapshot sees, expired ones included, in pages of up to ``size``.

        Tuples are sorted by entity type, entity id, relation, subject relation, subject type and subject id; attributes
        by entity type and entity id. Versions that expired behind the horizon may be missing.

        Args:
            expired_from: Versions are left out if the snapshot sees their expiry, and its id is lower than this.
        """
