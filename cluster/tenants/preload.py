"""Loads tenants before any call asks for them, so that an outage of the database finds them in memory.

The names come from ``service.preload``, and from peers: those of a joining node, and one that leaves. A tenant is
loaded once it is placed on this node, which may be only after the next change of the ring. So a node keeps the other
names for a while, and passes them on with those that it holds.

Unless it is pinned, such a tenant is idle from the start. It takes only free room, and gives that up for any tenant in
use.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from math import inf
from typing import NamedTuple

import structlog

from ringward.cluster.tenants.follower import compile_latest
from ringward.cluster.tenants.heads.head_tracker import HeadTracker
from ringward.cluster.tenants.index.indexes import Indexes, Residency
from ringward.engine.schema_catalog import SchemaCatalog
from ringward.model.caller import TenantScope
from ringward.model.errors import AuthzError, Unavailable
from ringward.model.turns import give_way
from ringward.storage.base import SchemaStore

log = structlog.get_logger(__name__)

REMEMBERED_S = 900.0
"""How long a node keeps the name of a peer's tenant that is placed elsewhere; longer than a step of a rollout."""

_TENANTS_AT_ONCE = 20  # in one head read
_NAMES_PER_PAGE = 1_000
_RETRY_S = 1.0
_POLL_S = 0.1


class PeerTenants(NamedTuple):
    """The tenants that a peer names to a joining node.

    Attributes:
        active: Those in use that the joining node will hold.
        all: See ``Preloader.to_hand_over``.
    """

    active: list[str]
    all: list[str]


class Preloader:
    """Loads named tenants one at a time, while ``run`` is running.

    Args:
        patterns: Ids and prefixes of the tenants to load at the start.
    """

    def __init__(
        self,
        heads: HeadTracker,
        indexes: Indexes,
        *,
        catalog: SchemaCatalog,
        schemas: SchemaStore,
        patterns: Sequence[str],
    ) -> None:
        self._heads = heads
        self._indexes = indexes
        self._catalog = catalog
        self._schemas = schemas
        self._is_placed_here = indexes.budget.is_placed_here
        self._prefixes = [each for each in patterns if each.endswith("*")]  # emptied once they are listed
        # The tenants that are not loaded yet, each with the time until which it is remembered.
        self._named = {each: inf for each in patterns if not each.endswith("*")}
        self._unfit: set[str] = set()
        self._is_started = False
        self._has_work = asyncio.Event()
        self._is_done = asyncio.Event()

    @property
    def unfit(self) -> Sequence[str]:
        """The tenants that found no room, or not for all their types, and that no call has loaded since."""
        return [name for name in self._unfit if not self._is_held(name)]

    def to_hand_over(self) -> list[str]:
        """Return the tenants that this node holds, the most recently used first, and then those that it remembers."""
        now = self._heads.now()
        held = sorted(self._indexes.loaded, key=lambda each: -each[1].head.used_at)
        remembered = (name for name, until in self._named.items() if until > now or self._is_placed_here(name))
        return [*dict.fromkeys((*(name for name, _ in held), *self._indexes.loading, *remembered))]

    def take_over(self, names: Iterable[str], *, first: Iterable[str] = ()) -> None:
        """Add the tenants of a peer.

        Args:
            first: Tenants to load before all others.
        """
        until = self._heads.now() + REMEMBERED_S
        self._named = dict.fromkeys(first, until) | self._named
        for name in names:
            self._named[name] = max(until, self._named.get(name, until))
        self.review()

    async def load(self, wait_s: float) -> None:
        """Begin loading, and wait a limited time until each tenant that is placed here is loaded or has found no room.

        In a ring, call it once the members are known.
        """
        self._is_started = True
        if not (self._named or self._prefixes):
            return
        self.review()
        try:
            async with asyncio.timeout(wait_s):
                await self._is_done.wait()
        except TimeoutError:
            log.info("the remaining tenants are preloaded in the background")
        else:
            log.info(
                "tenants were preloaded", complete=self._indexes.tenants["complete"], without_room=len(self._unfit)
            )

    def review(self) -> None:
        """Look again for tenants to load, as after a change of the ring."""
        if self._is_started:
            self._is_done.clear()
            self._has_work.set()

    async def run(self) -> None:
        """Load tenants until cancelled."""
        while await self._has_work.wait():
            self._has_work.clear()
            try:
                await self._list_tenants()
                await self._load_placed()
            except AuthzError as error:
                if not self._heads.outage.is_lost:
                    log.warning("preloading tenants failed, and is retried", reason=str(error))
                self._has_work.set()
            if self._has_work.is_set():
                await asyncio.sleep(_RETRY_S)
            else:
                self._is_done.set()

    async def _list_tenants(self) -> None:
        scope = TenantScope(self._prefixes)
        after = ""
        while self._prefixes and (names := await self._schemas.tenant_ids(after, _NAMES_PER_PAGE)):
            self._named.update({name: inf for name in names if name in scope})
            after = names[-1]
        self._prefixes = []

    async def _load_placed(self) -> None:
        names = [*self._named]
        large = []
        for start in range(0, len(names), _TENANTS_AT_ONCE):
            await give_way()
            for name in await self._prepare([*filter(self._needs_load, names[start : start + _TENANTS_AT_ONCE])]):
                await self._indexes.loader.preload(name)
                # A large tenant is packed in another lane, so the small ones need not wait for it.
                if self._indexes.is_loading(name):
                    large.append(name)
                else:
                    self._finish(name)
        for name in large:
            while self._indexes.is_loading(name):  # noqa: ASYNC110 - a load has no event
                await asyncio.sleep(_POLL_S)
            self._finish(name)

    def _needs_load(self, name: str) -> bool:
        """Return whether to load a tenant now, and forget it if it is loaded or was named too long ago."""
        is_held = self._is_held(name)
        is_expired = self._named[name] <= self._heads.now()
        if not is_held and self._is_placed_here(name):
            return True
        self._unfit.discard(name)
        if is_held or is_expired:
            del self._named[name]
        return False

    async def _prepare(self, names: Sequence[str]) -> Sequence[str]:
        """Read the heads of tenants, compile their schemas, and return those that have one."""
        if not names:
            return ()
        tenants = await self._heads.track(names)
        if not tenants:
            raise Unavailable("the writer cannot be reached")
        for name in [tenant.name for tenant in tenants if not tenant.schema_version]:
            self._unfit.discard(name)
            if self._named.pop(name) == inf:
                log.warning("a tenant of service.preload has no schema, and is not loaded", tenant=name)
        await compile_latest(self._catalog, tenants)
        return [tenant.name for tenant in tenants if tenant.name in self._named]

    def _is_held(self, name: str) -> bool:
        return self._indexes.residency(name) >= Residency.ALL_TYPES

    def _finish(self, name: str) -> None:
        if self._is_held(name):
            self._unfit.discard(name)
            del self._named[name]
        elif self._indexes.loader.was_interrupted(name):
            self._has_work.set()
        elif self._is_placed_here(name):
            # It stays named, since a change of the ring may make room.
            self._unfit.add(name)
