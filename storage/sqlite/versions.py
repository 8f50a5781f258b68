"""Reads heads and row versions of the embedded store.

The head comes from the ``CommitRange`` in memory. The file may be ahead of it, so every read is bounded by the head.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncGenerator, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import product
from math import inf

from ringward.model.errors import InvalidRequest, SnapshotExpired
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef
from ringward.model.turns import give_way
from ringward.storage.sqlite.feed import SqliteChangeReader
from ringward.storage.sqlite.layout import CREATED, LIVE, ROWS_PER_COMMIT
from ringward.storage.sqlite.reader import STATEMENT_COST, CommitRange, Execute, Reader, Row, run_in_slices
from ringward.storage.sqlite.renames import read_log
from ringward.storage.sqlite.schedule import LAST_TIMED_WRITE, NEXT_DUE, TIMED_BY, schedule_changes
from ringward.storage.tables import ATTRIBUTES, TUPLES, Table
from ringward.storage.versions import (
    ALL_TYPES,
    CHANGES_PER_PAGE,
    MAX_CHANGED_ROWS,
    MAX_ENTITY_ROWS,
    MAX_WRITES_BETWEEN,
    NONE_DUE,
    Gap,
    StoreHead,
    StoreUpdate,
    TenantUpdate,
    TypeRange,
    VersionPage,
    Versions,
    attribute_version_of,
    unpack_ids,
)

_ROWS_PER_STATEMENT = 500  # about a millisecond
_CHANGES_PER_STATEMENT = 2 * MAX_CHANGED_ROWS  # a head read stops after the first
_ROWS_PER_COUNT = 2000

_TENANTS_OF_COMMITS = "SELECT tenant FROM commits WHERE number > ? AND number <= ?"
_TENANTS_OF_SCHEMAS = "SELECT tenant FROM schemas WHERE sequence > ? AND sequence <= ?"
_LAST_WRITE_TIME = "SELECT coalesce((SELECT created_at_us FROM commits ORDER BY number DESC LIMIT 1), 0)"
_SCHEMA_VERSION = "SELECT version FROM schemas WHERE tenant = ? AND sequence <= ? ORDER BY sequence DESC LIMIT 1"


class _Statements:
    """The statements for one table.

    In each, ?1 is the tenant. ?2 is the commit to read at, if there is one.
    """

    def __init__(self, table: Table) -> None:
        name = table.name
        key = table.indexes[0].columns
        order = f"{', '.join(key)}, expired"
        select = f"SELECT {', '.join(table.columns)}, {CREATED}, CASE WHEN expired <= ?2 THEN expired ELSE 0 END"
        # ?3 the type to end before, ?4 a number. From ?5 on the key to start after, and then the key to end at.
        self.key_length = length = len(key) + 1
        after, last = (", ".join(f"?{first + place}" for place in range(length)) for first in (5, 5 + length))
        following = f"FROM {name} INDEXED BY {name}_by_entity WHERE tenant = ?1 AND ({order}) > ({after})"
        entries = f"{following} AND ({order}) <= ({last})"
        self.last_key = f"SELECT {order} {following} AND entity_type < ?3 ORDER BY {order} LIMIT 1 OFFSET ?4 - 1"
        self.page = f"{select} {entries} AND {CREATED} <= ?2 AND +expired >= ?4 ORDER BY {order}"
        self.count = f"SELECT entity_type, count(*) {entries} AND +expired = {LIVE} GROUP BY entity_type"
        # The ids are joined as 16 hexadecimal digits each, since a row for each would cost twice as much.
        self.expiries = f"""
        SELECT group_concat(expiries, '') FROM (
            SELECT substr(group_concat(printf('%016x', expired), ''), 1, 16 * ?4) AS expiries
            {entries} AND +expired < {LIVE} GROUP BY entity_type, entity_id
        )"""  # noqa: S608 - names are constants
        self.entity = f"""
        {select} FROM {name} INDEXED BY {name}_by_entity
        WHERE tenant = ?1 AND entity_type = ?3 AND entity_id = ?4 AND {CREATED} <= ?2 AND expired > ?2
        ORDER BY {order} LIMIT {MAX_ENTITY_ROWS + 1}"""
        # ?3 a commit, ?4 the row id to start behind, ?5 the row id to end before. A commit has one tenant.
        by_id = f"id > ?4 AND id < ?5 ORDER BY id LIMIT {_CHANGES_PER_STATEMENT}"
        self.created = f"{select}, id FROM {name} WHERE {by_id}"
        self.expired = f"""
        {select}, id FROM {name} INDEXED BY {name}_by_expiry WHERE expired = ?3 AND expired < {LIVE} AND {by_id}"""


_TABLES = _TUPLES, _ATTRIBUTES = _Statements(TUPLES), _Statements(ATTRIBUTES)


class SqliteVersionReader:
    """Implements ``VersionReader``.

    Each opening of the file begins a new timeline, since the file may have been replaced.
    """

    def __init__(
        self, reader: Reader, commit_range: CommitRange, feed: SqliteChangeReader, clock: Callable[[], float]
    ) -> None:
        self._clock = clock
        self._reader = reader
        self._commit_range = commit_range
        self._feed = feed
        self._timeline = f"{commit_range.epochs.current:x}"
        ((last_write_us,),) = reader.rows(_LAST_WRITE_TIME, ())
        self._last_write_time = last_write_us / 1_000_000

    async def read_head(
        self,
        previous: StoreHead | None,
        tenants: Mapping[str, Snapshot | None],
        due: Mapping[str, float] = NONE_DUE,
    ) -> StoreUpdate:
        """See VersionReader; it reads nothing from the file if nothing was committed and no tenant is asked for."""
        self._reader.ensure_open()
        # Commit numbers of another timeline may mean other commits, so no changes are reported for them.
        if previous and previous.timeline != self._timeline:
            previous = None
            tenants = dict.fromkeys(tenants)
        # The file was ahead of the head. The writer thread publishes right after COMMIT, so retry shortly.
        while (update := await self._try_head(previous, tenants, due)) is None:  # noqa: ASYNC110 - waits for a thread
            await asyncio.sleep(0.001)
        return update

    async def count(self, tenant: str, limit: int, types: TypeRange = ALL_TYPES) -> Mapping[str, int]:
        """See ``VersionReader.count_versions``."""
        counts: Counter[str] = Counter()
        for table in _TABLES:
            for keys in self._ranges(table, tenant, types, size=_ROWS_PER_COUNT):
                counts.update(dict(self._reader.rows(table.count, (_or_null(tenant), None, None, None, *keys))))
                await give_way()
        return {name: min(count, limit) for name, count in counts.items()}

    async def scan_expiries(self, tenant: str, types: TypeRange, *, per_entity: int) -> AsyncGenerator[Sequence[int]]:
        """See ``VersionReader.scan_expiries``."""
        scope = (_or_null(tenant), None, None, min(per_entity, _ROWS_PER_COUNT))
        for table in _TABLES:
            for keys in self._ranges(table, tenant, types, size=_ROWS_PER_COUNT):
                ((expiries,),) = self._reader.rows(table.expiries, (*scope, *keys))
                yield unpack_ids(bytes.fromhex(expiries or ""))
                await give_way()

    async def scan(
        self, tenant: str, snapshot: Snapshot, size: int = 2000, types: TypeRange = ALL_TYPES, *, expired_from: int = 0
    ) -> AsyncGenerator[VersionPage]:
        """See ``VersionReader.scan_versions``."""
        number = self._commit_range.number_of(snapshot)
        # The snapshot does not see the expiries after its commit, so those rows are needed in any case.
        scope = (_or_null(tenant), number, None, min(expired_from, number + 1))
        for table in _TABLES:
            for keys in self._ranges(table, tenant, types, size=_ROWS_PER_STATEMENT):
                rows = self._reader.rows(table.page, (*scope, *keys))
                await self._ensure_complete(tenant, snapshot)
                for page in VersionPage.split(_versions(rows, ()) if table is _TUPLES else _versions((), rows), size):
                    yield page
                await give_way()

    def _ranges(self, table: _Statements, tenant: str, types: TypeRange, *, size: int) -> Iterator[Row]:
        """Divide the index by entity into ranges of ``size`` entries, which bounds the cost of a statement.

        Each is the key to start after, followed by the key to end at. The key ends with the expiry, which may be set
        during the scan: see ``postgres/read/versions.py``.
        """
        after, end = ((name, *[""] * (table.key_length - 2), 0) for name in types)
        while last := self._reader.rows(table.last_key, (_or_null(tenant), None, types.end, size, *after)):
            yield (*after, *last[0])
            after = last[0]
        yield (*after, *end)

    async def read_changes(
        self, tenant: str, gap: Gap, *, max_rows: int, max_bytes: int, types: Collection[str] | None = None
    ) -> Sequence[VersionPage] | None:
        """See IndexedStore."""
        pages: list[VersionPage] = []

        def take(versions: Versions) -> bool:
            nonlocal max_rows, max_bytes
            wanted = versions if types is None else versions.of_types(types.__contains__)
            for page in VersionPage.split(wanted, CHANGES_PER_PAGE):
                pages.append(page)
                max_rows -= page.rows
                max_bytes -= sum(map(len, page))
            return min(max_rows, max_bytes) >= 0

        return pages if await self._pass_gap(tenant, gap, take) else None

    async def count_changes(self, tenant: str, gap: Gap, *, max_rows: int) -> Mapping[str, int] | None:
        """See VersionReader."""
        counts: Counter[str] = Counter()

        def take(versions: Versions) -> bool:
            counts.update(row[0] for rows in versions for row in rows)
            return counts.total() <= max_rows

        return counts if await self._pass_gap(tenant, gap, take) else None

    async def read(self, tenant: str, snapshot: Snapshot, entities: Sequence[EntityRef]) -> Sequence[Versions | None]:
        """See ``VersionReader.read_versions``."""
        number = self._commit_range.number_of(snapshot)
        found: list[Versions | None] = []

        def steps_of(execute: Execute) -> Iterator[int]:
            for entity in entities:
                scope = (_or_null(tenant), number, *map(_or_null, entity))
                tuples, attributes = (execute(table.entity, scope).fetchall() for table in _TABLES)
                count = len(tuples) + len(attributes)
                found.append(_versions(tuples, attributes) if count <= MAX_ENTITY_ROWS else None)
                yield 2 * STATEMENT_COST + count

        await run_in_slices(self._reader, self._commit_range, number, steps_of)
        await self._ensure_complete(tenant, snapshot)
        return found

    async def _ensure_complete(self, tenant: str, snapshot: Snapshot) -> None:
        if _or_null(tenant) is not None:
            await self._feed.ensure_kept(tenant, snapshot)
        self._commit_range.ensure_readable(snapshot.xmax - 1)

    async def _try_head(
        self, previous: StoreHead | None, tenants: Mapping[str, Snapshot | None], timed: Collection[str]
    ) -> StoreUpdate | None:
        """Try to read a head; return None if the file has changes that make it inconsistent.

        Those are rows that were removed, times that were applied, or a step of a rename, in a commit that the head does
        not show yet.
        """
        horizon = self._commit_range.horizon
        number, schema = self._commit_range.state
        position = f"{number}:{schema}:{horizon}"
        changed: Collection[str] | None
        if previous and previous.position == position:
            head = previous
            changed = ()
        else:
            snapshot = self._commit_range.snapshot_at(number)
            epochs = self._commit_range.epochs
            head = StoreHead(self._timeline, snapshot, Snapshot.at_commit(horizon), position, epochs)
            head = head._replace(last_write_time=self._last_write_time)
            changed = await self._changed_tenants(previous, number, schema) if previous else None
        updates = {}
        for tenant, since in tenants.items():
            # A name that is not valid Unicode can't be stored, so that tenant is empty.
            if _or_null(tenant) is None:
                updates[tenant] = TenantUpdate("", 0, Versions() if since else None)
                continue
            versions = self._reader.rows(_SCHEMA_VERSION, (tenant, schema))
            changes = schedule = None
            has_gap = False
            # A snapshot that is expired or foreign gets no changes, and does not fail the read for the other tenants.
            with suppress(SnapshotExpired, InvalidRequest):
                if since and head.snapshot.covers(since):
                    changes = await self._changes(tenant, self._commit_range.number_of(since), number)
                    has_gap = changes is None
                    if tenant in timed:
                        schedule = schedule_changes(self._reader, tenant, first=since.xmax - 1, last=number)
            ((due_at,),) = self._reader.rows(NEXT_DUE, (tenant,))
            # Read second, so that a transition that is committed between the two reads shows up here.
            ((last_transition,),) = self._reader.rows(TIMED_BY, (tenant,))
            ((last_timed_write,),) = self._reader.rows(LAST_TIMED_WRITE, (tenant,))
            timed_by = max(last_transition or 0, last_timed_write or 0)
            deleted_by = self._feed.deletion_after(tenant, horizon)
            # The schedule and the deletions are read as they are now, which may be after the head.
            if max(deleted_by, timed_by) > number:
                return None
            renames = read_log(self._reader, tenant, schema)
            if renames.era_of(head.snapshot) < len(renames.steps):
                return None
            version = versions[0][0] if versions else ""
            update = TenantUpdate(version, deleted_by, changes, due_at or inf, timed_by, has_gap, schedule, renames)
            updates[tenant] = update
        # If the horizon has moved meanwhile, the record of a deletion may have been collected before it was read.
        return StoreUpdate(head, changed, updates, self._clock()) if horizon == self._commit_range.horizon else None

    async def _changed_tenants(self, previous: StoreHead, number: int, schema: int) -> Collection[str] | None:
        """Return the tenants that changed since a previous head; None if any may have."""
        first, first_schema, _ = map(int, previous.position.split(":"))
        if first < self._commit_range.horizon or number - first + schema - first_schema > MAX_WRITES_BETWEEN:
            return None
        changed = await self._tenants_between(_TENANTS_OF_COMMITS, first, number)
        changed |= await self._tenants_between(_TENANTS_OF_SCHEMAS, first_schema, schema)
        # A deletion of a tenant after the head may have removed the new schemas, by which that tenant would be found.
        if schema != first_schema and self._commit_range.deletion > number:
            return None
        return changed

    async def _tenants_between(self, statement: str, first: int, last: int) -> set[str]:
        """Return the tenants of the commits or schema versions after one number up to another."""
        tenants: set[str] = set()
        for start in range(first, last, _ROWS_PER_STATEMENT):
            if start > first:
                await give_way()
            rows = self._reader.rows(statement, (start, min(start + _ROWS_PER_STATEMENT, last)))
            tenants.update(tenant for (tenant,) in rows)
        return tenants

    async def _changes(self, tenant: str, first: int, last: int) -> Versions | None:
        """Return the changes after one commit up to another; None if there are too many.

        Raises SnapshotExpired.
        """
        numbers = self._feed.numbers_between(tenant, first, last, MAX_CHANGED_ROWS + 1) if first < last else ()
        if not numbers:
            return Versions()
        if len(numbers) > MAX_CHANGED_ROWS:
            return None
        found: list[Versions] = []
        rows = 0

        def take(versions: Versions) -> bool:
            nonlocal rows
            found.append(versions)
            rows += sum(map(len, versions))
            return rows <= MAX_CHANGED_ROWS

        if not await self._pass_changes(tenant, numbers, first=first, last=last, take=take):
            return None
        tuples = [row for each in found for row in each.tuples]
        return Versions(tuple(tuples), tuple([row for each in found for row in each.attributes]))

    async def _pass_gap(self, tenant: str, gap: Gap, take: Callable[[Versions], bool]) -> bool:
        """Pass the changes of a gap to ``take``; stop and return False as soon as it returns False.

        Raises SnapshotExpired.
        """
        done = first = self._commit_range.number_of(gap.since)
        last = self._commit_range.number_of(gap.until.snapshot)
        while numbers := self._feed.numbers_between(tenant, done, last, _ROWS_PER_STATEMENT):
            if not await self._pass_changes(tenant, numbers, first=first, last=last, take=take):
                return False
            done = numbers[-1]
        await self._ensure_complete(tenant, gap.since)
        return True

    async def _pass_changes(
        self, tenant: str, numbers: Sequence[int], *, first: int, last: int, take: Callable[[Versions], bool]
    ) -> bool:
        """Pass the changes of some commits to ``take``; stop and return False as soon as it returns False.

        Args:
            numbers: The commits, which lie after ``first`` and up to ``last``.
        """
        is_complete = False

        def steps_of(execute: Execute) -> Iterator[int]:
            nonlocal is_complete
            for number, table in product(numbers, _TABLES):
                # Of the expired rows, read only those created up to ``first``: later ones are found as created rows,
                # and each version must be passed once.
                for statement, start, end in ((table.created, number, number + 1), (table.expired, 0, first + 1)):
                    after = start * ROWS_PER_COMMIT - 1
                    while True:
                        rows = execute(statement, (tenant, last, number, after, end * ROWS_PER_COMMIT)).fetchall()
                        if rows and not take(_versions_in(table, rows)):
                            return
                        yield STATEMENT_COST + len(rows)
                        if len(rows) < _CHANGES_PER_STATEMENT:
                            break
                        after = rows[-1][-1]
            is_complete = True

        await run_in_slices(self._reader, self._commit_range, first, steps_of)
        return is_complete


def _versions_in(table: _Statements, rows: Sequence[Row]) -> Versions:
    """Return the versions in rows whose last column is for paging."""
    return _versions([row[:-1] for row in rows], ()) if table is _TUPLES else _versions((), rows)


def _versions(tuples: Sequence[Row], attributes: Sequence[Row]) -> Versions:
    return Versions(tuples, [attribute_version_of(row) for row in attributes])


def _or_null(text: str) -> str | None:
    """Return None, which matches no row, for text that is not valid Unicode."""
    try:
        text.encode()
    except UnicodeEncodeError:
        return None
    return text
