"""Runs random concurrent histories through the real pipeline, and compares every answer with the naive evaluator.

Writes, bulk writes, schema writes, garbage collection, tenant deletion and failover overlap at random points with
checks and lookups, at head and at old tokens. Nodes have different memory budgets, load, pack, merge and drop
entity types, join and leave the ring, and place questions by different rules, as during an upgrade.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache, partial
from itertools import count, cycle
from math import inf
from operator import attrgetter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.api.rpc.reads import state_request
from ringward.cluster.hashring.ring import Ring
from ringward.cluster.invoker import cache
from ringward.cluster.invoker.results import CheckResults, NoAnswer, PendingResult, completed
from ringward.cluster.invoker.routing import placement
from ringward.cluster.invoker.routing.handover import Handover
from ringward.cluster.invoker.routing.placement import Placement
from ringward.cluster.invoker.routing.router import Forwarding, Router
from ringward.cluster.invoker.routing.subject_spread import SubjectSpread
from ringward.cluster.invoker.state.offers import Offer
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.invoker.state.state import State
from ringward.cluster.member import Member
from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants.follower import Follower
from ringward.cluster.tenants.heads import head_tracker, invalidation_log, outage
from ringward.cluster.tenants.heads.resumption import surviving_reading
from ringward.cluster.tenants.index import (
    estimates,
    former_holders,
    gaps,
    loaded_tenant,
    loader,
    part,
    reader,
    tenant_index,
    unread,
    versioned_records,
)
from ringward.cluster.tenants.index.packed import packer
from ringward.engine.check import check as engine
from ringward.engine.check import search
from ringward.engine.decisions import FAILED
from ringward.engine.lookup.entities import lookup_entities
from ringward.engine.lookup.subjects import lookup_subjects
from ringward.engine.plan import Plan
from ringward.engine.records import slot_of
from ringward.model.check import NO_CONTEXT, CheckRequest, Context, Question
from ringward.model.current_call import EXACT
from ringward.model.errors import AuthzError, InvalidRequest, NotFound, SnapshotExpired
from ringward.model.lookup import EntitiesRequest, SubjectsRequest
from ringward.model.pacer import Pacer
from ringward.model.snapshot import Snapshot, decode_snap_token, encode_snap_token
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.node.check_stack import CheckStack
from ringward.node.settings import NodeSettings
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.storage.base import version_digest
from tests.support.cases import ATTRIBUTES, IDS, Case, cases, fitting_tuples
from tests.support.concurrent_store import ConcurrentStore, Item
from tests.support.memory_reader import MemoryReader
from tests.support.naive import NaiveEvaluator, outcome_of
from tests.support.packing import force_packing
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.seeds import seeded
from tests.support.width import is_wide

__all__ = ("is_wide",)

DEEP = 10_000
HISTORIES_PER_CASE = 4  # three and six nodes, with two values of distributed.forward


@pytest.fixture(scope="module")
def runner() -> Iterator[asyncio.Runner]:
    with asyncio.Runner() as runner:
        yield runner


@pytest.fixture(autouse=True, scope="module")
def thresholds_for_small_data() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(placement, "SubjectSpread", partial(SubjectSpread, 100))
        patch.setattr("ringward.engine.overlay._SLICE_S", inf)  # time must not decide the course of a history
        patch.setattr("ringward.cluster.invoker.invoker.CHEAP_STEPS", 3)
        patch.setattr(engine, "MIN_CACHED_COST", 1)
        patch.setattr(part, "ROWS_PER_SLICE", 3)
        patch.setattr(loader, "_NO_ROOM_PAUSE", 0)
        patch.setattr(gaps, "_RETRY_S", 0)
        patch.setattr(gaps, "_ATTEMPTS", 2)
        patch.setattr(versioned_records, "MAX_NARROW", 1)
        patch.setattr(tenant_index, "_ROWS_PER_SHARD", 5)
        yield


class PlacementByQuestion(Placement):
    """Hashes the whole question, as nodes of the first release do."""

    def place(self, tenant: str, question: Question) -> tuple[str, str]:
        parts = (tenant, *question.entity, question.permission, *question.subject)
        return self._rings.ring.owner("\0".join(parts).encode()), "owner"


class Node:
    """The pipeline of one node; ``ring`` is what it believes at the moment."""

    def __init__(self, history: History, address: str) -> None:
        chance = history.chance
        limits = NodeSettings(
            index_bytes=chance.choice((0, 3_000, 9_000, 2**30, 2**30)),
            answer_cache_bytes=40_000,
            answer_cache_entries=chance.choice((1, 30)),
            advances_tokens=chance.random() < 0.4,
        )
        self.stack = stack = CheckStack.over(history.store, limits)
        stack.heads.now = count().__next__  # so that a history can be replayed
        plans = {version_digest(text): _plan(text) for text in history.schemas}
        stack.tenants.catalog._by_digest.update(plans)  # no threads, for the same
        self.me = address
        self.ring = _ring_of(frozenset({address}))
        router = Router(
            address,
            placement=(PlacementByQuestion if chance.random() < 0.3 else Placement)(self),
            handover=Handover(self, address, stack.tenants),
            peers=history,
            tenants=stack.tenants,
            forwarding=history.forwarding,
        )
        self.local, self.routed = stack.invoker(), stack.invoker(router)
        stack.tenants.pacer = SometimesBusy()


class SometimesBusy(Pacer):
    def __init__(self) -> None:
        super().__init__()
        self._busy = cycle([False, False, True])

    @property
    def is_busy(self) -> bool:
        return next(self._busy)


class Sent:
    """A forwarded check; any error makes the node that was called answer."""

    def __init__(self, answer) -> None:
        self._answer = answer

    def send(self, on_end, *_) -> None:
        self._task = asyncio.create_task(self._answer())
        self._task.add_done_callback(lambda task: task.cancelled() or (task.exception(), on_end()))
        self.cancel = self._task.cancel

    def result(self) -> CheckResults | None:
        with suppress(NoAnswer, AuthzError):
            return self._task.result()
        return None


class History:
    """One run: the store, the nodes over it, and what has been promised to whom."""

    def __init__(self, case: Case, other_schema: str, seed: int) -> None:
        self.chance = seeded(seed)
        self.store = ConcurrentStore(self.chance, max_changes=self.chance.choice((0, 1, 4, 1000)))
        self.seen: Counter[str] = Counter()
        self.case = case
        self.schemas = (case.schema, other_schema)
        # A request may be answered under either schema, and its contextual tuples must fit that one.
        fitting = fitting_tuples(_compiled(other_schema))
        contextual = tuple(row for row in case.context.tuples if row in fitting)
        self.context = Context(contextual, case.context.attributes, case.context.data)
        tuples: list[Item] = self._some_of(fitting_tuples(_compiled(case.schema)), 24)
        attributes: list[Item] = [*ATTRIBUTES]
        self.items = [*tuples, *attributes]
        self.changing = [*self._some_of(tuples, 6), *self._some_of(attributes, 2)]  # the same again and again,
        self.asked = self._some_of(case.questions, 2)  # and the same is asked
        self.written: list[str] = []
        self.locked: set[Item] = set()
        self.acknowledged: list[Snapshot] = []
        self.forwarding = Forwarding.COSTLY if seed % 2 else Forwarding.AUTO
        self.nodes = [Node(self, f"node-{number}:5000") for number in range(3 if seed % 4 < 2 else 6)]

    async def run(self) -> None:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("ringward.cluster.invoker.evaluator.GAP_WAIT_S", self.chance.choice((0, PATIENCE_S)))
            patch.setattr(gaps, "SMALL_GAP_ROWS", self.chance.choice((0, 0, 2, 1000)))
            patch.setattr(loader, "NO_ROOM_S", self.chance.choice((5, 60)))
            if self.chance.random() < 0.5:
                force_packing(patch, rows=self.chance.choice((0, 0, 9)))
                patch.setattr(loaded_tenant, "SHARED_SHARE", self.chance.choice((0.1, 0.5)))
            await self._run()

    async def _run(self) -> None:
        self._write_schema()
        self._write(self._some_of(self.items, 14))
        self._change_rings()
        async with kept_running(*(node.stack.indexes.run for node in self.nodes)):
            async with asyncio.TaskGroup() as group:
                for _ in range(3):
                    group.create_task(self._keep_writing())
                for _ in range(5):
                    group.create_task(self._keep_asking())
                group.create_task(self._keep_dropping())
            for node in self.nodes:  # all is quiet: now head is the same for everybody
                for question in self.case.questions:
                    await self._ask(node, question)
                held = node.stack.indexes
                assert held.size_bytes <= held.budget.max_bytes
                self.seen.update(
                    loads=held.loader.loads, evictions=held.budget.evictions, hits=node.stack.cache.counts.given
                )
                self.seen.update(merges=held.loader.merges)

    # --- what nodes do when a question is somebody else's ---

    def check(self, address, request, offer) -> Sent:
        return Sent(partial(self._answer, address, request, offer))

    def is_avoided(self, _address) -> bool:
        return False

    async def _answer(self, address: str, request: CheckRequest, offer: Offer | None) -> CheckResults:
        await self._pause()
        if self.chance.random() < 0.1 or offer is None:
            raise NoAnswer("gone")
        node = next(node for node in self.nodes if node.me == address)
        answered = await completed(node.local.submit(request, inf, EXACT, offer.terms))
        await self._pause()
        if self.chance.random() < 0.05:
            raise NoAnswer("gone meanwhile")
        return answered

    # --- writing ---

    def _some_of[T](self, items: Sequence[T], most: int) -> list[T]:
        return self.chance.sample(items, min(most, len(items)))

    def _write_schema(self) -> None:
        text = self.chance.choice(self.schemas)
        self.store.write_schema(text)
        self.written.append(text)

    def _write(self, items: list[Item]) -> None:
        xid = self.store.begin()
        for item in items:
            self.store.put(xid, item)
        self.acknowledged.append(self.store.commit(xid))

    async def _keep_writing(self) -> None:
        for _ in range(8):
            for _ in range(10):
                await self._pause()
            if self.chance.random() < 0.1:
                self._write_schema()
            elif self.chance.random() < 0.05 and self.store.is_quiet:
                self.acknowledged.append(self.store.delete_tenant())
                self._write_schema()
                self._write(self._some_of(self.items, 14))
            elif self.chance.random() < 0.1 and self.store.is_quiet:
                self._write(self._some_of(self.items, 10))
            elif self.chance.random() < 0.1 and self.acknowledged:
                self.store.collect(self.chance.choice(self.acknowledged))
            elif self.chance.random() < 0.05 and self.store.is_quiet:
                self.store.lose_past()
                self.acknowledged.clear()
            elif self.chance.random() < 0.1:
                self._change_rings()
            else:
                await self._transact()

    async def _transact(self) -> None:
        free = [item for item in self.changing if all(item[:3] != other[:3] for other in self.locked)]
        mine = self._some_of(free, self.chance.randint(0, 2))
        self.locked.update(mine)
        xid = self.store.begin()
        for item in mine:
            (self.store.put if self.chance.random() < 0.5 else self.store.take_away)(xid, self._changed(item))
            await self._pause()
        self.locked.difference_update(mine)
        self.acknowledged.append(self.store.commit(xid))

    def _changed(self, item: Item) -> Item:
        """The item, an attribute with any value of its kind."""
        if isinstance(item, RelationTuple):
            return item
        return self.chance.choice([other for other in ATTRIBUTES if other.key == item.key])

    def _change_rings(self) -> None:
        """Nodes join and leave, and for a while not all believe the same."""
        present = self.chance.sample(self.nodes, self.chance.randint(1, len(self.nodes)))
        for node in self.nodes:
            if self.chance.random() < 0.7:
                node.ring = _ring_of(frozenset(other.me for other in [*present, node]))

    async def _keep_dropping(self) -> None:
        """Nodes lose random types, whether held or being loaded or merged, and load them again at a later call."""
        for _ in range(self.chance.choice((0, 10, 30))):
            for _ in range(5):
                await self._pause()
            for _, loaded in self.chance.choice(self.nodes).stack.indexes.loaded:
                if types := sorted({*loaded.records.types, *loaded.packed}):
                    loaded.drop_type(self.chance.choice(types))
                    self.seen["dropped types"] += 1

    # --- asking ---

    async def _keep_asking(self) -> None:
        for _ in range(16):
            await self._pause()
            asking = asyncio.create_task(self._ask(self.chance.choice(self.nodes), self.chance.choice(self.asked)))
            if self.chance.random() < 0.2:
                await self._pause()
                asking.cancel()
                await asyncio.wait([asking])
                if not asking.cancelled():
                    asking.result()
            else:
                await asking

    async def _ask(self, node: Node, question: Question) -> None:
        together = [question, *self._questions_of_one_sort(question)]
        token = self.chance.choice(self.acknowledged) if self.acknowledged and self.chance.random() < 0.3 else None
        request = CheckRequest(
            "t1",
            tuple(together),
            DEEP if self.chance.random() < 0.8 else self.chance.randrange(8),
            snap_token=encode_snap_token(token) if token else "",
            schema_version=str(self.chance.randrange(len(self.written))) if self.chance.random() < 0.2 else "",
            context=self.context if self.chance.random() < 0.3 else NO_CONTEXT,
        )
        timelines, promised, versions = self.store.timelines, list(self.acknowledged), len(self.written)
        expired_before = token is not None and self.store.has_expired(token)
        removals = self.store.deleted_by, self.store.horizon
        advances = node.local.resolver.advances()
        try:
            snapshot, version, verify = await (self._check if self.chance.random() < 0.8 else self._lookup)(
                node, request
            )
        except NotFound, SnapshotExpired:
            is_deleted = request.schema_version and not self.store.has_schema(request.schema_version)
            assert is_deleted or (timelines, *removals) != (
                self.store.timelines,
                self.store.deleted_by,
                self.store.horizon,
            )
            return
        if self.store.timelines != timelines:
            return  # the past was lost during the call
        await verify()
        if snapshot == token and not advances:
            assert not expired_before
        else:
            assert token is None or advances or self.store.has_expired(token)
            assert all(snapshot.covers(one) for one in promised), "an acknowledged write is missing"
            self.seen["advanced tokens" if advances else "replaced tokens"] += token is not None
        assert request.schema_version == version if request.schema_version else int(version) >= versions - 1

    async def _check(self, node: Node, request: CheckRequest):
        invoker = node.routed if self.chance.random() < 0.6 else node.local
        arrived = invoker.tenants.now()
        if self.chance.random() < 0.8:  # as in a batch
            await invoker.resolver.refresh(["t1"], EXACT)
            await self._pause()
        for _, loaded in node.stack.indexes.loaded:
            self.seen["some types held"] += bool(loaded.missing and loaded.relationships)
            self.seen["gaps of some types"] += bool(loaded.unread and not loaded.unread.concerns("unused"))
        answered = invoker.submit(request, arrived)
        if isinstance(answered, PendingResult):
            self.seen["forwarded"] += answered.peer is not None
            answered = await answered
        elif not any(answered.cached):
            self.seen["old tokens from memory" if request.snap_token else "from memory"] += 1
        return answered.state.snapshot, answered.state.schema_version, partial(self._verify, request, answered)

    async def _lookup(self, node: Node, request: CheckRequest):
        """Compares with the same lookup over plain lists, which its own tests hold equal to the naive evaluator."""
        entity, permission, subject = attrgetter("entity", "permission", "subject")(request.questions[0])
        pinned = {
            "snap_token": request.snap_token,
            "schema_version": request.schema_version,
            "context": request.context,
        }
        ask, plainly, wanted = self.chance.choice(
            (
                (
                    node.local.lookups.entities,
                    lookup_entities,
                    EntitiesRequest("t1", entity.type, permission, subject, DEEP, **pinned),
                ),
                (
                    node.local.lookups.subjects,
                    lookup_subjects,
                    SubjectsRequest("t1", entity, permission, *subject[::2], **pinned),
                ),
            )
        )

        async def listed(at):
            lookup = await ask(wanted, at, about=1)
            return decode_snap_token(lookup.snap_token), lookup.schema_version, await _ids(lookup.ids)

        resolver = node.local.resolver
        state = state_request(wanted, EXACT, advances=resolver.advances())
        snapshot, version, ids = await resolver.answer(state, listed)

        async def verify():
            lists = MemoryReader(*self.store.state_at(snapshot))
            assert ids == await _ids(plainly(lists, _plan(self.written[int(version)]), snapshot, wanted, about=1))

        return snapshot, version, verify

    def _questions_of_one_sort(self, question: Question) -> list[Question]:
        """None most of the time; else about other entities, and one of another sort."""
        if self.chance.random() < 0.7:
            return []
        entities = [EntityRef(question.entity.type, entity_id) for entity_id in (*IDS, "unheard-of")]
        return [*(replace(question, entity=entity) for entity in entities), self.chance.choice(self.case.questions)]

    async def _verify(self, request: CheckRequest, answered: CheckResults) -> None:
        schema = _compiled(self.written[int(answered.state.schema_version)])
        naive = NaiveEvaluator(schema, *self.store.state_at(answered.state.snapshot), request.context)
        expected = [naive.outcome(question) for question in request.questions]
        found = [outcome_of(answer) for answer in answered.answers]
        if request.depth < DEEP:  # a narrow check fails exactly if it fails alone and without any cache
            lists = MemoryReader(*self.store.state_at(answered.state.snapshot))
            plan = _plan(self.written[int(answered.state.schema_version)])
            for number, question in enumerate(request.questions):
                (alone,) = await engine.check(lists, plan, answered.state.snapshot, request.with_questions(question))
                has_failed = (outcome_of(alone) if search.MAX_NARROW_WIDTH else found[number]) == FAILED
                expected[number] = FAILED if has_failed else expected[number]
        assert found == expected, (request, answered)

    async def _pause(self) -> None:
        for _ in range(self.chance.choice((0, 0, 1, 3, 10))):
            await asyncio.sleep(0)


@settings(max_examples=100, deadline=None)
@given(case=cases(), other=cases(), seed=st.integers(0, 2**32))
def test_every_answer_is_what_the_naive_evaluator_says_at_its_snapshot(
    runner: asyncio.Runner, case: Case, other: Case, seed: int
) -> None:
    for one in range(seed, seed + HISTORIES_PER_CASE):
        runner.run(History(case, other.schema, one).run())


@pytest.mark.slow
@settings(max_examples=40, deadline=None)
@given(case=cases(), seed=st.integers(0, 2**32))
def test_answers_are_exact_when_all_limits_are_tiny(runner: asyncio.Runner, case: Case, seed: int) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(invalidation_log, "MAX_KEYS", 8)
        patch.setattr(invalidation_log, "MAX_GAP_ROWS", 3)
        patch.setattr(gaps, "MIN_GAP_ROWS", 2)
        patch.setattr(gaps, "_PAGES_PER_SLICE", 1)
        patch.setattr(gaps, "_MAX_COUNTED_ROWS", 12)
        patch.setattr(estimates, "LIFETIME_S", 100)
        patch.setattr(cache, "MAX_ENTITIES", 1)
        patch.setattr(versioned_records, "MAX_EXPIRED", 1)
        patch.setattr(former_holders, "MAX_EXPIRED", 1)
        patch.setattr(tenant_index, "MIN_EXPIRED_ROWS", 1)
        patch.setattr(reader, "_WORK_PER_SLICE", 1)
        patch.setattr(engine, "MAX_SEARCH_STEPS", 5)
        patch.setattr(engine, "_STEPS_PER_SLICE", 2)
        for one in range(seed, seed + HISTORIES_PER_CASE):
            runner.run(History(case, case.schema, one).run())


class FolderHistory(History):
    """Users check the documents of folders while grants change, so that most writes change some answer."""

    SCHEMA = """
    entity user {}
    entity folder { relation viewer @user  permission view = viewer }
    entity document { relation parent @folder  relation blocked @user  permission view = parent.view not blocked }
    """

    def __init__(self, seed: int) -> None:
        questions = [Question(EntityRef("document", name), "view", SubjectRef("user", "ann")) for name in "abcdef"]
        case = Case(schema=self.SCHEMA, tuples=[], attributes=[], context=NO_CONTEXT, questions=questions)
        super().__init__(case, self.SCHEMA.replace(" not ", " or "), seed)
        grants = [RelationTuple.parse(f"folder:{number}#viewer@user:ann") for number in range(2)]
        parents = [RelationTuple.parse(f"document:{name}#parent@folder:{ord(name) % 2}") for name in "abcdef"]
        self.items = [*grants, *parents]
        self.changing = [*self.items[:3], *(RelationTuple.parse(f"document:{name}#blocked@user:ann") for name in "ef")]
        self.asked = questions

    def _questions_of_one_sort(self, _question: Question) -> list[Question]:
        return []


@pytest.mark.extended
def test_answers_are_exact_while_grants_change(runner: asyncio.Runner, rounds) -> None:
    seen: Counter[str] = Counter()
    seeds = max(60, len(rounds(200)))
    for seed in range(seeds):
        history = FolderHistory(seed)
        runner.run(history.run())
        seen += history.seen
    for event in (
        "loads",
        "merges",
        "evictions",
        "dropped types",
        "some types held",
        "gaps of some types",
        "hits",
        "forwarded",
        "from memory",
        "old tokens from memory",
        "advanced tokens",
        "replaced tokens",
    ):
        assert seen[event] > seeds // 10, seen


@pytest.mark.extended
def test_histories_notice_a_merge_that_keeps_deleted_rows(runner: asyncio.Runner, monkeypatch) -> None:
    keep_live = packer._keep_live
    monkeypatch.setattr(packer, "_keep_live", lambda live, expired: keep_live(live, {"item": expired["item"][:0]}))
    with pytest.raises((AssertionError, ExceptionGroup)) as caught:
        [runner.run(FolderHistory(seed).run()) for seed in range(200)]
    assert caught.type is AssertionError or caught.group_contains(AssertionError)


class GapHistory(FolderHistory):
    """Large changes of one or both types overlap with small ones. Memory is examined in each iteration of the loop."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.store.max_changes, self.store.epoch = 2, 1
        self.nodes = self.nodes[:1]
        self.nodes[0].stack.indexes.budget.max_bytes = 2**30

    async def _run(self) -> None:
        async with kept_running(self._keep_examining):
            await super()._run()

    async def _keep_writing(self) -> None:
        for _ in range(20):
            await self._pause()
            if self.chance.random() < 0.03 and self.store.is_quiet:
                self.store.timelines += 1  # a restart
            elif self.chance.random() < 0.2 and self.store.is_quiet:
                self._write(self._some_of(self.items[self.chance.choice((0, 2)) :], 3))
            else:
                await self._transact()
            await self.nodes[0].stack.heads.read(["t1"])

    async def _keep_examining(self) -> None:
        stack = self.nodes[0].stack
        while True:
            await asyncio.sleep(0)
            if (tenant := stack.heads.known("t1")) is None:
                continue
            earlier = stack.indexes.before_gap(tenant)
            token = self.acknowledged[len(self.acknowledged) // 2]
            for snapshot in (tenant.reading.head.snapshot, earlier.head.snapshot if earlier else token):
                if not tenant.reading.head.snapshot.covers(snapshot):
                    continue
                at = ResolvedRequest(State(tenant.database, snapshot, "0"), _plan(self.SCHEMA), tenant)
                peek = reader.IndexReader(self.store, stack.indexes, at).records()
                tuples, _ = self.store.state_at(snapshot)
                for row in (*self.items, *self.changing):
                    if (record := peek(f"{row.entity_type}:{row.entity_id}")) is not None:
                        held = record.get(slot_of(row.relation, row.subject_type, ""), ())
                        assert (f"{row.subject_type}:{row.subject_id}" in held) == (row in tuples), row
                        self.seen["before a gap" if at.step is None else "beside a gap"] += bool(earlier)


@pytest.mark.extended
def test_memory_is_exact_while_gaps_are_read(runner: asyncio.Runner, rounds, monkeypatch) -> None:
    monkeypatch.setattr(gaps, "_PAGES_PER_SLICE", 1)
    seen: Counter[str] = Counter()
    for seed in rounds(300):
        history = GapHistory(seed)
        runner.run(history.run())
        seen += history.seen
    assert min(seen["beside a gap"], seen["before a gap"]) > 100, seen


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["answers before its waiting changes", "applies changes out of order"])
def test_histories_notice_a_type_that(runner: asyncio.Runner, monkeypatch, fault) -> None:
    def hides_only_gaps(self, entity_type, _snapshot):
        return any(each.gap and (each.types is None or entity_type in each.types) for each in self.changes)

    def any_with_pages(self):
        return next((each for each in self.changes if each.pages is not None), None)

    name, method = ("hides", hides_only_gaps) if "answers" in fault else ("next_movable", any_with_pages)
    monkeypatch.setattr(unread.UnreadChanges, name, method)
    monkeypatch.setattr(gaps, "_PAGES_PER_SLICE", 1)
    with pytest.raises((AssertionError, ExceptionGroup)) as caught:
        [runner.run(GapHistory(seed).run()) for seed in range(100)]
    assert caught.type is AssertionError or caught.group_contains(AssertionError)


