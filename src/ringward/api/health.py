"""Says whether a node is ready: once it has come all the way, and as long as its store answers.

Where older answers may be given while the store cannot be reached, the node stays ready meanwhile, and says so.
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
"""For the store to answer a ping. One behind a network that swallows packets would not for half a minute, and longer
than this nobody waits for an answer that a check needs first."""

DEGRADED_PATIENCE_S = 0.5
"""The same where the node can do without: probes give up after a second, and would take it for dead."""


class NodeStatus(Enum):
    """How it stands with a node, in words for people that tell nothing of what only its log should say.

    The way of a node is OPENING, JOINING and WARMING_UP if it is one of a cluster, SERVING, LEAVING. DEGRADED: the
    store cannot be reached, and the node gives older answers.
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
        """True if calls may be sent to the node."""
        return self in (NodeStatus.SERVING, NodeStatus.DEGRADED)


class Health:
    """How it stands with a node now. ping: of its store; without it, the node is still on its way.

    ping_s: how long the store took to answer when last it was asked, or how long it was waited for.
    """

    def __init__(self, ping: Ping | None = None, *, patience_s: float = PATIENCE_S) -> None:
        self._ping = ping
        self._known_age_s: KnownAge = _nothing_known
        self._read_warning: ReadWarning = _no_warning
        self._patience_s = patience_s
        self._stage = NodeStatus.SERVING if ping else NodeStatus.OPENING
        self._flights: SingleFlight[str, NodeStatus] = SingleFlight()
        self._found = NodeStatus.SERVING
        self._is_read_only = False
        self.ping_s = 0.0

    def __repr__(self) -> str:
        return f"<Health {self._stage.value}>"

    def reach(self, stage: NodeStatus) -> None:
        """The node has come so far on its way, which has no way back."""
        if self._stage is not NodeStatus.LEAVING:
            self._stage = stage

    def serve(self, ping: Ping, known_age_s: KnownAge | None = None, read_warning: ReadWarning | None = None) -> None:
        """The node serves: from now on it is ready whenever its store is, or it may give older answers."""
        self._ping = ping
        self._known_age_s = known_age_s or _nothing_known
        self._read_warning = read_warning or _no_warning
        self.reach(NodeStatus.SERVING)

    def leave(self) -> None:
        """From now on not ready, whatever the store says."""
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
        """How it stood when last somebody looked; nobody waits for this."""
        return self._found if self._stage is NodeStatus.SERVING else self._stage

    def describe(self, status: NodeStatus) -> str:
        """Return the text of a status. It names a read-only store, which metrics count as unreachable."""
        return status.value.replace("does not answer", "is read-only") if self._is_read_only else status.value

    async def standing(self) -> NodeStatus:
        """How it stands. SERVING only if the store has answered just now; who asks meanwhile shares the answer."""
        stage = self._stage
        if stage is not NodeStatus.SERVING or self._ping is None:
            return stage
        found = await self._flights.join("ping", partial(self._look, self._ping))
        return NodeStatus.LEAVING if self.is_leaving() else found

    async def is_serving(self) -> bool:
        """True if the node takes requests, and its store works or can be done without."""
        return (await self.standing()).is_ready

    def is_leaving(self) -> bool:
        """True once the node is told to stop."""
        return self._stage is NodeStatus.LEAVING

    async def _look(self, ping: Ping) -> NodeStatus:
        found = NodeStatus.SERVING
        reason = ""
        asked_at_s = time.monotonic()
        patience_s = self._patience_s if self._known_age_s() is None else min(self._patience_s, DEGRADED_PATIENCE_S)
        try:
            async with asyncio.timeout(patience_s):
                await ping()
        except (AuthzError, TimeoutError) as error:
            found = self._standing_after(error)
            self._is_read_only = isinstance(error, StorageReadOnly)
            reason = str(error) or f"nothing was heard for {patience_s:g} s"
        self.ping_s = time.monotonic() - asked_at_s
        self._note(found, reason)
        return found

    def _standing_after(self, error: Exception) -> NodeStatus:
        if isinstance(error, StorageFailed):
            return NodeStatus.FAILING
        return NodeStatus.UNREACHABLE if self._known_age_s() is None else NodeStatus.DEGRADED

    def _note(self, found: NodeStatus, reason: str) -> None:
        """Log what has changed, once: clients are not told the reason."""
        if found is not self._found and found is NodeStatus.SERVING:
            log.info("the store answers again, the node is ready")
        elif found is not self._found:
            event = "the node is degraded" if found.is_ready else "the node is not ready"
            log.warning(event, standing=self.describe(found), reason=reason)
        self._found = found


def _no_warning() -> str:
    return ""


def _nothing_known() -> None:
    """A node that gives no answers without its store."""
