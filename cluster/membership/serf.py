"""Finds members by gossip: each node has a serf agent beside it, whose tags describe the node.

    serf://127.0.0.1:7373                             an agent that is running already, by its RPC address
    serf://127.0.0.1:7373?agent=start&join=h1,h2      an agent that the node starts, keeps running, and stops at the end

All options: docs/guides/membership.md.
"""

from __future__ import annotations

import asyncio
import re
from base64 import b64decode
from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path

import structlog

from ringward.cluster.member import Member, member_from_texts, member_to_texts
from ringward.cluster.membership.base import FailedJoin
from ringward.cluster.membership.serf_agent import AgentSettings, running_agent
from ringward.cluster.membership.serf_rpc import SerfMember, SerfRpc, connected
from ringward.cluster.service_url import ServiceUrl, joined_address
from ringward.model.backoff import Backoff
from ringward.model.errors import Unavailable
from ringward.text.secret_files import read_secret

log = structlog.get_logger(__name__)

_GATHER_S = 0.05  # changes within this time are reported together
_BACKOFF = Backoff(0.5, 15.0)
_JOINING_S = 12.0  # the agent allows 10 s for an address
_WITHDRAWING_S = 1.0
_STARTING_S = 10.0  # for the node's own agent to come up
_ATTEMPTS_APART_S = 0.05  # between attempts to connect to it meanwhile
_FIRST_JOIN_S = 1.0  # how long a silent address may delay the first view

_GOSSIP_PORT = 7946
_RPC_PORT = 7373
_CLUSTER_NAME = re.compile(r"[A-Za-z0-9._-]{1,64}")
_OPTIONS = ("cluster", "auth", "agent")
_OPTIONS_OF_OWN_AGENT = ("bind", "advertise", "join", "key", "key_file", "snapshot", "binary", "profile")

CLUSTER_TAG = "ringward"
"""The tag that marks an agent as one of a Ringward node; its value is the name of the cluster."""
_PREFIX = "ringward_"
_ADDRESS_TAG = f"{_PREFIX}address"
OUR_TAGS = (CLUSTER_TAG, _ADDRESS_TAG, *(f"{_PREFIX}{name}" for name in member_to_texts(Member(""))))
"""The names of all tags that Ringward sets; an agent may have others."""


@dataclass(frozen=True, slots=True)
class SerfSettings:
    """The settings of a serf URL.

    Attributes:
        shown: The URL without its secrets.
        host: The host of the agent's RPC.
        port: The port of the agent's RPC.
        agent: How to start an agent; None if one is running already.
        join: The ``host:port`` at which other agents gossip. Only for an agent that the node starts.
        reply_s: How long the agent may take to answer.
        poll_s: How often to list the members without an event, since an agent may drop events for slow clients.
        absence_s: How long an address to join may be unreachable without a warning.
    """

    shown: str
    host: str
    port: int
    cluster: str = "ringward"
    auth: str = field(default="", repr=False)
    agent: AgentSettings | None = None
    join: Sequence[str] = ()
    reply_s: float = 5.0
    poll_s: float = 10.0
    absence_s: float = 300.0


