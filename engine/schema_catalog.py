"""Caches the plans of schema versions and drafts within one memory budget.

The largest plan is not counted, so a schema that exceeds the budget is compiled once and evicts no other one.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections import Counter, OrderedDict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from math import inf
from typing import NamedTuple

import structlog
from cachetools import TTLCache

from ringward.engine.plan import Plan
from ringward.engine.thread_jobs import ThreadJobs
from ringward.model.current_call import is_writer_lost
from ringward.model.errors import ErrorCode, InvalidSchema, LimitExceeded, NotFound
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.declarations import DeclarationFinder
from ringward.schema.source import MAX_SCHEMA_BYTES, require_size
from ringward.storage.base import SchemaStore, schema_texts, version_digest
from ringward.storage.statement_batcher import StatementBatcher
from ringward.text.value_forms import print_size

log = structlog.get_logger(__name__)

ENTRY_BYTES = 400
"""The memory of a cached version without its plan: its key, its entry, and its place in the table."""

_RECENT_S = 60.0
_MAX_DIGESTS = 500  # in one statement
_MAX_EVICTED = 10_000  # recently evicted keys that are remembered for the warnings
_WARNING_INTERVAL_S = 600.0

_Key = tuple[str | None, str]
"""A tenant and a version, or None and the digest of a draft."""


class _CacheLimit(Enum):
    """The limit because of which a version was evicted."""

    ENTRIES = auto()
    MEMORY = auto()


@dataclass(frozen=True, slots=True)
class _CachedPlan:
    plan: Plan
    incarnation: object


class WantedVersion(NamedTuple):
    """The arguments of ``SchemaCatalog.plan``."""

    tenant: str
    version: str
    incarnation: object


class SchemaCatalog:
    """An LRU cache of plans, by tenant and schema version.

    A version never changes; it disappears only when its tenant is deleted. Equal texts of one era share a plan.

    Args:
        entries: The most versions to keep; 0 if only memory limits them.
        max_bytes: The memory budget of the plans.
        max_text_bytes: The size limit for schema texts in requests. Stored versions are exempt, since another node may
            allow more.
    """

    def __init__(
        self, store: SchemaStore, entries: int, *, max_bytes: int = sys.maxsize, max_text_bytes: int = MAX_SCHEMA_BYTES
    ) -> None:
        self.max_bytes = max_bytes
        self.size_bytes = 0
        self._store = store
        self._plans: OrderedDict[_Key, _CachedPlan] = OrderedDict()
        self._stored_digests = StatementBatcher(self._read_digests, at_once=1, max_size=_MAX_DIGESTS)
        self._entries = entries
        self._max_text_bytes = max_text_bytes
        self._by_digest: dict[str, Plan] = {}
        self._digests: dict[Plan, str] = {}
        self._reference_counts: Counter[Plan] = Counter()
        self._compiling: ThreadJobs[str, Plan] = ThreadJobs()
        self._evicted: TTLCache[_Key, _CacheLimit] = TTLCache(_MAX_EVICTED, _RECENT_S)
        self._warned_at = -inf

    def __repr__(self) -> str:
        return f"<SchemaCatalog {len(self._plans)} of {self._entries} plans>"

    def __len__(self) -> int:
        return len(self._plans)

    @property
    def compiled(self) -> int:
        """How many compilations were started."""
        return self._compiling.started

    async def plan(self, tenant: str, version: str, incarnation: object = None) -> Plan:
        """Return the plan of a stored version.

        Args:
            incarnation: An object that the caller replaces whenever the tenant may have been deleted. After that, the
                store is asked whether it still has the version. None if the caller does not know.

        Raises:
            NotFound: With SCHEMA_NOT_FOUND, if the tenant has no version with that id.
        """
        if plan := self.peek(tenant, version, incarnation):
            return plan
        # After a failover, each tenant's cached version must be validated, so concurrent calls share a statement.
        # Only the writer has digests, while a replica may have the text.
        if (tenant, version) in self._plans and not is_writer_lost():
            await self.prefetch([WantedVersion(tenant, version, incarnation)])
            if plan := self.peek(tenant, version, incarnation):
                return plan
        record = await self._store.read(tenant, version)
        if record is None:
            self._remove((tenant, version))
            raise NotFound(f"tenant {tenant!r} has no schema version {version!r}", ErrorCode.SCHEMA_NOT_FOUND)
        return await self._compile((tenant, version), record.text, incarnation, record.era)

    async def prefetch(self, versions: Sequence[WantedVersion]) -> None:
        """Cache some versions, with one read for all of them and one for each text that is not compiled yet.

        Versions that the store no longer has, or that do not compile, are skipped.
        """
        missing = [each for each in versions if not self.has(*each)]
        if not missing:
            return
        digests = await self._stored_digests.ask([(each.tenant, each.version) for each in missing]) or ()
        for wanted, digest in zip(missing, digests, strict=True):
            if digest is None:
                continue
            key = wanted.tenant, wanted.version
            if digest in self._by_digest:
                self._keep(key, wanted.incarnation, digest, self._by_digest[digest])
            elif record := await self._store.read(*key):
                # The calls that need such a version report its error.
                with suppress(InvalidSchema, LimitExceeded):
                    await self._compile(key, record.text, wanted.incarnation, record.era)

    async def draft(self, text: str) -> Plan:
        """Return the plan of a schema that is not stored.

        Raises the same errors as ``compile_new``.
        """
        require_size(text, self._max_text_bytes)
        return await self._compile((None, version_digest(text)), text, None)

    async def compile_new(self, text: str, *, all_errors: bool = False) -> CompiledSchema:
        """Compile the schema text of a request without caching it.

        Raises InvalidSchema, or LimitExceeded if the text is too large.
        """
        require_size(text, self._max_text_bytes)
        return await asyncio.to_thread(compile_schema, text, all_errors=all_errors)

    async def texts_declaring(self, tenant: str, entity_type: str, name: str) -> Sequence[str]:
        """Return the distinct texts of a tenant's versions in which an entity type has a member, newest first."""
        finder = DeclarationFinder({name})
        texts = schema_texts(self._store, tenant)
        return list({text: None async for text in texts if any(each[0] == entity_type for each in finder.find(text))})

    def peek(self, tenant: str, version: str, incarnation: object) -> Plan | None:
        """Return the plan of a stored version if it is cached and needs no read, else None."""
        key = (tenant, version)
        cached = self._plans.get(key)
        if cached is None or (incarnation is not None and incarnation is not cached.incarnation):
            return None
        self._plans.move_to_end(key)
        return cached.plan

    def has(self, tenant: str, version: str, incarnation: object) -> bool:
        """Return whether a version is cached for this incarnation; unlike ``peek``, this does not count as use."""
        cached = self._plans.get((tenant, version))
        return cached is not None and cached.incarnation is incarnation

    def demote(self, tenant: str, version: str) -> None:
        """Make a version the next to be evicted, unless it is used again before that."""
        if (tenant, version) in self._plans:
            self._plans.move_to_end((tenant, version), last=False)

    def forget(self, tenant: str) -> None:
        """Drop the plans of a deleted tenant."""
        for key in [key for key in self._plans if key[0] == tenant]:
            self._remove(key)

    async def _read_digests(self, versions: Sequence[tuple[str, str]]) -> Sequence[str | None]:
        return await self._store.digests(versions)

    async def _compile(self, key: _Key, text: str, incarnation: object, era: int = 0) -> Plan:
        digest = version_digest(text, era)
        keep = partial(self._keep, key, incarnation)
        plan = self._by_digest.get(digest)
        self._warn_if_evicted(key)
        if plan is None:
            plan = await self._compiling.join(digest, lambda: Plan(compile_schema(text), era), keep)
        # The job caches the plan only under the key of the caller that started it, and other versions may have the same
        # text.
        keep(digest, plan)
        return plan

    def _keep(self, key: _Key, incarnation: object, digest: str, plan: Plan) -> None:
        self._remove(key)
        plan = self._by_digest.setdefault(digest, plan)
        self._plans[key] = _CachedPlan(plan, incarnation)
        self._reference_counts[plan] += 1
        added_bytes = ENTRY_BYTES
        if plan not in self._digests:
            self._digests[plan] = digest
            plan.on_growth = self._grow
            added_bytes += plan.size_bytes
        if 0 < self._entries < len(self._plans):
            self._evict(_CacheLimit.ENTRIES)
        self._grow(added_bytes)

    def _grow(self, size_bytes: int) -> None:
        self.size_bytes += size_bytes
        while (excess := self.size_bytes - self.max_bytes) > 0:
            # The largest plan is exempt from the budget, so stop once the others fit without it.
            if any(plan.core_bytes + ENTRY_BYTES >= excess for plan in self._reference_counts):
                return
            self._evict(_CacheLimit.MEMORY)

    def _evict(self, limit: _CacheLimit) -> None:
        key = next(iter(self._plans))
        self._evicted[key] = limit
        self._remove(key)

    def _remove(self, key: _Key) -> None:
        if key not in self._plans:
            return
        plan = self._plans.pop(key).plan
        self.size_bytes -= ENTRY_BYTES
        self._reference_counts[plan] -= 1
        if not self._reference_counts[plan]:
            del self._reference_counts[plan], self._by_digest[self._digests.pop(plan)]
            self.size_bytes -= plan.size_bytes
            plan.on_growth = None

    def _warn_if_evicted(self, key: _Key) -> None:
        limit = self._evicted.get(key)
        if limit is None or time.monotonic() - self._warned_at < _WARNING_INTERVAL_S:
            return
        self._warned_at = time.monotonic()
        if limit is _CacheLimit.ENTRIES:
            log.warning(
                "more schema versions are in use than may be cached, so checks read them from the database;"
                " remove or raise service.schema.cache.number_of_counters",
                number_of_counters=self._entries,
            )
        else:
            log.warning(
                "the schemas in use do not fit into memory and are recompiled; raise service.schema.cache.max_size",
                max_size=print_size(self.max_bytes),
            )
