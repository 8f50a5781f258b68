"""No stale answer, ever: random concurrent histories, every answer compared with the naive evaluator at its snapshot.

A history is a handful of writers, of schema writes and of askers over one store, all overlapping at random points, on
nodes that join and leave the ring, pass questions on and fail to. Nodes place questions by different rules, as during
an upgrade, and spread busy subjects over several owners. Hypothesis prints what it takes to replay one.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import replace
from functools import lru_cache, partial
from typing import TypeVar
from unittest import mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import ringward.engine.lookup.bulk_check
from ringward.cluster.hashring.ring import Ring
from ringward.cluster.invoker import check_ahead, head_tracker, invalidation_log, local_checker, placement
from ringward.cluster.invoker.cache import AnswerCache
from ringward.cluster.invoker.check_ahead import CheckAhead
from ringward.cluster.invoker.entity_cache import EntityCache
from ringward.cluster.invoker.head_tracker import HeadTracker
from ringward.cluster.invoker.invalidation_log import InvalidationLog
from ringward.cluster.invoker.local_checker import CachedChecks, LocalChecker
from ringward.cluster.invoker.placement import Placement
from ringward.cluster.invoker.results import CheckResults, NoAnswer
from ringward.cluster.invoker.routed_checker import RoutedChecker
from ringward.cluster.invoker.series import Place, Series, SeriesLog
from ringward.cluster.invoker.snapshot_resolver import SnapshotResolver
from ringward.cluster.invoker.subject_spread import SubjectSpread
from ringward.cluster.member import Member
from ringward.engine.decisions import FAILED
from ringward.engine.plan import Plan, SchemaCatalog
from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.check import NO_CONTEXT, CheckRequest, Question
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.storage.base import HeadListener
from ringward.storage.reads import Center, EntityRead, Facts, Relationships, Surroundings
from tests.support.cases import IDS, RELATIONS, TYPES, Case, cases
from tests.support.concurrent_store import ConcurrentStates, ConcurrentStore, Item
from tests.support.confirmed import confirmed_answer
from tests.support.naive import NaiveEvaluator, outcome_of

DEEP = 10_000
NODES = 4
HISTORIES_PER_CASE = 4
T = TypeVar("T")

_ATTRIBUTES = tuple(
    Attribute(kind, entity_id, name, AttributeValue(value_kind, value))
    for kind in TYPES
    for entity_id in IDS
    for name, value_kind, values in (
        ("flag", AttributeKind.BOOLEAN, (False, True)),
        ("level", AttributeKind.INTEGER, (0, 1, 2)),
    )
    for value in values
)


@pytest.fixture(scope="module")
def runner() -> Iterator[asyncio.Runner]:
    with asyncio.Runner() as runner:
        yield runner


@pytest.fixture(autouse=True, scope="module")
def questions_asked_together_are_soon_looked_into_together() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(local_checker, "MANY", 4)
        patch.setattr(ringward.engine.lookup.bulk_check, "MANY", 2)
        yield


@pytest.fixture(autouse=True, scope="module")
def one_more_entity_in_a_place_is_checked_ahead() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(check_ahead, "_FEWEST", 1)
        yield


@pytest.fixture(autouse=True, scope="module")
def subjects_are_soon_spread() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(placement, "SubjectSpread", partial(SubjectSpread, 100))
        yield


class PlacementByQuestion(Placement):
    """Hashes the whole question, as nodes of the first release do."""

    def place(self, tenant: str, question: Question) -> str:
        parts = (tenant, *question.entity, question.permission, *question.subject)
        return self._rings.ring.owner("\0".join(parts).encode())


class Catalog(SchemaCatalog):
    """Compiles on the spot, and for all histories of a case once."""

    async def plan(self, tenant: str, version: str, incarnation: object = None) -> Plan:  # noqa: ARG002 - as it is called
        record = await self._store.read_schema(tenant, version)
        assert record
        return _plan(record.text)


class ReadsShowingHeads:
    """Reads entities of a store, each time showing what its head was meanwhile."""

    def __init__(self, store: ConcurrentStore, begins: Callable[[str], HeadListener]) -> None:
        self._store = store
        self._begins = begins
        self.list_ids = store.list_ids
        self.read_tuples = store.read_tuples
        self.read_attributes = store.read_attributes

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        return await self._shown(tenant, partial(self._store.read, tenant, snapshot, reads))

    async def read_entities(
        self, tenant: str, snapshot: Snapshot, entities: Sequence[EntityRef]
    ) -> Sequence[Relationships | None]:
        return await self._shown(tenant, partial(self._store.read_entities, tenant, snapshot, entities))

    async def read_surroundings(self, tenant: str, snapshot: Snapshot, center: Center) -> Surroundings:
        return await self._shown(tenant, partial(self._store.read_surroundings, tenant, snapshot, center))

    async def _shown(self, tenant: str, read: Callable[[], Awaitable[T]]) -> T:
        seen = self._begins(tenant)
        await asyncio.sleep(0)
        head, history = self._store.head(), str(self._store.histories)
        found = await read()
        seen(head, history)
        return found


class AnySeries(SeriesLog):
    """Expects more checks after any, in any place."""

    def __init__(self, chance: random.Random) -> None:
        super().__init__(lambda _: True)
        self._chance = chance

    def expected_relation(self, request: CheckRequest) -> str:  # noqa: ARG002 - as it is called
        return self._chance.choice(("", *RELATIONS))

    def note(
        self,
        request: CheckRequest,
        expected: str,  # noqa: ARG002
        places_of: Callable[[EntityRef], Sequence[Place]],
        began_s: float,  # noqa: ARG002
    ) -> tuple[Series, Place] | None:
        entity = request.questions[0].entity
        places = places_of(entity)
        return (Series(entity.id, 0), self._chance.choice(places)) if places else None


class Node:
    """A node's part that answers checks; ``ring`` is what it believes at the moment."""

    def __init__(self, history: History, address: str) -> None:
        self.heads = own_heads = HeadTracker(history.store, states=ConcurrentStates(history.store, history.chance))
        resolver = SnapshotResolver(own_heads, history.catalog)
        cache = AnswerCache(max_bytes=40_000, max_entries=history.chance.choice((3, 30)))
        self.me = address
        self.ring = _ring_of(frozenset({address}))
        shows_heads = history.chance.random() < 0.5
        reader = ReadsShowingHeads(history.store, own_heads.see) if shows_heads else history.store
        entities = EntityCache(reader, history.chance.choice((10, 1000))) if history.chance.random() < 0.7 else None
        self.local = LocalChecker(reader, own_heads, resolver, cache, entities=entities, reads_show_heads=shows_heads)
        if entities is not None:
            self.local.ahead = CheckAhead(reader, resolver, cache, entities)
            self.local.ahead._series = AnySeries(history.chance)
        self.routed = RoutedChecker(self.local, history, self, address)
        if history.chance.random() < 0.3:
            self.routed.placement = PlacementByQuestion(self)


