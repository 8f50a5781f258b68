"""A gap concerns only its entity types, and an outage during one leaves the state before it."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from ringward.cluster.invoker.state.state import StateRequest
from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants import tenants
from ringward.cluster.tenants.index import gaps
from ringward.model.current_call import StalenessBound
from ringward.model.errors import OutcomeUnknown, Unavailable
from ringward.storage.reads import EntitiesHolding
from tests.support.current_call import in_call
from tests.support.eventually import wait_until
from tests.support.packing import force_gaps, force_packing
from tests.support.pipeline import GRANT, MEMBERSHIP, Pipeline, write

BOB = "group:g#member@user:bob"
IN_OUTAGE = StalenessBound(0.0, 60.0)
READS = ("read_head", "read_changes", "count_changes", "read_versions", "read", "list_ids")


def docs(count, prefix="d"):
    return [f"doc:{prefix}{number}#viewer@user:{number}" for number in range(count)]


@pytest.fixture(autouse=True, params=["records", "packed"])
def small_limits(request, monkeypatch):
    force_gaps(monkeypatch, rows=20)
    monkeypatch.setattr(gaps, "SMALL_GAP_ROWS", 30)
    monkeypatch.setattr(gaps, "_RETRY_S", 0.001)
    if request.param == "packed":
        force_packing(monkeypatch)


@asynccontextmanager
async def rows_unread(pipeline):
    """Run the index, and hold up the reading of a large gap's rows until the context ends."""
    read, may_read = pipeline.store.read_changes, asyncio.Event()

    async def read_changes(*arguments, types=None, **limits):
        if types is not None:
            await may_read.wait()
        return await read(*arguments, types=types, **limits)

    pipeline.store.read_changes = read_changes
    async with kept_running(pipeline.indexes.run):
        yield
        may_read.set()
        await pipeline.indexes.settled()


async def until_known(pipeline):
    (tenant,) = await pipeline.heads.read(["t1"])
    await pipeline.indexes.gaps_of(tenant)[-1].is_known.wait()


async def from_memory(pipeline, *users, **options):
    pipeline.store.calls.clear()
    verdicts = await pipeline.can(*users, **options)
    assert not {"read_versions", "read"} & set(pipeline.store.calls)
    return verdicts


def break_store(pipeline, names=READS):
    async def fail(*_arguments, **_options):
        raise Unavailable("no database")

    for name in names:
        setattr(pipeline.store, name, fail)


def mend_store(pipeline):
    for name in READS:
        vars(pipeline.store).pop(name, None)


async def test_other_types_answer_and_follow_changes_while_the_rows_are_read(storage, pipeline):
    await pipeline.load()
    await write(storage, *docs(100), deleted=[GRANT])
    async with rows_unread(pipeline):
        await until_known(pipeline)
        assert await from_memory(pipeline, "ann", member="group:g#member") == [True]
        assert await pipeline.can("ann") == [False]
        await write(storage, BOB, GRANT, deleted=[MEMBERSHIP, *docs(1)])
        assert await from_memory(pipeline, "ann", "bob", member="group:g#member") == [False, True]
        assert await pipeline.can("ann", "bob") == [False, True]
    assert await from_memory(pipeline, "bob", "eve") == [True, False]
    assert [await from_memory(pipeline, n, member=f"doc:d{n}#view") for n in (0, 1)] == [[False], [True]]
    assert pipeline.indexes.loader.loads == 1


async def test_the_largest_type_of_a_gap_comes_last_and_a_retry_repeats_no_other(storage, pipeline, monkeypatch):
    loaded = await pipeline.load()
    await write(storage, *docs(100), BOB, deleted=[MEMBERSHIP])
    read, known_groups = pipeline.store.read_changes, []

    async def failing_once(*arguments, types=None, **limits):
        if types == ["doc"] and not known_groups:
            known_groups.append(loaded.part_of("group"))
            monkeypatch.setattr(gaps, "SMALL_GAP_ROWS", 1000)  # the next attempt reads all types at once
            raise Unavailable("the connection broke")
        return await read(*arguments, types=types, **limits)

    pipeline.store.read_changes = failing_once
    assert (await pipeline.load()).relationships == 102
    assert known_groups[0] is not None
    await write(storage, deleted=[BOB])
    assert await from_memory(pipeline, "ann", "bob") == [False, False]