class FailoverHistory(FolderHistory):
    """Failovers lose the last writes, of this tenant or only of others, while nodes follow in the background."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.store.epoch = 1
        self.nodes = self.nodes[:2]
        self.followers = []
        for stack in (node.stack for node in self.nodes):
            stack.indexes.budget.max_bytes = 2**30
            stack.heads.subscribe(lambda event: self.seen.update([type(event).__name__]))
            self.followers.append(Follower(stack.heads, stack.tenants.catalog, stack.indexes, follows_tenants=True))

    async def _keep_writing(self) -> None:
        for _ in range(12):
            await self.chance.choice(self.followers).read_round()
            if self.chance.random() < 0.2 and self.store.is_quiet:
                self.store.lose_past()
                self.acknowledged.clear()
            elif self.chance.random() < 0.5:
                for _ in range(2):
                    self._write([])
            else:
                await self._transact()


@pytest.mark.slow
def test_answers_are_exact_while_tenants_resume(runner: asyncio.Runner, rounds, monkeypatch) -> None:
    monkeypatch.setattr(outage, "PATIENCE_S", NEVER_S)
    seen: Counter[str] = Counter()
    for seed in rounds(100):
        history = FailoverHistory(seed)
        runner.run(history.run())
        seen += history.seen
    assert min(seen["HeadResumed"], seen["from memory"]) > 5, seen


@pytest.mark.extended
def test_histories_notice_a_tenant_that_resumes_with_a_lost_write(runner: asyncio.Runner, monkeypatch) -> None:
    def ignoring_changes(tenant, new):
        return surviving_reading(replace(tenant, changed_at=Snapshot.at_commit(0)), new)

    monkeypatch.setattr(head_tracker, "surviving_reading", ignoring_changes)
    with pytest.raises((AssertionError, ExceptionGroup)) as caught:
        [runner.run(FailoverHistory(seed).run()) for seed in range(100)]
    assert caught.type is AssertionError or caught.group_contains(AssertionError)


class GroupHistory(FolderHistory):
    """Ann and her groups join and leave groups that a pruned check does not read."""

    SCHEMA = """
    entity user {}
    entity group { relation member @user @user:* @group#member }
    entity document {
      relation viewer @group#member  relation blocked @group#member  permission view = viewer not blocked
    }
    """

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        grants = [f"document:{name}#viewer@group:{number}#member" for name in "ab" for number in (0, 1)]
        nesting = [f"group:{outer}#member@group:{inner}#member" for outer, inner in ("02", "23", "43")]
        members = ["group:3#member@user:ann", "group:2#member@user:*"]
        self.items = [*map(RelationTuple.parse, (*grants, "document:b#blocked@group:4#member", *nesting, *members))]
        self.changing, self.asked = self.items[-5:], self.asked[:2]


@pytest.mark.extended
def test_answers_are_exact_while_nested_groups_change(runner: asyncio.Runner, rounds) -> None:
    for seed in rounds(600):
        runner.run(GroupHistory(seed).run())


async def _ids(lookup) -> list[str]:
    ids = []
    try:
        async for found in lookup:
            ids.append(found)  # noqa: PERF401 - those before an error count
    except SnapshotExpired:
        raise
    except InvalidRequest as error:
        ids.append(str(error))
    return ids


@lru_cache(maxsize=4)
@lru_cache(maxsize=64)  # all subsets of six nodes
def _ring_of(addresses: frozenset[str]) -> Ring:
    return Ring.of([Member(address) for address in addresses])


@lru_cache(maxsize=4)
def _plan(schema: str) -> Plan:
    return Plan(_compiled(schema))


@lru_cache(maxsize=4)
def _compiled(schema: str) -> CompiledSchema:
    return compile_schema(schema)
