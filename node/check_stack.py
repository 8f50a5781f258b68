"""The parts that answer checks over one store: head tracker, snapshot resolver, caches and engine."""

from __future__ import annotations

from dataclasses import dataclass

from ringward.cluster.invoker.cache import AnswerCache
from ringward.cluster.invoker.check_ahead import CheckAhead
from ringward.cluster.invoker.entity_cache import EntityCache
from ringward.cluster.invoker.head_tracker import HeadTracker
from ringward.cluster.invoker.invoker import Checks, Invoker
from ringward.cluster.invoker.link_cache import LinkCache
from ringward.cluster.invoker.local_checker import LocalChecker
from ringward.cluster.invoker.snapshot_resolver import SnapshotResolver
from ringward.cluster.invoker.warm_up import WarmUp
from ringward.engine.plan import SchemaCatalog
from ringward.node.settings import NodeSettings
from ringward.node.stores import replica_of
from ringward.storage.base import HeadReporter, Storage
from ringward.storage.reads import EntityReader, LinkReader, NearReader
from ringward.storage.traced import Reads, TracedEntityReader, TracedReads

_CACHE_BYTES_PER_LINK = 4_000
"""An entity's links are remembered for so much memory of the answer cache: they take some 400 bytes, a tenth more."""

_CACHE_BYTES_PER_RELATIONSHIP = 2_000
"""Relationships are kept for so much memory of the answer cache: they take some 160 bytes, a twelfth more."""


@dataclass(frozen=True, slots=True)
class CheckStack:
    """The parts that all requests of a node share."""

    reads: Reads
    resolver: SnapshotResolver
    local: LocalChecker
    warm_up: WarmUp
    cache: AnswerCache
    heads: HeadTracker
    catalog: SchemaCatalog
    mark: int

    @classmethod
    def over(cls, storage: Storage, settings: NodeSettings, *, is_traced: bool = False) -> CheckStack:
        """New ones, with empty caches. is_traced: calls may be, and what is read for them is to be in their trace."""
        reads: Reads = TracedReads(storage) if is_traced else storage
        heads = HeadTracker(reads, replica=replica_of(storage, settings.database), states=storage.states)
        catalog = SchemaCatalog(storage, settings.schema_cache_entries)
        resolver = SnapshotResolver(heads, catalog)
        cache = AnswerCache(
            max_bytes=settings.answer_cache_bytes,
            max_entries=settings.answer_cache_entries,
            keeps_reasons=settings.decisions is not None,
        )
        links = (
            LinkCache(storage, cache.max_bytes // _CACHE_BYTES_PER_LINK) if isinstance(storage, LinkReader) else None
        )
        if isinstance(storage, HeadReporter):
            storage.report_heads_to(heads.see)
        entities = (
            EntityCache(
                TracedEntityReader(storage) if is_traced else storage, cache.max_bytes // _CACHE_BYTES_PER_RELATIONSHIP
            )
            if isinstance(storage, EntityReader)
            else None
        )
        local = LocalChecker(
            reads,
            heads,
            resolver,
            cache,
            links,
            entities=storage if isinstance(storage, NearReader) else entities,
            reads_show_heads=isinstance(storage, HeadReporter),
        )
        local.ahead = CheckAhead(reads, resolver, cache, entities)
        return cls(reads, resolver, local, WarmUp(cache, heads), cache, heads, catalog, storage.mark)

    async def check_ahead(self) -> None:
        """See ``CheckAhead.run``."""
        if self.local.ahead is not None:
            await self.local.ahead.run(self.local.evaluate)

    def invoker(self, checks: Checks | None = None) -> Invoker:
        """The invoker in front. checks: who answers checks, if it is not this node alone."""
        return Invoker(self.reads, self.resolver, self.local, checks or self.local, mark=self.mark)
