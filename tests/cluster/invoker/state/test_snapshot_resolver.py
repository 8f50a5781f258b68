"""A call that accepts an older head is answered at one, and never at one that is older than it accepts."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from math import inf
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.cluster.invoker.state.snapshot_resolver import SnapshotResolver
from ringward.cluster.invoker.state.state import StateRequest, TokenUse
from ringward.cluster.tenants import Residency, Tenants
from ringward.cluster.tenants.heads.head_tracker import HeadTracker
from ringward.cluster.tenants.heads.outage import PATIENCE_S
from ringward.model.current_call import EXACT, StalenessBound, is_writer_lost
from ringward.model.errors import Unavailable
from ringward.model.renames.log import NO_RENAMES
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.storage.versions import StoreHead, StoreUpdate, TenantUpdate, Versions
from tests.support.leaping_loop import leaping

TENANT = "t1"
CATALOG = AsyncMock()
CATALOG.plan.return_value.era = 0


class Store:
    """Commits are numbered, and acknowledged at some time. Time is the loop's, which leaps.

    reads_s: how long the reading of a head takes. is_lost: it fails; hangs: it never ends.
    """

    def __init__(self) -> None:
        self.acknowledged_at = [-inf]  # by commit
        self.reads = 0
        self.reads_s = 0.0
        self.is_lost = self.hangs = False
        self.timeline = "first"
        self.version = "v1"

    def write(self) -> None:
        self.acknowledged_at.append(asyncio.get_running_loop().time())

    async def read_head(self, previous, tenants, _due) -> StoreUpdate:
        self.reads += 1
        await asyncio.sleep(self.reads_s / 2)
        head = len(self.acknowledged_at) - 1
        await asyncio.sleep(1e6 if self.hangs else self.reads_s / 2)
        if self.is_lost:
            raise Unavailable("it has gone")
        found = StoreHead(self.timeline, Snapshot.at_commit(head), Snapshot.at_commit(0), str(head))
        updates = {name: TenantUpdate(self.version, 0, since and Versions()) for name, since in tenants.items()}
        return StoreUpdate(previous, (), updates) if found == previous else StoreUpdate(found, {TENANT}, updates)

    async def has_times(self, _tenant, _snapshot):
        return False

    async def read_renames(self, _tenant, _snapshot):
        return NO_RENAMES

    def acknowledged_before(self, time: float) -> Snapshot:
        """The snapshot that shows what was acknowledged before a time, and no more."""
        return Snapshot.at_commit(sum(at < time for at in self.acknowledged_at) - 1)


class Replica:
    """Shows what it is told to."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self.view: Snapshot | None = None

    async def refresh(self) -> None:
        self.view = Snapshot.at_commit(len(self._store.acknowledged_at) - 1)


def resolver_of(store: Store, replica: Replica | None = None) -> SnapshotResolver:
    tracker = HeadTracker(store, mark=0, replica=replica, clock=asyncio.get_running_loop().time)
    return SnapshotResolver(tenants_of(tracker))


def tenants_of(tracker: HeadTracker) -> Tenants:
    """Tenants with heads, and nothing in memory."""
    indexes = SimpleNamespace(residency=lambda _: Residency.NONE, before_gap=lambda _: None)
    return Tenants(tracker, indexes, None, None, None, CATALOG, tracker.lease, None, None, None)


def with_retry(resolver: SnapshotResolver, work, bound):
    """Run work at a state that needs no head."""
    wanted = StateRequest(TENANT, encode_snap_token(Snapshot.at_commit(0)), bound=bound, use=TokenUse.ROWS)
    return resolver.run(wanted, lambda *_: work())


def story(play: Callable[[Store], Awaitable[None]]) -> None:
    async def played() -> None:
        await play(Store())

    leaping(played())


async def asked(resolver: SnapshotResolver, usual_s: float, outage_s: float = 0.0, **options):
    """What a call is answered at, and the age it tells."""
    wanted = StateRequest(TENANT, bound=StalenessBound(usual_s, outage_s), **options)
    known = await resolver.answer(wanted, partial(asyncio.sleep, 0))
    return known.snapshot, known.state.age_s


def test_a_head_is_read_only_once_the_known_one_is_too_old() -> None:
    async def play(store: Store) -> None:
        resolver = resolver_of(store)
        ages = []
        for _ in range(7):
            ages.append((await asked(resolver, 5.0))[1])
            await asyncio.sleep(2.0)
        assert ages == [None, 2.0, 4.0, None, 2.0, 4.0, None]
        assert store.reads == 3
        assert resolver.reused == 4

    story(play)


