"""Settings of calls between peers."""

from __future__ import annotations

from dataclasses import dataclass, field

from ringward.cluster.peers.breaker import BreakerSettings
from ringward.transport.calls import TransportLimits

KEEP_ALIVE_S = 0.05
"""How often a node that owes answers sends a frame, so that a slow call is told from a node that stands still."""

PING_S = 10.0
"""Finds a connection that is gone without a word, though nobody asks: a peer gives back what it asked this soon."""

PONG_S = 5.0

_STREAMS_PER_CONNECTION = 16  # a peer needs one, and some for node info and for warming up
_METADATA_BYTES = 8 * 1024
_CONNECTIONS = 10_000


@dataclass(frozen=True, slots=True)
class PeerSettings:
    """How a node asks its peers and answers them.

    max_asks: of one peer at once, waiting or asked; whoever comes then answers itself. It bounds what a peer that does
    not read costs, with max_waiting_bytes, of asks not yet sent. max_asks_per_frame and max_frame_bytes: what goes
    into one frame, unless a single ask or answer is larger. Larger frames cost less per ask, and make those behind them
    wait. max_message_bytes: of one ask or one answer; larger ones do not travel. connecting_s: how long opening a
    stream, or reading a node's info, may take. refused_pause_s: between attempts to reach a peer of another cluster.
    stream_age_s: after about this time a stream to a peer is replaced, so that its name is resolved and certificates
    are shown again.
    """

    max_asks: int = 4_096
    max_waiting_bytes: int = 64 * 1024 * 1024
    max_asks_per_frame: int = 256
    max_frame_bytes: int = 256 * 1024
    max_message_bytes: int = 8 * 1024 * 1024
    connecting_s: float = 2.0
    refused_pause_s: float = 30.0
    stream_age_s: float = 300.0
    breaker: BreakerSettings = field(default_factory=BreakerSettings)

    @property
    def max_received_bytes(self) -> int:
        """Of one frame: a full one, or one with a single message, and some room for what else it says."""
        return self.max_frame_bytes + self.max_message_bytes + 64 * 1024

    @property
    def bounds(self) -> TransportLimits:
        """How connections among nodes are held."""
        return TransportLimits(
            message_bytes=self.max_received_bytes,
            metadata_bytes=_METADATA_BYTES,
            connections=_CONNECTIONS,
            calls_per_connection=_STREAMS_PER_CONNECTION,
            ping_s=PING_S,
            pong_s=PONG_S,
        )
