"""Lists a fixed set of members: ``static://a:5000,b:5000,c:5000``."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator

from ringward.cluster.member import Member
from ringward.cluster.service_url import ServiceUrl, joined_address


class StaticMembership:
    """Always lists the same members; probes find out which of them are running."""

    def __init__(self, members: frozenset[Member]) -> None:
        self._members = members

    def __repr__(self) -> str:
        return f"<StaticMembership of {len(self._members)} members>"

    @classmethod
    def of(cls, text: str, *, peer_port: int | None = None) -> StaticMembership:
        """Create the backend from a URL.

        Raises Misconfigured if the URL is invalid.

        Args:
            peer_port: The port for addresses without one.
        """
        url = ServiceUrl.parse(text)
        url.allow_only()
        if url.path or url.user or url.password:
            raise url.refusal("expected static://host:port,host:port,…")
        addresses = [joined_address(*url.address(part, port=peer_port)) for part in url.authority.split(",")]
        return cls(frozenset(map(Member, addresses)))

    async def announce(self, me: Member) -> None:  # noqa: ARG002 - the list is fixed
        """See ``Membership``."""
        await _wait_forever()

    async def views(self) -> AsyncGenerator[frozenset[Member]]:
        """See ``Membership``."""
        yield self._members
        await _wait_forever()


async def _wait_forever() -> None:
    await asyncio.get_running_loop().create_future()
