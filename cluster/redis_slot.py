"""Provides a Redis client for keys of one hash slot, which finds their node in a Redis Cluster.

redis-py's ``RedisCluster`` cannot replace it:

- It refuses a standalone server, and our URLs don't say which kind of server they name.
- It needs ``CLUSTER SLOTS``, which the ACL in the manual does not grant.
- It loads a script on every primary, so one that hangs blocks the call even if it has none of our keys.
"""

from __future__ import annotations

import ssl
from typing import Any

from redis.asyncio import Redis, SSLConnection
from redis.exceptions import AskError, ClusterError, MovedError, ResponseError

_MAX_MOVES = 3  # for one command; nodes that disagree on the owner may redirect it back and forth


class SlotClient(Redis):
    """A Redis client that follows MOVED redirections to the owner of the slot.

    If the owner fails, the first node is asked again, and redirects to the new owner. Subscriptions stay on the first
    node, since messages reach all nodes.

    Args:
        tls: Verifies every node; None connects without TLS.
    """

    def __init__(self, tls: ssl.SSLContext | None, **options: Any) -> None:
        super().__init__(**options)
        _encrypt(self, tls)
        self._tls = tls
        self._options = options
        self._owner: Redis | None = None  # None while the first node serves the keys

    async def execute_command(self, *args: Any, **options: Any) -> Any:
        """Run a command at the owner of the slot.

        Raises ClusterError if no node currently serves the keys.
        """
        for _ in range(_MAX_MOVES):
            try:
                return await self._execute_at_owner(*args, **options)
            except MovedError as moved:
                await self._follow(moved)
            except AskError as asking:
                raise ClusterError(f"the keys are being moved to {asking.host}:{asking.port}") from asking
        raise ClusterError("the nodes of the cluster do not agree on who has the keys")

    async def aclose(self, close_connection_pool: bool | None = None) -> None:
        """Close all connections."""
        if self._owner is not None:
            await self._owner.aclose()
        await super().aclose(close_connection_pool)

    async def _execute_at_owner(self, *args: Any, **options: Any) -> Any:
        if self._owner is None:
            return await super().execute_command(*args, **options)  # type: ignore[no-untyped-call]
        try:
            return await self._owner.execute_command(*args, **options)  # type: ignore[no-untyped-call]
        except ResponseError:
            raise  # the owner has answered
        except BaseException:  # including a cancellation by a time limit
            self._owner = None
            raise

    async def _follow(self, moved: MovedError) -> None:
        previous = self._owner
        self._owner = None
        if previous is not None:
            await previous.aclose()
        host = moved.host or self._options["host"]  # a cluster can be configured to announce ports only
        self._owner = Redis(**{**self._options, "host": host, "port": moved.port})
        _encrypt(self._owner, self._tls)


class _ConnectionWithContext(SSLConnection):
    """A connection with our TLS context. The driver's own trusts the system's CAs in addition to a given one."""

    def __init__(self, tls: ssl.SSLContext, **options: Any) -> None:
        super().__init__(**options)
        self.ssl_context.context = tls


def _encrypt(client: Redis, tls: ssl.SSLContext | None) -> None:
    """Make a client that has not connected yet use a TLS context, if there is one."""
    if tls is not None:
        client.connection_pool.connection_class = _ConnectionWithContext
        client.connection_pool.connection_kwargs["tls"] = tls
