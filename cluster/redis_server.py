"""Connects to the Redis of a URL: ``redis://user:password@host:6379/0?cluster=name``, ``rediss://`` for TLS."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from ringward.cluster.service_url import ServiceUrl, tls_context
from ringward.model.errors import Unavailable

if TYPE_CHECKING:
    from redis.asyncio import Redis

# ruff: noqa: PLC0415 - the driver is loaded when it is needed, since that takes 0.1 s

_PORT = 6379
_CLUSTER = "ringward"


@dataclass(frozen=True, slots=True)
class RedisServer:
    """The address and credentials of a Redis server.

    ``str`` and ``repr`` show no secret.

    Attributes:
        ca: The file with the CA of an encrypted server, which replaces the system's CAs; empty for those.
        cluster: A part of all keys, so that several clusters can share a database.
    """

    shown: str
    host: str = field(repr=False)
    port: int = field(repr=False)
    database: int = field(repr=False)
    user: str = field(repr=False)
    password: str = field(repr=False)
    is_encrypted: bool = field(repr=False)
    ca: str = field(repr=False)
    cluster: str = _CLUSTER

    def __str__(self) -> str:
        return self.shown

    @classmethod
    def of(cls, text: str) -> RedisServer:
        """Parse a Redis URL.

        Raises Misconfigured if it is invalid. The message shows the URL without its secrets.
        """
        url = ServiceUrl.parse(text)
        if url.scheme not in ("redis", "rediss"):
            raise url.refusal("expected redis:// or rediss://")
        is_encrypted = url.scheme == "rediss"
        url.allow_only("cluster", *(("ca",) if is_encrypted else ()))
        if not re.fullmatch(r"[0-9]{0,5}", url.path, re.ASCII):
            raise url.refusal(f"expected the number of a database, got {url.path!r}")
        cluster = url.options.get("cluster", _CLUSTER)
        if not re.fullmatch(r"[A-Za-z0-9_.-]{1,64}", cluster, re.ASCII):
            raise url.refusal(f"expected up to 64 letters, digits, _ . or - as cluster, got {cluster!r}")
        host, port = url.address(url.authority, port=_PORT)
        return cls(
            shown=url.shown,
            host=host,
            port=port,
            database=int(url.path or 0),
            user=url.user,
            password=url.password,
            is_encrypted=is_encrypted,
            ca=url.ca(),
            cluster=cluster,
        )

    def key(self, name: str) -> str:
        """Return the full name of a key.

        All keys are in one hash slot, so that one node of a Redis Cluster has them.
        """
        return f"ringward:{{{self.cluster}}}:{name}"

    @asynccontextmanager
    async def connected(self, connect_s: float) -> AsyncIterator[Redis]:
        """Provide a client that connects on first use, and reconnects once after a lost connection.

        Use it within ``request``, which sets the timeout.

        Raises Misconfigured if the CA can't be read.
        """
        from redis.asyncio.retry import Retry
        from redis.backoff import NoBackoff

        from ringward.cluster.redis_slot import SlotClient

        client = SlotClient(
            tls_context(self.ca, shown=self.shown) if self.is_encrypted else None,
            host=self.host,
            port=self.port,
            db=self.database,
            username=self.user or None,
            password=self.password or None,
            socket_timeout=None,
            socket_connect_timeout=connect_s,
            retry=Retry(NoBackoff(), 1),
            protocol=2,
        )
        try:
            yield client
        finally:
            await client.aclose()

    @asynccontextmanager
    async def request(self, within_s: float) -> AsyncIterator[None]:
        """Set a timeout for the requests inside, and raise their errors as Unavailable with the server's name."""
        from redis.exceptions import RedisError

        try:
            async with asyncio.timeout(within_s):
                yield
        except TimeoutError as error:
            raise Unavailable(f"{self.shown}: no answer within {within_s:g} s") from error
        except (RedisError, OSError, UnicodeError) as error:
            reason = str(error) or type(error).__name__
            if self.password:  # a server that does not support AUTH repeats it in its error
                reason = reason.replace(self.password, "…")
            raise Unavailable(f"{self.shown}: {reason}") from error
