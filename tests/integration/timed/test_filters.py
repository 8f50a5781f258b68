"""A list filter equals the checks at its own snapshot, whatever starts, ends, writes and other filters do."""

import asyncio
from itertools import product
from unittest.mock import patch

import pytest

from ringward.corrections import erasure
from ringward.engine.decisions import ALLOWED
from ringward.engine.lookup import columns, filters
from ringward.model.check import Context
from ringward.model.conditions import ID, Operator
from ringward.model.errors import Unavailable
from ringward.model.lookup import FilterRequest
from ringward.model.snapshot import decode_snap_token
from ringward.model.tuples import RelationTuple, SubjectRef
from ringward.node.decision_log import NO_DECISION_LOG
from ringward.node.erasure import NodeLogEraser
from ringward.node.settings import DatabaseEngine
from ringward.proto.ringward.v1.erasure_pb2 import EraseSubjectRequest
from ringward.schema.compiler import compile_schema
from ringward.storage.reads import TypedRelation
from ringward.storage.scans import timed_scan
from tests.integration.timed.grants import grant, period
from tests.support.extended import if_extended
from tests.support.naive import NaiveEvaluator
from tests.support.packing import force_gaps
from tests.support.pipeline import Pipeline, question, write
from tests.support.seeds import seeded
from tests.support.store_examples import tuples

SCHEMA = """
entity user {}
entity folder { relation viewer @user }
entity doc {
    relation parent @folder
    relation viewer @user
    relation banned @user
    permission view = (viewer or parent.viewer) not banned
}
"""
COLUMNS = ("parent", "viewer", "banned")
DOCS = "123"
ANN, BAN = "doc:1#viewer@user:ann", "doc:1#banned@user:ann"
OTHERS = [f"doc:other{n}#{name}@user:ann" for n in range(5) for name in ("viewer", "banned")]  # more than have times


@pytest.fixture
async def node(store):
    await store.schemas.write("t1", SCHEMA)
    return node_over(store)


def node_over(store):
    """A node that leaves it to the test to apply starts and ends."""
    node = Pipeline(store)
    node.store.apply_due = lambda _: asyncio.sleep(0)
    return node


async def condition_for(node, user="ann", **options):
    request = FilterRequest("t1", "doc", "view", SubjectRef("user", user), 20, columns=COLUMNS, **options)
    return (await node.invoker.lookups.filter(request, await node.at(request))).condition


def selects(condition, doc="1", **row):
    if condition.operator is Operator.IN:
        return {ID: doc, **row}.get(condition.column) in condition.values
    found = [selects(each, doc, **row) for each in condition.operands]
    return {Operator.ANY: any(found), Operator.ALL: all(found), Operator.NOT: not any(found)}[condition.operator]


def named(condition):
    return set(condition.values if condition.column == ID else ()).union(*map(named, condition.operands))


async def paused_filter(node, user="ann", **options):
    """Start a filter and stop it once it has its snapshot. Returns a function that finishes it."""
    started, resumed, expansion = asyncio.Event(), asyncio.Event(), filters.EntitySearch.expansion

    async def pause(search):
        started.set()
        await resumed.wait()
        return await expansion(search)

    with patch.object(filters.EntitySearch, "expansion", pause):
        task = asyncio.create_task(condition_for(node, user, **options))
        await started.wait()

    async def finish():
        resumed.set()
        return await task

    return finish


@pytest.mark.parametrize("case", ["cleared", "forgotten", "first scan", "rescan", "dropped"])
async def test_a_newer_filter_hides_no_second_subject_from_an_older_one(store, node, monkeypatch, case):
    if limit := {"forgotten": "_MAX_CLEARED", "rescan": "_MAX_CHANGED"}.get(case):
        monkeypatch.setattr(columns, limit, 0)
    await write(store, ANN, "doc:1#banned@user:ben")
    if case != "first scan":
        await condition_for(node)
    await write(store, BAN)
    finish = await paused_filter(node)
    await write(store, deleted=[BAN])
    assert selects(await condition_for(node), viewer="ann", banned="ben")
    if case == "dropped":
        node.heads._suspend(node.heads.known("t1"))
    assert not selects(await finish(), viewer="ann", banned="ben")


async def test_a_snapshot_between_two_heads_has_its_candidates(store, node):
    await write(store, "doc:1#banned@user:ben")
    await condition_for(node)
    between = decode_snap_token(await write(store, BAN))
    await write(store, deleted=[BAN])
    await condition_for(node)
    candidates = columns.ColumnCandidates(
        node.heads.known("t1").columns, store=store, read_removals=None, tenant="t1", snapshot=between
    )
    assert await candidates.several(TypedRelation("doc", "banned", "user", "")) == {"1"}


