"""The cluster-wide rate limit: admission, round trips and Redis outages.

How much is admitted depends on time. Tests that say so exactly have a clock that leaps, and a bucket that does what
the one in Redis does; with a real Redis, the time that has passed is part of what is expected.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import asynccontextmanager, suppress
from functools import partial, wraps
from typing import Any

import grpc
import pytest
from structlog.testing import capture_logs

import ringward.api.limits.cluster_limit
from ringward.api.limits.admission import AdmissionControl, CallOrigin
from ringward.api.limits.cluster_limit import (
    LEASE_S,
    ClusterLimit,
    LeasedTokens,
    RedisTokens,
    SharedTokens,
    opened_cluster_limit,
)
from ringward.api.settings import LimitSettings
from ringward.cluster.redis_server import RedisServer
from ringward.model.errors import LimitExceeded
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from ringward.proto.base.v1 import service_pb2 as pb
from tests.api.fake_tokens import Tokens, kept
from tests.support.client import Client
from tests.support.current_call import client_call
from tests.support.eventually import wait_until
from tests.support.leaping_loop import leaping
from tests.support.patience import PATIENCE_S
from tests.support.redis import OwnRedis, redis_cluster, redis_server

__all__ = ("client_call",)
pytestmark = pytest.mark.usefixtures("client_call")

RPC = "/base.v1.Permission/Check"
KEY = "ringward:{ringward}:rate-limit"


class Bucket:
    """A shared bucket as in Redis, by the time of the loop. Each request takes a millisecond."""

    def __init__(self, per_s: int) -> None:
        self._per_s = per_s
        self._tokens = float(per_s)
        self._counted_at_s = 0.0

    async def lease(self, tokens: int, *, within_s: float) -> LeasedTokens:  # noqa: ARG002 - it is never late
        await asyncio.sleep(0.001)
        now_s = asyncio.get_running_loop().time()
        self._tokens = min(self._per_s, self._tokens + (now_s - self._counted_at_s) * self._per_s)
        self._counted_at_s = now_s
        given = min(tokens, math.floor(self._tokens + 1e-6))
        self._tokens -= given
        return LeasedTokens(given, max(0.0, 1 - self._tokens) / self._per_s)


def leaps(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Run a test in a loop whose time leaps, so that a busy machine changes nothing."""

    @wraps(test)
    def run(**arguments: Any) -> None:
        leaping(test(**arguments))

    return run


@pytest.fixture
def redis() -> Iterator[OwnRedis]:
    with redis_server() as redis:
        yield redis


@asynccontextmanager
async def limit_over(tokens: SharedTokens, per_s: int = 100) -> AsyncIterator[ClusterLimit]:
    clock = asyncio.get_running_loop().time
    async with kept(ClusterLimit(tokens, per_s, clock=clock, pause_s=0.01)) as limit:
        await wait_until(lambda: not limit.is_unreachable)
        yield limit


@asynccontextmanager
async def node_of(
    redis: OwnRedis, per_s: int, *, cluster: str = "ringward", trip_s: float = 5.0
) -> AsyncIterator[ClusterLimit]:
    """The limit as one node has it, but with more patience: this machine may be busy."""
    server = RedisServer.of(redis.url(cluster))
    async with (
        server.connected(PATIENCE_S) as client,
        kept(ClusterLimit(RedisTokens(server, client, per_s), per_s, trip_s=trip_s)) as limit,
    ):
        await wait_until(lambda: not limit.is_unreachable)
        yield limit


async def take(limit: ClusterLimit) -> None:
    if (token := limit.take(RPC)) is not None:
        await token


async def passes(limit: ClusterLimit) -> bool:
    try:
        await take(limit)
    except LimitExceeded:
        return False
    return True


def passes_at_once(limit: ClusterLimit) -> bool:
    """Whether a call is let in without waiting for anything."""
    return limit.take(RPC) is None


