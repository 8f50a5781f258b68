"""Sends checks, lookups and writes to all nodes at a fixed rate, watches each, and compares everything with a model.

Calls start on schedule, whether or not earlier ones have ended, as those of real users do. Callers that wait for their
answers slow down after a fault, which hides a service that can't catch up.

Each *grant* is one relationship, with one write in progress at most. If its outcome stays unknown, the opposite write
follows through another node. Once that is acknowledged it must hold, so a grant that lands after its revocation shows
as a wrong answer.
"""

import asyncio
import time
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from itertools import count, product
from typing import NamedTuple

import grpc
from grpc import StatusCode

from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest
from ringward.proto.ringward.v1.lookup_pb2 import FilterRequest
from tests.support.client import DEPTH, TENANT, explanation, tuple_message
from tests.support.cluster_load import client_of
from tests.support.eventually import wait_until
from tests.support.patience import PATIENCE_S
from tests.support.seeds import seeded

SCHEMA = """
entity user {}
entity folder { relation viewer @user }
entity doc { relation parent @folder  permission view = parent.viewer }
"""
TIMEOUT_S = 3.0
TICK_S = 0.05  # each has a write to the first node, and a check; some have a write to another node, or a list

_LONG_RUN, _MAX_CALLS_TO_RECOVER = 100, 800
_GRANTS = 900
_USERS = 30  # so that each node owns some; writes and checks pick one of as many free grants


@dataclass
class Grant:
    """holds: None while that is unknown. wanted: by the last write that may have been applied. node: of that write.

    past: the snap tokens of acknowledged writes, with what they wrote.
    """

    id: str
    user: str
    holds: bool | None = False
    wanted: bool = False
    is_busy: bool = False
    node: str = ""
    writes: int = 0
    past: list[tuple[str, bool]] = field(default_factory=list)


class Failure(NamedTuple):
    node: str
    code: StatusCode
    text: str