class History:
    """One run: the store, the nodes over it, and what has been promised to whom."""

    def __init__(self, case: Case, other_schema: str, seed: int) -> None:
        self.chance = random.Random(seed)
        self.store = ConcurrentStore(self.chance, news_told=self.chance.choice((2, 1000)))
        self.catalog = Catalog(self.store, 10)  # type: ignore[arg-type]  # of a store only what checks need
        self.case = case
        self.schemas = (case.schema, other_schema)
        tuples: list[Item] = self._some_of(_fitting(case.schema), 24)
        attributes: list[Item] = [*_ATTRIBUTES]
        self.items = [*tuples, *attributes]
        self.changing = [*self._some_of(tuples, 6), *self._some_of(attributes, 2)]  # the same again and again,
        self.asked = self._some_of(case.questions, 2)  # and the same is asked
        self.written: list[str] = []
        self.locked: set[Item] = set()
        self.acknowledged: list[Snapshot] = []
        self.nodes = [Node(self, f"node-{number}:5000") for number in range(NODES)]

    async def run(self) -> None:
        self._write_schema()
        self._write(self._some_of(self.items, 14))
        self._change_rings()
        checking = [
            asyncio.create_task(node.local.ahead.run(node.local.evaluate)) for node in self.nodes if node.local.ahead
        ]
        async with asyncio.TaskGroup() as group:
            for _ in range(3):
                group.create_task(self._keep_writing())
            for _ in range(5):
                group.create_task(self._keep_asking())
        for task in checking:
            assert not task.done()
            task.cancel()
        for node in self.nodes:  # all is quiet: now head is one and the same for everybody
            for question in self.case.questions:
                await self._ask(node, question)

    # --- PeerChecker: what nodes do when a question is somebody else's ---

    async def ask(self, address: str, request: CheckRequest, *, timeout_s: float, wants_validity: bool) -> CheckResults:
        assert timeout_s > 0
        await self._pause()
        if self.chance.random() < 0.1:
            raise NoAnswer("gone")
        node = next(node for node in self.nodes if node.me == address)
        answered = await node.local.answer(request, wants_validity=wants_validity or self.chance.random() < 0.5)
        cached = CachedChecks(node.heads, node.local)
        if cached.is_simple(request):
            answered = cached.with_answers_ahead(request, answered)
        await self._pause()
        if self.chance.random() < 0.05:
            raise NoAnswer("gone meanwhile")
        return answered

    # --- writing ---

    def _some_of(self, items: Sequence[T], most: int) -> list[T]:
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
            await self._pause()
            if self.chance.random() < 0.1:
                self._write_schema()
            elif self.chance.random() < 0.05 and self.store.is_quiet:
                self.store.lose_past()
                self.acknowledged.clear()
            elif self.chance.random() < 0.1:
                self._change_rings()
            else:
                await self._transact()

    async def _transact(self) -> None:
        free = [item for item in self.changing if item not in self.locked]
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
        return self.chance.choice([other for other in _ATTRIBUTES if other.key == item.key])

    def _change_rings(self) -> None:
        """Nodes join and leave, and for a while not all believe the same."""
        present = self.chance.sample(self.nodes, self.chance.randint(1, NODES))
        for node in self.nodes:
            if self.chance.random() < 0.7:
                node.ring = _ring_of(frozenset(other.me for other in [*present, node]))

    # --- asking ---

    async def _keep_asking(self) -> None:
        for _ in range(8):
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
            context=self.case.context if self.chance.random() < 0.3 else NO_CONTEXT,
        )
        histories, promised, versions = self.store.histories, list(self.acknowledged), len(self.written)
        answered = None
        if len(together) == 1 and token is None and self.chance.random() < 0.5:
            answered = await confirmed_answer(node.heads, node.local, request)
        if answered is None:
            answered = await (node.routed if self.chance.random() < 0.8 else node.local).answer(request)
        if self.store.histories != histories:
            return  # the past was lost while the question was looked into
        self._verify(request, answered)
        if token is None:
            assert all(answered.snapshot.covers(snapshot) for snapshot in promised), "an acknowledged write is missing"
        else:
            assert answered.snapshot == token
        assert int(answered.schema_version) >= versions - 1 or request.schema_version == answered.schema_version

    def _questions_of_one_sort(self, question: Question) -> list[Question]:
        """None most of the time; else about other entities, and one of another sort."""
        if self.chance.random() < 0.7:
            return []
        entities = [EntityRef(question.entity.type, entity_id) for entity_id in (*IDS, "unheard-of")]
        return [*(replace(question, entity=entity) for entity in entities), self.chance.choice(self.case.questions)]

    def _verify(self, request: CheckRequest, answered: CheckResults) -> None:
        schema = _compiled(self.written[int(answered.schema_version)])
        naive = NaiveEvaluator(schema, *self.store.state_at(answered.snapshot), request.context)
        expected = [naive.outcome(question) for question in request.questions]
        found = [outcome_of(answer) for answer in answered.answers]
        if request.depth < DEEP:  # a bound on depth may turn an answer into an error, never into another answer
            expected = [FAILED if one == FAILED else other for one, other in zip(found, expected, strict=True)]
        assert found == expected, (request, answered)

    async def _pause(self) -> None:
        for _ in range(self.chance.choice((0, 0, 1, 3, 10))):
            await asyncio.sleep(0)