async def test_a_revocation_that_waits_behind_a_gap_reaches_its_type_before_that_answers(storage, pipeline):
    await pipeline.load()
    await write(storage, *docs(100))
    await pipeline.resolve()
    await write(storage, deleted=[MEMBERSHIP])
    await pipeline.resolve()
    async with rows_unread(pipeline):
        await until_known(pipeline)
        assert await from_memory(pipeline, "ann", member="group:g#member") == [False]


async def test_all_types_are_unknown_while_the_search_for_them_fails(storage, pipeline, monkeypatch):
    monkeypatch.setattr(gaps, "_ATTEMPTS", 10**9)
    loaded = await pipeline.load()
    await write(storage, *docs(100), deleted=[MEMBERSHIP])
    break_store(pipeline, ["count_changes"])
    async with kept_running(pipeline.indexes.run):
        assert await pipeline.can("ann", member="group:g#member") == [False]
        await wait_until(lambda: pipeline.store.calls.count("read_changes") > 1)
        assert [loaded.part_of(name) for name in ("doc", "group", "unused")] == [None] * 3
        mend_store(pipeline)
        await pipeline.indexes.settled()
    assert await from_memory(pipeline, "bob", "ann") == [False, False]


async def test_rows_of_a_type_that_is_not_held_are_not_fetched_for_the_index(storage, monkeypatch):
    monkeypatch.setattr("ringward.cluster.tenants.heads.invalidation_log.MAX_GAP_ROWS", 100)
    await write(storage, *docs(3000))
    pipeline = Pipeline(storage, index_bytes=100_000)
    await pipeline.load()
    read, fetched = pipeline.store.read_changes, []

    async def read_changes(*arguments, **options):
        pages = await read(*arguments, **options)
        fetched.extend(row[0] for page in pages or () for row in page.versions().tuples)
        return pages

    pipeline.store.read_changes = read_changes
    await write(storage, BOB, deleted=docs(2500))
    await pipeline.load()
    assert fetched == ["group"]
    assert await from_memory(pipeline, "bob", member="group:g#member") == [True]
    assert await pipeline.can(0, member="doc:d0#view") == [False]


async def test_a_change_too_large_to_read_drops_its_type_which_returns_without_a_pause(storage, pipeline, monkeypatch):
    monkeypatch.setattr(gaps, "MIN_GAP_ROWS", 99)
    loaded = await pipeline.load()
    await write(storage, *docs(100), BOB)
    async with kept_running(pipeline.indexes.run):
        await pipeline.resolve()
        await pipeline.indexes.settled()
    assert (pipeline.indexes.loaded, [*loaded.missing]) == ([("t1", loaded)], ["doc"])
    assert await from_memory(pipeline, "bob", member="group:g#member") == [True]
    assert (await pipeline.load()).relationships == 103


async def test_an_outage_in_a_gap_is_answered_from_the_state_before_it(storage, pipeline):
    await pipeline.load()
    await write(storage, *docs(100), deleted=[MEMBERSHIP])
    await pipeline.resolve()
    break_store(pipeline)
    async with kept_running(pipeline.indexes.run):
        with in_call(bound=IN_OUTAGE) as stale:
            assert await pipeline.can("ann", "bob") == [True, False]
            at = await pipeline.invoker.resolver.resolve(StateRequest("t1", bound=stale.bound))
        listing = EntitiesHolding("group", "member", "user", "", ["ann"])
        reader = pipeline.tenants.reader(at)
        assert await reader.list_ids("t1", at.snapshot, [listing], beyond="", about=9) == [(["g"], None)]

        pipeline.skipped_s += IN_OUTAGE.outage_s
        with in_call(bound=IN_OUTAGE), pytest.raises(Unavailable):
            await pipeline.can("ann")
        mend_store(pipeline)
        await pipeline.indexes.settled()
    assert await from_memory(pipeline, "ann") == [False]


