"""Reports whether a node is ready: once it has started up, and as long as its store answers.

A node that may give stale answers while its store is unreachable stays ready, and reports that it is degraded.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from enum import Enum
from functools import partial

import structlog

from ringward.cluster.invoker.single_flight import SingleFlight
from ringward.model.errors import AuthzError, StorageFailed, StorageReadOnly

log = structlog.get_logger(__name__)

Ping = Callable[[], Awaitable[None]]
KnownAge = Callable[[], float | None]
"""How old the answers are, in seconds, that the node can give without its store; None if it may give none."""

ReadWarning = Callable[[], str]
"""What an operator should look into although the node takes requests; empty if there is nothing."""

PATIENCE_S = 5.0
"""The timeout of a ping. Behind a network that drops packets a ping would hang for half a minute, and no client waits
longer than this for a check."""

DEGRADED_PING_TIMEOUT_S = 0.5
"""The timeout of a ping if the node can answer without its store.

It is short, because a probe gives up after a second and then counts the node as dead.
"""


class NodeStatus(Enum):
    """The status of a node; its values are public texts, without the details that belong in the log.

    A node goes through OPENING, then JOINING and WARMING_UP if it is in a cluster, then SERVING and LEAVING. DEGRADED
    means that the store is unreachable, and the node gives stale answers.
    """

    OPENING = "opening the store"
    JOINING = "joining the cluster"
    WARMING_UP = "warming up"
    SERVING = "serving"
    DEGRADED = "the store does not answer and older answers are given"
    UNREACHABLE = "the store does not answer"
    FAILING = "the store fails"
    LEAVING = "leaving"

    @property
    def is_ready(self) -> bool:
        """Whether calls may be sent to the node."""
        return self in (NodeStatus.SERVING, NodeStatus.DEGRADED)


class Health:
    """Tracks the status of a node.

    Args:
        ping: Pings the store. Without it the node is still starting, until ``serve`` is called.
        patience_s: The timeout of a ping.

    Attributes:
        ping_s: How long the last ping took to succeed or fail.
    """

    def __init__(self, ping: Ping | None = None, *, patience_s: float = PATIENCE_S) -> None:
        self._ping = ping
        self._known_age_s: KnownAge = _nothing_known
        self._read_warning: ReadWarning = _no_warning
        self._patience_s = patience_s
        self._stage = NodeStatus.SERVING if ping else NodeStatus.OPENING
        self._flights: SingleFlight[str, NodeStatus] = SingleFlight()
        self._last_ping_status = NodeStatus.SERVING
        self._is_read_only = False
        self.ping_s = 0.0

    def __repr__(self) -> str:
        return f"<Health {self._stage.value}>"

    def reach(self, stage: NodeStatus) -> None:
        """Move the node to a stage of its life cycle, unless it is already leaving."""
        if self._stage is not NodeStatus.LEAVING:
            self._stage = stage

    def serve(self, ping: Ping, known_age_s: KnownAge | None = None, read_warning: ReadWarning | None = None) -> None:
        """Mark the node as serving: it is now ready whenever its store answers, or it may give stale answers."""
        self._ping = ping
        self._known_age_s = known_age_s or _nothing_known
        self._read_warning = read_warning or _no_warning
        self.reach(NodeStatus.SERVING)

    def leave(self) -> None:
        """Mark the node as leaving: it is never ready again, whatever the state of the store."""
        self.reach(NodeStatus.LEAVING)

    @property
    def staleness_s(self) -> float | None:
        """While the node is degraded, how old its newest answers are; else None."""
        return self._known_age_s() if self.last_seen is NodeStatus.DEGRADED else None

    @property
    def warning(self) -> str:
        """What an operator should look into although the node takes requests; empty if there is nothing."""
        return self._read_warning()

    @property
    def last_seen(self) -> NodeStatus:
        """The status as of the last ping; reading it never waits."""
        return self._last_ping_status if self._stage is NodeStatus.SERVING else self._stage

    def describe(self, status: NodeStatus) -> str:
        """Return the text of a status.

        The text names a read-only store, which metrics count as unreachable.
        """
        return status.value.replace("does not answer", "is read-only") if self._is_read_only else status.value

    async def standing(self) -> NodeStatus:
        """Ping the store, and return the node's status.

        Concurrent callers share one ping. A node that is starting or leaving does not ping.
        """
        stage = self._stage
        if stage is not NodeStatus.SERVING or self._ping is None:
            return stage
        found = await self._flights.join("ping", partial(self._ping_store, self._ping))
        # The node may have begun to leave during the ping.
        return NodeStatus.LEAVING if self.is_leaving() else found

    async def is_serving(self) -> bool:
        """Return whether the node takes requests, and its store works or stale answers can be given."""
        return (await self.standing()).is_ready

    def is_leaving(self) -> bool:
        """Return whether the node has been asked to stop."""
        return self._stage is NodeStatus.LEAVING

    async def _ping_store(self, ping: Ping) -> NodeStatus:
        found = NodeStatus.SERVING
        reason = ""
        asked_at_s = time.monotonic()
        patience_s = self._patience_s if self._known_age_s() is None else min(self._patience_s, DEGRADED_PING_TIMEOUT_S)
        try:
            async with asyncio.timeout(patience_s):
                await ping()
        except (AuthzError, TimeoutError) as error:
            found = self._status_after(error)
            self._is_read_only = isinstance(error, StorageReadOnly)
            reason = str(error) or f"nothing was heard for {patience_s:g} s"
        self.ping_s = time.monotonic() - asked_at_s
        self._note(found, reason)
        return found

    def _status_after(self, error: Exception) -> NodeStatus:
        if isinstance(error, StorageFailed):
            return NodeStatus.FAILING
        return NodeStatus.UNREACHABLE if self._known_age_s() is None else NodeStatus.DEGRADED

    def _note(self, found: NodeStatus, reason: str) -> None:
        """Store the status, and log it if it has changed; only the log gets the reason."""
        if found is not self._last_ping_status and found is NodeStatus.SERVING:
            log.info("the store answers again, the node is ready")
        elif found is not self._last_ping_status:
            event = "the node is degraded" if found.is_ready else "the node is not ready"
            log.warning(event, standing=self.describe(found), reason=reason)
        self._last_ping_status = found


def _no_warning() -> str:
    return ""


def _nothing_known() -> None:
    """Return None: the default ``KnownAge``, for a node that gives no answers without its store."""
