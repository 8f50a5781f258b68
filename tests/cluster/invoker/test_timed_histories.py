"""Runs random histories in virtual time with tokens, starts and ends, and compares with the naive evaluator.

Meanwhile the database fails, failovers lose writes, and the nodes' clocks are up to 9 % off. Each answer must be right
for the data of its snapshot, at some true moment between the call and its response.
"""

import asyncio
from collections import Counter
from contextlib import AsyncExitStack
from contextvars import Context
from functools import partial
from typing import NamedTuple

import pytest

from ringward.cluster.invoker.state.state import StateRequest, TokenUse
from ringward.cluster.tenants.heads import tenant_head
from ringward.cluster.tenants.heads.schedule_window import DueChanges, ScheduleWindow
from ringward.cluster.tenants.index import building, read_ahead, reader
from ringward.engine.decisions import ALLOWED
from ringward.model.errors import Unavailable
from ringward.model.periods import ALWAYS
from ringward.model.snapshot import decode_snap_token
from ringward.model.tuples import RelationTuple
from ringward.schema.compiler import compile_schema
from tests.cluster.invoker.failing_database import BOUND, SCHEMA, FollowingNode, failing_database, period
from tests.cluster.invoker.leased_cluster import now
from tests.support.database_clock import START
from tests.support.leaping_loop import leaping
from tests.support.naive import NaiveEvaluator
from tests.support.packing import force_gaps, force_packing
from tests.support.pipeline import question
from tests.support.seeds import seeded

DOCS, USERS = "123", "abc"
SUBJECTS = [*(f"user:{each}" for each in USERS), "group:g#member", "group:h#member"]
ROWS = [
    *(f"{entity}#viewer@{subject}" for entity in ("doc:1", "doc:2", "folder:f") for subject in SUBJECTS),
    *(f"doc:{doc}#banned@{subject}" for doc in DOCS for subject in SUBJECTS[2:4]),
    *(f"doc:{doc}#parent@folder:f" for doc in DOCS),
    *(f"group:{group}#member@user:{user}" for group in "gh" for user in USERS),
]
COMPILED = compile_schema(SCHEMA)
LEASE_S = 0.06


class WrongAnswer(AssertionError):
    pass


class ModelCommit(NamedTuple):
    at: float
    token: str
    periods: dict


