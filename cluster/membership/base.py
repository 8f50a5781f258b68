"""Defines the interface of membership backends.

A backend lists the addresses that have announced themselves and are believed to be alive. Its list is only a hint: the
node itself confirms that it has joined or left (``member_table.py``). So a list may be early, late or wrong for a time.
But a backend that can't be reached must raise, so that its last list is not taken for a current one.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping
from dataclasses import dataclass
from typing import NamedTuple, Protocol, runtime_checkable

from ringward.cluster.member import Member


class Membership(Protocol):
    """A membership backend, which lists the members of one cluster.

    Both calls may run for as long as the node does.
    """

    async def announce(self, me: Member) -> None:
        """Announce this node until cancelled; then withdraw it, within a second or so.

        Raises Unavailable, naming the backend and its address, if it can't be reached; the caller may try again.
        Backends that find nodes by themselves wait to be cancelled.
        """

    def views(self) -> AsyncGenerator[frozenset[Member]]:
        """Yield the listed members now, and again whenever they may have changed.

        The list includes this node once it is listed. A member that can't be parsed is left out, with a warning that
        names it. The generator never ends by itself, so close it to stop. Raises as ``announce``.
        """


class FailedJoin(NamedTuple):
    """An address that the node's own agent cannot join, so that the cluster may be split.

    Attributes:
        is_rejected: Whether an agent there has refused twice in a row. Otherwise none was reached since the start.
    """

    reason: str
    is_rejected: bool


@runtime_checkable
class JoinsAgents(Protocol):
    """A backend that finds the others by joining a list of addresses, as serf does."""

    @property
    def failed_joins(self) -> Mapping[str, FailedJoin]:
        """The addresses that it cannot join."""


@dataclass(frozen=True, slots=True)
class PeerTls:
    """How peer ports are encrypted, for backends that check their health.

    Attributes:
        server_name: The name in their certificates, if it is not their address.
    """

    server_name: str = ""