async def test_a_second_subject_in_a_gap_is_found_without_a_new_scan(store, node, monkeypatch):
    async def fail(*_, **__):
        raise Unavailable("broken")

    force_gaps(monkeypatch, rows=0)
    await write(store, "doc:1#viewer@user:ben", *OTHERS)
    assert not selects(await condition_for(node), viewer="ben")
    await write(store, ANN)
    with patch.object(node.store, "read_changes", fail), pytest.raises(Unavailable):
        await condition_for(node)
    scans = [each.scan for each in node.heads.known("t1").columns.several.values()]
    assert selects(await condition_for(node), viewer="ben")
    assert [each.scan for each in node.heads.known("t1").columns.several.values()] == scans


async def test_a_failed_scan_is_repeated(store, node):
    async def fail(*_, **__):
        yield []
        raise Unavailable("the connection was lost")

    await grant(store, ANN, start=10)
    with patch.object(node.store, "scan_timed", fail), pytest.raises(Unavailable):
        await condition_for(node)
    assert not selects(await condition_for(node), viewer="ann")


@pytest.mark.parametrize("is_applied", [False, True])
async def test_a_column_counts_only_between_start_and_end(store, clock, node, is_applied):
    await write(store, *OTHERS, "folder:f#viewer@user:ann", "doc:3#viewer@user:ann")
    await condition_for(node)
    await grant(store, ANN, "doc:2#parent@folder:f", "doc:3#banned@user:ann", start=10, end=20)
    for now, holds in ((9, False), (10.5, True), (20.5, False)):
        clock.set(now)
        if is_applied:
            await store.apply_due("t1")
        for asked in (node, node_over(store)):
            found = await condition_for(asked)
            assert selects(found, "1", viewer="ann") == selects(found, "2", parent="f") == holds
            assert selects(found, "3", viewer="ann", banned="ann") != holds
    assert selects(await condition_for(node, context=Context(tuples=tuple(tuples(ANN)))), viewer="ann")


async def test_a_pending_subject_in_a_column_hides_no_ban(store, node):
    await write(store, *OTHERS, ANN, BAN)
    await condition_for(node)
    await grant(store, "doc:1#banned@user:ben", start=10)
    assert not selects(await condition_for(node), viewer="ann", banned="ben")


async def test_times_of_other_rows_leave_a_column_in_the_condition(store, node):
    await grant(store, "doc:2#banned@user:ben", end=10)
    await write(store, ANN)
    assert not selects(await condition_for(node), viewer="ann", banned="ann")  # as before an outbox delivers the ban


async def test_an_end_is_known_after_garbage_collection(store, clock, node):
    await write(store, *OTHERS)
    await condition_for(node)
    await grant(store, ANN, end=10)
    clock.set(10)
    await store.apply_due("t1")
    await node.can("ann")
    horizon = (await store.collect_garbage(0)).horizon
    assert not await store.has_times("t1", horizon)
    for asked in (node, node_over(store)):
        assert not selects(await condition_for(asked), viewer="ann")


@pytest.mark.parametrize("most", [2, 100], ids=["scanned", "tracked"])
async def test_only_exceptions_are_named(store, node, monkeypatch, most):
    monkeypatch.setattr(columns, "MAX_TIMED", most)
    monkeypatch.setattr(filters, "_IDS_INSTEAD_OF_SCAN", most)
    await write(store, *(f"doc:p{n}#viewer@user:ann" for n in range(20)))
    await grant(store, *(f"doc:t{n}#viewer@user:ann" for n in range(20)), end=10)
    await grant(store, ANN, "doc:2#viewer@user:ben", start=10)
    assert named(await condition_for(node)) == {"1"}


@pytest.mark.parametrize("case", ["ended", "collected", "past the retention", "overtaken by another erasure"])
async def test_no_node_names_an_erased_relationship(store, clock, node, monkeypatch, case):
    async def pause(_deleted):
        monkeypatch.setattr(erasure, "_settle", lambda _: asyncio.sleep(0))
        if case == "overtaken by another erasure":
            await erase("cy")
        # Each node follows the deletion, and so keeps its memory.
        for each in nodes:
            await condition_for(each, "ben")

    def erase(user):
        logs = NodeLogEraser("a", NO_DECISION_LOG, store, DatabaseEngine.SQLITE, None)
        service = erasure.ErasureService(store, node.invoker, logs=logs, is_person=lambda _: False)
        return service.erase(EraseSubjectRequest(tenant_id="t1", subject={"type": "user", "id": user}))

    nodes = (node, node_over(store))
    await write(store, "doc:2#viewer@user:cy")
    await grant(store, ANN, end=10)
    await grant(store, "doc:3#viewer@user:ben", start=100)
    clock.set(10)
    await store.apply_due("t1")
    for each in nodes:
        assert named(await condition_for(each)) == {"1"}
    if case in ("collected", "past the retention"):
        await store.collect_garbage(0)
    if case == "past the retention":
        assert await store.history.remove(0)
    monkeypatch.setattr(erasure, "_settle", pause)
    await erase("ann")
    for each in nodes:
        assert [named(await condition_for(each, user)) for user in ("ann", "ben")] == [set(), {"3"}]
        each.store.calls.clear()
        await condition_for(each, "ben")
        assert "scan_timed" not in each.store.calls


