"""Keeps the members and the ring of a node up to date.

Follows the membership backend, requests node info from the nodes it lists, and builds and publishes rings.
``member_table.py`` decides who is a member.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Mapping, Set
from contextlib import aclosing
from typing import Protocol

import structlog

from ringward.cluster.hashring.ring import Ring
from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.member import Member, MembershipCounts
from ringward.cluster.membership.absences import Absence
from ringward.cluster.membership.base import FailedJoin, JoinsAgents, Membership
from ringward.cluster.membership.member_table import MemberTable
from ringward.cluster.peers.node_info import NodeInfo, PeerRefused
from ringward.model.backoff import Backoff
from ringward.model.errors import AuthzError
from ringward.model.snapshot import DatabaseId

log = structlog.get_logger(__name__)

_MAX_PROBES = 32  # at the same time
_BACKOFF = Backoff(0.5, 15.0, jitter=(0.5, 1.0))  # before the backend is tried again
_STEADY_S = 10.0  # after so long without a failure, pauses are short again


class NodeInfoSource(Protocol):
    """Requests node info from other nodes."""

    async def fetch_node_info(self, address: str) -> NodeInfo:
        """Return the node info of the node at an address.

        Raises PeerRefused if the node is of another cluster, and NoAnswer if it does not answer.
        """


class MemberTracker:
    """Keeps the members and the ring of one node up to date, while ``run`` is running.

    Before that, the node is the only member. ``members`` and ``ring`` are replaced as a whole when they change. They
    include this node until it leaves and there are others. Times are those of the event loop.

    Args:
        is_zonal: Whether the ring has only the members in this node's zone.

    Attributes:
        members: All members, in all zones.
        is_engine_connected: Whether the membership backend can be followed.
    """

    def __init__(
        self,
        backend: Membership,
        nodes: NodeInfoSource,
        me: NodeInfo,
        *,
        is_zonal: bool = False,
        chance: Callable[[], float] = random.random,
    ) -> None:
        self.members = frozenset({me.member})
        self.ring = Ring.of(self.members)
        self.is_engine_connected = False
        self._me = me.member
        self._backend = backend
        self._nodes = nodes
        self._is_zonal = is_zonal
        self._chance = chance
        self._table = MemberTable(me, chance)
        self._probing = asyncio.Semaphore(_MAX_PROBES)
        self._has_event = asyncio.Event()
        self._advanced = asyncio.Event()
        self._is_leaving = asyncio.Event()
        self._logged_refusals: Mapping[str, str] = {}
        self._joined = self._left = self._engine_losses = 0

    def __repr__(self) -> str:
        return f"<MemberTracker of {len(self.members)}, {len(self.ring)} in the ring>"

    @property
    def refused(self) -> Mapping[str, str]:
        """Listed addresses that answer and are kept out, with the reason."""
        return self._table.refused

    @property
    def held_out(self) -> frozenset[str]:
        """See ``MemberTable.held_out``."""
        return self._table.held_out

    @property
    def on_other_databases(self) -> list[str]:
        """See ``MemberTable.on_other_databases``."""
        return self._table.on_other_databases

    @property
    def absent(self) -> Mapping[str, Absence]:
        """See ``MemberTable.absent``."""
        return self._table.absent(_now_s())

    @property
    def unreachable(self) -> Mapping[str, Absence]:
        """See ``MemberTable.unreachable``."""
        return self._table.unreachable(_now_s())

    @property
    def lost(self) -> list[Member]:
        """See ``MemberTable.lost``."""
        return self._table.lost

    @property
    def vanished(self) -> Set[str]:
        """See ``MemberTable.vanished``."""
        return self._table.vanished

    @property
    def counts(self) -> MembershipCounts:
        """The counters since the node started."""
        return MembershipCounts(self._joined, self._left, self._engine_losses)

    async def run(self) -> None:
        """Announce this node and follow the others until cancelled.

        A lost backend is logged and retried.
        """
        async with asyncio.TaskGroup() as group:
            group.create_task(self._announce_until_leaving())
            group.create_task(self._follow())
            while True:
                self._has_event.clear()
                actions = self._table.advance(_now_s())
                for address in actions.probe:
                    group.create_task(self._probe(address))
                await self._publish(actions.members)
                self._log_refusals()
                self._wake_waiters()
                await self._wait_for_event(actions.wake_at_s)

    async def settled(self) -> None:
        """Wait until all listed nodes have been probed, and the ring includes those that serve.

        This waits for as long as the backend is unreachable, so set a timeout.
        """
        while not self._table.is_settled:
            await self._advanced.wait()

    async def changed(self, known: Ring) -> Ring:
        """Wait until the ring is another one than ``known``, and return it.

        Callers may miss some rings, but never the latest.
        """
        while self.ring is known:
            await self._advanced.wait()
        return self.ring

    def member_left(self, address: str) -> None:
        """Remove a peer that said that it leaves."""
        self._table.left(address, _now_s())
        self._has_event.set()

    def dismiss(self, address: str) -> bool:
        """See ``MemberTable.dismiss``."""
        self._has_event.set()
        return self._table.dismiss(address, _now_s())

    def suspect(self, address: str) -> None:
        """Probe a peer that did not answer a request."""
        self._table.suspect(address, _now_s())
        self._has_event.set()

    def use_database(self, database: DatabaseId) -> None:
        """See ``MemberTable.use_database``."""
        self._table.use_database(database, _now_s())
        self._has_event.set()

    def failed_joins(self) -> Mapping[str, FailedJoin]:
        """Return the addresses that the backend cannot join."""
        return self._backend.failed_joins if isinstance(self._backend, JoinsAgents) else {}

    def leave(self) -> None:
        """Withdraw this node from the backend and from its own ring."""
        self._table.leave()
        self._is_leaving.set()
        self._has_event.set()

    async def _announce_until_leaving(self) -> None:
        async with asyncio.TaskGroup() as group:
            announcing = group.create_task(self._announce())
            await self._is_leaving.wait()
            announcing.cancel()

    async def _announce(self) -> None:
        retries = _Retries("announcing this node", self._chance)
        while True:
            # ``announce`` does not return while it works, so an attempt counts as a success once it has lasted.
            success = asyncio.get_running_loop().call_later(_STEADY_S, lambda: retries.succeeded(_now_s()))
            try:
                await self._backend.announce(self._me)
                reason = "the backend ended it"
            except AuthzError as error:
                reason = str(error)
            except Exception as error:  # a bug in an adapter must not end the node
                log.exception("announcing this node failed", exc_info=error)
                reason = type(error).__name__
            finally:
                success.cancel()
            await asyncio.sleep(retries.failed(reason, _now_s()))

    async def _follow(self) -> None:
        retries = _Retries("following the members of the cluster", self._chance)
        while True:
            was_connected = False
            try:
                async with aclosing(self._backend.views()) as views:
                    async for view in views:
                        retries.succeeded(_now_s())
                        was_connected = self.is_engine_connected = True
                        self._table.listed(view, _now_s())
                        self._has_event.set()
                reason = "the backend ended it"
            except AuthzError as error:
                reason = str(error)
            except Exception as error:  # a bug in an adapter must not end the node
                log.exception("following the members of the cluster failed", exc_info=error)
                reason = type(error).__name__
            self.is_engine_connected = False
            self._table.backend_lost()
            # A leaving node stops its own serf agent, and so loses its backend on purpose.
            if self._is_leaving.is_set():
                return
            if was_connected:
                self._engine_losses += 1
            await asyncio.sleep(retries.failed(reason, _now_s()))

    async def _probe(self, address: str) -> None:
        try:
            async with self._probing:
                info = await self._nodes.fetch_node_info(address)
            self._table.answered(address, info, _now_s())
        except PeerRefused as refusal:
            self._table.rejected(address, str(refusal), _now_s())
        except NoAnswer as failure:
            self._table.timed_out(address, _now_s())
            # No warning, since nodes are listed before they listen, and after they have stopped.
            if self._table.add_reason(address, str(failure)):
                log.info("a probe of a node failed", peer=address, reason=str(failure))
        except Exception as error:  # node info that can't be handled must not end the node
            log.exception("asking a node for its card failed", peer=address, exc_info=error)
            self._table.timed_out(address, _now_s())
        self._has_event.set()

    async def _publish(self, members: frozenset[Member] | None) -> None:
        if members is None:
            return
        in_ring = {member for member in members if member.zone == self._me.zone} if self._is_zonal else members
        ring = self.ring
        # A ring needs a member, so a node that leaves keeps its own if it was the last of its zone.
        if set(ring.members) != (in_ring or {self._me}):
            ring = await asyncio.to_thread(Ring.of, in_ring or {self._me}, known=ring)
        joined = sorted(member.address for member in members - self.members)
        left = sorted(member.address for member in self.members - members)
        log.info("the members have changed", members=len(members), joined=joined, left=left)
        self._joined += len(joined)
        self._left += len(left)
        self.members = members
        self.ring = ring

    def _log_refusals(self) -> None:
        refused = self.refused
        for address, reason in refused.items():
            if self._logged_refusals.get(address) != reason:
                log.warning("a node is kept out", peer=address, reason=reason)
        self._logged_refusals = refused

    def _wake_waiters(self) -> None:
        self._advanced.set()
        self._advanced = asyncio.Event()

    async def _wait_for_event(self, wake_at_s: float | None) -> None:
        """Wait for the next event, but at most until ``wake_at_s``."""
        try:
            async with asyncio.timeout_at(wake_at_s):
                await self._has_event.wait()
        except TimeoutError:
            pass


class _Retries:
    """Computes the backoff between attempts at one task, and logs the first failure and the next success."""

    def __init__(self, what: str, chance: Callable[[], float]) -> None:
        self._what = what
        self._chance = chance
        self._failures = 0
        self._failing_since_s: float | None = None
        self._succeeded_at_s = float("-inf")

    def failed(self, reason: str, now_s: float) -> float:
        """Note a failure, and return how long to wait before the next attempt."""
        if self._failing_since_s is None:
            log.warning(f"{self._what} fails; tried again until it works", reason=reason)
            self._failing_since_s = now_s
            # Reset the backoff only after a steady period, so that a flapping backend is not retried rapidly.
            if now_s >= self._succeeded_at_s + _STEADY_S:
                self._failures = 0
        pause_s = _BACKOFF.pause_s(self._failures, self._chance)
        self._failures += 1
        return pause_s

    def succeeded(self, now_s: float) -> None:
        """Note a success."""
        if self._failing_since_s is not None:
            log.info(f"{self._what} works again", after_s=round(now_s - self._failing_since_s, 1))
            self._failing_since_s = None
            self._succeeded_at_s = now_s


def _now_s() -> float:
    return asyncio.get_running_loop().time()