async def assert_burst(limit: ClusterLimit, per_s: int) -> None:
    """A full bucket lets in a burst and what flows in meanwhile, except for tokens that took longer than a lease."""
    began_s, count = time.monotonic(), 0
    while await passes(limit):
        count += 1
    passed_s = time.monotonic() - began_s
    assert per_s - passed_s / LEASE_S <= count <= per_s * (1 + passed_s)


async def admitted(limit: ClusterLimit, *, calls_per_s: int, for_s: float) -> int:
    """How many of so many calls, each by itself, were let in."""
    clock = asyncio.get_running_loop().time
    began_s, made = clock(), 0
    tasks: list[asyncio.Task[bool]] = []
    async with asyncio.TaskGroup() as group:
        while (passed_s := clock() - began_s) < for_s:
            while made < passed_s * calls_per_s:
                tasks.append(group.create_task(passes(limit)))
                made += 1
            await asyncio.sleep(0.001)
    return sum(task.result() for task in tasks)


def trips(redis: OwnRedis) -> int:
    lines = redis.command("INFO", "commandstats").splitlines()
    return sum(int(line.split("calls=")[1].split(",")[0]) for line in lines if line.startswith("cmdstat_evalsha:"))


# --- what the nodes admit together ---


@pytest.mark.parametrize("per_s", [20, 500])
@leaps
async def test_two_nodes_admit_at_most_burst_plus_rate_plus_one_lease(per_s: int) -> None:
    bucket = Bucket(per_s)
    async with limit_over(bucket, per_s) as one, limit_over(bucket, per_s) as other, asyncio.TaskGroup() as group:
        counts = [group.create_task(admitted(node, calls_per_s=2_000, for_s=1.5)) for node in (one, other)]
    total = sum(count.result() for count in counts)
    assert 0.9 * per_s * (1 + 1.5) <= total <= per_s * (1 + 1.5 + LEASE_S) + 1


@leaps
async def test_demand_below_the_rate_is_fully_admitted_on_any_node() -> None:
    bucket = Bucket(400)
    async with limit_over(bucket, 400) as one, limit_over(bucket, 400) as other, asyncio.TaskGroup() as group:
        much = group.create_task(admitted(one, calls_per_s=300, for_s=1.5))
        little = group.create_task(admitted(other, calls_per_s=20, for_s=1.5))
    assert much.result() >= 300 * 1.5 - 5
    assert little.result() >= 20 * 1.5 - 2


@leaps
async def test_rejected_call_gets_a_retry_delay() -> None:
    async with limit_over(Bucket(2), 2) as limit:
        for _ in range(2):
            await take(limit)
        with pytest.raises(LimitExceeded, match=f"{RPC} is rejected: the cluster accepts 2 calls") as refused:
            await take(limit)
        retry_after_s = refused.value.retry_after_s
        assert retry_after_s is not None
        assert 0 < retry_after_s <= 0.5
        await asyncio.sleep(retry_after_s + 0.01)
        await take(limit)


# --- the same with a real Redis ---


@pytest.mark.slow
@pytest.mark.parametrize("per_s", [20, 500])
async def test_two_nodes_share_a_bucket_that_is_filled_again(redis: OwnRedis, per_s: int) -> None:
    began_s, total = time.monotonic(), 0
    async with node_of(redis, per_s) as one, node_of(redis, per_s) as other:
        while total < 1.5 * per_s:
            async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
                counts = [group.create_task(admitted(node, calls_per_s=2_000, for_s=0.2)) for node in (one, other)]
            total += sum(count.result() for count in counts)
            assert total <= per_s * (1 + time.monotonic() - began_s)


@pytest.mark.slow
@pytest.mark.parametrize("per_s", [100, 100_000])
async def test_thousands_of_calls_cost_few_trips_admitted_or_refused(redis: OwnRedis, per_s: int) -> None:
    async with node_of(redis, per_s) as one:
        await admitted(one, calls_per_s=4_000, for_s=0.3)
        before = trips(redis)
        await admitted(one, calls_per_s=4_000, for_s=1.0)
        assert trips(redis) - before <= 250


