"""Composes the check pipeline over one store."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from math import inf

from ringward.cluster.invoker.cache import AnswerCache
from ringward.cluster.invoker.evaluator import Evaluator
from ringward.cluster.invoker.invoker import Flights, Invoker
from ringward.cluster.invoker.routing.router import Forwarding, Router
from ringward.cluster.invoker.state.snapshot_resolver import SnapshotResolver
from ringward.cluster.tenants import Tenants
from ringward.cluster.tenants.commit_wait import CommitWait
from ringward.cluster.tenants.follower import Follower
from ringward.cluster.tenants.heads.head_tracker import HeadTracker
from ringward.cluster.tenants.index.indexes import Indexes
from ringward.cluster.tenants.preload import Preloader
from ringward.engine.schema_catalog import SchemaCatalog
from ringward.model.current_call import EXACT, StalenessBound
from ringward.model.lookup import TraversalLimits
from ringward.model.pacer import Pacer
from ringward.node.settings import NodeSettings
from ringward.node.stores import replica_of
from ringward.storage.base import Storage
from ringward.storage.history.removals import read_removals
from ringward.storage.traced import TracedReads


@dataclass(frozen=True, slots=True)
class CheckStack:
    """The parts that all requests of a node share, including those behind ``tenants``, for metrics and the ring."""

    tenants: Tenants
    heads: HeadTracker
    indexes: Indexes
    follower: Follower
    preloader: Preloader
    resolver: SnapshotResolver
    cache: AnswerCache
    flights: Flights
    evaluator: Evaluator
    staleness: StalenessBound
    limits: TraversalLimits

    @classmethod
    def over(
        cls,
        storage: Storage,
        settings: NodeSettings,
        *,
        is_placed_here: Callable[[str], bool] = lambda _: True,
        is_traced: bool = False,
    ) -> CheckStack:
        """Create the parts over a store, with empty caches.

        Args:
            is_placed_here: Returns whether a tenant should be loaded on this node.
            is_traced: Whether to record reads of the store as spans.
        """
        heads = HeadTracker(
            storage,
            mark=storage.mark,
            # The heads and the indexes need each other, so the lambda looks ``indexes`` up only when it is called.
            is_held=lambda name: bool(indexes.residency(name)),
            replica=replica_of(storage, settings.database),
            max_silence_s=settings.staleness.outage_s,
        )
        # A node that always answers cheap checks itself also benefits from tenants that are placed on other nodes.
        fills_room = settings.cluster is not None and settings.cluster.forwarding is Forwarding.COSTLY
        pacer = Pacer(lambda: heads.lease.round_trip_s, clock=heads.now)
        collection = settings.database.garbage_collection
        indexes: Indexes = Indexes(
            storage,
            heads,
            settings.index_bytes,
            is_placed_here=is_placed_here,
            fills_room=fills_room,
            pacer=pacer,
            snapshot_lifetime_s=collection.window_s if collection else inf,
            loads_old_versions=not settings.advances_tokens,
            max_age_s=max(settings.staleness),
        )
        catalog = SchemaCatalog(
            storage.schemas,
            settings.schema_cache_entries,
            max_bytes=settings.schema_cache_bytes,
            max_text_bytes=settings.max_schema_bytes,
        )
        follower = Follower(heads, catalog, indexes, follows_tenants=settings.staleness != EXACT)
        preloader = Preloader(heads, indexes, catalog=catalog, schemas=storage.schemas, patterns=settings.preload)
        store = TracedReads(storage) if is_traced else storage
        commit_wait = CommitWait(heads, is_needed=storage.lease is not None)
        removals = partial(read_removals, storage)
        tenants = Tenants(
            heads, indexes, follower, preloader, store, catalog, heads.lease, commit_wait, pacer, removals
        )
        resolver = SnapshotResolver(tenants, settings.advances_tokens, has_peers=settings.cluster is not None)
        cache = AnswerCache(max_bytes=settings.answer_cache_bytes, max_entries=settings.answer_cache_entries)
        evaluator = Evaluator(tenants, cache)
        return cls(
            tenants,
            heads,
            indexes,
            follower,
            preloader,
            resolver,
            cache,
            Flights(),
            evaluator,
            settings.staleness,
            settings.traversal,
        )

    def size_bytes(self) -> int:
        """Return the estimated memory of the index and the caches."""
        return self.indexes.size_bytes + self.cache.counts.size_bytes + self.tenants.catalog.size_bytes

    def invoker(self, router: Router | None = None) -> Invoker:
        """Return an invoker over these parts.

        Args:
            router: Forwards checks to their owners. Without one, all are answered here, as those from peers must be.
        """
        return Invoker(
            self.resolver,
            router=router,
            cache=self.cache,
            flights=self.flights,
            evaluator=self.evaluator,
            limits=self.limits,
            bound=self.staleness,
        )