class SerfMembership:
    """Lists the agents that are alive and have the tags of the cluster, as the node's own agent knows them.

    After a network partition each side lists its own members. They find each other again once the network allows it:
    agents that nodes start never stop trying to join the addresses they were given.

    Attributes:
        failed_joins: By address. An agent that was joined and then lost is left out, since its node is missed anyway.
    """

    def __init__(self, settings: SerfSettings) -> None:
        self._settings = settings
        self._start_is_over = asyncio.Event()
        self._failing_since_s: dict[str, float] = {}  # by address to join
        self._warned_of: set[str] = set()
        self._ever_joined: set[str] = set()
        self._last_rejected: set[str] = set()
        self.failed_joins: dict[str, FailedJoin] = {}

    def __repr__(self) -> str:
        return f"<SerfMembership {self._settings.shown}>"

    @classmethod
    def of(cls, text: str, port_offset: int = 0) -> SerfMembership:
        """Create the backend from a URL.

        Raises Misconfigured if the URL is invalid.
        """
        return cls(serf_settings(ServiceUrl.parse(text), port_offset))

    async def announce(self, me: Member) -> None:
        """Keep the node's tags on its agent until cancelled.

        With ``agent=start``, this also starts the agent, restarts it with backoff whenever it ends, and stops it.
        Raises Unavailable if the agent does not come up, and Misconfigured if there is no serf program.
        """
        with self._named_in_errors():
            if self._settings.agent is not None:
                try:
                    await self._keep_agent_running(self._settings.agent, me)
                finally:
                    # If the agent failed to start, ``views`` must not keep waiting for it.
                    self._start_is_over.set()
            async with self._connected() as rpc:
                await self._stay_announced(rpc, me)

    async def views(self) -> AsyncGenerator[frozenset[Member]]:
        """See ``Membership``.

        It first waits for the node's own agent to start and join, so that the warm-up finds peers.
        """
        if self._settings.agent is not None:
            with suppress(TimeoutError):
                async with asyncio.timeout(_STARTING_S):
                    await self._start_is_over.wait()
        known: frozenset[Member] | None = None
        warnings: dict[str, str] = {}
        with self._named_in_errors():
            async with self._connected() as rpc:
                await rpc.subscribe()
                while True:
                    agents = await rpc.members(tag=(CLUSTER_TAG, self._settings.cluster))
                    found = frozenset(self._readable(agents, warnings))
                    if found != known:
                        known = found
                        yield found
                    await rpc.wait_for_event(self._settings.poll_s)
                    await asyncio.sleep(_GATHER_S)

    def _readable(self, agents: Sequence[SerfMember], warnings: dict[str, str]) -> Iterator[Member]:
        """Yield the members that the agents' tags describe, and warn of invalid ones once for each reason."""
        for agent in agents:
            try:
                yield member_from_tags(agent.tags)
            except ValueError as error:
                if warnings.get(agent.name) != str(error):
                    warnings[agent.name] = str(error)
                    log.warning("member left out", engine=self._settings.shown, member=agent.name, reason=str(error))

    async def _stay_announced(self, rpc: SerfRpc, me: Member) -> None:
        """Keep the tags set, and the agent joined to the others, until the connection is lost."""
        own_name = await rpc.own_name()
        tags = tags_of(me, self._settings.cluster)
        try:
            await rpc.tag(tags)
            for rounds in count():
                await self._join()
                await rpc.sleep(_BACKOFF.pause_s(rounds))
                found = await _own_tags(rpc, own_name)
                if not tags.items() <= found.items():
                    log.warning("our tags were changed by others", engine=self._settings.shown, found=found)
                    await rpc.tag(tags)
        finally:
            await _withdraw(rpc, own_name, tags)

    async def _join(self) -> None:
        """Have the agent join the given addresses."""
        async with asyncio.TaskGroup() as group:
            if joins := [group.create_task(self._join_one(address)) for address in self._settings.join]:
                await asyncio.wait(joins, timeout=_FIRST_JOIN_S)
            self._start_is_over.set()

    async def _join_one(self, address: str) -> None:
        """Join over a separate connection, since an agent handles nothing else on it meanwhile."""
        try:
            async with self._connected() as rpc:
                await rpc.join(address, within_s=_JOINING_S)
        except Unavailable as error:
            # Serf wraps the cause in a list of errors: "1 error occurred: * Failed to join …".
            reason = " ".join(str(error).split()).rpartition("occurred: * ")[2]
            is_rejected = reason.startswith("Failed to join") and "dial tcp" not in reason
            self._log_failed_join(address, reason, is_rejected=is_rejected)
            self._note_failed_join(address, reason, is_rejected=is_rejected)
        else:
            self._ever_joined.add(address)
            self._last_rejected.discard(address)
            self.failed_joins.pop(address, None)
            self._warned_of.discard(address)
            if self._failing_since_s.pop(address, None) is not None:
                log.info("joined a serf agent", address=address)

    def _note_failed_join(self, address: str, reason: str, *, is_rejected: bool) -> None:
        # An agent that stops during a join looks like one that rejects it, but only once.
        is_rejected_again = is_rejected and address in self._last_rejected
        if is_rejected:
            self._last_rejected.add(address)
        else:
            self._last_rejected.discard(address)
        if is_rejected_again or address not in self._ever_joined:
            self.failed_joins[address] = FailedJoin(reason, is_rejected_again)
        else:
            self.failed_joins.pop(address, None)

    def _log_failed_join(self, address: str, reason: str, *, is_rejected: bool) -> None:
        """Log a failed join, with at most one warning for an address."""
        if address not in self._failing_since_s:
            self._failing_since_s[address] = _now_s()
            log.info("waiting for a serf agent", address=address, reason=reason)
        # Hosts start in any order, so one that accepts no connection is given time. One that rejects us is not.
        is_overdue = _now_s() - self._failing_since_s[address] >= self._settings.absence_s
        if (is_rejected or is_overdue) and address not in self._warned_of:
            self._warned_of.add(address)
            log.warning("cannot join a serf agent; check its address, port and key", address=address, reason=reason)

    async def _keep_agent_running(self, settings: AgentSettings, me: Member) -> None:
        restarts = 0
        while True:
            async with AsyncExitStack() as stack:
                rpc = await self._start_agent(stack, settings, me)
                started_at_s = _now_s()
                try:
                    await self._stay_announced(rpc, me)
                except Unavailable:
                    if rpc.is_open:  # the agent is running, and refuses a request
                        raise
            # An agent that ran for a while resets the backoff.
            if _now_s() - started_at_s > _BACKOFF.longest_s:
                restarts = 0
            pause_s = _BACKOFF.pause_s(restarts)
            log.warning("the serf agent ended and is started again", engine=self._settings.shown, pause_s=pause_s)
            await asyncio.sleep(pause_s)
            restarts += 1

    async def _start_agent(self, stack: AsyncExitStack, settings: AgentSettings, me: Member) -> SerfRpc:
        """Start an agent and connect to it; both last as long as the stack."""
        name = re.sub(r"[^A-Za-z0-9.-]+", "-", me.address).strip("-")
        agent = await stack.enter_async_context(running_agent(settings, name))
        try:
            async with asyncio.timeout(_STARTING_S):
                while not agent.has_ended:
                    with suppress(Unavailable):
                        rpc = await stack.enter_async_context(self._connected())
                        if await rpc.own_name() == name:  # else another agent uses the port
                            return rpc
                    await asyncio.sleep(_ATTEMPTS_APART_S)
        except TimeoutError:
            raise Unavailable(f"the agent did not come up: {agent.last_lines}") from None
        raise Unavailable(f"the agent ended at once: {agent.last_lines}")

    def _connected(self) -> AbstractAsyncContextManager[SerfRpc]:
        settings = self._settings
        return connected(settings.host, settings.port, auth=settings.auth, reply_s=settings.reply_s)

    @contextmanager
    def _named_in_errors(self) -> Iterator[None]:
        try:
            yield
        except Unavailable as error:
            raise Unavailable(f"membership backend {self._settings.shown}: {error}") from error