async def test_each_cluster_name_has_its_own_bucket(redis: OwnRedis) -> None:
    async with node_of(redis, 3) as one, node_of(redis, 3, cluster="staging") as other:
        await assert_burst(one, 3)
        await assert_burst(other, 3)


# --- the bucket in Redis ---


async def add_leased(redis: OwnRedis, tokens: int, per_s: int = 100) -> LeasedTokens:
    server = RedisServer.of(redis.url())
    async with server.connected(5.0) as client:
        return await RedisTokens(server, client, per_s).lease(tokens, within_s=PATIENCE_S)


async def test_idle_bucket_expires_when_it_would_be_full(redis: OwnRedis) -> None:
    began_s = time.monotonic()
    assert (await add_leased(redis, 100)).tokens == 100
    left_ms = int(redis.command("PTTL", KEY))
    assert 2_000 - (time.monotonic() - began_s) * 1_000 - 1 <= left_ms <= 2_000


async def test_flushed_script_is_reloaded(redis: OwnRedis) -> None:
    server = RedisServer.of(redis.url())
    async with server.connected(5.0) as client:
        tokens = RedisTokens(server, client, 100)
        assert (await tokens.lease(1, within_s=PATIENCE_S)).tokens == 1
        redis.command("SCRIPT", "FLUSH")
        assert (await tokens.lease(1, within_s=PATIENCE_S)).tokens == 1


async def test_backward_clock_jump_leaves_tokens_unchanged(redis: OwnRedis) -> None:
    redis.command("HSET", KEY, "tokens", "5", "at", str(time.time() + 3600))
    assert (await add_leased(redis, 10)).tokens == 5
    assert float(redis.command("HGET", KEY, "at")) <= time.time() + 1
    emptied_at = float(redis.command("HGET", KEY, "at"))
    assert (await add_leased(redis, 10, per_s=1)).tokens <= time.time() - emptied_at


async def test_refill_is_capped_at_bucket_capacity(redis: OwnRedis) -> None:
    redis.command("HSET", KEY, "tokens", "0", "at", "1")
    assert (await add_leased(redis, 1_000)).tokens == 100


async def test_lease_reports_the_time_until_the_next_token(redis: OwnRedis) -> None:
    began_s = time.monotonic()
    assert (await add_leased(redis, 3, per_s=4)).next_in_s == 0
    next_in_s = (await add_leased(redis, 1, per_s=4)).next_in_s
    assert 0.25 - (time.monotonic() - began_s) <= next_in_s <= 0.25


# --- without Redis ---


@pytest.mark.slow
async def test_calls_bypass_the_shared_limit_without_waiting_during_an_outage(redis: OwnRedis) -> None:
    with capture_logs() as events:
        async with node_of(redis, 3) as one:
            redis.stop()
            await take(one)  # finds out, or was drawn before
            await wait_until(lambda: len(events) == 1)
            assert all(passes_at_once(one) for _ in range(1_000))
            redis.start()
            await wait_until(lambda: not one.is_unreachable)
            await assert_burst(one, 3)
    assert [event["log_level"] for event in events] == ["warning", "info"]
    assert "each node keeps it alone" in events[0]["event"]


async def test_unresponsive_redis_delays_only_one_call(redis: OwnRedis) -> None:
    async with node_of(redis, 3, trip_s=0.05) as one:
        with redis.frozen():
            async with asyncio.timeout(PATIENCE_S):
                assert await passes(one)
            assert all(passes_at_once(one) for _ in range(100))


async def test_redis_down_at_start_does_not_block_calls() -> None:
    tokens = Tokens()
    tokens.failures = math.inf
    async with kept(ClusterLimit(tokens, 3)) as limit:
        assert all([await passes(limit) for _ in range(10)])
        assert repr(limit) == "<ClusterLimit away>"


