"""Records the reads of a store as spans, in the traces of the calls that need them.

A read that serves several calls at once appears in the trace of each.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Collection, Coroutine, Sequence
from typing import Any

from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef
from ringward.storage.reads import (
    EntityRead,
    Facts,
    IdRange,
    Listing,
    TimedPair,
    TypedRelation,
)
from ringward.storage.versions import Gap, IndexedStore, VersionPage, Versions
from ringward.telemetry.spans import SpanKind, child_span, current_span


class TracedReads:
    """Wraps the reads of a store in spans.

    For calls that are not traced, this costs one read of a context variable.
    """

    def __init__(self, reads: IndexedStore) -> None:
        self._reads = reads

    def __repr__(self) -> str:
        return f"<TracedReads of {self._reads!r}>"

    def read(
        self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]
    ) -> Coroutine[Any, Any, Sequence[Facts]]:
        """See GraphReader."""
        found = self._reads.read(tenant, snapshot, reads)
        return found if current_span() is None else _traced("storage.read", found, len(reads))

    def list_ids(
        self, tenant: str, snapshot: Snapshot, listings: Sequence[Listing], *, beyond: str, about: int
    ) -> Coroutine[Any, Any, Sequence[IdRange]]:
        """See GraphReader."""
        found = self._reads.list_ids(tenant, snapshot, listings, beyond=beyond, about=about)
        return found if current_span() is None else _traced("storage.list", found, len(listings))

    def read_versions(
        self, tenant: str, snapshot: Snapshot, entities: Sequence[EntityRef]
    ) -> Coroutine[Any, Any, Sequence[Versions | None]]:
        """See IndexedStore."""
        found = self._reads.read_versions(tenant, snapshot, entities)
        return found if current_span() is None else _traced("storage.read", found, len(entities))

    def read_changes(
        self, tenant: str, gap: Gap, *, max_rows: int, max_bytes: int, types: Collection[str] | None = None
    ) -> Coroutine[Any, Any, Sequence[VersionPage] | None]:
        """See IndexedStore; it has no span, since it runs apart from any call."""
        return self._reads.read_changes(tenant, gap, max_rows=max_rows, max_bytes=max_bytes, types=types)

    def scan_timed(
        self, tenant: str, snapshot: Snapshot, relation: TypedRelation, *, since: Snapshot | None = None
    ) -> AsyncGenerator[Sequence[TimedPair]]:
        """See IndexedStore; a scan has no span, since it usually runs apart from any call."""
        return self._reads.scan_timed(tenant, snapshot, relation, since=since)


async def _traced(name: str, found: Coroutine[Any, Any, Any], items: int) -> Any:
    with child_span(name, SpanKind.CLIENT) as span:
        assert span, "only what is traced comes here"
        span.set_attribute("ringward.items", items)
        return await found
