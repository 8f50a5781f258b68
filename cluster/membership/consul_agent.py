"""Connects to the Consul agent of a URL, with py-consul on our own aiohttp session."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import aiohttp
from consul import aio, base
from consul.exceptions import ACLPermissionDenied, ConsulException

from ringward.cluster.service_url import ServiceUrl, tls_context
from ringward.model.errors import Unavailable

_PORT = 8500
_REASON_CHARACTERS = 200


@dataclass(frozen=True, slots=True)
class ConsulAgent:
    """The address and credentials of an agent.

    ``str`` and ``repr`` show no secret.

    Attributes:
        datacenter: Where to look for members; empty for the agent's own.
        ca: The file with the CA of an encrypted agent; empty for the system's CAs.
    """

    shown: str
    host: str = field(repr=False)
    port: int = field(repr=False)
    is_encrypted: bool = field(repr=False)
    token: str = field(repr=False)
    datacenter: str = field(repr=False)
    ca: str = field(repr=False)

    def __str__(self) -> str:
        return self.shown

    @classmethod
    def of(cls, url: ServiceUrl) -> ConsulAgent:
        """Return the agent that a URL names.

        Raises Misconfigured if the URL is invalid.
        """
        host, port = url.address(url.authority, port=_PORT)
        is_encrypted = url.choice("scheme", "http", "https") == "https"
        if url.user or url.password:
            raise url.refusal("Consul has no users; give token=…")
        if url.options.get("ca") and not is_encrypted:
            raise url.refusal("ca needs scheme=https")
        return cls(
            shown=url.shown,
            host=f"[{host}]" if ":" in host else host,
            port=port,
            is_encrypted=is_encrypted,
            token=url.options.get("token", ""),
            datacenter=url.options.get("dc", ""),
            ca=url.ca(),
        )

    @asynccontextmanager
    async def connected(self) -> AsyncIterator[aio.Consul]:
        """Provide a client whose methods return awaitables, to be passed to ``request``.

        Raises Misconfigured if the CA can't be read.
        """
        connector = aiohttp.TCPConnector(ssl=tls_context(self.ca, shown=self.shown) if self.is_encrypted else True)
        async with aiohttp.ClientSession(connector=connector, cookie_jar=aiohttp.DummyCookieJar()) as session:
            yield _ConsulHttpClient(self, session)

    async def request(self, call: Awaitable[Any], *, within_s: float) -> Any:
        """Await a call of the client, and return its result.

        Raises Unavailable, with the agent's name, if it fails or times out.
        """
        try:
            async with asyncio.timeout(within_s):
                return await call
        except TimeoutError as error:
            raise Unavailable(f"{self.shown}: no answer within {within_s:g} s") from error
        except (ConsulException, aiohttp.ClientError, OSError, ValueError) as error:
            reason = str(error).strip() or type(error).__name__
            if self.token:
                reason = reason.replace(self.token, "…")
            raise Unavailable(f"{self.shown}: {reason[:_REASON_CHARACTERS]}") from error


class _ConsulHttpClient(aio.Consul):  # type: ignore[misc]  # the package has no types
    """py-consul's client with our session; its own uses deprecated options."""

    def __init__(self, agent: ConsulAgent, session: aiohttp.ClientSession) -> None:
        self._session = session
        scheme = "https" if agent.is_encrypted else "http"
        super().__init__(host=agent.host, port=agent.port, scheme=scheme, dc=agent.datacenter or None, verify=True)
        self.token = agent.token or None  # the constructor prefers an environment variable

    def http_connect(self, host: str, port: int, scheme: str, *_: object) -> _Requests:
        return _Requests(self._session, host, port, scheme)


class _Requests(aio.HTTPClient):  # type: ignore[misc]  # the package has no types
    def __init__(self, session: aiohttp.ClientSession, *address: object) -> None:
        base.HTTPClient.__init__(self, *address)
        self._session = session

    async def _request(self, callback: Callable[[base.Response], Any], *args: Any, **options: Any) -> Any:
        def read(response: base.Response) -> Any:
            # Consul silently leaves out what the token may not read. A partial list must not pass for a full one.
            if response.headers.get("X-Consul-Results-Filtered-By-ACLs") == "true":
                raise ACLPermissionDenied("the token may not see all members")
            return callback(response)

        return await super()._request(read, *args, **options)