class TimedHistory:
    def __init__(self, seed):
        self.chance = seeded(seed)
        self.seen = Counter()
        self.timelines = {}  # the commits of each
        self.tokens = []
        self.replayable = {}
        self.is_over = False

    async def run(self, folder):
        async with failing_database(folder) as self.database, AsyncExitStack() as stack:
            await self._begin_timeline([])
            for _ in range(20):
                await self._write()
            self.nodes = []
            for rate in (0.915, 1.09):
                distance_s = self.chance.choice((0.001, 0.01))
                node = FollowingNode(
                    self.database, clock_rate=rate, distance_s=distance_s, advances_tokens=self.chance.random() < 0.5
                )
                self.nodes.append(await stack.enter_async_context(node.running()))
            async with asyncio.TaskGroup() as group:
                group.create_task(self._keep_asking(group))
                for _ in range(2):
                    await self._write_for(self.chance.uniform(3, 5))
                    await self._fail()
                await self._write_for(2)
                self.is_over = True
        return self.seen

    async def _begin_timeline(self, commits):
        timeline = (await self.database.read_head(None, {}, {})).head.timeline
        self.commits = self.timelines[timeline] = commits

    async def _write_for(self, duration_s):
        until = now() + duration_s
        while now() < until:
            await self._write()
            await asyncio.sleep(self.chance.expovariate(3))

    async def _write(self):
        chance = self.chance
        text = chance.choice(ROWS)
        start = int(now()) + chance.choice((1, 2, 4, 9, 15))
        times = chance.choice(
            (None, ALWAYS, period(start), period(end=start), period(start, start + chance.choice((1, 5))))
        )
        token = await (self.database.grant(text, times=times) if times else self.database.grant(deleted=[text]))
        periods = {**(self.commits[-1].periods if self.commits else {}), RelationTuple.parse(text): times}
        self.commits.append(ModelCommit(now(), token, {row: each for row, each in periods.items() if each}))
        self.tokens.append(token)

    async def _fail(self):
        self.database.replicate()
        replicated = [*self.commits]
        await self._write_for(self.chance.choice((0, 1)))
        self.database.outage = self.chance.choice(("refusing", "silent"))
        await asyncio.sleep(self.chance.uniform(2, 12))
        if self.chance.random() < 0.3:
            self.database.outage = None
        else:
            await self.database.promote()
            await self._begin_timeline(replicated)

    async def _keep_asking(self, group):
        chance = self.chance
        while not self.is_over:
            await asyncio.sleep(chance.expovariate(6))
            # Most faults show just around a whole second.
            for delay_s in (0, 1 - now() % 1 + chance.uniform(-0.02, 0.04)):
                group.create_task(self._ask(delay_s))

    async def _ask(self, delay_s):
        await asyncio.sleep(delay_s)
        chance = self.chance
        node = chance.choice(self.nodes)
        doc, user = chance.choice(DOCS), chance.choice(USERS)
        token = chance.choice(("", "", chance.choice(self.tokens[-3:]), chance.choice(self.tokens)))
        call, expected = chance.choice(
            [
                (partial(node.docs, user), lambda can: [each for each in DOCS if can(each, user)]),
                (partial(node.users, doc), lambda can: [each for each in USERS if can(doc, each)]),
                *(
                    (partial(ask, node, doc, user), lambda can: can(doc, user))
                    for ask in (FollowingNode.check, self._forward, self._replay)
                ),
            ]
        )
        began_at = now()
        try:
            answer, state = await call(snap_token=token)
        except Unavailable:
            self.seen["failed"] += 1
            return
        # A call that waited through a failover may have read the new primary at a token that no head confirmed.
        commits = self.timelines[state.database.timeline] if state.database else self.commits
        shown = [each for each in commits if state.snapshot.covers(decode_snap_token(each.token))]
        moments = (began_at, *range(int(began_at) + 1, int(now()) + 1))
        if not any(answer == expected(partial(_can, shown[-1].periods, moment)) for moment in moments):
            raise WrongAnswer(f"{call} from {began_at} to {now()} gave {answer} at {state}")
        if not state.is_at_token:
            for missed in commits[len(shown) :]:
                assert (
                    missed.at > began_at - LEASE_S - 1.1 * (state.age_s or 0)
                    or missed.periods == shown[-1].periods
                    or call.func == self._replay
                )
                assert missed.token != token or state.is_token_replaced or call.func == self._replay
        self.seen["answered"] += 1
        self.seen["with a token in an outage"] += bool(token) and state.is_writer_lost
        self.seen["with a time under the lease"] += bool(state.snapshot.time) and state.is_leased and now() == began_at
        self.seen["uncertain, at once"] += bool(state.uncertainty) and now() == began_at
        self.seen["uncertain, after a wait"] += bool(state.uncertainty) and now() > began_at

    async def _forward(self, node, doc, user, snap_token):
        use = TokenUse.AT_LEAST if node.invoker.resolver.advances() else TokenUse.QUESTION
        wanted = StateRequest("t1", snap_token, bound=BOUND, use=use)
        at = await node.invoker.resolver.answer_lookup(wanted, partial(asyncio.sleep, 0))
        offer = node.invoker.resolver.offer(wanted, at.state)
        if offer is None:
            return await node.check(doc, user, snap_token=snap_token)
        owner = self.chance.choice(self.nodes)
        return await owner.check(doc, user, snap_token=snap_token, bound=offer.terms.bound, terms=offer.terms)

    async def _replay(self, node, doc, user, snap_token):
        """Reuse a response for as long as the revision stays, as the native transport does."""
        revision = node.invoker.revision("t1", node.clock())
        # A write of times alone keeps the revision, but the model needs the snapshot that shows it.
        key = revision, doc, user, snap_token, len(self.tokens)
        if revision is None or key not in self.replayable:
            self.replayable[key] = await node.check(doc, user, snap_token=snap_token)
        return self.replayable[key]


def _can(periods, moment, doc, user):
    naive = NaiveEvaluator(COMPILED, periods, periods=periods, time=START + moment)
    return naive.outcome(question(f"doc:{doc}#view@user:{user}")) == ALLOWED


def _run(seed, tmp_path):
    with pytest.MonkeyPatch.context() as patch:
        if seed % 2:
            patch.setattr(read_ahead, "_STEP_S", 1)
            patch.setattr(read_ahead, "_MARGIN_S", -57)  # windows are extended often, and outages outlast some
        if seed % 3 == 1:
            force_packing(patch)
            # Pacing would sleep in real time.
            patch.setattr(building, "on_thread", partial(Context().run, building.on_thread))
        if seed % 5 == 2:
            force_gaps(patch, rows=1)
        return leaping(TimedHistory(seed).run(tmp_path / str(seed)))


@pytest.mark.slow
def test_answers_are_right_at_some_moment_of_their_calls(rounds, tmp_path):
    seen = sum((_run(seed, tmp_path) for seed in [-2, *rounds(20)]), Counter())
    assert seen.pop("failed", 0) < seen["answered"] / 5
    assert len(seen) == 5, seen


def _only_new(window, versions, apply=ScheduleWindow.apply):
    apply(window, [each for each in versions if not each.expired])


MUTATIONS = {
    "a late end": (tenant_head.HeadReading, "latest_time", tenant_head.HeadReading.earliest_time),
    "an early end": (reader, "clock_wait_s", lambda *_, **__: 0),
    "a cache that outlives an end": (DueChanges, "affects", lambda *_: False),
    "a token that outlives an end": (tenant_head.TenantHead, "is_outdated", lambda *_: False),
    "a missed rescheduling": (ScheduleWindow, "apply", _only_new),
    "no drift": (tenant_head, "CLOCK_MARGIN", 1),
}


@pytest.mark.extended
@pytest.mark.parametrize("fault", MUTATIONS)
def test_histories_find(fault, monkeypatch, tmp_path):
    monkeypatch.setattr(*MUTATIONS[fault])
    with pytest.raises(ExceptionGroup) as caught:
        [_run(seed, tmp_path) for seed in range(50)]
    assert caught.group_contains(WrongAnswer)