class SteadyLoad:
    """factor: multiplies the rate. limit: how a write's time is limited, by "deadline", "hang-up" or "not_after"."""

    def __init__(self, clients):
        self.clients = clients
        self.factor, self.limit = 1, "deadline"
        self.wrong, self.failures = [], []
        self.is_over = False
        self._grants = [Grant(str(number), f"u{number % _USERS}") for number in range(_GRANTS)]
        self._calls = []  # in order of their start: the node, and whether it succeeded, or None
        self._watched = {name: set() for name in clients}
        self._ticks = 0
        self._chance = seeded(1)

    def count_successes(self):
        """Return how many calls have succeeded so far."""
        return sum(outcome is True for _, outcome in self._calls)

    async def goes_on(self, seconds):
        """Wait for the calls of so many seconds to start. On a busy machine that takes longer."""
        goal = self._ticks + seconds / TICK_S
        await wait_until(lambda: self._ticks >= goal)

    async def recovers(self, *names):
        """Wait for a long run of successful calls to these nodes, by default all. It must begin soon."""
        first = len(self._calls)

        def has_run():
            outcomes = [outcome for node, outcome in self._calls[first:] if node in (names or self.clients)]
            text = "".join({True: ".", False: "F", None: "?"}[outcome] for outcome in outcomes)
            start = text.replace("?", ".").find("." * _LONG_RUN)
            assert (len(text) - _LONG_RUN if start < 0 else start) < _MAX_CALLS_TO_RECOVER, (text, self.failures[-5:])
            return "." * _LONG_RUN in text

        await wait_until(has_run)

    async def send(self):
        """Start calls until ``is_over``, and wait for them."""
        names = [*self.clients]
        async with asyncio.TaskGroup() as calls:
            for turn in count():
                calls.create_task(self._write(names[0]))
                calls.create_task(self._check(names[turn % len(names)]))
                if turn % 4 == 0:
                    calls.create_task(self._write(names[1 + turn // 4 % (len(names) - 1)]))
                if turn % 8 == 2:
                    calls.create_task(self._list(names[turn // 8 % len(names)], is_filter=self._chance.random() < 0.5))
                if turn % self.factor == 0:
                    await asyncio.sleep(TICK_S)
                    self._ticks += 1
                if self.is_over:
                    return

    async def watch(self, node, token):
        """Replay a node's changes, and resume after each error."""
        held, channel = self._watched[node], self.clients[node]._channel
        watch = channel.unary_stream("/base.v1.Watch/Watch", response_deserializer=pb.WatchResponse.FromString)
        while True:
            try:
                async for response in watch(pb.WatchRequest(tenant_id=TENANT, snap_token=token).SerializeToString()):
                    token = response.changes.snap_token or token
                    for change in response.changes.data_changes:
                        is_created = change.operation == base.DataChange.OPERATION_CREATE
                        if is_created is (change.tuple.entity.id in held):
                            self.wrong.append(f"Watch on {node} repeats or has missed a change: {change}")
                        (held.add if is_created else held.discard)(change.tuple.entity.id)
            except grpc.aio.AioRpcError as error:
                if error.code() is not StatusCode.UNAVAILABLE:
                    raise
                await asyncio.sleep(0.2)

    async def check_all(self):
        """Check each grant that was ever written, on each node."""
        written = [grant for grant in self._grants if grant.writes]
        await asyncio.gather(*(self._check(node, grant) for node in self.clients for grant in written))

    async def verify(self):
        """Once no call is in progress, every node and every watcher must have exactly the acknowledged writes."""
        self.clients = {name: client.within(PATIENCE_S) for name, client in self.clients.items()}
        first = next(iter(self.clients.values()))
        for grant in (each for each in self._grants if each.holds is None):
            grant.holds = not grant.wanted
            await first.call("Changes.Apply", _change(grant, grant.holds))
        await first.write("folder:last#viewer@user:last")
        await wait_until(lambda: all("last" in held for held in self._watched.values()))
        expected = {"last", *(grant.id for grant in self._grants if grant.holds)}
        differences = {node: held ^ expected for node, held in self._watched.items()}
        assert not any(differences.values()), differences
        failures = len(self.failures)
        await self.check_all()
        for node, number in product(self.clients, range(_USERS)):
            await asyncio.gather(*(self._list(node, f"u{number}", is_filter=each) for each in (False, True)))
        assert not self.wrong, self.wrong
        assert not self.failures[failures:], self.failures[failures:]

    async def _outcome(self, node, call):
        """Return the response, or a Failure."""
        noted = [node, None]
        self._calls.append(noted)
        try:
            outcome = await call
        except TimeoutError:
            outcome = Failure(node, StatusCode.DEADLINE_EXCEEDED, "hung up")
        except grpc.aio.AioRpcError as error:
            is_ours = "grpc-status-details-bin" in dict(iter(error.trailing_metadata() or ()))
            outcome = Failure(node, error.code(), explanation(error) if is_ours else "")
        noted[1] = not isinstance(outcome, Failure)
        if not noted[1]:
            self.failures.append(outcome)
        return outcome

    def _pick(self):
        return self._chance.choice([grant for grant in self._grants if not grant.is_busy][:_USERS])

    async def _write(self, node):
        doubtful = (each for each in self._grants if each.holds is None and not each.is_busy and each.node != node)
        grant = next(doubtful, None) or self._pick()
        before, wanted = grant.holds, not grant.wanted
        grant.holds, grant.is_busy, grant.node, grant.writes = None, True, node, grant.writes + 1
        outcome = await self._outcome(node, self._apply(node, _change(grant, wanted)))
        grant.is_busy = False
        if not isinstance(outcome, Failure):
            grant.holds = grant.wanted = wanted
            grant.past.append((outcome.snap_token, wanted))
        elif outcome.text and (outcome.code is not StatusCode.DEADLINE_EXCEEDED or "nothing was" in outcome.text):
            grant.holds = before
        else:
            grant.wanted = wanted

    async def _apply(self, node, request):
        client = self.clients[node]
        if self.limit == "not_after":  # as the outbox, which waits longer than that
            request.not_after.FromNanoseconds(time.time_ns() + int(TIMEOUT_S * 1e9))
            return await client.call("Changes.Apply", request, timeout_s=3 * TIMEOUT_S)
        async with asyncio.timeout(TIMEOUT_S if self.limit == "hang-up" else None):
            return await client.within(None if self.limit == "hang-up" else TIMEOUT_S).call("Changes.Apply", request)

    async def _check(self, node, grant=None):
        at_token = grant is None and self._chance.random() < 0.2
        grant = grant or self._pick()
        token, right = self._chance.choice(grant.past) if at_token and grant.past else ("", grant.holds)
        writes, question = grant.writes, f"doc:{grant.id}#view@user:{grant.user}"
        client = self.clients[node].at_snapshot() if token else self.clients[node]
        answer = await self._outcome(node, client.can(question, snap_token=token))
        if right is not None and answer is (not right) and (token or writes == grant.writes):
            self.wrong.append(f"{question} on {node} at {token or 'the head'}: {answer}")

    async def _list(self, node, user="", *, is_filter):
        user = user or self._pick().user
        known = [(grant, grant.holds, grant.writes) for grant in self._grants if grant.user == user]
        fields = {"tenant_id": TENANT, "metadata": {"depth": DEPTH}, "entity_type": "doc", "permission": "view"}
        fields["subject"] = {"type": "user", "id": user}
        method, request = (
            ("Lookup.Filter", FilterRequest(**fields, columns=["parent@folder"]))
            if is_filter
            else ("Permission.LookupEntity", pb.PermissionLookupEntityRequest(**fields))
        )
        if not isinstance(response := await self._outcome(node, self.clients[node].call(method, request)), Failure):
            ids = _ids_in(response.condition) if is_filter else response.entity_ids
            self.wrong += [
                f"{method} on {node} is wrong about {grant.id}, which should be {holds}"
                for grant, holds, writes in known
                if writes == grant.writes and holds is (grant.id not in ids)
            ]


def _ids_in(condition):
    """Each document has the id of its folder, and the schema leads to unions only."""
    return {*condition.values}.union(*map(_ids_in, condition.operands))


def _change(grant, holds):
    row = {"tuple": tuple_message(f"folder:{grant.id}#viewer@user:{grant.user}")}
    return ApplyRequest(tenant_id=TENANT, **{"relationships" if holds else "deletes": [row]})


@asynccontextmanager
async def steady_load(addresses):
    """Run the load on nodes, given by name, and verify them at the end."""
    async with AsyncExitStack() as stack:
        clients = {name: await stack.enter_async_context(client_of(address)) for name, address in addresses.items()}
        first = next(iter(clients.values())).within(PATIENCE_S)
        await first.write_schema(SCHEMA)
        token = await first.write(*(f"doc:{number}#parent@folder:{number}" for number in range(_GRANTS)))
        load = SteadyLoad({name: client.within(TIMEOUT_S) for name, client in clients.items()})
        async with asyncio.TaskGroup() as group:
            watchers = [group.create_task(load.watch(name, token)) for name in clients]
            sending = group.create_task(load.send())
            yield load
            load.is_over = True
            await sending
            await load.verify()
            for watcher in watchers:
                watcher.cancel()