def serf_settings(url: ServiceUrl, port_offset: int = 0) -> SerfSettings:
    """Return the settings in a URL.

    Raises Misconfigured if they are invalid, or if an option needs ``agent=start``.

    Args:
        port_offset: Added to the ports of the node's own agent, but not to those that it joins.
    """
    if url.path or url.user or url.password:
        raise url.refusal("expected serf://host:port; a key is given as auth=")
    starts_agent = url.choice("agent", "running", "start") == "start"
    url.allow_only(*_OPTIONS, *(_OPTIONS_OF_OWN_AGENT if starts_agent else ()))
    host, port = url.address(url.authority, port=_RPC_PORT)
    port += port_offset
    cluster = url.options.get("cluster", "ringward")
    if not _CLUSTER_NAME.fullmatch(cluster):
        raise url.refusal(f"cluster is {cluster!r}; expected up to 64 letters, digits, dots, dashes and underscores")
    return SerfSettings(
        shown=url.shown,
        host=host,
        port=port,
        cluster=cluster,
        auth=url.options.get("auth", ""),
        agent=_agent_settings(url, joined_address(host, port), port_offset) if starts_agent else None,
        join=tuple(_gossip_address(url, part) for part in url.options.get("join", "").split(",") if part),
    )


def tags_of(member: Member, cluster: str) -> Mapping[str, str]:
    """Return the tags of a member's agent."""
    texts = {f"{_PREFIX}{name}": text for name, text in member_to_texts(member).items()}
    return {CLUSTER_TAG: cluster, _ADDRESS_TAG: member.address, **texts}


def member_from_tags(tags: Mapping[str, str]) -> Member:
    """Return the member that an agent's tags describe, or raise ValueError with the reason."""
    ours = {name.removeprefix(_PREFIX): text for name, text in tags.items() if name.startswith(_PREFIX)}
    return member_from_texts(ours.pop("address", ""), ours)


def _agent_settings(url: ServiceUrl, rpc: str, port_offset: int) -> AgentSettings:
    advertise = url.options.get("advertise", "")
    return AgentSettings(
        binary=url.options.get("binary", "serf"),
        bind=_gossip_address(url, url.options.get("bind", "0.0.0.0"), port_offset),  # noqa: S104 - serf's own default
        advertise=advertise and _gossip_address(url, advertise, port_offset),
        rpc=rpc,
        auth=url.options.get("auth", ""),
        encrypt=_encryption_key(url),
        snapshot=url.options.get("snapshot", ""),
        profile=url.choice("profile", "lan", "wan", "local"),
    )


def _gossip_address(url: ServiceUrl, text: str, port_offset: int = 0) -> str:
    host, port = url.address(text, port=_GOSSIP_PORT)
    return joined_address(host, port + port_offset)


def _encryption_key(url: ServiceUrl) -> str:
    key = url.options.get("key", "")
    if "key_file" in url.options:
        if key:
            raise url.refusal("key and key_file are both given; remove one")
        try:
            key = read_secret(Path(url.options["key_file"]).expanduser())
        except ValueError as error:
            raise url.refusal(f"key_file: {error}") from error
    try:
        length_bytes = len(b64decode(key, validate=True))
    except ValueError:
        length_bytes = -1
    if (key or "key" in url.options) and length_bytes not in {16, 24, 32}:
        raise url.refusal("key is not 16, 24 or 32 bytes in base64; serf keygen makes one")
    return key


async def _own_tags(rpc: SerfRpc, own_name: str) -> Mapping[str, str]:
    found = await rpc.members(name=own_name)
    if not found:
        raise Unavailable("the agent is leaving the others")
    return found[0].tags


async def _withdraw(rpc: SerfRpc, own_name: str, tags: Mapping[str, str]) -> None:
    """Delete the node's tags, unless another process has replaced them."""
    with suppress(Unavailable, TimeoutError):
        async with asyncio.timeout(_WITHDRAWING_S):
            if tags.items() <= (await _own_tags(rpc, own_name)).items():
                await rpc.untag(OUR_TAGS)


def _now_s() -> float:
    return asyncio.get_running_loop().time()
