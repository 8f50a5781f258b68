"""Sends calls to the other nodes of the cluster, over one stream to each."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import asynccontextmanager
from contextvars import Context

from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.peers.client import PeerClient
from ringward.cluster.peers.node_info import NodeInfo
from ringward.cluster.peers.peer import Peer, PeerState
from ringward.cluster.peers.settings import PeerSettings
from ringward.cluster.task_group import task_group
from ringward.telemetry.histogram import Histogram


class Peers:
    """The peers that this node sends calls to, while ``running``.

    Args:
        on_leave: Called with the address of a peer that announces its leave.
        on_suspect: Called with the address of a peer whose breaker has opened.
    """

    def __init__(
        self,
        client: PeerClient,
        settings: PeerSettings,
        *,
        on_leave: Callable[[str], None],
        on_suspect: Callable[[str], None],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._client = client
        self._settings = settings
        self._on_leave = on_leave
        self._on_suspect = on_suspect
        self._clock = clock
        self._peers: dict[str, tuple[Peer, asyncio.Task[None]]] = {}
        self._group: asyncio.TaskGroup | None = None

    def __repr__(self) -> str:
        return f"<Peers {', '.join(self._peers) or 'none'}>"

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Allow calls while the context lasts, and end all waiting calls without an answer at its end."""
        async with task_group() as group:
            self._group = group
            try:
                yield
            finally:
                self._group = None
                self.keep_only(())

    def at(self, address: str) -> Peer:
        """Return the peer at an address, creating it on first use.

        Raises NoAnswer outside ``running``.
        """
        known = self._peers.get(address)
        return known[0] if known else self._add(address)

    def is_avoided(self, address: str) -> bool:
        """See ``Peer``."""
        known = self._peers.get(address)
        return known is not None and known[0].is_avoided

    async def fetch_node_info(self, address: str) -> NodeInfo:
        """See ``PeerClient``."""
        return await self._client.fetch_node_info(address)

    def keep_only(self, addresses: Collection[str]) -> None:
        """Close the streams to all other peers, and end their waiting calls without an answer."""
        for address in self._peers.keys() - set(addresses):
            peer, running = self._peers.pop(address)
            running.cancel()
            peer.end()

    def announce_leave(self) -> None:
        """Announce this node's leave to all peers that it sends calls to."""
        for peer, _ in self._peers.values():
            peer.announce_leave()

    @property
    def states(self) -> tuple[PeerState, ...]:
        """The state of each peer that calls were sent to, in order of address."""
        return tuple(self._peers[address][0].state for address in sorted(self._peers))

    @property
    def durations_s(self) -> Mapping[str, Histogram]:
        """How long calls waited for each peer, by address."""
        return {address: peer.durations_s for address, (peer, _) in self._peers.items()}

    def _add(self, address: str) -> Peer:
        if self._group is None:
            raise NoAnswer("this node asks nobody: it is stopping")
        peer = Peer(
            address,
            self._client,
            self._settings,
            clock=self._clock,
            on_leave=self._on_leave,
            on_suspect=self._on_suspect,
        )
        # Not in the context of the first call: the stream serves many.
        self._peers[address] = peer, self._group.create_task(peer.run(), context=Context())
        return peer
