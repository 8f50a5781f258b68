"""Answers all requests about permissions: checks, lists of permissions, lookups and expansions."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Coroutine, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Protocol, TypeVar

from ringward.cluster.invoker.local_checker import LocalChecker
from ringward.cluster.invoker.results import CheckResults
from ringward.cluster.invoker.snapshot_resolver import ResolvedRequest, SnapshotResolver
from ringward.engine.expand import expand
from ringward.engine.lookup.entities import lookup_entities
from ringward.engine.lookup.subjects import lookup_subjects
from ringward.engine.plan import Plan
from ringward.model.check import CheckRequest, PermissionsRequest, Question
from ringward.model.current_call import note_token_replaced, wants_reasons
from ringward.model.errors import ErrorCode, InvalidRequest, SnapshotExpired
from ringward.model.expand import ExpandRequest, Expansion
from ringward.model.lookup import EntitiesRequest, SubjectsRequest
from ringward.model.snapshot import Snapshot, encode_snap_token, is_of_store
from ringward.storage.reads import SnapshotReader

T = TypeVar("T")
R = TypeVar("R", CheckRequest, PermissionsRequest, ExpandRequest, EntitiesRequest, SubjectsRequest)


@dataclass(frozen=True, slots=True)
class Lookup:
    """Ids as they are found, and the snapshot and schema they are found at. Close ``ids`` to stop early."""

    snap_token: str
    schema_version: str
    ids: AsyncGenerator[str]


class Checks(Protocol):
    """Answers checks, on this node alone or with its peers."""

    async def answer(self, request: CheckRequest) -> CheckResults:
        """Answer at the request's token and version, else at head and the latest."""


