"""A page of one type costs what the cheaper of the type's index and the tenant's order costs, in both stores."""

from contextlib import AsyncExitStack

import asyncpg
import pytest

from ringward.model.periods import Period, Relationship
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Changeset
from ringward.storage.postgres.pool.sessions import SESSION_SETTINGS
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import AttributeFilter, PageRequest, TupleFilter
from ringward.storage.sqlite import SqliteSettings, SqliteStorage
from tests.storage.postgres.plans import MODES, WatchedStore, plan_nodes
from tests.storage.sqlite.probes import watching
from tests.support.store_examples import attributes
from tests.support.writes import delete_from, write_to

_STEPS_PER_ROW = 20  # of SQLite's machine
_PAGE = 50


class MeasuredStore:
    """Reads pages, and counts the rows that the database looks at."""

    def __init__(self, store, connection=None, *, is_analysed=False):
        self.store, self.connection, self.is_analysed = store, connection, is_analysed

    async def write(self, *changesets):
        self.snapshot = await write_to(self.store, "t1", changesets)
        if self.is_analysed:
            await self.connection.execute("VACUUM ANALYZE")

    async def page(self, read, where, token=""):
        reading = read("t1", self.snapshot, where, PageRequest(_PAGE, token))
        if self.connection is None:
            with watching(self.store) as watch:
                return await reading, watch.steps / _STEPS_PER_ROW
        watch = WatchedStore(self.store, self.connection)._watch()
        return await reading, max([sum(map(_rows_read, await watch.explained(mode))) for mode in MODES])

    async def assert_pages(self, read, where, expected, *, rows_per_page):
        found, token = [], ""
        while True:
            page, rows = await self.page(read, where, token)
            assert rows <= rows_per_page, (where, len(found))
            found += page.items
            if not (token := page.next_token):
                assert [item.key if isinstance(item, Relationship) else item for item in found] == list(expected)
                return


def _rows_read(plan):
    return sum(
        (node["Actual Rows"] + node.get("Rows Removed by Filter", 0)) * node["Actual Loops"]
        for node in plan_nodes(plan)
        if node.get("Relation Name") in ("tuples", "attributes", "schedule")
    )


@pytest.fixture(params=["sqlite", "postgres", pytest.param("analysed", marks=pytest.mark.slow)])
def kind(request):
    return request.param


@pytest.fixture
def uri(request, kind):
    return None if kind == "sqlite" else request.getfixturevalue("database")


@pytest.fixture
async def measured(kind, uri, tmp_path):
    async with AsyncExitStack() as stack:
        store = await (
            PostgresStorage.open(PostgresSettings(uri))
            if uri
            else SqliteStorage.open(tmp_path / "store.db", SqliteSettings())
        )
        stack.push_async_callback(store.close)
        await store.head("t1")
        if connection := uri and await asyncpg.connect(uri, server_settings=SESSION_SETTINGS):
            stack.push_async_callback(connection.close)
        yield MeasuredStore(store, connection, is_analysed=kind == "analysed")


def _tuples(entity_type, count, subject_type="user"):
    """Tuples that are written in another order than that of any index."""
    return [
        RelationTuple(entity_type, str(n % 7), ("viewer", "owner")[n % 2], subject_type, str(count - n))
        for n in range(count)
    ]


@pytest.mark.slow
@pytest.mark.parametrize("is_pending", [False, True])
async def test_relationships_of_a_type_cost_no_scan_of_the_tenant(measured, is_pending):
    early, rare, late = _tuples("early", 200), _tuples("rare", 20, "bot"), _tuples("late", 200, "team")
    written = [*early, *rare[:10], *_tuples("doc", 6000), *rare[10:], *late]
    await measured.write(Changeset(written, periods=dict.fromkeys(written, Period(2**33)) if is_pending else {}))
    read = measured.store.schedule.read_pending if is_pending else measured.store.read_tuples
    for where, expected, rows in [
        (TupleFilter("rare"), rare, 60),
        (TupleFilter("rare", relation="owner"), rare[1::2], 60),
        (TupleFilter(subject_type="bot"), rare, 60),
        (TupleFilter("absent"), [], 10),
        (TupleFilter("doc", subject_type="bot"), [], 200),
        (TupleFilter("early"), early, 1400),
        (TupleFilter("late"), late, 1400),
        (TupleFilter(subject_type="team"), late, 1400),
    ]:
        await measured.assert_pages(read, where, expected, rows_per_page=rows)


@pytest.mark.slow
async def test_attributes_of_a_type_or_name_cost_no_scan_of_the_tenant(measured):
    common, rare, named = (
        attributes(*(f"{entity_type}:{count - n}${name}|integer:1" for n in range(count)))
        for entity_type, name, count in [("doc", "size", 6000), ("rare", "size", 20), ("doc", "rank", 200)]
    )
    await measured.write(Changeset([], [*common, *rare, *named]))
    for where, expected, rows in [
        (AttributeFilter("rare"), rare, 60),
        (AttributeFilter("rare", names=["size", "rank"]), rare, 60),
        (AttributeFilter("absent"), [], 10),
        (AttributeFilter("doc", names=["rank"]), named, 1400),
    ]:
        await measured.assert_pages(measured.store.read_attributes, where, expected, rows_per_page=rows)


@pytest.mark.slow
async def test_every_page_of_a_common_type_costs_the_same(measured):
    written = _tuples("doc", 2000)
    await measured.write(Changeset(written))
    await measured.assert_pages(measured.store.read_tuples, TupleFilter("doc"), written, rows_per_page=500)


@pytest.mark.slow
async def test_versions_of_one_key_may_outnumber_a_step(measured):
    store, (churned, *others) = measured.store, _tuples("rare", 5)
    await measured.write(Changeset([*_tuples("doc", 2000), *others]))
    for _ in range(70):
        await write_to(store, "t1", [Changeset([churned])])
        await delete_from(store, "t1", churned)
    await measured.write(Changeset([churned]))
    await write_to(store, "t1", [Changeset(_tuples("rare", 3, "later"))])
    await measured.assert_pages(store.read_tuples, TupleFilter("rare"), [*others, churned], rows_per_page=600)
