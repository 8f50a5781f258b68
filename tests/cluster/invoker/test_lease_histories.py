"""Runs random histories in virtual time while the read lease changes, and looks for a stale answer.

Each change bans Ann from a document of its own, or adds a permission. Whenever any caller is told of a change, all
reading nodes are asked about it at once. Meanwhile nodes pause, crash and lose the database, their clocks differ by
9 %, the command is killed, and failovers lose bans and changes of the lease.
"""

import asyncio
import sys
from collections import Counter
from contextlib import aclosing, suppress
from functools import partial
from itertools import count
from math import inf

import pytest

from ringward.cluster.invoker.results import completed
from ringward.cluster.invoker.state.state import StateRequest
from ringward.cluster.tenants import commit_wait
from ringward.cluster.tenants.commit_wait import CommitWait
from ringward.cluster.tenants.heads import lease as node_lease
from ringward.cluster.tenants.heads.lease import LeaseTracker
from ringward.model import turns
from ringward.model.check import Verdict
from ringward.model.errors import Conflict, FailedPrecondition, NotFound
from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED
from ringward.proto.ringward.v1.feed_pb2 import FeedChange
from ringward.storage import lease as stored_lease
from tests.cluster.invoker.leased_cluster import LeasedDatabase, LeasedNode, now
from tests.support.leaping_loop import leaping
from tests.support.pipeline import request, write
from tests.support.seeds import seeded

DURATION_S = 30
SLOW_CLOCK, FAST_CLOCK = 0.957, 1.043
READERS = 2  # the other two nodes get no checks, so no renewal tells them of a change of the lease
WRITER = 3  # this one gets no reads of rows or streams either
ANN = {"type": "user", "id": "ann"}


class StaleAnswer(AssertionError):
    pass


