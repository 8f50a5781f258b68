"""Round trips do not grow with the depth of the data, and reading ahead never changes an answer."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.cluster.invoker.link_cache import LinkCache, TenantLinks
from ringward.engine.check.check import check
from ringward.engine.check.reads import side_by_side
from ringward.engine.check.walk import Tally
from ringward.engine.plan import Plan
from ringward.model.check import CheckRequest, Question, Verdict
from ringward.model.errors import Unavailable
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.schema.compiler import compile_schema
from ringward.storage.reads import EntityRead, Facts, FollowedRelation
from tests.support.cases import Case, cases
from tests.support.check_memory import DictMemory
from tests.support.memory_reader import MemoryReader

LEVELS = 20
PLAN = Plan(
    compile_schema("""
    entity user {}
    entity group { relation member @user @group#member }
    entity folder {
      relation parent @folder
      relation viewer @user @group#member
      permission view = viewer or parent.view
    }
    entity doc {
      relation parent @folder
      permission view = parent.view
    }
    """)
)
TREE = [
    *(RelationTuple("folder", str(level), "parent", "folder", str(level + 1)) for level in range(LEVELS)),
    RelationTuple("folder", str(LEVELS), "viewer", "group", "outer", "member"),
    RelationTuple("group", "outer", "member", "group", "inner", "member"),
    RelationTuple("group", "inner", "member", "user", "ann"),
    RelationTuple("group", "inner", "member", "user", "bob"),
    RelationTuple("doc", "a", "parent", "folder", "0"),
    RelationTuple("doc", "b", "parent", "folder", "0"),
]


class LinkedReader(MemoryReader):
    """Follows links too, or fails to."""

    fails = False
    most_batches = 1_000

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        if len(self.batches) == self.most_batches:
            raise Unavailable(f"no facts of {tenant}")
        return await super().read(tenant, snapshot, reads)

    async def follow_links(
        self, tenant: str, entities: Sequence[tuple[str, str]], relations: Sequence[FollowedRelation]
    ) -> Sequence[RelationTuple]:
        if self.fails:
            raise Unavailable(f"no links of {tenant}")
        followed = {(one.entity_type, one.relation): one.only_usersets for one in relations}
        found: dict[RelationTuple, None] = {}
        waiting = list(entities)
        while waiting:
            entity = waiting.pop()
            for row in TREE:
                only_usersets = followed.get((row.entity_type, row.relation))
                if (row.entity_type, row.entity_id) != entity or only_usersets is None or row in found:
                    continue
                if row.subject_relation or not only_usersets:
                    found[row] = None
                    waiting.append((row.subject_type, row.subject_id))
        return list(found)


class Node:
    """Checks over the tree, with links remembered and nothing else."""

    def __init__(self) -> None:
        self.reader = LinkedReader(TREE)
        self.links = LinkCache(self.reader, 1_000)

    async def reads(self, doc: str, user: str) -> int:
        """How many round trips it takes to find that a user may view a document."""
        memory = _Memory(self.links.of_tenant("t1"))
        question = Question(EntityRef("doc", doc), "view", SubjectRef("user", user))
        tally = Tally()
        request = CheckRequest("t1", (question,), 100)
        (answer,) = await check(self.reader, PLAN, Snapshot.at_commit(1), request, tally, cache=memory)
        assert answer.outcome is Verdict.ALLOWED
        return tally.reads


class _Memory(DictMemory):
    def __init__(self, links: TenantLinks) -> None:
        super().__init__(gives=False)
        self.links = links  # type: ignore[assignment]


@pytest.fixture
def node() -> Node:
    return Node()


async def test_nothing_known_takes_four_reads_for_twenty_levels(node: Node) -> None:
    assert await node.reads("a", "ann") <= 4


async def test_a_new_user_on_known_folders_takes_two_reads(node: Node) -> None:
    await node.reads("a", "ann")
    assert await node.reads("b", "bob") == 2


async def test_a_new_user_on_a_known_document_takes_one_read(node: Node) -> None:
    await node.reads("a", "ann")
    assert await node.reads("a", "bob") == 1


async def test_without_links_the_answer_is_the_same(node: Node) -> None:
    node.reader.fails = True
    assert await node.reads("a", "ann") > LEVELS


@pytest.mark.parametrize("batches", [0, 1, 2, 3])
async def test_a_read_that_fails_fails_the_check_as_it_is(node: Node, batches: int) -> None:
    node.reader.most_batches = batches
    with pytest.raises(Unavailable, match="no facts of t1"):
        await node.reads("a", "ann")


async def _failing_read():
    await asyncio.sleep(0)
    raise Unavailable("no facts")


async def test_a_read_beside_one_that_fails_is_cancelled():
    before = asyncio.all_tasks()
    with pytest.raises(Unavailable, match="no facts"):
        await side_by_side(_failing_read(), asyncio.Event().wait())
    assert asyncio.all_tasks() == before


async def test_a_second_read_that_fails_raises_its_error_and_cancels_nobody():
    with pytest.raises(Unavailable, match="no facts"):
        await side_by_side(asyncio.sleep(0), _failing_read())
    assert not asyncio.current_task().cancelling()


@pytest.fixture(scope="module")
def runner() -> Iterator[asyncio.Runner]:
    with asyncio.Runner() as runner:
        yield runner


@settings(max_examples=100, deadline=None)
@given(case=cases(), known=st.data())
def test_outdated_links_change_no_answer(runner: asyncio.Runner, case: Case, known: st.DataObject) -> None:
    """What was known of the data before some tuples went, and others came."""
    before = known.draw(st.lists(st.sampled_from(case.tuples), unique=True)) if case.tuples else []
    plan = Plan(compile_schema(case.schema))
    request = CheckRequest("t1", case.questions, 10_000, context=case.context)
    cache = LinkCache(LinkedReader([]), 1_000)
    memory = _Memory(cache.of_tenant("t1"))

    async def outcomes(tuples: Sequence[RelationTuple], memory: _Memory | None) -> list[str]:
        reader = MemoryReader(tuples, case.attributes)
        answers = await check(reader, plan, Snapshot.at_commit(1), request, cache=memory)
        return [str(answer.outcome) for answer in answers]

    runner.run(outcomes(before, memory))
    assert runner.run(outcomes(case.tuples, memory)) == runner.run(outcomes(case.tuples, None))
