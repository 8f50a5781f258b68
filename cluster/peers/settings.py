"""Defines the limits and timeouts of calls between peers."""

from __future__ import annotations

from dataclasses import dataclass, field

from ringward.cluster.peers.breaker import BreakerSettings
from ringward.transport.calls import TransportLimits

KEEP_ALIVE_S = 0.05
"""How often a node with unanswered calls sends a frame, so that its peer can tell a slow call from a stall."""

PING_S = 10.0
"""How often connections are pinged, to detect a dead one even while no call is sent on it."""

PONG_S = 5.0  # how long the answer to a ping may take

_STREAMS_PER_CONNECTION = 16  # a peer needs one, and some for node info and for warming up
_METADATA_BYTES = 8 * 1024
_CONNECTIONS = 10_000


@dataclass(frozen=True, slots=True)
class PeerSettings:
    """The limits and timeouts of calls between peers.

    Attributes:
        max_asks: The calls to one peer that may be in flight, sent or not. The called node answers further ones itself.
            With ``max_waiting_bytes``, it bounds the cost of a peer that does not read.
        max_waiting_bytes: The total size of the calls to one peer that are not sent yet.
        max_asks_per_frame: The calls or answers in one frame.
        max_frame_bytes: The size of a frame, unless a single call or answer is larger. Larger frames cost less for each
            call, but delay the calls behind them.
        max_message_bytes: The size of one call or answer. Larger ones are not sent.
        connecting_s: The timeout for opening a stream, or for fetching a node's info.
        refused_pause_s: The pause between attempts to reach a peer of another cluster.
        stream_age_s: After about this time a stream is replaced, so that the peer's name is resolved and the
            certificates are checked again.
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
        """The largest accepted frame: a full one or one with a single message, plus room for its other fields."""
        return self.max_frame_bytes + self.max_message_bytes + 64 * 1024

    @property
    def bounds(self) -> TransportLimits:
        """The transport's limits for connections between nodes."""
        return TransportLimits(
            message_bytes=self.max_received_bytes,
            metadata_bytes=_METADATA_BYTES,
            connections=_CONNECTIONS,
            calls_per_connection=_STREAMS_PER_CONNECTION,
            ping_s=PING_S,
            pong_s=PONG_S,
        )