@settings(max_examples=150, deadline=None)
@given(case=cases(), other=cases(), seed=st.integers(0, 2**32))
def test_every_answer_is_what_the_naive_evaluator_says_at_its_snapshot(
    runner: asyncio.Runner, case: Case, other: Case, seed: int
) -> None:
    for one in range(seed, seed + HISTORIES_PER_CASE):
        runner.run(History(case, other.schema, one).run())


@settings(max_examples=60, deadline=None)
@given(case=cases(), seed=st.integers(0, 2**32))
def test_so_it_is_where_little_is_remembered(runner: asyncio.Runner, case: Case, seed: int) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(invalidation_log, "_MOST_HEADS", 2)
        patch.setattr(head_tracker, "InvalidationLog", partial(InvalidationLog, most_keys=8))
        for one in range(seed, seed + HISTORIES_PER_CASE):
            runner.run(History(case, case.schema, one).run())


class FolderHistory(History):
    """Users check the documents of folders, so that answers are found ahead and sent to peers, while grants change."""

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

    async def _transact(self) -> None:
        for _ in range(10):  # for answers to travel between two writes
            await self._pause()
        await super()._transact()


def test_so_it_is_where_answers_found_ahead_travel_between_nodes(runner: asyncio.Runner) -> None:
    with mock.patch.object(CheckAhead, "adopt", autospec=True, side_effect=CheckAhead.adopt) as adopt:
        for seed in range(300):
            runner.run(FolderHistory(seed).run())
    assert adopt.call_count > 50


@lru_cache(maxsize=4)
def _fitting(schema: str) -> list[Item]:
    """All tuples the schema lets be stored, over two ids of each type."""
    return [
        RelationTuple(kind, entity_id, relation, target.type, subject_id, target.relation)
        for kind, entity in _compiled(schema).entities.items()
        for relation, targets in entity.relations.items()
        for target in sorted(targets)
        for entity_id in IDS
        for subject_id in IDS
    ]


@lru_cache(maxsize=16)
def _ring_of(addresses: frozenset[str]) -> Ring:
    return Ring.of([Member(address) for address in addresses])


@lru_cache(maxsize=4)
def _plan(schema: str) -> Plan:
    return Plan(_compiled(schema))


@lru_cache(maxsize=4)
def _compiled(schema: str) -> CompiledSchema:
    return compile_schema(schema)