class Invoker:
    """Answers requests. checks: who answers checks; all else is answered from the store, on this node.

    mark: see ``Storage.mark``.
    """

    def __init__(
        self, reader: SnapshotReader, resolver: SnapshotResolver, local: LocalChecker, checks: Checks, *, mark: int
    ) -> None:
        self._mark = mark
        self._reader = reader
        self._resolver = resolver
        self._local = local
        self._checks = checks

    def despite_outage(self, work: Callable[[], Awaitable[T]]) -> Awaitable[T]:
        """See ``HeadTracker.despite_outage``."""
        return self._resolver.despite_outage(work)

    async def at_least_as_new(self, request: R, answer: Callable[[R], Awaitable[T]]) -> T:
        """The result of ``answer`` at a state that is at least as new as the request's snap token.

        That is the token's own snapshot while the store keeps it. Afterwards, or if another store issued the token, it
        is the newest state, which is noted by ``note_token_replaced``. Further pages of a list need the same snapshot.
        """
        if not request.snap_token:
            return await answer(request)
        is_ours = is_of_store(request.snap_token, self._mark)
        if getattr(request, "beyond", ""):
            if not is_ours:
                message = "the continuous token was given by another database; begin the list anew"
                raise InvalidRequest(message, ErrorCode.INVALID_CONTINUOUS_TOKEN)
            return await answer(request)
        if is_ours:
            with suppress(SnapshotExpired):
                return await answer(request)
        note_token_replaced()
        return await answer(replace(request, snap_token=""))

    async def check(self, request: CheckRequest) -> CheckResults:
        """One answer per question, in order, all at one snapshot. Raises as ``LocalChecker.answer``."""
        if not request.snap_token:
            return await self._checks.answer(request)
        return await self.at_least_as_new(request, self._checks.answer)

    def now(self) -> float:
        """The time by the clock that ``submit`` compares arrivals with."""
        return self._resolver.heads.now()

    async def refresh(self, tenants: Collection[str]) -> None:
        """Read the head once for all calls that have arrived, unless the staleness bound accepts a known one."""
        await asyncio.gather(*map(self._resolver.heads.latest, tenants))

    def submit(self, request: CheckRequest, arrived: float) -> CheckResults | Coroutine[Any, Any, CheckResults]:
        """Answer a request at once, or return a coroutine that does if that takes I/O."""
        log = self._resolver.heads.known(request.tenant)
        found = self._local.find_cached(request, log) if log and log.read_at > arrived else None
        return found if found and not wants_reasons() else self.check(request)

    def revision(self, tenant: str, arrived: float) -> object | None:
        """An object that is replaced whenever an answer may change; None if no head was read after ``arrived``."""
        log = self._resolver.heads.known(tenant)
        return log.head if log and log.read_at > arrived else None

    def count_replayed(self, requests: Sequence[CheckRequest]) -> None:
        """Count requests whose responses were sent again for an unchanged ``revision``."""
        self._resolver.heads.requests += len(requests)
        logs = ((request, self._resolver.heads.known(request.tenant)) for request in requests)
        self._local.count_given([self._local.mark_of(request, log) for request, log in logs if log])

    async def permissions(self, request: PermissionsRequest) -> tuple[CheckRequest, CheckResults]:
        """An answer for each permission, then each relation if wanted, all at one snapshot; in order of declaration.

        Returned are the checks that this takes, too.
        The contract counts the questions themselves as no level of depth. Raises NotFound for an unknown type.
        """
        return await self.at_least_as_new(request, self._permissions)

    async def _permissions(self, request: PermissionsRequest) -> tuple[CheckRequest, CheckResults]:
        resolved = await self._resolver.resolve(request.tenant, request.snap_token, request.schema_version)
        definition = resolved.plan.schema.definition(request.entity.type)
        names = (*definition.permissions, *(definition.relations if request.with_relations else ()))
        questions = tuple(Question(request.entity, name, request.subject) for name in names)
        together = CheckRequest(request.tenant, questions, request.depth + 1, context=request.context)
        return together, await self._local.answer_at(resolved, together)

    async def expand(self, request: ExpandRequest) -> Expansion:
        """The tree of a permission. For errors see ``engine.expand`` and ``SnapshotResolver.resolve``."""
        return await self.at_least_as_new(request, self._expand)

    async def _expand(self, request: ExpandRequest) -> Expansion:
        resolved = await self._resolver.resolve(request.tenant, request.snap_token, request.schema_version)
        return await expand(self._reader, resolved.plan.schema, resolved.snapshot, request)

    async def entities(self, request: EntitiesRequest, *, about: int) -> Lookup:
        """Ids of entities at the snapshot of the request. about: how many the caller expects to take.

        Raises as ``engine.lookup.entities``.
        """
        resolved = await self._resolver.resolve(request.tenant, request.snap_token, request.schema_version)
        memory = self._local.memory_of(resolved, request.tenant, request.context)
        ids = lookup_entities(self._reader, resolved.plan, resolved.snapshot, request, about=about, cache=memory)
        return self._lookup(resolved, ids)

    async def subjects(self, request: SubjectsRequest, *, about: int) -> Lookup:
        """Ids of subjects, as in ``entities``. Raises as ``engine.lookup.subjects``."""
        resolved = await self._resolver.resolve(request.tenant, request.snap_token, request.schema_version)
        memory = self._local.memory_of(resolved, request.tenant, request.context)
        ids = lookup_subjects(self._reader, resolved.plan, resolved.snapshot, request, about=about, cache=memory)
        return self._lookup(resolved, ids)

    def _lookup(self, resolved: ResolvedRequest, ids: AsyncGenerator[str]) -> Lookup:
        return Lookup(encode_snap_token(resolved.snapshot, self._mark), resolved.schema_version, ids)

    async def snapshot(self, tenant: str, snap_token: str) -> Snapshot:
        """See ``SnapshotResolver.snapshot``. Raises InvalidRequest for a token of another store."""
        self._ensure_ours(snap_token)
        return await self._resolver.snapshot(tenant, snap_token)

    async def resolve(self, tenant: str, snap_token: str, schema_version: str) -> ResolvedRequest:
        """See ``SnapshotResolver.resolve``. Raises InvalidRequest for a token of another store."""
        self._ensure_ours(snap_token)
        return await self._resolver.resolve(tenant, snap_token, schema_version)

    def _ensure_ours(self, snap_token: str) -> None:
        if snap_token and not is_of_store(snap_token, self._mark, accepts_short=True):
            raise InvalidRequest("the snap token was given by another database; leave it out to read the newest state")

    def forget(self, tenant: str) -> None:
        """See ``SnapshotResolver.forget``."""
        self._resolver.forget(tenant)

    async def plan(self, tenant: str, schema_version: str) -> Plan:
        """See ``SnapshotResolver.plan``."""
        return await self._resolver.plan(tenant, schema_version)

    async def plan_for_write(self, tenant: str, schema_version: str) -> Plan:
        """See ``SnapshotResolver.plan_for_write``."""
        return await self._resolver.plan_for_write(tenant, schema_version)
