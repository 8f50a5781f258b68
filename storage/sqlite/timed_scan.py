"""Scans a relation for the relationships that have or had times (see ``storage/scans/timed_scan.py``)."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence

from ringward.model.snapshot import Snapshot
from ringward.storage.reads import TimedPair, TypedRelation
from ringward.storage.scans.timed_scan import OF_HISTORY, OF_SCHEDULE, IndexScan, timed_pages
from ringward.storage.sqlite.feed import SqliteChangeReader
from ringward.storage.sqlite.layout import LAYOUT_VERSION, ROWS_PER_COMMIT, LayoutFeature
from ringward.storage.sqlite.reader import CommitRange, Reader, Row

_SOURCE = "{table} INDEXED BY {index}"
_RECENT = IndexScan(table="schedule", index_name="schedule_by_tenant", where="tenant = $2", key=("id",))


class SqliteTimedScanner:
    """Reads the relationships that have or had times."""

    def __init__(self, reader: Reader, commit_range: CommitRange, feed: SqliteChangeReader) -> None:
        self._reader = reader
        self._commit_range = commit_range
        self._feed = feed

    async def scan(
        self, tenant: str, snapshot: Snapshot, relation: TypedRelation, *, since: Snapshot | None = None
    ) -> AsyncGenerator[Sequence[TimedPair]]:
        """See ``IndexedStore.scan_timed``.

        Raises as ``CommitRange.number_of`` and ``Reader``.
        """

        async def fetch(statement: str, more: Sequence[object]) -> Sequence[Row]:
            return self._reader.rows(statement.replace("$", "?"), (None, tenant, *relation, *more))

        # Called only to validate the snapshot.
        self._commit_range.number_of(snapshot)
        known = 0 if since is None else since.xmax - 1
        # If the caller knows the times up to a commit, only the rows that later commits created are scanned.
        scan, after = (_RECENT, [(known + 1) * ROWS_PER_COMMIT - 1]) if known else (OF_SCHEDULE, [])
        async for page in timed_pages(fetch, scan, source=_SOURCE, after=after):
            yield page
        # Asked last, since garbage may be collected meanwhile. The first write with times raises the layout version.
        if self._commit_range.horizon > known and LayoutFeature.TIMES in self._layout_features():
            async for page in timed_pages(fetch, OF_HISTORY, source=_SOURCE):
                yield page
        await self._feed.ensure_kept(tenant, snapshot)

    def _layout_features(self) -> LayoutFeature:
        ((version,),) = self._reader.rows("PRAGMA user_version")
        return LayoutFeature(version - LAYOUT_VERSION)
