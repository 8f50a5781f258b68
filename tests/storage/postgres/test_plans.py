"""Which indexes the reads use, and that their work does not grow with what they do not ask for.

Plans are looked at as the server makes them for prepared statements, with the values known and not, on tables that have
been analysed, that have not, and that were empty when the plan was made.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence

import asyncpg
import pytest

from ringward.model.tuples import EntityRef, SubjectRef
from ringward.storage.postgres.pool.sessions import SESSION_SETTINGS
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import (
    AttributeFilter,
    EntitiesHolding,
    EntityRead,
    Facts,
    KnownEntities,
    KnownSubjects,
    Listing,
    SubjectsHeld,
    TupleFilter,
    Wanted,
    WithAttribute,
)
from tests.storage.postgres.plans import FILL, MODES, WatchedStore, plan_nodes
from tests.support.extended import if_extended

pytestmark = pytest.mark.slow


@pytest.fixture
async def watched(database: str) -> AsyncIterator[WatchedStore]:
    store = await PostgresStorage.open(PostgresSettings(database))
    connection = await asyncpg.connect(database, server_settings=SESSION_SETTINGS)
    try:
        await store.head("t1")  # reads the epochs, as a node's first call does
        watched = WatchedStore(store, connection)
        await watched.take_snapshot()
        yield watched
    finally:
        await connection.close()
        await store.close()


@pytest.fixture(params=["empty", "uneven", *if_extended("filled", "analysed")])
async def any_store(request: pytest.FixtureRequest, watched: WatchedStore) -> WatchedStore:
    """Tables as they may be when a statement is prepared: small and unknown, large and unknown, known."""
    if request.param == "uneven":
        await watched.fill_unevenly()
    if request.param in ("filled", "analysed"):
        await watched.fill()
    if request.param == "analysed":
        await watched.connection.execute("VACUUM ANALYZE")
    return watched


_USER = SubjectRef("user", "1")
_RELATION = ("tenant", "entity_type", "entity_id", "relation")


@pytest.mark.parametrize(
    ("wanted", "indexes", "columns"),
    [
        (  # equal in all columns, so one descent into either
            Wanted(memberships=("viewer",)),
            ("tuples_by_entity", "tuples_by_subject"),
            (*_RELATION, "subject_relation =", "subject_type =", "subject_id ="),
        ),
        (Wanted(usersets=("viewer",)), ("tuples_by_entity",), (*_RELATION, "subject_relation >")),
        (Wanted(subjects=("viewer",)), ("tuples_by_entity",), _RELATION),
        (
            Wanted(attributes=("public",)),
            ("attributes_by_entity", "attributes_by_name"),
            ("tenant", "entity_type", "entity_id", "name"),
        ),
    ],
)
async def test_a_fact_is_one_descent_into_an_index(
    any_store: WatchedStore, wanted: Wanted, indexes: Sequence[str], columns: Sequence[str]
) -> None:
    _, watch = await any_store.read(EntityRead("doc", "narrow", _USER, wanted))
    for mode in MODES:
        (look,) = await watch.looks(mode)
        assert look.sort in ("Index Scan", "Index Only Scan")
        assert look.index in indexes
        assert all(f"({column}" in look.condition for column in columns)


async def test_a_whole_entity_is_one_descent_into_an_index_however_wide_it_is(any_store: WatchedStore) -> None:
    watch = await any_store.whole(EntityRef("doc", "narrow"), EntityRef("doc", "wide"))
    for mode in MODES:
        looks = await watch.looks(mode)
        assert [look.index for look in looks] == ["tuples_by_entity", "attributes_by_entity"]
        assert all(
            f"({column}" in look.condition for look in looks for column in ("tenant", "entity_type", "entity_id")
        )
        assert await watch.blocks() < 100


async def test_scan_follows_the_index_by_entity_without_sorting(any_store: WatchedStore) -> None:
    watch = await any_store.scan()
    for mode in MODES:
        looks = await watch.looks(mode)
        assert {look.index for look in looks} == {"tuples_by_entity", "attributes_by_entity"}
        assert all("ROW(" in look.condition for look in looks)
        assert not any("Sort" in node["Node Type"] for plan in await watch.explained(mode) for node in plan_nodes(plan))


async def test_versions_are_read_by_entity_for_a_tenant_that_statistics_miss(watched: WatchedStore) -> None:
    await watched.connection.execute(FILL.replace("'t1'", "'t' || n % 1000 + 2"))
    await watched.connection.execute("VACUUM ANALYZE")
    await watched.fill()
    for watch in (await watched.scan(), await watched.whole(EntityRef("doc", "narrow"))):
        for mode in MODES:
            assert {look.index for look in await watch.looks(mode)} == {"tuples_by_entity", "attributes_by_entity"}


async def test_a_read_of_many_entities_is_one_statement(watched: WatchedStore) -> None:
    names = ("a", "b", "viewer")
    wanted = Wanted(names, names, names, names)
    reads = [EntityRead("doc", str(n), SubjectRef("user", str(n)), wanted) for n in range(400)]
    _, watch = await watched.read(*reads, EntityRead("doc", "narrow", _USER, Wanted(memberships=("viewer",))))
    assert len(watch.statements) == 1


async def test_reads_use_few_distinct_statements(watched: WatchedStore) -> None:
    texts: set[str] = set()
    for names in (("a",), ("a", "b"), ("viewer", "x", "y")):
        for wanted in (Wanted(names), Wanted(names, names), Wanted(names, names, names)):
            for many in (1, 7):
                _, watch = await watched.read(*[EntityRead("doc", "narrow", _USER, wanted)] * many)
                texts.update(text for text, _ in watch.statements)
    assert len(texts) == 3


@pytest.mark.parametrize("wanted", [Wanted(memberships=("viewer",)), Wanted(usersets=("viewer",))])
@pytest.mark.parametrize("is_analysed", [True, False])
async def test_wide_and_narrow_relations_cost_the_same(
    watched: WatchedStore, wanted: Wanted, is_analysed: bool
) -> None:
    await watched.fill()
    if is_analysed:
        await watched.connection.execute("VACUUM ANALYZE")
    (narrow_facts,), narrow = await watched.read(EntityRead("doc", "narrow", _USER, wanted))
    (wide_facts,), wide = await watched.read(EntityRead("doc", "wide", _USER, wanted))
    assert narrow_facts == wide_facts != Facts(set(), {}, {}, {})
    assert await wide.blocks() <= await narrow.blocks() + 2


async def test_the_subjects_of_a_wide_relation_are_read_piece_by_piece_in_the_order_of_the_index(
    watched: WatchedStore,
) -> None:
    await watched.fill()
    (facts,), watch = await watched.read(EntityRead("doc", "wide", _USER, Wanted(subjects=("viewer",))))
    assert len(facts.subjects["viewer"]) == 6_002
    assert len(watch.statements) >= 4
    assert {look.index for look in await watch.looks()} == {"tuples_by_entity"}
    assert await watch.blocks() < 6_002  # each piece begins where the last one ended


async def test_membership_cost_is_independent_of_the_subjects_tuple_count(watched: WatchedStore) -> None:
    await watched.fill()
    wanted = Wanted(memberships=("viewer",))
    (busy_facts,), busy = await watched.read(EntityRead("doc", "h7", SubjectRef("user", "holder"), wanted))
    (idle_facts,), idle = await watched.read(EntityRead("doc", "narrow", _USER, wanted))
    assert busy_facts == idle_facts == Facts({"viewer"}, {}, {}, {})
    assert await busy.blocks() <= await idle.blocks() + 2


_BY_SUBJECT = ("subject_type", "subject_id", "subject_relation", "entity_type", "relation", "entity_id >")


@pytest.mark.parametrize(
    ("listing", "indexes", "columns"),
    [
        (EntitiesHolding("doc", "viewer", "user", "", ["1", "holder"]), ["tuples_by_subject"], _BY_SUBJECT),
        (
            SubjectsHeld("doc", "wide", "viewer", "user", ""),
            ["tuples_by_entity"],
            (*_RELATION, "ROW(subject_relation, subject_type, subject_id) >"),
        ),
        (WithAttribute("doc", "public"), ["attributes_by_name"], ("entity_type", "name", "entity_id >")),
        (
            KnownEntities("doc"),
            ["tuples_by_entity", "attributes_by_entity", "tuples_by_subject"],
            ("_type", "_id >"),
        ),
        (KnownSubjects("user", ""), ["tuples_by_subject"], ("subject_type", "subject_id >", "subject_relation")),
    ],
)
async def test_each_sort_of_list_comes_in_order_from_an_index(
    any_store: WatchedStore, listing: Listing, indexes: Sequence[str], columns: Sequence[str]
) -> None:
    _, watch = await any_store.ids(listing, "a", 10)
    for mode in MODES:
        looks = await watch.looks(mode)
        assert {look.index for look in looks} == set(indexes)
        assert all(look.sort in ("Index Scan", "Index Only Scan") for look in looks)
        assert all(column in look.condition for look in looks for column in ("tenant", *columns))


@pytest.mark.parametrize(
    ("listing", "beyond"),
    [
        (EntitiesHolding("doc", "viewer", "user", "", ["holder"]), "h"),
        (SubjectsHeld("doc", "wide", "viewer", "user", ""), "w"),
        (KnownEntities("doc"), "vain"),  # the next one has 6000 rows, which are leapt over
        (KnownSubjects("user", ""), "holder"),
        (WithAttribute("doc", "public", is_true=True), "d"),
    ],
)
async def test_a_range_costs_its_own_length_however_long_the_list_is(
    watched: WatchedStore, listing: Listing, beyond: str
) -> None:
    await watched.fill()
    await watched.connection.execute("VACUUM ANALYZE")
    ids, watch = await watched.ids(listing, beyond, 10)
    assert ids
    assert await watch.blocks() < 250


_ONE, _MANY = ["d1"], ["d1", "d2", "wide-not"]


@pytest.mark.parametrize("ids", [_ONE, _MANY])
@pytest.mark.parametrize(
    ("where", "index"),
    [
        (TupleFilter("doc"), "tuples_by_entity"),
        (TupleFilter("doc", relation="viewer"), "tuples_by_entity"),
        (TupleFilter("doc", subject_type="user"), "tuples_by_entity"),
    ],
)
async def test_tuples_of_named_entities_are_found_by_entity(
    any_store: WatchedStore, ids: list[str], where: TupleFilter, index: str
) -> None:
    watch = await any_store.page(TupleFilter(where.entity_type, ids, where.relation, where.subject_type))
    for mode in MODES:
        (look,) = await watch.looks(mode)
        assert look.index == index
        assert "entity_type" in look.condition
        assert "entity_id" in look.condition
        assert look.removed_rows == 0


async def test_tuples_of_named_subjects_are_found_by_subject_and_attributes_by_entity(any_store: WatchedStore) -> None:
    of_tuples = await any_store.page(TupleFilter(relation="viewer", subject_type="user", subject_ids=["u1", "u2"]))
    of_attributes = await any_store.page(AttributeFilter("doc", ["d1"], ["public"]))
    for mode in MODES:
        (look,) = await of_tuples.looks(mode)
        assert look.index == "tuples_by_subject"
        (look,) = await of_attributes.looks(mode)
        assert look.index == "attributes_by_entity"  # the other index would be read whole for each id
        assert "entity_id" in look.condition


@pytest.mark.parametrize(
    "where",
    [
        TupleFilter(),
        TupleFilter(entity_ids=_MANY),
        TupleFilter(relation="viewer", subject_ids=_ONE),
        TupleFilter(subject_relation="member"),
        AttributeFilter(),
        AttributeFilter(names=["public"]),
    ],
)
async def test_filters_without_a_type_walk_the_tenant_in_order_and_never_sort_it(
    any_store: WatchedStore, where: TupleFilter | AttributeFilter
) -> None:
    watch = await any_store.page(where)
    for mode in MODES:
        looks = await watch.looks(mode)
        assert looks
        assert all(look.index.endswith("_pkey") and "id >" in look.condition for look in looks)


async def test_a_page_of_everything_reads_little_more_than_itself(watched: WatchedStore) -> None:
    await watched.fill()
    watch = await watched.page(TupleFilter())
    assert await watch.blocks() < 100