@leaps
async def test_an_outage_is_logged_once_however_long_and_one_slow_trip_not_at_all() -> None:
    tokens = Tokens(1_000)
    with capture_logs() as events:
        async with limit_over(tokens) as limit:
            for failures, words in ((1, 0), (5, 2)):
                tokens.failures = failures
                await asyncio.sleep(LEASE_S)
                await take(limit)
                await wait_until(lambda: not (tokens.failures or limit.is_unreachable))
                assert len(events) == words


@pytest.mark.slow
async def test_redis_cluster_enforces_the_limit_through_any_node() -> None:
    with redis_cluster() as (one, other):
        async with asyncio.timeout(PATIENCE_S), node_of(one, 3) as here, node_of(other, 3) as there:
            for limit in (here, there):
                while await passes(limit):
                    pass
        assert other.command("EXISTS", KEY) == "1"


async def test_key_of_the_wrong_type_counts_as_an_outage(redis: OwnRedis) -> None:
    redis.command("SET", KEY, "a text")
    with capture_logs() as events:
        async with opened_cluster_limit(LimitSettings(3, shared_in=RedisServer.of(redis.url()))) as limit:
            assert limit is not None
            async with kept(limit):
                await wait_until(lambda: len(events) == 1)
                assert all([await passes(limit) for _ in range(10)])
    assert "WRONGTYPE" in events[0]["reason"]


# --- those who wait ---


async def waiting(limit: ClusterLimit, tokens: Tokens, count: int) -> list[asyncio.Task[bool]]:
    """So many calls that wait for a trip that is under way."""
    tokens.is_open.clear()
    asked = len(tokens.asked)
    tasks = [asyncio.create_task(passes(limit)) for _ in range(count)]
    await wait_until(lambda: len(tokens.asked) > asked)
    return tasks


@leaps
async def test_concurrent_waiters_share_a_round_trip() -> None:
    tokens = Tokens(5)
    async with limit_over(tokens) as limit:
        tasks = await waiting(limit, tokens, 5)
        tokens.is_open.set()
        assert [await task for task in tasks] == [True] * 5
        assert len(tokens.asked) == 2  # one of them found the bucket


@leaps
async def test_tokens_go_to_waiters_in_arrival_order() -> None:
    tokens = Tokens(2)
    async with limit_over(tokens) as limit:
        tasks = await waiting(limit, tokens, 4)
        tokens.is_open.set()
        assert [await task for task in tasks] == [True, True, False, False]


@leaps
async def test_call_arriving_during_a_round_trip_gets_one_of_its_own() -> None:
    tokens = Tokens(2)
    async with limit_over(tokens, per_s=10) as limit:  # too low a rate to lease ahead
        first = await waiting(limit, tokens, 1)
        second = asyncio.create_task(passes(limit))
        await asyncio.sleep(0)
        tokens.is_open.set()
        assert [await first[0], await second] == [True, True]
        assert tokens.asked == [0, 1, 1]  # the first found the bucket


@leaps
async def test_token_of_a_cancelled_call_goes_to_the_next() -> None:
    tokens = Tokens(1)
    async with limit_over(tokens) as limit:
        gone, stays = await waiting(limit, tokens, 2)
        gone.cancel()
        with suppress(asyncio.CancelledError):
            await gone
        tokens.is_open.set()
        assert await stays


@leaps
async def test_waiters_are_admitted_when_the_round_trip_fails() -> None:
    tokens = Tokens(5)
    async with limit_over(tokens) as limit:
        tasks = await waiting(limit, tokens, 3)
        tokens.failures = math.inf
        tokens.is_open.set()
        assert [await task for task in tasks] == [True] * 3


@leaps
async def test_a_group_waits_only_while_the_cluster_has_tokens_to_spare() -> None:
    tokens = Tokens(1)
    async with limit_over(tokens, per_s=10) as limit:
        with pytest.raises(LimitExceeded):
            await limit.take(RPC, group=2)
        await asyncio.sleep(1)
        with pytest.raises(LimitExceeded):
            limit.take(RPC, group=2)
        tokens.tokens = 3
        await take(limit)
        await limit.take(RPC, group=2)
    assert (tokens.tokens, limit.refused) == (0, 0)