def test_the_age_counts_from_when_the_reading_began() -> None:
    async def play(store: Store) -> None:
        resolver = resolver_of(store)
        store.reads_s = 3.0
        await asked(resolver, 5.0)
        assert (await asked(resolver, 5.0))[1] == 3.0
        await asyncio.sleep(2.5)
        assert (await asked(resolver, 5.0))[1] is None

    story(play)


def test_a_call_without_a_bound_reads_whatever_others_accept() -> None:
    async def play(store: Store) -> None:
        resolver = resolver_of(store)
        await asked(resolver, 60.0)
        store.write()
        assert (await asked(resolver, 60.0))[0] == Snapshot.at_commit(0)
        assert (await asked(resolver, 0.0)) == (Snapshot.at_commit(1), None)
        assert (await asked(resolver, 0.0, use=TokenUse.ROWS))[0] == Snapshot.at_commit(1)
        assert store.reads == 4  # the write takes a second read, for its changes

    story(play)


def test_a_request_that_names_its_snapshot_reads_a_head_while_it_can() -> None:
    async def play(store: Store) -> None:
        resolver = resolver_of(store)
        await asked(resolver, 60.0)
        token = encode_snap_token(Snapshot.at_commit(0))
        wanted = StateRequest(TENANT, token, bound=StalenessBound(60.0, 60.0))
        assert (await resolver.resolve(wanted)).state.age_s is None
        store.is_lost = True
        assert (await resolver.resolve(wanted)).state.age_s is not None

    story(play)


def test_where_a_replica_lags_the_newest_head_it_shows_is_taken_within_the_bound() -> None:
    async def play(store: Store) -> None:
        replica = Replica(store)
        resolver = resolver_of(store, replica)
        for _ in range(4):  # heads 0 to 3, read at 0, 1, 2 and 3 s
            await asked(resolver, 0.0)
            store.write()
            await asyncio.sleep(1.0)
        replica.view = Snapshot.at_commit(1)
        assert await asked(resolver, 5.0) == (Snapshot.at_commit(1), 3.0)
        assert await asked(resolver, 2.0) == (Snapshot.at_commit(3), 1.0)  # to which the writer must help
        assert (await asked(resolver, 0.0, use=TokenUse.ROWS))[0] == Snapshot.at_commit(4)

    story(play)


@pytest.mark.parametrize(("shown", "commit"), [(0, 2), (1, 1), (2, 2)])
def test_rows_of_a_lagging_replica_are_never_combined_with_a_later_schema(shown, commit) -> None:
    async def play(store: Store) -> None:
        replica = Replica(store)
        resolver = resolver_of(store, replica)
        for number in range(3):
            store.version = f"v{number}"
            await asked(resolver, 0.0)
            store.write()
            await asyncio.sleep(1.0)
        replica.view = Snapshot.at_commit(shown)
        state = (await resolver.resolve(StateRequest(TENANT, bound=StalenessBound(5.0, 0.0)))).state
        assert (state.snapshot, state.schema_version) == (Snapshot.at_commit(commit), f"v{commit}")

    story(play)


# --- the writer is lost ---


@pytest.mark.parametrize("way", ["is_lost", "hangs"])
def test_while_the_writer_is_lost_the_known_head_is_used_within_the_bound(way: str) -> None:
    async def play(store: Store) -> None:
        loop = asyncio.get_running_loop()
        resolver = resolver_of(store)
        await asked(resolver, 0.0)
        setattr(store, way, True)
        waited_s = []
        for _ in range(3):
            began_s = loop.time()
            _, age_s = await asked(resolver, 0.0, 60.0)
            assert age_s == loop.time()
            waited_s.append(loop.time() - began_s)
        assert waited_s == [PATIENCE_S if way == "hangs" else 0.0, 0.0, 0.0]
        assert resolver.tenants.is_writer_lost
        assert resolver.reused_in_outage == 3

    story(play)


def test_stale_tolerant_waiters_are_released_when_the_writer_is_lost() -> None:
    async def play(store: Store) -> None:
        resolver = resolver_of(store)
        await asked(resolver, 0.0)
        store.hangs = True
        async with asyncio.TaskGroup() as group:
            first = group.create_task(asked(resolver, 0.0, 60.0))
            await asyncio.sleep(PATIENCE_S - 0.1)
            later = [group.create_task(asked(resolver, 0.0, 60.0)) for _ in range(5)]
            exact = group.create_task(asyncio.wait_for(asked(resolver, 0.0), 10.0))
            await asyncio.wait([first, *later])
            assert not exact.done()
            exact.cancel()
        assert {task.result()[1] for task in (first, *later)} == {PATIENCE_S}

    story(play)


