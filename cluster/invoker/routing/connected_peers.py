"""Finds the peers that still reach the writer while this node has lost it, and gets exact answers from them.

A node cannot tell an outage of the database from a fault of its own connection, but its peers can. So a call asks them
first, and is answered from memory only if none of them answers exactly.

In a real outage that would cost each call a round trip to each peer. So the node polls its peers while the writer is
lost, and calls skip those that are *disconnected*: their last poll found them without the writer, or got no answer.
A peer that has not been polled yet is asked.

If the peers lose the writer too, those that are *ahead* still answer first: they have read the head after this node
first failed to. That is so for a peer that has acknowledged a write which this node could not read back, because it
reads the head once more before it does (``../own_writes.py``). It is not so if all nodes lose the writer at once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from math import inf

from ringward.cluster.invoker.results import PeerCall, PeerChecks, peer_answer
from ringward.cluster.invoker.state.offers import exact_offer
from ringward.cluster.task_group import all_results
from ringward.cluster.tenants import Tenants
from ringward.model.current_call import current_call

POLL_S = 0.25
"""The time between two polls of a peer, and so the longest that a reconnected peer goes unnoticed."""

MAX_LAG_S = 2.0
"""How far the last head reads of two nodes that follow the database are apart when both lose it at once."""


class ConnectedPeers:
    """Tracks which peers reach the writer, while ``poll_during_outage`` is running.

    Use it from one event loop.

    Args:
        addresses: Returns all other nodes of the cluster, also those outside this node's ring.
    """

    def __init__(self, addresses: Callable[[], Sequence[str]], peers: PeerChecks, tenants: Tenants) -> None:
        self._addresses = addresses
        self._peers = peers
        self._tenants = tenants
        self._disconnected: set[str] = set()
        self._read_at: dict[str, float] = {}  # when each peer last read the head, by this node's clock

    def candidates(self) -> list[str]:
        """Return the peers that may reach the writer."""
        return [each for each in self._addresses() if each not in self._disconnected]

    def ahead(self) -> list[str]:
        """Return the peers that have read the head after this node lost the writer, the latest first."""
        # A node that was paused fails long after it has stopped following the database.
        since = min(self._tenants.failed_at, self._tenants.read_at + MAX_LAG_S)
        later = [address for address, read_at in self._read_at.items() if read_at > since]
        return sorted(later, key=self._read_at.__getitem__, reverse=True)

    def record_peer_write(self) -> None:
        """Make all peers candidates again, since one of them is about to acknowledge a write."""
        # A new set, so that a poll from before the write changes only the old one.
        self._disconnected = set()

    async def first_answer[T](self, peers: Iterable[str], call: Callable[[str], PeerCall[T]]) -> T | None:
        """Ask one peer after another, and return the first answer; None if there is none in half of the caller's time.

        Raises the error that a peer has found in the request.
        """
        left_s = current_call().time_left_s()
        share_s = None if left_s is None else left_s / 2
        with suppress(TimeoutError):
            async with asyncio.timeout(share_s):
                for peer in peers:
                    # A poll may have ended while the peer before was asked.
                    if peer not in self._disconnected and (answer := await peer_answer(call(peer), share_s)):
                        return answer
                    # It may have lost the writer just now. The caller's fallback needs to know whether it is ahead.
                    if peer not in self._disconnected:
                        await self._poll(peer, inf)
        return None

    async def find(self) -> str | None:
        """Poll the candidates now, and return one that reaches the writer; None if none confirms that."""
        candidates = self.candidates()
        confirmed = await all_results(map(self._poll, candidates))
        return candidates[confirmed.index(True)] if any(confirmed) else None

    async def poll_during_outage(self) -> None:
        """Wait until the writer is lost, and poll the peers until it is back."""
        await self._tenants.wait_for_outage()
        polls: dict[str, asyncio.Task[bool]] = {}
        async with asyncio.TaskGroup() as group:
            while self._tenants.is_writer_lost:
                # Each in a task of its own, so that a peer that hangs delays no other.
                for address in self._addresses():
                    if address not in polls or polls[address].done():
                        polls[address] = group.create_task(self._poll(address))
                await asyncio.sleep(POLL_S)
            for poll in polls.values():
                poll.cancel()
        self._disconnected = set()
        self._read_at.clear()

    async def _poll(self, address: str, left_s: float | None = None) -> bool:
        """Record whether a peer reaches the writer, and return whether it has confirmed that.

        Args:
            left_s: See ``peer_answer``.
        """
        disconnected = self._disconnected
        sent_at = self._tenants.now()
        status = await peer_answer(self._peers.writer_status(address, exact_offer(self._tenants)), left_s)
        if status is None or not status.is_connected:
            disconnected.add(address)
        else:
            self._disconnected.discard(address)
        age_s = status.head_age_s if status else inf
        read_at = self._tenants.now() - age_s
        known = self._read_at.get(address, -inf)
        # A slow reply makes a read seem later than it was. So keep the earliest time, unless there was another read.
        self._read_at[address] = read_at if known < sent_at - age_s else min(known, read_at)
        return status is not None and status.is_connected
