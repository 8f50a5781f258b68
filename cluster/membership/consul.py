"""Finds members as instances of a service in Consul: ``consul://host:8500/service?token=…&scheme=https&dc=…``.

Each node registers itself with the agent on its machine, with a health check: either one that the node renews three
times in its period (``check=ttl``), or one by which the agent calls the node's peer port (``check=grpc``). Blocking
queries return when the instances have changed. If the agent has lost its state, the node registers again.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncGenerator, Mapping
from contextlib import suppress
from enum import Enum
from typing import Any

import structlog
from consul.aio import Consul
from consul.callback import CB
from consul.check import Check

from ringward.cluster.member import Member, member_from_texts, member_to_texts
from ringward.cluster.membership.base import PeerTls
from ringward.cluster.membership.consul_agent import ConsulAgent
from ringward.cluster.service_url import ServiceUrl, joined_address
from ringward.model.errors import Unavailable

log = structlog.get_logger(__name__)

_CHECK_S = 6.0
_DEREGISTER_S = 60  # until Consul removes an unhealthy instance; the minimum that it allows
_ANSWER_S = 2.0  # the timeout of a request to the agent
_WITHDRAWING_S = 1.0
_WAIT_S = 10  # how long a blocking query waits for a change
_LATE_S = _WAIT_S / 16 + _ANSWER_S  # Consul adds up to a sixteenth to a wait, so that not all return at once
_PAUSE_S = 0.1  # between two queries, since many nodes may start at once
_SERVICE = "ringward"


class HealthCheck(Enum):
    """How Consul checks the health of a node."""

    TTL = "ttl"
    GRPC = "grpc"


class ConsulMembership:
    """Lists the healthy instances of one service.

    Consul removes instances that have been unhealthy for a minute.

    Args:
        peer_tls: Given if peer ports are encrypted.
        check_s: How long a member that has failed still counts as healthy.
    """

    def __init__(
        self,
        agent: ConsulAgent,
        service: str,
        *,
        check: HealthCheck = HealthCheck.TTL,
        peer_tls: PeerTls | None = None,
        check_s: float = _CHECK_S,
    ) -> None:
        self._agent = agent
        self._service = service
        self._check = check
        self._peer_tls = peer_tls
        self._check_s = check_s
        self._unreadable: frozenset[str] = frozenset()

    def __repr__(self) -> str:
        return f"<ConsulMembership {self._agent}>"

    @classmethod
    def of(cls, text: str, peer_tls: PeerTls | None = None) -> ConsulMembership:
        """Create the backend from a URL.

        Raises Misconfigured if the URL is invalid.
        """
        url = ServiceUrl.parse(text)
        url.allow_only("token", "scheme", "dc", "ca", "check")
        service = url.path or _SERVICE
        if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}", service, re.ASCII):
            raise url.refusal(f"expected up to 64 letters, digits, _ . or - as service, got {service!r}")
        check = HealthCheck(url.choice("check", *(kind.value for kind in HealthCheck)))
        return cls(ConsulAgent.of(url), service, check=check, peer_tls=peer_tls)

    async def announce(self, me: Member) -> None:
        """See ``Membership``."""
        async with self._agent.connected() as consul:
            try:
                await self._register(consul, me)
                while True:
                    await asyncio.sleep(self._check_s / 3)
                    if not await self._renewed(consul, me):
                        await self._register(consul, me)
            except asyncio.CancelledError:
                # If deregistering fails, the health check will soon fail too.
                with suppress(Unavailable):
                    withdrawal = consul.agent.service.deregister(self._id_of(me))
                    await self._agent.request(withdrawal, within_s=_WITHDRAWING_S)
                raise

    async def views(self) -> AsyncGenerator[frozenset[Member]]:
        """See ``Membership``."""
        known: frozenset[Member] | None = None
        index = 0
        async with self._agent.connected() as consul:
            while True:
                found, index = await self._list(consul, index)
                if found != known:
                    known = found
                    yield known
                await asyncio.sleep(_PAUSE_S)

    async def _register(self, consul: Consul, me: Member) -> None:
        host, _, port = me.address.rpartition(":")
        registration = consul.agent.service.register(
            self._service,
            service_id=self._id_of(me),
            address=host.strip("[]"),
            port=int(port),
            meta=member_to_texts(me),
            check=self._check_of(me),
            replace_existing_checks=True,
        )
        if not await self._agent.request(registration, within_s=_ANSWER_S):
            raise Unavailable(f"{self._agent}: does not register services")

    async def _renewed(self, consul: Consul, me: Member) -> bool:
        """Renew the health check, and return whether the agent still knows this node."""
        if self._check is HealthCheck.TTL:
            passing = consul.agent.check.ttl_pass(f"service:{self._id_of(me)}")
            return bool(await self._agent.request(passing, within_s=_ANSWER_S))
        # The agent runs a gRPC check itself. Ask for our instance alone: since Consul 1.20, even a filtered list counts
        # as partial if the token hides any service of the agent. py-consul's method for this call sends no token.
        instance = consul.http.get(CB.json(), f"/v1/agent/service/{self._id_of(me)}", headers=consul.prepare_headers())
        return bool(await self._agent.request(instance, within_s=_ANSWER_S))

    async def _list(self, consul: Consul, index: int) -> tuple[frozenset[Member], int]:
        """Return the healthy members, and the index for the next query.

        This is a blocking query: it waits until Consul's index is above the given one, or for ``_WAIT_S``.
        """
        # ``near`` turns off Consul's streaming backend, which does not tell when the token hides a member.
        query = consul.health.service(
            self._service, passing=True, near="_agent", index=index or None, wait=f"{_WAIT_S}s"
        )
        within_s = _WAIT_S + _LATE_S if index else _ANSWER_S
        new_index, entries = await self._agent.request(query, within_s=within_s)
        members: set[Member] = set()
        unreadable: set[str] = set()
        for entry in entries or ():
            name = _name_of(entry)
            try:
                members.add(_read(entry))
            except (KeyError, TypeError, ValueError) as error:
                unreadable.add(name)
                # Warn once, and not at every query.
                if name not in self._unreadable:
                    log.warning("a member is left out", engine=str(self._agent), member=name, reason=str(error))
        self._unreadable = frozenset(unreadable)
        return frozenset(members), next_index(index, new_index)

    def _check_of(self, me: Member) -> Mapping[str, object]:
        common = {"DeregisterCriticalServiceAfter": f"{_DEREGISTER_S}s", "Status": "passing"}
        if self._check is HealthCheck.GRPC:
            every = f"{self._check_s / 3:.1f}s"
            tls = {"GRPCUseTLS": True, "TLSServerName": self._peer_tls.server_name} if self._peer_tls else {}
            return {**Check.grpc(me.address, interval=every, timeout=every), **tls, **common}
        return {**Check.ttl(f"{self._check_s:.1f}s"), **common}

    def _id_of(self, me: Member) -> str:
        return f"{self._service}-{me.address}"


def next_index(previous: int, received: object) -> int:
    """Return the index for the next query, or 0 for none.

    The index goes backwards if Consul has lost its state, and the old one may then never be reached. Source: Consul,
    HTTP API, blocking queries, "index values".
    """
    index = int(str(received))
    return 0 if index < previous else max(index, 1)


def _name_of(entry: Any) -> str:
    service = entry.get("Service") if isinstance(entry, dict) else None
    return str(service.get("ID")) if isinstance(service, dict) else repr(entry)[:80]


def _read(entry: Mapping[str, Any]) -> Member:
    service = entry["Service"]
    host = service["Address"] or entry["Node"]["Address"]
    return member_from_texts(joined_address(host, service["Port"]), service["Meta"] or {})
