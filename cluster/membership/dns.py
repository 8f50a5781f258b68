"""Finds members by DNS, for example those of a headless service in Kubernetes.

    dns:///name:5000                          the addresses of a name, each with this port
    dns:///_peers._tcp.name                   host and port from SRV records; also dns:///srv+name
    kubernetes:///service.namespace:5000      the addresses of a headless service
    dns://10.0.0.2:53/name:5000               queries this server instead of the system's

The default port is that of this node (``distributed.port``). The name is resolved again when its records expire, but at
least 1 s and at most 10 s later. The records are managed elsewhere, so there is nothing to announce.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from typing import NamedTuple

from dns.asyncresolver import Resolver
from dns.exception import DNSException
from dns.name import from_text, root
from dns.rdatatype import RdataType
from dns.resolver import NXDOMAIN, Answer, NoAnswer

from ringward.cluster.member import Member
from ringward.cluster.service_url import ServiceUrl, joined_address
from ringward.model.errors import Unavailable

_DNS_PORT = 53
_ANSWER_S = 5.0  # in which the servers of the system are tried one after the other
_MIN_S = 1.0
_MAX_S = 10.0
_CLUSTER_DOMAIN = "svc.cluster.local."


class DnsMembership:
    """Lists the addresses of a name.

    A name without addresses counts as a failure of the backend: a service without any ready node looks the same as one
    that was renamed, or as a DNS server that has just started and knows nothing yet.
    """

    def __init__(self, query: DnsQuery) -> None:
        self._query = query

    def __repr__(self) -> str:
        return f"<DnsMembership {self._query.shown}>"

    @classmethod
    def of(cls, text: str, *, peer_port: int | None = None) -> DnsMembership:
        """Create the backend from a URL.

        Raises Misconfigured if the URL is invalid.

        Args:
            peer_port: The port to use if the URL has none.
        """
        return cls(_query(ServiceUrl.parse(text), peer_port))

    async def announce(self, me: Member) -> None:  # noqa: ARG002 - records are managed elsewhere
        """See ``Membership``."""
        await asyncio.get_running_loop().create_future()

    async def views(self) -> AsyncGenerator[frozenset[Member]]:
        """See ``Membership``.

        Also raises Unavailable if the name has no addresses.
        """
        known: frozenset[Member] | None = None
        while True:
            found = await _resolve(self._query)
            if found.members != known:
                known = found.members
                yield known
            await asyncio.sleep(min(max(found.ttl_s, _MIN_S), _MAX_S))


@dataclass(frozen=True, slots=True)
class DnsQuery:
    """What to resolve.

    Attributes:
        shown: The URL, for messages.
        names: Tried in order until one exists.
        port: The port of all members; None if SRV records have it.
        server: The address and port of a DNS server; None for the system's servers and search domains.
    """

    shown: str
    names: Sequence[str]
    port: int | None
    server: tuple[str, int] | None


class DnsAnswer(NamedTuple):
    """At least one member, and for how long the answer is valid."""

    members: frozenset[Member]
    ttl_s: float


def _query(url: ServiceUrl, peer_port: int | None) -> DnsQuery:
    url.allow_only()
    if url.user or url.password:
        raise url.refusal("DNS has no users")
    name, _, port = url.path.partition(":")
    is_srv = name.startswith(("_", "srv+"))
    if is_srv and port:
        raise url.refusal(f"the SRV records of {name!r} have a port; leave out {port!r}")
    name = name.removeprefix("srv+")
    return DnsQuery(
        shown=url.shown,
        names=_names(url, name),
        port=None if is_srv else url.address(url.path, port=peer_port)[1],
        server=_server(url),
    )


def _names(url: ServiceUrl, name: str) -> Sequence[str]:
    try:
        if from_text(name) == root:
            raise url.refusal(f"expected {url.scheme}:///name:port, got no name")
    except DNSException as error:
        raise url.refusal(f"{name!r} is no DNS name") from error
    if url.scheme != "kubernetes":
        return (name,)
    if "." not in name:
        raise url.refusal(f"expected kubernetes:///service.namespace:port, got {name!r}")
    return (name,) if name.endswith(".") else (f"{name}.{_CLUSTER_DOMAIN}", name)


def _server(url: ServiceUrl) -> tuple[str, int] | None:
    if not url.authority:
        return None
    host, port = url.address(url.authority, port=_DNS_PORT)
    try:
        return str(ip_address(host)), port
    except ValueError as error:
        raise url.refusal(f"expected the IP address of a DNS server, got {host!r}") from error


async def _resolve(query: DnsQuery) -> DnsAnswer:
    try:
        resolver = _resolver(query)
        for name in query.names:
            try:
                return await _addresses(resolver, name, query.port)
            except NXDOMAIN:
                if name == query.names[-1]:
                    raise
        raise AssertionError("a query has names")
    except (DNSException, OSError) as error:
        raise Unavailable(f"membership backend {query.shown}: {str(error) or type(error).__name__}") from error


def _resolver(query: DnsQuery) -> Resolver:
    """Create a resolver for one query, since the system's DNS settings may change."""
    resolver = Resolver(configure=query.server is None)
    if query.server is not None:
        resolver.nameservers = [query.server[0]]
        resolver.port = query.server[1]
    return resolver


async def _addresses(resolver: Resolver, name: str, port: int | None) -> DnsAnswer:
    if port is None:
        answer = await _answer(resolver, name, RdataType.SRV)
        return _found(answer, [joined_address(_host(record.target), record.port) for record in answer])
    try:
        answer = await _answer(resolver, name, RdataType.A)
    except NoAnswer:
        # IPv6 is only the fallback, or a node with both kinds of address would be listed twice.
        answer = await _answer(resolver, name, RdataType.AAAA)
    return _found(answer, [joined_address(record.address, port) for record in answer])


async def _answer(resolver: Resolver, name: str, kind: RdataType) -> Answer:
    return await resolver.resolve(name, kind, lifetime=_ANSWER_S, search=True)


def _host(target: object) -> str:
    return str(target).rstrip(".")


def _found(answer: Answer, addresses: Sequence[str]) -> DnsAnswer:
    return DnsAnswer(frozenset(map(Member, addresses)), answer.chaining_result.minimum_ttl)