async def test_times_are_read_only_after_a_change_of_a_tenant_that_has_them(store, node):
    async def scans():
        node.store.calls.clear()
        await condition_for(node)
        return node.store.calls.count("scan_timed")

    await grant(store, ANN, end=10, tenant="other")
    await write(store, ANN)
    assert await scans() == 0
    await grant(store, ANN, end=10)
    assert [await scans(), await scans()] == [2, 0]


@pytest.mark.slow
@pytest.mark.parametrize("has_gaps", [False, True])
@pytest.mark.parametrize("seed", [0, *if_extended(*range(1, 16))])
async def test_concurrent_filters_equal_the_naive_evaluator(store, clock, node, monkeypatch, seed, has_gaps):
    chance = seeded(seed)
    if has_gaps:
        force_gaps(monkeypatch, rows=chance.randrange(3))
    if seed % 2:
        for name in ("MAX_TIMED", "_MAX_CLEARED", "_MAX_CHANGED"):
            monkeypatch.setattr(columns, name, chance.randrange(3))
        monkeypatch.setattr(timed_scan, "ROWS_PER_READ", 3)
        monkeypatch.setattr(filters, "_IDS_INSTEAD_OF_SCAN", 1)
        monkeypatch.setattr("ringward.storage.postgres.read.timed_scan._MAX_RECENT", 2)
    texts = [f"doc:{doc}#{name}@user:{user}" for doc in DOCS for name in COLUMNS[1:] for user in ("ann", "ben")]
    texts += [f"doc:{doc}#parent@folder:{folder}" for doc in DOCS for folder in "fg"]
    fixed = [*OTHERS, "folder:f#viewer@user:ann", *(f"doc:other{n}#parent@folder:f" for n in range(5))]
    await write(store, *fixed)
    if seed % 4 > 1:
        await node.load()
    stored, paused = dict.fromkeys(tuples(*fixed), period()), []

    for now in range(40):
        clock.set(now + 0.5)
        some, start = chance.sample(texts, 3), chance.choice((None, None, None, now + 2))
        if chance.random() < 0.45:
            await write(store, deleted=some)
            stored = {row: times for row, times in stored.items() if str(row) not in some}
        else:
            times = {"start": start, "end": chance.choice((None, now + 3))} if now > 15 else {}
            await grant(store, *some, **times)
            stored = stored | dict.fromkeys(map(RelationTuple.parse, some), period(**times))
        if chance.random() < 0.4:
            await store.apply_due("t1")
        user = chance.choice(("ann", "ben"))
        context = Context(tuples=tuple(tuples(*chance.sample(texts, chance.randrange(2)))))
        paused.append((await paused_filter(node, user, context=context), user, context, stored, clock()))
        chance.shuffle(paused)
        count = len(paused) if now % 10 == 9 else chance.choice((0, 0, 1, 2))
        await asyncio.gather(*(verify(*each) for each in paused[:count]))
        del paused[:count]
        if not paused and chance.random() < 0.5:
            await store.collect_garbage(0)
        if chance.random() < 0.05:
            node = node_over(store)


async def verify(finish, user, context, periods, time):
    found = await finish()
    naive = NaiveEvaluator(compile_schema(SCHEMA), [*periods], [], context, periods=periods, time=time)
    for doc in DOCS:
        expected = naive.outcome(question(f"doc:{doc}#view@user:{user}")) == ALLOWED
        for values in product(*(column_values(periods, time, ("doc", doc, name)) for name in COLUMNS)):
            assert selects(found, doc, **dict(zip(COLUMNS, values, strict=True))) == expected, (doc, values)


def column_values(periods, time, key):
    """What a column may hold: any subject that was not deleted, or nothing if none is in effect."""
    rows = {row.subject_id: times for row, times in periods.items() if row[:3] == key}
    return [*rows] if any(times.holds_at(time) for times in rows.values()) else [*rows, None]