# --- at admission control ---


async def let_in(target: AdmissionControl, calls: int) -> int:
    count = 0
    for _ in range(calls):
        with suppress(LimitExceeded):
            async with target.admitted(CallOrigin(RPC)):
                count += 1
    return count


async def test_local_limit_applies_while_the_shared_limit_is_unavailable() -> None:
    tokens = Tokens()
    tokens.failures = math.inf
    async with kept(ClusterLimit(tokens, 3)) as limit:
        assert await let_in(AdmissionControl(limits=LimitSettings(3), cluster_limit=limit), 10) == 3


@leaps
async def test_calls_the_cluster_refuses_cost_the_node_no_tokens() -> None:
    tokens = Tokens(1)
    async with limit_over(tokens, 3) as limit:
        target = AdmissionControl(limits=LimitSettings(3), cluster_limit=limit)
        assert await let_in(target, 50) == 1
        assert "<TokenBucket 2 of 3>" in repr(target)
        assert target.calls.taken == 0


@leaps
async def test_calls_without_a_slot_cost_no_tokens() -> None:
    tokens = Tokens(3)
    async with limit_over(tokens, 3) as limit:
        target = AdmissionControl(limits=LimitSettings(3, calls_at_once=1), cluster_limit=limit)
        async with target.admitted(CallOrigin(RPC)):
            assert await let_in(target, 50) == 0
        assert await let_in(target, 2) == 2
    assert (target.calls.refused, target.bucket.refused, limit.refused) == (50, 0, 0)


async def test_shared_limit_requires_redis_and_a_rate() -> None:
    for settings in (LimitSettings(), LimitSettings(0, shared_in=RedisServer.of("redis://127.0.0.1:1"))):
        async with opened_cluster_limit(settings) as limit:
            assert limit is None


async def test_the_limit_is_shared_from_the_first_call(redis: OwnRedis, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ringward.api.limits.cluster_limit, "_CONNECT_S", PATIENCE_S)
    async with opened_cluster_limit(LimitSettings(4, shared_in=RedisServer.of(redis.url()))) as limit:
        assert limit is not None
        assert not limit.is_unreachable


async def test_a_node_starts_while_redis_is_down(redis: OwnRedis) -> None:
    redis.stop()
    async with opened_cluster_limit(LimitSettings(4, shared_in=RedisServer.of(redis.url()))) as limit:
        assert limit is not None
        assert limit.is_unreachable
        assert passes_at_once(limit)


async def refusal_by(address: str) -> str:
    """What a node says to a call; nothing if it lets it in."""
    async with grpc.aio.insecure_channel(address) as channel:
        try:
            await Client(channel).call("Tenancy.List", pb.TenantListRequest(page_size=1))
        except grpc.aio.AioRpcError as error:
            return f"{error.code()} {error.details()}"
        return ""


async def test_two_nodes_that_serve_share_their_limit(redis: OwnRedis, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ringward.api.limits.cluster_limit, "ClusterLimit", partial(ClusterLimit, trip_s=PATIENCE_S))
    monkeypatch.setattr(ringward.api.limits.cluster_limit, "_CONNECT_S", PATIENCE_S)
    limits = LimitSettings(calls_per_s=4, shared_in=RedisServer.of(redis.url()))
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, limits=limits)
    async with open_node(settings) as one, open_node(settings) as other:
        began_s = time.monotonic()
        outcomes: list[str] = []
        while not any(outcomes):
            outcomes += await asyncio.gather(*(refusal_by(node.grpc_address) for node in (one, other) * 4))
        took_s = time.monotonic() - began_s
    assert 4 - took_s / LEASE_S <= outcomes.count("") <= 4 * (1 + took_s + LEASE_S) + 1
    refusals = [text for text in outcomes if text]
    assert all("RESOURCE_EXHAUSTED" in text and "the cluster accepts 4 calls per second" in text for text in refusals)
