"""Composes the check pipeline over one store."""

from __future__ import annotations

from dataclasses import dataclass

from ringward.cluster.invoker.cache import AnswerCache
from ringward.cluster.invoker.head_tracker import HeadTracker
from ringward.cluster.invoker.index.indexes import Indexes
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.routed_checker import RoutedChecker
from ringward.cluster.invoker.snapshot_resolver import SnapshotResolver
from ringward.cluster.invoker.stages import CachingChecker, EvaluatingChecker, SingleFlightChecker
from ringward.engine.schema_catalog import SchemaCatalog
from ringward.node.settings import NodeSettings
from ringward.node.stores import replica_of
from ringward.storage.base import Storage
from ringward.storage.traced import TracedReads


@dataclass(frozen=True, slots=True)
class CheckStack:
    """The parts that all requests of a node share. local: the stages that follow the choice of an owner."""

    heads: HeadTracker
    catalog: SchemaCatalog
    resolver: SnapshotResolver
    indexes: Indexes
    cache: AnswerCache
    local: CachingChecker
    single_flight: SingleFlightChecker
    evaluator: EvaluatingChecker

    @classmethod
    def over(cls, storage: Storage, settings: NodeSettings, *, is_traced: bool = False) -> CheckStack:
        """New parts with empty caches. is_traced: record the reads of traced calls as spans."""
        heads = HeadTracker(storage, mark=storage.mark, replica=replica_of(storage, settings.database))
        indexes = Indexes(storage, heads, settings.index_bytes)
        catalog = SchemaCatalog(
            storage.schemas,
            settings.schema_cache_entries,
            max_bytes=settings.schema_cache_bytes,
            max_text_bytes=settings.max_schema_bytes,
        )
        resolver = SnapshotResolver(heads, catalog, is_in_memory=indexes.find, advances_tokens=settings.advances_tokens)
        cache = AnswerCache(max_bytes=settings.answer_cache_bytes, max_entries=settings.answer_cache_entries)
        evaluator = EvaluatingChecker(TracedReads(storage) if is_traced else storage, indexes, cache)
        single_flight = SingleFlightChecker(evaluator)
        local = CachingChecker(cache, single_flight)
        return cls(heads, catalog, resolver, indexes, cache, local, single_flight, evaluator)

    def invoker(self, router: RoutedChecker | None = None) -> Invoker:
        """The entrance of the pipeline. router: in a cluster, for the calls of clients."""
        return Invoker(self.resolver, self.local, self.evaluator, self.cache, router)
