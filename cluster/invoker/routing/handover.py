"""Finds a node that holds a tenant, to answer in place of an owner that is still loading it.

An owner starts loading at its first call, and flags its answers until it is done. A node that sees the flag, or is
loading itself, polls the members of its ring until none of them is loading the tenant. Only the called node redirects,
so a call is still forwarded at most once, and an outdated poll costs database reads but never an answer.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from ringward.cluster.hashring.ring import position_of
from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.invoker.routing.placement import RingSource, routing_key
from ringward.cluster.task_group import all_results
from ringward.cluster.tenants import Tenants
from ringward.model.tuples import EntityRef, SubjectRef

_DELAY_S = 0.1  # before a poll; a small tenant is loaded by then
_PAUSE_PER_MEMBER_S = 0.2  # so that a node sends at most five requests a second, in a ring of any size
_MAX_POLLED = 1_000  # tenants; further ones wait until these are loaded


class Holdings(NamedTuple):
    """The tenants that a node holds, with all types that fit, and those that it is loading."""

    held: Collection[str]
    loading: Collection[str]


FetchHoldings = Callable[[str, Collection[str]], Awaitable[Holdings]]
"""Asks the node at an address for its holdings among some tenants, or raises NoAnswer."""


class Handover:
    """Tracks the tenants that members are loading, while ``run`` is running.

    Args:
        me: The address of this node.
    """

    def __init__(self, rings: RingSource, me: str, tenants: Tenants) -> None:
        self._rings = rings
        self._me = me
        self._tenants = tenants
        self._watched: dict[str, None] = {}
        self._has_watched = asyncio.Event()
        self._polled: dict[str, Holdings] = {}  # by address

    def watch(self, tenant: str) -> None:
        """Include a tenant in the polls, until no member loads it."""
        self._watched[tenant] = None
        self._has_watched.set()

    def node_for(self, owner: str, tenant: str, about: SubjectRef | EntityRef) -> str:
        """Return the owner, or while it is loading the tenant, a member that holds it, preferably this node."""
        polled = self._polled
        if owner == self._me:
            if not self._tenants.is_loading(tenant):
                return owner
            # Forwarded answers flag a loading peer, but this node's own load must start the polls here.
            self.watch(tenant)
        elif owner not in polled or tenant not in polled[owner].loading:
            return owner
        members = (member.address for member in self._rings.ring.members)
        holders = [one for one in members if one != owner and one in polled and tenant in polled[one].held]
        # Without the writer this node may be unable to answer, while the owner may still reach the database.
        if not holders or self._tenants.is_writer_lost:
            return owner
        if self._me in holders:
            return self._me
        # Rendezvous hashing, so that all nodes choose the same substitute for a subject, and its cache hits.
        return max(holders, key=lambda one: position_of(one.encode() + routing_key(tenant, about)))

    def holdings(self, tenants: Collection[str]) -> Holdings:
        """Return which of these tenants this node holds or is loading.

        The latter are pinned, since the node that asks will send their calls elsewhere.
        """
        held = set()
        loading = set()
        for tenant in filter(None, map(self._tenants.head, tenants)):
            if self._tenants.is_loading(tenant.name):
                loading.add(tenant.name)
                self._tenants.pin(tenant.name)
            elif self._tenants.residency(tenant.name):
                held.add(tenant.name)
        return Holdings(held, loading)

    async def run(self, fetch: FetchHoldings) -> None:
        """Poll whenever there are watched tenants, until cancelled."""
        while True:
            await self._has_watched.wait()
            await asyncio.sleep(_DELAY_S)
            await self.poll(fetch)
            await asyncio.sleep(_PAUSE_PER_MEMBER_S * len(self._rings.ring))

    async def poll(self, fetch: FetchHoldings) -> None:
        """Ask all members about the watched tenants, and stop watching those that none is loading."""
        if not (tenants := set(islice(self._watched, _MAX_POLLED))):
            self._has_watched.clear()
            return
        polled: dict[str, Holdings] = {}

        async def ask(address: str) -> None:
            with suppress(NoAnswer):  # also raised for a peer whose release lacks this RPC
                polled[address] = self.holdings(tenants) if address == self._me else await fetch(address, tenants)

        await all_results(ask(member.address) for member in self._rings.ring.members)
        self._polled = polled
        for tenant in tenants.difference(*(each.loading for each in polled.values())):
            del self._watched[tenant]
