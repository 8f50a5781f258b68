"""Defines the interface of membership backends.

A backend lists the addresses that have announced themselves and are believed to be alive. Its list is only a hint: the
node itself confirms that it has joined or left (``member_table.py``). So a list may be early, late or wrong for a time.
But a backend that can't be reached must raise, so that its last list is not taken for a current one.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator
from dataclasses import dataclass
from typing import Protocol

from ringward.cluster.member import Member


class Membership(Protocol):
    """The members of one cluster, as one backend lists them. Both calls may run for as long as the node does."""

    async def announce(self, me: Member) -> None:
        """Announce this node until cancelled; then withdraw it, within a second or so.

        Raises Unavailable, naming the backend and its address, if it can't be reached; the caller may try again.
        Backends that find nodes by themselves wait to be cancelled.
        """

    def views(self) -> AsyncGenerator[frozenset[Member]]:
        """The listed members now, and again whenever they may have changed. Close it to stop.

        Includes this node if it is listed already. Never ends by itself. Raises as ``announce``. A member that can't be
        read is left out, with a warning that names it.
        """


@dataclass(frozen=True, slots=True)
class PeerTls:
    """How peer ports are encrypted, for backends that check their health.

    server_name: the name in their certificates, if it is not their address.
    """

    server_name: str = ""
