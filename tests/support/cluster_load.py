"""Callers who check and write through all nodes, whatever happens to these, and hold every answer against a model.

Users are granted and refused documents by way of groups: one write decides on all documents of a group for all users,
and answers about different users lie with different owners. Each group is written by one caller, one write after the
other. So a check must see what was acknowledged last, if nothing was written while it was under way; and a check at a
token of the past, what was so then. What became of a write that failed nobody knows: its group is not asked after any
more.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import random
import time
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Awaitable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial

import grpc

from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.client import TENANT, Client
from tests.support.eventually import eventually

SCHEMA = """
entity user {}
entity group { relation member @user @group#member }
entity doc {
  relation viewer @user @group#member
  permission view = viewer
}
"""
DEADLINE_S = 10.0
_WRITE_DEADLINE_S = 30.0  # a node that is paused inside a transaction keeps its locks for 10 s
_SLACK_S = 10.0  # of a machine that is busy
_GROUPS = 4  # of each writer
_DOCUMENTS = 6  # of each group
_USERS = 6  # all of them members of one group, which is made a member of the others
_ASKERS = 3  # of each node
_PAUSE_S = 0.05
_WRITERS_PAUSE_S = 0.1
_PAST = 20  # writes of a group that are asked after by their tokens
_NUMBERS = itertools.count()
_CHANNEL = [
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 500),
]
_BALANCING = json.dumps(
    {"loadBalancingConfig": [{"round_robin": {}}], "healthCheckConfig": {"serviceName": ""}}
)  # Source: gRPC, service_config.proto; as any balancer it leaves out a node that says it does not serve
BALANCED = (("grpc.service_config", _BALANCING), ("grpc.default_authority", "ringward"))  # a list is no authority
SOON_S = 10.0  # for an answer on a very busy machine; one at rest takes milliseconds


@dataclass(slots=True)
class Group:
    """What is known of one.

    is_member: whether the users are in it; None while that is being written. changes: how often that was begun. past:
    tokens and what was so then.
    """

    name: str
    is_member: bool | None = False
    changes: int = 0
    past: list[tuple[str, bool]] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Failure:
    """A call that was not answered."""

    node: str
    what: str
    code: grpc.StatusCode
    details: str


class Load:
    """What has become of calls so far. answers: how many, by node. wrong: answers that were."""

    def __init__(self) -> None:
        self.groups: list[Group] = []
        self.answers: Counter[str] = Counter()
        self.failures: list[Failure] = []
        self.wrong: list[str] = []
        self._times_s: dict[str, list[tuple[str, float]]] = defaultdict(list)

    async def goes_on(self, *names: str, more: int = 60, untimed: str = "") -> float:
        """Wait for so many more answers of each node; return the longest time, except of calls of the untimed kind."""
        goals = {name: self.answers[name] + more for name in names}
        begun = {name: len(self._times_s[name]) for name in names}

        async def they_have() -> bool:
            return all(self.answers[name] >= goal for name, goal in goals.items())

        await eventually(they_have)
        return max(s for name, start in begun.items() for what, s in self._times_s[name][start:] if what != untimed)

    def ensure_exact(self, *, may_fail: Sequence[str] = ()) -> None:
        """No answer was wrong, many were given, and no call failed but on nodes that may."""
        assert not self.wrong, self.wrong
        assert sum(self.answers.values()) > 50, self.answers
        unexpected = [failure for failure in self.failures if failure.node not in may_fail]
        assert not unexpected, unexpected

    async def outcome[T](self, node: str, what: str, call: Awaitable[T]) -> T | None:
        """What a call gives; None if it fails. It must end in its time."""
        began_s = time.monotonic()
        try:
            given = await call
        except grpc.aio.AioRpcError as error:
            self.failures.append(Failure(node, what, error.code(), error.details() or ""))
            return None
        finally:
            took_s = time.monotonic() - began_s
            assert took_s < (_WRITE_DEADLINE_S if what == "a write" else DEADLINE_S) + _SLACK_S, (
                f"{what} on {node} took {took_s:.1f} s"
            )
        self.answers[node] += 1
        self._times_s[node].append((what, took_s))
        return given


@asynccontextmanager
async def load_on(
    addresses: Mapping[str, str],
    *options: tuple[str, object],
    beside: Load | None = None,
    credentials: grpc.ChannelCredentials | None = None,
) -> AsyncIterator[Load]:
    """Callers of all nodes while the context lasts.

    addresses: where they serve clients, by name. options: of the channels. beside: a load they add to, if there is one.
    credentials: for TLS.
    """
    load = beside or Load()
    is_over = asyncio.Event()
    async with AsyncExitStack() as stack:
        clients = {
            name: await stack.enter_async_context(client_of(address, *options, credentials=credentials))
            for name, address in addresses.items()
        }
        if beside is None:
            first = next(iter(clients.values()))
            await first.write_schema(SCHEMA)
            await first.write(*(f"group:users#member@user:u{number}" for number in range(_USERS)))
        async with asyncio.TaskGroup() as callers:
            for name, client in clients.items():
                callers.create_task(_write(load, is_over, name, client.within(_WRITE_DEADLINE_S)))
                for _ in range(_ASKERS):
                    callers.create_task(_ask(load, is_over, name, client))
            try:
                yield load
            finally:
                is_over.set()


@asynccontextmanager
async def client_of(
    address: str, *options: tuple[str, object], credentials: grpc.ChannelCredentials | None = None
) -> AsyncIterator[Client]:
    """A client that looks for a node that is gone every half second."""
    open_channel = (
        partial(grpc.aio.secure_channel, credentials=credentials) if credentials else grpc.aio.insecure_channel
    )
    async with open_channel(address, options=[*_CHANNEL, *options]) as channel:
        yield Client(channel, timeout_s=DEADLINE_S)


async def _write(load: Load, is_over: asyncio.Event, node: str, client: Client) -> None:
    """Grant and revoke in turn, in several groups; one whose write failed is replaced by a new one."""
    groups: list[Group] = []
    for turn in itertools.count():
        if is_over.is_set():
            return
        if len(groups) < _GROUPS:
            group = Group(f"g{next(_NUMBERS)}")
            granted = [f"doc:{group.name}-{number}#viewer@group:{group.name}#member" for number in range(_DOCUMENTS)]
            if await load.outcome(node, "a write", client.write(*granted)):
                groups.append(group)
                load.groups.append(group)
        else:
            group = groups[turn % _GROUPS]
            if not await _change(load, node, client, group):
                groups.remove(group)
                load.groups.remove(group)
        await asyncio.sleep(_WRITERS_PAUSE_S)


async def _change(load: Load, node: str, client: Client, group: Group) -> bool:
    """Turn a membership round; False if nobody knows whether that was done."""
    wanted = not group.is_member
    group.is_member = None
    group.changes += 1
    call = client.write(f"group:{group.name}#member@group:users#member") if wanted else _revoke(client, group.name)
    token = await load.outcome(node, "a write", call)
    if token is None:
        return False
    group.is_member = wanted
    group.past = [*group.past[-_PAST:], (token, wanted)]
    return True


async def _ask(load: Load, is_over: asyncio.Event, node: str, client: Client) -> None:
    """Ask after what was acknowledged, now and as it was."""
    chance = random.Random()
    while not is_over.is_set():
        await asyncio.sleep(_PAUSE_S)
        if not load.groups:
            continue
        group = chance.choice(load.groups)
        question = f"doc:{group.name}-{chance.randrange(_DOCUMENTS)}#view@user:u{chance.randrange(_USERS)}"
        if group.past and chance.random() < 0.2:
            token, right = chance.choice(group.past)
            check = client.at_snapshot().can(question, snap_token=token)
            is_allowed = await load.outcome(node, "a check at a token", check)
            if is_allowed not in (None, right):
                load.wrong.append(f"{question} on {node} at {token}: {is_allowed}")
        else:
            known, changes = group.is_member, group.changes
            is_allowed = await load.outcome(node, "a check", client.can(question))
            if None not in (known, is_allowed) and group.changes == changes and is_allowed is not known:
                load.wrong.append(f"{question} on {node}: {is_allowed}, after {changes} changes")


async def _revoke(client: Client, group: str) -> str:
    where = base.TupleFilter(
        entity=base.EntityFilter(type="group", ids=[group]),
        relation="member",
        subject=base.SubjectFilter(type="group", ids=["users"], relation="member"),
    )
    request = pb.DataDeleteRequest(tenant_id=TENANT, tuple_filter=where, attribute_filter=base.AttributeFilter())
    return str((await client.call("Data.Delete", request)).snap_token)


async def ensure_soon(load: Load, *names: str, untimed: str = "") -> None:
    """What these nodes are asked from now on takes no longer than ever."""
    assert await load.goes_on(*names, untimed=untimed) < SOON_S
