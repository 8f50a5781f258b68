"""Under any schema, a cascade deletes what the naive rule says, and no deletion widens access without saying so."""

import asyncio
from itertools import product, starmap

from hypothesis import event, given, settings
from hypothesis import strategies as st

from ringward.corrections.cascade.plain_delete import first_lifted_bans
from ringward.corrections.cascade.search import CascadeScope, find_cascade
from ringward.engine.decisions import ALLOWED, DENIED
from ringward.engine.plan import Plan
from ringward.history.facts import FactReader, FoundFact
from ringward.model.check import Context, Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.schema.compiler import compile_schema
from ringward.storage.base import AtomicChange, Changeset
from ringward.storage.reads import AttributeFilter, PageRequest, TupleFilter
from ringward.storage.sqlite.store import SqliteStorage
from tests.support.cases import IDS, PERMISSIONS, RELATIONS, TYPES, cases
from tests.support.customers import naive_cascade
from tests.support.naive import NaiveEvaluator
from tests.support.writes import write_to

ENTITIES = [*map(EntityRef._make, product(TYPES, IDS))]
USERS = [SubjectRef("user", each) for each in (*IDS, "stranger")]
CONTEXT = Context(data={"limit": 2.0})

roots = st.lists(st.sampled_from([*ENTITIES, EntityRef("user", "a")]), min_size=1, max_size=2, unique=True)
relations = st.sets(st.sampled_from([*product(TYPES, ("parent", "owner")), ("user", "parent")]))
types = st.sampled_from([*TYPES, "user"])
some_ids = st.sampled_from([(), ("a",), ("b",)])
filters = st.one_of(
    st.builds(lambda *given: [TupleFilter(*given), AttributeFilter(*given)], types, some_ids),
    st.builds(lambda *given: [TupleFilter(*given)], types, some_ids, st.sampled_from(["", *RELATIONS])),
    st.builds(lambda kind, ids: [TupleFilter(subject_type=kind, subject_ids=ids)], types, some_ids),
    st.builds(lambda *given: [AttributeFilter(*given)], types, some_ids, st.sampled_from([(), ("flag",)])),
)


def gains(schema, before, after, entities):
    """The questions about some entities that were denied with the rows before, and are allowed with those after."""

    def evaluator(rows):
        tuples = [row for row in rows if isinstance(row, RelationTuple)]
        return NaiveEvaluator(schema, tuples, [row for row in rows if row not in tuples], CONTEXT, depth=4)

    then, now = evaluator(before), evaluator(after)
    questions = starmap(Question, product(entities, PERMISSIONS, USERS))
    return [each for each in questions if now.outcome(each) == ALLOWED and then.outcome(each) == DENIED]


def in_store(case, work):
    async def run():
        store = await SqliteStorage.open(None)
        try:
            return await work(store, await write_to(store, "t1", [Changeset(case.tuples, case.attributes)]))
        finally:
            await store.close()

    return asyncio.run(run())


@settings(max_examples=150, deadline=None)
@given(cases(), roots, relations)
def test_a_cascade_deletes_the_naive_rows_and_lists_what_it_lifts(case, roots, belongs_to):
    schema = compile_schema(case.schema)
    scope = CascadeScope(roots, belongs_to)
    found = in_store(case, lambda store, at: find_cascade(FactReader.at(store, "t1", at), Plan(schema), scope))
    rows = {*case.tuples, *case.attributes}
    removed, shared, deleted = naive_cascade(rows, roots, belongs_to)

    assert set(found.keys) == {FoundFact(row).key for row in deleted}
    assert found.shared.keys() == shared
    assert not removed.intersection(found.shared.values())
    event(f"restrictions: {bool(found.restrictions)}")
    if deleted and not found.restrictions:
        assert not gains(schema, rows, rows - deleted, set(ENTITIES) - removed)


@settings(max_examples=150, deadline=None)
@given(cases(), st.lists(filters, min_size=1, max_size=2), st.integers(0, 2))
def test_a_plain_delete_without_a_warning_allows_nothing_new(case, groups, exact):
    schema = compile_schema(case.schema)
    deletes = [*(where for group in groups for where in group), *case.tuples[:exact]]

    async def work(store, before):
        bans, _ = await first_lifted_bans(store, "t1", before, plan=Plan(schema), filters=deletes)
        after, _ = await store.apply("t1", AtomicChange(deletes=deletes))
        tuples = await store.read_tuples("t1", after, TupleFilter(), PageRequest(100))
        attributes = await store.read_attributes("t1", after, AttributeFilter(), PageRequest(100))
        return bans, {*tuples.items, *attributes.items}

    bans, left = in_store(case, work)
    rows = {*case.tuples, *case.attributes}

    assert {ban.fact.item for ban in bans} <= rows - left
    event(f"restrictions: {bool(bans)}")
    if left != rows and not bans:
        assert not gains(schema, rows, left, ENTITIES)