@pytest.mark.parametrize(("bound", "ends_after_s"), [(StalenessBound(0.0, 60.0), PATIENCE_S), (EXACT, 30.0)])
def test_work_waiting_for_a_lost_writer_is_retried(bound: StalenessBound, ends_after_s: float) -> None:
    """Only where an older head is accepted: an exact call goes on waiting."""

    async def play(store: Store) -> None:
        resolver = resolver_of(store)
        attempts = 0

        async def work() -> int:
            nonlocal attempts
            attempts += 1
            if attempts == 1:
                await asyncio.sleep(30.0)  # until the writer answers after all
            return attempts

        await asked(resolver, 0.0)
        store.hangs = True
        async with asyncio.TaskGroup() as group:
            group.create_task(asked(resolver, 0.0, 60.0))
            assert await with_retry(resolver, work, bound) == (2 if bound.outage_s else 1)
            assert asyncio.get_running_loop().time() == ends_after_s

    story(play)


@pytest.mark.parametrize("token", ["", encode_snap_token(Snapshot.at_commit(0))], ids=["head", "token"])
def test_a_call_that_only_the_writer_can_answer_fails_only_if_an_exact_call_would(token: str) -> None:
    async def read(*_: object) -> bool:
        if is_writer_lost():
            raise Unavailable("no replica shows what is needed")
        return False

    async def work(state, _tenant):
        await read()
        return state

    async def play(store: Store) -> None:
        resolver, wanted = resolver_of(store), StateRequest(TENANT, token, bound=StalenessBound(0.0, 60.0))
        await asked(resolver, 0.0)
        store.has_times, store.reads_s = read, 10 * PATIENCE_S
        assert (await resolver.run(wanted, work)).age_s is None
        store.is_lost = True
        with pytest.raises(Unavailable, match="it has gone"):
            await resolver.run(wanted, work)

    story(play)


def test_other_failures_are_retried_once() -> None:
    async def play(store: Store) -> None:
        resolver = resolver_of(store)
        attempts = []

        async def work() -> None:
            attempts.append(1)
            raise Unavailable("no")

        with pytest.raises(Unavailable, match="no"):
            await with_retry(resolver, work, StalenessBound(0.0, 60.0))
        assert len(attempts) == 2

    story(play)


def test_in_an_outage_exact_calls_and_calls_beyond_the_bound_fail() -> None:
    async def play(store: Store) -> None:
        resolver = resolver_of(store)
        await asked(resolver, 0.0)
        store.is_lost = True
        await asked(resolver, 0.0, 60.0)
        with pytest.raises(Unavailable, match="it has gone"):
            await asked(resolver, 0.0)
        await asyncio.sleep(61)
        with pytest.raises(Unavailable, match="it has gone"):
            await asked(resolver, 0.0, 60.0)
        assert resolver.tenants._heads.age_within(60.0) is None

    story(play)


def test_a_head_that_grows_too_old_while_the_writer_is_waited_for_is_not_used() -> None:
    async def play(store: Store) -> None:
        resolver = resolver_of(store)
        await asked(resolver, 0.0)
        store.reads_s = 2 * PATIENCE_S
        await asyncio.sleep(60 - PATIENCE_S / 2)
        store.write()
        assert await asked(resolver, 0.0, 60.0) == (Snapshot.at_commit(1), None)

    story(play)


def test_once_the_writer_is_back_answers_are_exact() -> None:
    async def play(store: Store) -> None:
        resolver = resolver_of(store, Replica(store))
        await asked(resolver, 0.0)
        watching = asyncio.create_task(resolver.tenants._heads.watch_writer())
        store.is_lost = True
        await asked(resolver, 0.0, 60.0)
        await asyncio.sleep(20)
        assert (await asked(resolver, 0.0, 60.0))[1] == 20
        store.is_lost = False
        store.write()
        await asyncio.sleep(0.3)
        assert not resolver.tenants.is_writer_lost
        assert await asked(resolver, 0.0, 60.0) == (Snapshot.at_commit(1), None)
        reads = store.reads
        await asyncio.sleep(60)
        assert store.reads == reads  # nobody looks after a writer that works
        watching.cancel()

    story(play)


def test_a_writer_that_is_merely_slow_keeps_the_head_young() -> None:
    async def play(store: Store) -> None:
        resolver = resolver_of(store)
        await asked(resolver, 0.0)
        watching = asyncio.create_task(resolver.tenants._heads.watch_writer())
        store.reads_s = 3 * PATIENCE_S
        for _ in range(5):
            assert (await asked(resolver, 0.0, 300.0))[1] < 12
            await asyncio.sleep(10)
        watching.cancel()

    story(play)


def test_a_member_does_not_cut_off_each_read_of_a_slow_writer() -> None:
    async def play(store: Store) -> None:
        resolver = resolver_of(store)
        resolver.has_peers, store.reads_s = True, 2 * PATIENCE_S
        await asked(resolver, 0.0)
        await resolver.refresh([TENANT], EXACT)
        assert not resolver.tenants.is_writer_lost
        store.hangs = True
        await resolver.refresh([TENANT], EXACT)
        assert resolver.tenants.is_writer_lost

    story(play)


