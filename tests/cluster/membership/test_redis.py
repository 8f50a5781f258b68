"""Tests the Redis membership backend: lease expiry, lease ownership, notifications and polling."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing

import pytest
from redis.asyncio import Redis
from structlog.testing import capture_logs

from ringward.cluster.member import Member
from ringward.cluster.membership.redis import RedisMembership
from ringward.cluster.redis_server import RedisServer
from ringward.model.errors import Misconfigured, Unavailable
from tests.support.eventually import wait_until
from tests.support.membership import announced, following, wait_for_members
from tests.support.patience import PATIENCE_S
from tests.support.redis import OwnRedis, redis_cluster, redis_server

ANN = Member("10.0.0.1:5000", zone="a", weight=3, release="0.1.0")
SECRET = "open-sesame"


@pytest.fixture
def redis() -> Iterator[OwnRedis]:
    with redis_server() as redis:
        yield redis


def node_of(redis: OwnRedis, *, lease_s: float = 6.0, poll_s: float = 2.0) -> RedisMembership:
    return RedisMembership(RedisServer.of(redis.url()), lease_s=lease_s, poll_s=poll_s)


def key(name: str) -> str:
    return f"ringward:{{ringward}}:{name}"


@pytest.mark.parametrize(
    "form", ["redis://{}@127.0.0.1:1/x", "redis://{}@127.0.0.1:1?lease=3", "redis://{}@127.0.0.1:0"]
)
def test_a_url_that_cannot_be_used_is_refused_without_its_secret(form: str) -> None:
    with pytest.raises(Misconfigured) as refused:
        RedisMembership.of(form.format(f"me:{SECRET}"))
    assert SECRET not in str(refused.value)


def test_a_membership_shows_its_address_without_secrets() -> None:
    assert repr(RedisMembership.of(f"redis://me:{SECRET}@cache:6380/2")) == "<RedisMembership redis://cache:6380/2>"


async def test_a_notification_updates_the_view_before_the_next_poll(redis: OwnRedis) -> None:
    one = node_of(redis, poll_s=3600)
    async with following(one) as views:
        await wait_until(lambda: views == [frozenset()])
        async with announced(node_of(redis), ANN):
            await wait_until(lambda: views[-1] == {ANN})
        await wait_until(lambda: views[-1] == frozenset())


async def test_polling_finds_changes_without_a_notification(redis: OwnRedis) -> None:
    async with following(node_of(redis, poll_s=0.05)) as views, announced(node_of(redis), ANN):
        await wait_until(lambda: views[-1:] == [frozenset({ANN})])
        redis.command("DEL", key(f"member:{ANN.address}"))
        await wait_until(lambda: views[-1] == frozenset())


@pytest.mark.extended
async def test_announcements_propagate_across_a_redis_cluster() -> None:
    with redis_cluster() as (one, other):
        async with following(node_of(one, poll_s=3600)) as views:
            await wait_until(lambda: views == [frozenset()])
            async with announced(node_of(other), ANN):
                await wait_until(lambda: views[-1] == {ANN})
            async with announced(node_of(one), ANN):
                await wait_for_members(node_of(other), ANN)


async def test_a_lost_subscription_is_made_anew(redis: OwnRedis) -> None:
    async with following(node_of(redis, poll_s=0.2)) as views:
        await wait_until(lambda: views == [frozenset()])
        assert redis.command("CLIENT", "KILL", "TYPE", "pubsub") == "1"
        async with announced(node_of(redis), ANN):
            await wait_until(lambda: views[-1] == {ANN})
        await wait_until(lambda: redis.command("PUBSUB", "NUMSUB", key("changes")).endswith("1"))


async def test_concurrent_joins_are_coalesced(redis: OwnRedis) -> None:
    crowd = [Member(f"10.0.1.{number}:5000") for number in range(20)]
    async with following(node_of(redis)) as views, asyncio.TaskGroup() as group:
        await wait_until(lambda: views == [frozenset()])
        announcing = [group.create_task(node_of(redis).announce(member)) for member in crowd]
        await wait_until(lambda: views[-1] == frozenset(crowd))
        assert len(views) < len(crowd)
        for task in announcing:
            task.cancel()


@pytest.mark.slow
async def test_an_emptied_redis_is_filled_again_by_the_next_renewal(redis: OwnRedis) -> None:
    one = node_of(redis, lease_s=1.5)
    async with announced(one, ANN):
        await wait_for_members(one, ANN)
        redis.command("FLUSHALL")
        await wait_for_members(one, ANN)


@pytest.mark.slow
async def test_a_redis_started_again_empty_is_filled_by_the_same_announcement(redis: OwnRedis) -> None:
    one = node_of(redis, lease_s=3.0)
    async with announced(one, ANN):
        await wait_for_members(one, ANN)
        redis.stop()
        redis.start()
        await wait_for_members(one, ANN)


async def test_a_script_is_loaded_again_if_it_is_lost_before_it_runs(redis: OwnRedis, monkeypatch) -> None:
    load = Redis.script_load

    async def load_and_lose(self, script):
        monkeypatch.undo()
        sha = await load(self, script)
        redis.command("SCRIPT", "FLUSH")
        return sha

    redis.command("SCRIPT", "FLUSH")
    monkeypatch.setattr(Redis, "script_load", load_and_lose)
    one = node_of(redis)
    async with announced(one, ANN):
        await wait_for_members(one, ANN)


async def test_leaving_keeps_the_lease_of_a_successor(redis: OwnRedis) -> None:
    former, newcomer = asyncio.create_task(node_of(redis).announce(ANN)), node_of(redis)
    await wait_for_members(node_of(redis), ANN)
    lease = redis.command("GET", key(f"member:{ANN.address}"))
    async with announced(newcomer, ANN):
        await wait_until(lambda: redis.command("GET", key(f"member:{ANN.address}")) != lease)
        former.cancel()
        with pytest.raises(asyncio.CancelledError):
            await former
        await wait_for_members(newcomer, ANN)


@pytest.mark.slow
async def test_departed_and_dead_members_leave_no_keys(redis: OwnRedis) -> None:
    one = node_of(redis, lease_s=0.3)
    async with announced(one, ANN):
        await wait_for_members(one, ANN)
    redis.command("SET", key("member:dead:5000"), "{}", "PX", "100")
    redis.command("SADD", key("members"), "dead:5000")
    redis.command("PEXPIRE", key("members"), "300")
    await wait_until(lambda: redis.command("KEYS", "*") == "")


async def test_polling_removes_names_without_a_lease(redis: OwnRedis) -> None:
    redis.command("SADD", key("members"), "gone:5000")
    await wait_for_members(node_of(redis))
    assert redis.command("EXISTS", key("members")) == "0"


@pytest.mark.slow
@pytest.mark.parametrize("said", ["", "[", "[]", '"text"', "{}", '{"zone": "a", "weight": 3, "release": ""}', "\xff"])
async def test_an_unreadable_entry_is_logged_once(redis: OwnRedis, said: str) -> None:
    redis.command("SET", key("member:odd:5000"), said)
    redis.command("SADD", key("members"), "odd:5000")
    with capture_logs() as events:
        async with following(node_of(redis, poll_s=0.02)) as views, announced(node_of(redis), ANN):
            await wait_until(lambda: views[-1:] == [frozenset({ANN})])
            await asyncio.sleep(0.2)
    assert [event["member"] for event in events] == ["odd:5000"]


async def test_a_wrong_key_type_raises_unavailable(redis: OwnRedis) -> None:
    redis.command("SET", key("members"), "not a set")
    one = node_of(redis)
    with pytest.raises(Unavailable, match="WRONGTYPE"):
        await anext(one.views())
    with pytest.raises(Unavailable, match="WRONGTYPE"):
        await one.announce(ANN)


@pytest.fixture
async def silent(redis: OwnRedis) -> AsyncIterator[OwnRedis]:
    with redis.frozen():
        yield redis


@pytest.mark.extended
async def test_an_unresponsive_redis_is_unavailable(silent: OwnRedis) -> None:
    one = node_of(silent)
    async with asyncio.timeout(PATIENCE_S):
        with pytest.raises(Unavailable, match="no answer within 2 s"):
            await one.announce(ANN)
        with pytest.raises(Unavailable, match="no answer within 2 s"):
            await anext(one.views())


@pytest.mark.slow
async def test_a_hung_redis_is_detected_at_the_next_poll(redis: OwnRedis) -> None:
    async with asyncio.timeout(PATIENCE_S), aclosing(node_of(redis, poll_s=0.1).views()) as views:
        assert await anext(views) == frozenset()
        with redis.frozen(), pytest.raises(Unavailable):
            await anext(views)


@pytest.mark.slow
@pytest.mark.alone
async def test_leaving_an_unresponsive_redis_takes_a_second(redis: OwnRedis) -> None:
    one = node_of(redis)
    announcing = asyncio.create_task(one.announce(ANN))
    await wait_for_members(one, ANN)
    with redis.frozen():
        announcing.cancel()
        async with asyncio.timeout(3):
            with pytest.raises(asyncio.CancelledError):
                await announcing