class LeaseHistory:
    def __init__(self, seed):
        self.chance = seeded(seed)
        self.seen = Counter()
        self.numbers = count()
        self.latest = 0  # the newest ban that was sent
        self.exempt_until = -inf
        self.replayable = {}
        self.nodes = {}
        self.processes = {}
        self.tasks = []

    async def run(self):
        self.database = await LeasedDatabase.open()
        await self.database.schemas.write("t1", _schema(0))
        self.old_token = await write(self.database.storage, "doc:other#banned@user:bob")
        await stored_lease.change_lease(self.database.lease, self.chance.choice((50, 400, 1000)))
        try:
            async with asyncio.TaskGroup() as self.group:
                for place in range(4):
                    self._start(place)
                for pause_s, step in (
                    (0.2, self._ask_any),
                    (0.3, self._ban),
                    (5, self._change_lease),
                    (2, self._fault),
                    (3, partial(self._on_any, self._watch)),
                ):
                    self._start_task(self._repeat(pause_s, step))
                self._start_task(self._keep_writing_schemas())
                await asyncio.sleep(DURATION_S)
                while running := [task for task in self.tasks if task.cancel()]:
                    await asyncio.wait(running)
        finally:
            await self.database.close()
        return self.seen

    def _start_task(self, work):
        # The group refuses new tasks once one has failed.
        try:
            self.tasks.append(self.group.create_task(work))
        except RuntimeError:
            work.close()

    def _start(self, place):
        chance = self.chance
        self.nodes[place] = LeasedNode(
            self.database,
            distance_s=chance.choice((0.001, 0.001, 0.01, 0.07)),
            clock_rate=SLOW_CLOCK if place < READERS else FAST_CLOCK,
            seed=chance.random(),
            index_bytes=chance.choice((0, 2**30)),
        )
        self._start_task(self.nodes[place].run())
        self.processes[place] = self.tasks[-1]

    async def _repeat(self, pause_s, step):
        while True:
            await asyncio.sleep(self.chance.expovariate(1 / pause_s))
            self._start_task(step())

    async def _on_any(self, work, *arguments):
        await self._on(self.chance.randrange(WRITER), work, *arguments)

    # --- the lease, and faults ---

    async def _change_lease(self):
        node = self.chance.choice(self.nodes)
        lease_ms = self.chance.choice((0, 50, 400, 1000, 1000))
        with suppress(Conflict, TimeoutError):
            async with asyncio.timeout(self.chance.choice((None, None, 0.03))):
                await stored_lease.change_lease(node.store.lease, lease_ms, clock=node.clock)
                self.seen["changes of the lease"] += 1
        await self._ban()

    async def _fault(self):
        chance = self.chance
        place = chance.randrange(4)
        fault = chance.choices(("pauses", "broken reads", "crashes", "failovers"), (4, 2, 1, 1))[0]
        self.seen[fault] += 1
        if fault == "pauses":
            # The worst time for a pause and a write is just after a head read, whose lease then runs to its end.
            await self._on(place, _is_stored, 0)
            self.nodes[place].paused_until = now() + chance.choice((0.1, 1.2, 2.5))
            await self._on(WRITER, self._write, next(self.numbers))
        elif fault == "broken reads":
            self.nodes[place].heads_fail_until = now() + chance.uniform(0, 4)
        elif fault == "crashes":
            self.processes[place].cancel()
            self._start(place)
        else:
            await self._fail_over()

    async def _fail_over(self):
        database = self.database
        database.timeline += 1
        if self.chance.random() < 0.3:
            return
        # The exception: leases that the former primary has granted are still running.
        self.exempt_until = max(self.exempt_until, now() + database.leases[-1].wait_ms / 1000 / SLOW_CLOCK)
        del database.leases[max(1, len(database.leases) - self.chance.randrange(3)) :]
        # To lose a write is to take it back without any wait. Here that was the lifting of a ban.
        number = next(self.numbers)
        await write(database.storage, f"doc:{number}#banned@user:ann")
        await asyncio.sleep(self.exempt_until - now() + 1e-6)
        self._told("a lost write", number)

    # --- the ways to learn of a change ---

    async def _ban(self):
        self.latest = number = next(self.numbers)
        await self._ask_any()
        if not self.database.leases[-1].wait_ms and self.chance.random() < 0.3:
            await write(self.database.storage, f"doc:{number}#banned@user:ann")
            self._told("a write that does not wait", number)
            return
        self._start_task(self._on(self.chance.choice((0, WRITER, WRITER)), self._write, number))
        await asyncio.sleep(self.chance.uniform(0, 0.05))
        await self._on_any(self.chance.choice((self._write, self._write_if_absent, self._find_unchanged)), number)

    async def _write(self, node, number):
        await node.call("/base.v1.Data/Write", tenant_id="t1", metadata={}, tuples=[_ban_of(number)])
        self._told("a write", number)

    async def _write_if_absent(self, node, number):
        ban = {"tuple": _ban_of(number)}
        try:
            await node.call(
                "/ringward.v1.Changes/Apply",
                tenant_id="t1",
                preconditions=[{"must_not_exist": ban}],
                relationships=[ban],
            )
        except FailedPrecondition:
            self._told("a failed precondition", number)

    async def _find_unchanged(self, node, number):
        if await _is_stored(node, number):
            await node.call("/ringward.v1.Lease/Wait")
            self._told("a command", number)

    async def _keep_writing_schemas(self):
        async def write_schema(node, number):
            await node.call("/base.v1.Schema/Write", tenant_id="t1", schema=_schema(number))
            self._told("a schema write", permission=f"p{number}")

        for number in count(1):
            await asyncio.sleep(self.chance.uniform(0, 6))
            await self._on_any(write_schema, number)

    async def _watch(self, node):
        options = self.chance.choice(({}, {"with_schemas": True}, {"snap_token": self.old_token}))
        number = self.latest
        # No event will come for this ban, so the watcher relies on what it checks once the stream is open.
        is_before_start = await _is_stored(node, number) and "snap_token" not in options
        self.old_token = await write(self.database.storage, f"doc:other#banned@user:{number}")
        stream = node.call("/ringward.v1.Feed/Watch", tenant_id="t1", **options)
        with suppress(TimeoutError):
            async with asyncio.timeout(4), aclosing(stream):
                await anext(stream)
                if is_before_start:
                    self._told("an opened stream", number)
                async for response in stream:
                    await self._note_event(response)

    async def _note_event(self, event):

        if event.schema_version:
            record = await self.database.schemas.read("t1", event.schema_version)
            self._told("a watched schema", permission=f"p{record.text.count('permission') - 1}")
        for change in event.changes.data_changes:
            if change.operation == FeedChange.OPERATION_CREATE and change.tuple.subject.id == "ann":
                self._told("a watched commit", int(change.tuple.entity.id))

    # --- asking ---

    def _told(self, how, number=None, permission="p0"):
        async def verify(node):
            ask = self.chance.choice((self._check, self._look_up, self._forward, self._replay))
            began_at = now()
            try:
                is_shown = await ask(node, number, permission) or number is None
            except NotFound:
                is_shown = False
            if not is_shown:
                raise StaleAnswer(f"{ask.__name__} at {began_at} missed {how}; {self.database.leases}")
            self.seen[f"{ask.__name__} without a round trip"] += now() == began_at

        if now() > self.exempt_until:
            self.seen[how] += 1
            for place in range(READERS):
                self._start_task(self._on(place, verify))

    async def _on(self, place, work, *arguments):
        await self.nodes[place].attached(work(self.nodes[place], *arguments))

    async def _ask_any(self):
        self._start_task(self._on(self.chance.randrange(READERS), self._replay, self.latest, "p0"))

    async def _check(self, node, number, permission):
        entity = {"type": "doc", "id": str(number)}
        response = await node.call("/base.v1.Permission/Check", entity=entity, **_about_ann(permission))
        return response.can == CHECK_RESULT_ALLOWED

    async def _look_up(self, node, number, permission):
        response = await node.call("/base.v1.Permission/LookupEntity", entity_type="doc", **_about_ann(permission))
        return str(number) in response.entity_ids

    async def _forward(self, node, number, permission):
        wanted = StateRequest("t1")
        resolver = node.invoker.resolver
        at = await resolver.answer_lookup(wanted, partial(asyncio.sleep, 0))
        owner = self.nodes[self.chance.randrange(READERS)].invoker
        asked = request("ann", member=f"doc:{number}#{permission}")
        results = await completed(owner.submit(asked, None, terms=resolver.offer(wanted, at.state).terms))
        return results.answers[0].verdict() is Verdict.ALLOWED

    async def _replay(self, node, number, permission):
        """Reuse a response for as long as the revision stays, as the native transport does."""
        revision = node.invoker.revision("t1", node.clock())
        key = revision, number, permission
        if revision is None or key not in self.replayable:
            self.replayable[key] = await self._check(node, number, permission)
        return self.replayable[key]