# --- the promise ---

Step = tuple[str, float, float, float]


def steps_of(*kinds: str) -> st.SearchStrategy[list[Step]]:
    """What happens, the pause after it, and what a call accepts: usually, and in an outage."""
    bounds = st.sampled_from([0.0, 0.5, 2.0, 5.0]), st.sampled_from([0.0, 4.0, 10.0])
    return st.lists(st.tuples(st.sampled_from(kinds), st.sampled_from([0.0, 0.1, 0.5, 1.0, 2.0]), *bounds), max_size=40)


async def play_steps(store: Store, steps: list[Step]) -> None:
    """Whatever happens at once: a call that accepts N seconds misses nothing acknowledged before that."""
    replica = Replica(store)
    resolver = resolver_of(store, replica)
    watching = asyncio.create_task(resolver.tenants._heads.watch_writer())
    was_lost = any(kind in ("lost", "hangs") for kind, *_ in steps)

    async def check(usual_s: float, outage_s: float) -> None:
        arrived_s = asyncio.get_running_loop().time()
        accepted_s = max(usual_s, outage_s)
        try:
            async with asyncio.timeout(20):
                snapshot, age_s = await asked(resolver, usual_s, outage_s)
        except Unavailable, TimeoutError:
            assert was_lost
            return
        assert snapshot.covers(store.acknowledged_before(arrived_s - accepted_s))
        assert age_s is None or age_s <= accepted_s
        if age_s is None:
            assert snapshot.covers(store.acknowledged_before(arrived_s))

    async with asyncio.TaskGroup() as group:
        for kind, pause_s, usual_s, outage_s in steps:
            if kind == "write":
                store.write()
            elif kind == "look":
                await replica.refresh()
            elif kind == "restart":
                store.timeline += "'"
            elif kind in ("lost", "hangs", "back"):
                store.is_lost, store.hangs = kind == "lost", kind == "hangs"
            else:
                group.create_task(check(*((0.0, 0.0) if kind == "exact" else (usual_s, outage_s))))
            await asyncio.sleep(pause_s)
        store.is_lost = store.hangs = False
    watching.cancel()


@settings(deadline=None, max_examples=200)
@given(steps=steps_of("write", "check"), usual_s=st.sampled_from([0.5, 2.0, 5.0]), reads_s=st.sampled_from([0.0, 4.0]))
def test_an_answer_shows_all_that_was_acknowledged_before_its_bound(
    steps: list[Step], usual_s: float, reads_s: float
) -> None:
    """All calls accept the same here, so that none reads a head before the others must."""

    async def play(store: Store) -> None:
        store.reads_s = reads_s
        await play_steps(store, [(kind, pause_s, usual_s, 0.0) for kind, pause_s, *_ in steps])

    story(play)


@settings(deadline=None, max_examples=200)
@given(
    steps=steps_of("write", "exact", "check", "check", "look", "lost", "hangs", "back", "restart"),
    reads_s=st.sampled_from([0.0, 0.4]),
)
def test_the_staleness_bound_holds_across_writer_outages(steps: list[Step], reads_s: float) -> None:
    async def play(store: Store) -> None:
        store.reads_s = reads_s
        await play_steps(store, steps)

    story(play)


def test_in_an_outage_an_advanced_token_gets_no_state_from_before_itself() -> None:
    async def play(store: Store) -> None:
        replica = Replica(store)
        tracker = HeadTracker(store, mark=0, replica=replica, clock=asyncio.get_running_loop().time)
        resolver = SnapshotResolver(tenants_of(tracker))

        async def answered_at(commit: int, bound_s: float = 60.0, use: TokenUse = TokenUse.AT_LEAST) -> int:
            token = encode_snap_token(Snapshot.at_commit(commit))
            known = await resolver.resolve(StateRequest(TENANT, token, "v1", StalenessBound(0.0, bound_s), use=use))
            return known.snapshot.xmax - 1

        for head in range(3):
            assert await answered_at(0) == head
            store.write()
            await asyncio.sleep(1.0)
        store.is_lost = True
        assert [await answered_at(commit) for commit in (0, 3)] == [2, 3]
        replica.view = Snapshot.at_commit(1)
        assert [await answered_at(commit) for commit in (0, 2)] == [1, 2]
        with pytest.raises(Unavailable):
            await answered_at(0, bound_s=0.0)
        with pytest.raises(Unavailable):  # a list filter needs a head
            await answered_at(3, use=TokenUse.FILTER)

    story(play)