async def test_a_stale_answer_before_a_gap_shows_no_change_that_has_overtaken_it(storage, pipeline):
    await pipeline.load()
    await write(storage, *docs(100))
    async with rows_unread(pipeline):
        await until_known(pipeline)
        await write(storage, BOB)
        await pipeline.resolve()
        break_store(pipeline, ["read_head", "read", "read_versions", "list_ids"])
        with in_call(bound=IN_OUTAGE):
            assert await pipeline.can("ann", "bob") == [True, False]
        at = await pipeline.invoker.resolver.resolve(StateRequest("t1", bound=IN_OUTAGE))
        listing = EntitiesHolding("group", "member", "user", "", ["bob"])
        reader = pipeline.tenants.reader(at)
        assert await reader.list_ids("t1", at.snapshot, [listing], beyond="", about=9) == [([], None)]
        vars(pipeline.store).pop("read_head")


async def test_a_stale_answer_misses_no_write_of_this_node(storage, pipeline):
    await pipeline.load()
    async with pipeline.invoker.writes.writing("t1"):
        await write(storage, *docs(100), deleted=[MEMBERSHIP])
    await pipeline.resolve()
    break_store(pipeline)
    with in_call(bound=IN_OUTAGE), pytest.raises(Unavailable):
        await pipeline.can("ann")


@pytest.mark.parametrize("is_lost", [False, True])
async def test_a_write_is_not_acknowledged_without_its_gap(storage, pipeline, monkeypatch, is_lost):
    async def write_much():
        async with pipeline.invoker.writes.writing("t1"):
            await write(storage, *docs(100), deleted=[MEMBERSHIP])

    monkeypatch.setattr(tenants, "_READ_BACK_S", 0.001)
    await pipeline.load()
    pipeline.heads.known("t1").serves_stale = True
    pipeline.store.calls.clear()
    async with rows_unread(pipeline):
        writing = asyncio.create_task(write_much())
        await wait_until(lambda: pipeline.store.calls.count("read_head") > 5 or writing.done())
        assert not writing.done()
        if is_lost:
            break_store(pipeline, ["read_head"])
            with pytest.raises(OutcomeUnknown):
                await writing
    if not is_lost:
        await writing
        break_store(pipeline)
        with in_call(bound=IN_OUTAGE):
            assert await pipeline.can("ann") == [False]


@pytest.mark.parametrize("is_listed", [False, True])
async def test_in_an_outage_a_read_waits_for_rows_that_are_fetched_but_not_applied(
    storage, pipeline, monkeypatch, is_listed
):
    async def catch_up_later(*arguments):
        await may_apply.wait()
        await catch_up(*arguments)

    async def fail_and_apply(*_arguments, **_options):
        may_apply.set()
        raise Unavailable("no database")

    await pipeline.load()
    catch_up, may_apply = pipeline.indexes._catch_up, asyncio.Event()
    monkeypatch.setattr(pipeline.indexes, "_catch_up", catch_up_later)
    await write(storage, *docs(100), BOB, deleted=[MEMBERSHIP])
    async with kept_running(pipeline.indexes.run):
        await pipeline.invoker.tenants.read_back("t1")
        break_store(pipeline)
        pipeline.store.read = pipeline.store.read_versions = pipeline.store.list_ids = fail_and_apply
        with in_call(bound=IN_OUTAGE) as stale:
            if is_listed:
                at = await pipeline.invoker.resolver.resolve(StateRequest("t1", bound=stale.bound))
                listing = EntitiesHolding("group", "member", "user", "", ["bob"])
                reader = pipeline.tenants.reader(at)
                assert await reader.list_ids("t1", at.snapshot, [listing], beyond="", about=9) == [(["g"], None)]
            else:
                assert await pipeline.can("ann", "bob") == [False, True]
        assert may_apply.is_set()
        mend_store(pipeline)