def _schema(number):
    permissions = " ".join(f"permission p{each} = banned" for each in range(number + 1))
    return f"entity user {{}} entity doc {{ relation banned @user {permissions} }}"


def _ban_of(number):
    return {"entity": {"type": "doc", "id": str(number)}, "relation": "banned", "subject": ANN}


def _about_ann(permission):
    return {"tenant_id": "t1", "metadata": {"depth": 20}, "permission": permission, "subject": ANN}


async def _is_stored(node, number):
    where = {"entity": {"type": "doc", "ids": [str(number)]}}
    return bool((await node.call("/base.v1.Data/ReadRelationships", tenant_id="t1", metadata={}, filter=where)).tuples)


@pytest.fixture(autouse=True)
def _no_real_time(monkeypatch):
    """Real time must not decide the course of a history."""
    for name in ("BATCH_S", "CHECK_SLICE_S"):
        monkeypatch.setattr(turns, name, inf)


@pytest.mark.slow
def test_no_answer_is_stale_while_the_lease_changes(rounds):
    seen = sum((leaping(LeaseHistory(seed).run()) for seed in [-2, -1, *rounds(40)]), Counter())
    assert all(seen[f"{ask} without a round trip"] for ask in ("_check", "_look_up", "_forward", "_replay"))


def _without_wait_in(function, monkeypatch):
    wait = CommitWait.wait

    def unless_called_there(self):
        return asyncio.sleep(0) if sys._getframe(1).f_code.co_qualname == function else wait(self)

    monkeypatch.setattr(CommitWait, "wait", unless_called_there)


def _replacing(owner, name, value):
    return lambda monkeypatch: monkeypatch.setattr(owner, name, value)


def _ignoring_failovers(self, stored, *, record_read=LeaseTracker.record_read, **read):
    record_read(self, stored, **read)
    if not read["is_same_timeline"] and self.calls:
        self._usable_from = -inf


MUTATIONS = {
    "writes": partial(_without_wait_in, "unary_with_wait.<locals>.handle"),
    "refusals": partial(_without_wait_in, "WaitOnError.__aexit__"),
    "commands": partial(_without_wait_in, "LeaseService.wait"),
    "watched commits": partial(_without_wait_in, "VisibleCommits.advance"),
    "watched schemas": partial(_without_wait_in, "FeedOptions._wait_until_visible"),
    "opening a stream": partial(_without_wait_in, "Tails.following"),
    "lowering": _replacing(stored_lease, "outlast", lambda *_, **__: asyncio.sleep(0)),
    "raising": _replacing(node_lease, "CLOCK_MARGIN", 0),
    "a failover": _replacing(LeaseTracker, "record_read", _ignoring_failovers),
    "an outdated wait": _replacing(LeaseTracker, "wait_s", lambda self, _: self.stored.wait_ms / 1000),
    "an unknown wait": _replacing(commit_wait, "_MAX_WAIT_S", 0.3),
    "drifting clocks": _replacing(stored_lease, "CLOCK_MARGIN", 1),
}


@pytest.mark.extended
@pytest.mark.parametrize("removed", MUTATIONS)
def test_histories_find_a_stale_answer_without_any_one_wait(removed, monkeypatch):
    MUTATIONS[removed](monkeypatch)
    with pytest.raises(ExceptionGroup) as caught:
        [leaping(LeaseHistory(seed).run()) for seed in range(300)]
    assert caught.group_contains(StaleAnswer)
