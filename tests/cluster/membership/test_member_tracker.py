"""Tests the member tracker with failing backends and fake peers, on a virtual clock."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from itertools import pairwise

import pytest
from structlog.testing import capture_logs

from ringward.cluster.hashring.ring import Ring
from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.member import Member
from ringward.cluster.membership.member_tracker import MemberTracker
from ringward.cluster.peers.node_info import NodeInfo, NodeState, PeerRefused
from ringward.model.errors import Misconfigured, Unavailable
from tests.cluster.membership.stage import SILENT, Answer, info, listed
from tests.support.leaping_loop import leaping


class ScriptedEngine:
    """Gives the views, or raises the failures, that it is told to; notes what becomes of announcements."""

    def __init__(self) -> None:
        self.script: asyncio.Queue[frozenset[Member] | Exception] = asyncio.Queue()
        self.followed_at_s: list[float] = []
        self.views_closed = 0
        self.announced_at_s: list[float] = []
        self.taken_back = 0
        self.announcement_failure: Exception | None = None

    async def announce(self, me: Member) -> None:
        assert me == info("me").member
        self.announced_at_s.append(now_s())
        if self.announcement_failure is not None:
            raise self.announcement_failure
        try:
            await asyncio.get_running_loop().create_future()
        finally:
            self.taken_back += 1

    async def views(self) -> AsyncGenerator[frozenset[Member]]:
        self.followed_at_s.append(now_s())
        try:
            while True:
                told = await self.script.get()
                if isinstance(told, Exception):
                    raise told
                yield told
        finally:
            self.views_closed += 1

    def tell(self, *names: str) -> None:
        self.script.put_nowait(listed(*names))


class ScriptedPeers:
    """Answers as told, each after so long; notes who was asked and how many were at once."""

    def __init__(self) -> None:
        self.answers: dict[str, Answer | Exception] = {}
        self.takes_s = 0.0
        self.asked: list[str] = []
        self.at_once = self.max_at_once = 0

    async def fetch_node_info(self, address: str) -> NodeInfo:
        self.asked.append(address)
        self.at_once += 1
        self.max_at_once = max(self.max_at_once, self.at_once)
        try:
            await asyncio.sleep(self.takes_s)
        finally:
            self.at_once -= 1
        answer = self.answers.get(address, SILENT)
        if isinstance(answer, Exception):
            raise answer
        if isinstance(answer, str):
            raise NoAnswer(f"nobody answers at {address}")
        return answer

    def say(self, *infos: NodeInfo) -> None:
        self.answers |= {one.member.address: one for one in infos}


class Scene:
    def __init__(self, *, is_zonal: bool = False, zone: str = "") -> None:
        self.engine, self.peers = ScriptedEngine(), ScriptedPeers()
        self.tracker = MemberTracker(
            self.engine, self.peers, info("me", zone=zone), is_zonal=is_zonal, chance=lambda: 1.0
        )

    @property
    def names(self) -> str:
        return " ".join(member.address.split(":")[0] for member in self.tracker.ring.members)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        async with asyncio.TaskGroup() as group:
            task = group.create_task(self.tracker.run())
            try:
                yield
            finally:
                task.cancel()

    async def gather(self, *names: str) -> None:
        self.peers.say(*map(info, names))
        self.engine.tell(*names)
        await asyncio.sleep(2.0)
        assert set(names) <= set(self.names.split())


def now_s() -> float:
    return asyncio.get_running_loop().time()


def played(story: Callable[[Scene], Awaitable[None]], **scene: str | bool) -> Scene:
    """Tell the story while the roll call runs; the scene as it is afterwards."""

    async def play() -> Scene:
        set_up = Scene(**scene)  # type: ignore[arg-type]  # handed on as they are
        async with asyncio.timeout(7 * 24 * 3600.0), set_up.running():
            await story(set_up)
        return set_up

    return leaping(play())


def test_the_initial_ring_contains_only_this_node() -> None:
    scene = Scene()
    assert scene.tracker.ring == Ring.of([info("me").member])
    assert scene.tracker.ring.owner(b"any") == "me:5000"


def test_members_enter_the_ring_with_their_reported_node_info() -> None:
    async def story(scene: Scene) -> None:
        scene.peers.say(info("a", weight=3), info("b", NodeState.JOINING))
        scene.engine.tell("me", "a", "b", "silent")
        await asyncio.sleep(2.0)
        assert scene.tracker.ring == Ring.of([info("me").member, info("a", weight=3).member])
        assert scene.tracker.members == {info("me").member, info("a", weight=3).member}
        scene.peers.say(info("b"))
        await asyncio.sleep(2.0)
        assert scene.names == "a b me"

    played(story)


def test_publishing_a_ring_wakes_waiters() -> None:
    async def story(scene: Scene) -> None:
        first = scene.tracker.ring
        async with asyncio.TaskGroup() as group:
            waiting = group.create_task(scene.tracker.changed(first))
            await scene.gather("a")
            assert waiting.done()
        assert waiting.result() is scene.tracker.ring
        assert await scene.tracker.changed(first) is scene.tracker.ring, "at once, if it is known already"

    played(story)


def test_settled_waits_for_the_answers_of_all_and_for_the_ring_of_them() -> None:
    async def story(scene: Scene) -> None:
        scene.peers.takes_s = 1.5
        scene.peers.say(info("a"))
        scene.engine.tell("a", "silent")
        async with asyncio.timeout(10.0):
            await scene.tracker.settled()
        assert scene.names == "a me"
        assert now_s() == pytest.approx(1.8)

    played(story)


def test_a_node_alone_is_settled_with_the_first_view() -> None:
    async def story(scene: Scene) -> None:
        async with asyncio.TaskGroup() as group:
            settling = group.create_task(scene.tracker.settled())
            await asyncio.sleep(60.0)
            assert not settling.done(), "the engine has told nothing yet"
            scene.engine.tell("me")

    played(story)


def test_a_leave_notice_removes_a_member_immediately() -> None:
    async def story(scene: Scene) -> None:
        await scene.gather("a", "b")
        at_s = now_s()
        scene.tracker.member_left("a:5000")
        await scene.tracker.changed(scene.tracker.ring)
        assert (scene.names, now_s()) == ("b me", at_s)

    played(story)


def test_a_suspected_member_is_probed_at_once_and_removed_if_unresponsive() -> None:
    async def story(scene: Scene) -> None:
        await scene.gather("a", "b")
        scene.peers.answers["a:5000"] = SILENT
        scene.tracker.suspect("a:5000")
        await asyncio.sleep(3.0)
        assert scene.names == "b me"

    played(story)


def test_the_ring_of_a_zone_holds_those_of_the_zone_and_members_holds_all() -> None:
    async def story(scene: Scene) -> None:
        scene.peers.say(info("a", zone="east"), info("b", zone="west"))
        scene.engine.tell("a", "b")
        await asyncio.sleep(2.0)
        assert scene.names == "a me"
        assert len(scene.tracker.members) == 3
        ring = scene.tracker.ring
        scene.tracker.member_left("b:5000")
        await asyncio.sleep(1.0)
        assert len(scene.tracker.members) == 2
        assert scene.tracker.ring is ring, "what happens elsewhere makes no new ring here"
        scene.tracker.member_left("a:5000")
        scene.tracker.leave()
        await asyncio.sleep(1.0)
        assert scene.names == "me", "the last of a zone owns its ring"

    played(story, is_zonal=True, zone="east")


def test_a_leaving_node_does_not_warn_of_its_lost_backend() -> None:
    async def story(scene: Scene) -> None:
        await scene.gather("a", "b")
        scene.tracker.leave()
        with capture_logs() as logs:
            scene.engine.script.put_nowait(Unavailable("the agent closed the connection"))
            await asyncio.sleep(5.0)
        assert [entry for entry in logs if entry["log_level"] == "warning"] == []
        assert scene.names == "a b"

    played(story)


def test_backend_loss_keeps_the_ring_and_loss_and_recovery_are_logged_once() -> None:
    async def story(scene: Scene) -> None:
        await scene.gather("a", "b")
        ring = scene.tracker.ring
        scene.peers.answers.clear()
        for _ in range(6):
            scene.engine.script.put_nowait(Unavailable("consul at :8500 is away"))
        with capture_logs() as logs:
            connected = [scene.tracker.is_engine_connected]
            await asyncio.sleep(60.0)
            connected.append(scene.tracker.is_engine_connected)
            assert scene.tracker.ring is ring
            scene.engine.tell("a")
            await asyncio.sleep(1.0)
            assert [*connected, scene.tracker.is_engine_connected] == [True, False, True]
        assert [(entry["log_level"], entry["event"]) for entry in logs if "following" in entry["event"]] == [
            ("warning", "following the members of the cluster fails; tried again until it works"),
            ("info", "following the members of the cluster works again"),
        ]
        assert logs[0]["reason"] == "consul at :8500 is away"
        tries = scene.engine.followed_at_s
        assert [later - earlier for earlier, later in pairwise(tries[1:])] == [1, 2, 4, 8, 15]
        assert scene.engine.views_closed == 6
        await asyncio.sleep(5.0)
        assert scene.names == "a me", "what was missed meanwhile is made up for"

    played(story)


def test_an_engine_whose_adapter_breaks_or_ends_is_tried_again() -> None:
    async def story(scene: Scene) -> None:
        scene.engine.script.put_nowait(KeyError("an adapter's bug"))
        scene.engine.announcement_failure = KeyError("another")
        with capture_logs() as logs:
            await asyncio.sleep(5.0)
            scene.engine.announcement_failure = None
            await scene.gather("a")
        assert sum(entry["log_level"] == "error" for entry in logs) >= 2

    played(story)


def test_a_failed_announcement_is_retried_and_failure_and_recovery_are_logged_once() -> None:
    async def story(scene: Scene) -> None:
        scene.engine.announcement_failure = Unavailable("redis at :6379 is away")
        with capture_logs() as logs:
            await asyncio.sleep(20.0)
            scene.engine.announcement_failure = None
            await asyncio.sleep(60.0)
        assert [entry["event"] for entry in logs if "announcing" in entry["event"]] == [
            "announcing this node fails; tried again until it works",
            "announcing this node works again",
        ]

    scene = played(story)
    assert [round(at_s, 1) for at_s in scene.engine.announced_at_s] == [0.0, 0.5, 1.5, 3.5, 7.5, 15.5, 30.5]
    assert scene.engine.taken_back == 1


def test_a_misconfigured_backend_is_logged_and_not_fatal() -> None:
    async def story(scene: Scene) -> None:
        scene.engine.announcement_failure = Misconfigured("the agent wants a key")
        with capture_logs() as logs:
            await scene.gather("a")
        assert "the agent wants a key" in [entry.get("reason") for entry in logs]

    played(story)


def test_leaving_withdraws_the_announcement_and_exits_the_ring() -> None:
    async def story(scene: Scene) -> None:
        await scene.gather("a")
        scene.tracker.leave()
        await scene.tracker.changed(scene.tracker.ring)
        assert scene.names == "a"
        await asyncio.sleep(60.0)
        assert scene.engine.taken_back == 1
        assert len(scene.engine.announced_at_s) == 1
        assert scene.names == "a", "we follow the others to the end"

    played(story)


def test_each_refused_node_is_logged_once_with_the_reason() -> None:
    async def story(scene: Scene) -> None:
        scene.peers.answers["a:5000"] = PeerRefused("a:5000 has another key")
        with capture_logs() as logs:
            scene.engine.tell("a")
            await asyncio.sleep(200.0)
        assert scene.tracker.refused == {"a:5000": "a:5000 has another key"}
        assert len(scene.peers.asked) == 7
        told = [entry for entry in logs if entry["event"] == "a node is kept out"]
        assert told == [
            {
                "event": "a node is kept out",
                "log_level": "warning",
                "peer": "a:5000",
                "reason": "a:5000 has another key",
            }
        ]

    played(story)


def test_changes_are_logged_with_who_came_and_who_went() -> None:
    async def story(scene: Scene) -> None:
        with capture_logs() as logs:
            await scene.gather("a", "b")
            scene.tracker.member_left("a:5000")
            await asyncio.sleep(0.1)
        told = [entry for entry in logs if entry["event"] == "the members have changed"]
        assert [(entry["members"], entry["joined"], entry["left"]) for entry in told] == [
            (3, ["a:5000", "b:5000"], []),
            (2, [], ["a:5000"]),
        ]

    played(story)


def test_a_probe_exception_is_logged_and_keeps_the_node_out() -> None:
    async def story(scene: Scene) -> None:
        scene.peers.answers["a:5000"] = KeyError("a bug of ours")
        scene.peers.say(info("b"))
        with capture_logs() as logs:
            scene.engine.tell("a", "b")
            await asyncio.sleep(2.0)
        assert scene.names == "b me"
        assert any(entry["log_level"] == "error" and entry["peer"] == "a:5000" for entry in logs)

    played(story)


def test_concurrent_probes_are_limited() -> None:
    async def story(scene: Scene) -> None:
        names = [f"n{number}" for number in range(80)]
        scene.peers.takes_s = 0.1
        scene.peers.say(*map(info, names))
        scene.engine.tell(*names)
        await asyncio.sleep(5.0)
        assert len(scene.tracker.ring) == 81
        assert scene.peers.max_at_once == 32

    played(story)


def test_stopping_takes_back_the_announcement_and_closes_the_views() -> None:
    async def story(scene: Scene) -> None:
        await scene.gather("a")
        scene.peers.takes_s = 1e6
        scene.tracker.suspect("a:5000")
        await asyncio.sleep(1.0)

    scene = played(story)
    assert (scene.engine.taken_back, scene.engine.views_closed, scene.peers.at_once) == (1, 1, 0)


def test_each_reason_for_failed_probes_is_logged_once_until_the_node_answers() -> None:
    async def story(scene: Scene) -> None:
        scene.engine.tell("a")
        for answer in (NoAnswer("refused"), NoAnswer("bad certificate"), NoAnswer("refused"), info("a")):
            scene.peers.answers["a:5000"] = answer
            await asyncio.sleep(30.0)
        scene.peers.answers["a:5000"] = NoAnswer("refused")
        await asyncio.sleep(300.0)

    assert logged_probe_failures(story) == ["refused", "bad certificate", "refused"]


def test_reasons_that_keep_changing_do_not_fill_the_log() -> None:
    async def story(scene: Scene) -> None:
        scene.engine.tell("a")
        for port in range(100):
            scene.peers.answers["a:5000"] = NoAnswer(f"reset at port {port}")
            await asyncio.sleep(10.0)

    assert len(logged_probe_failures(story)) == 5


def logged_probe_failures(story: Callable[[Scene], Awaitable[None]]) -> list[str]:
    with capture_logs() as logs:
        played(story)
    return [line["reason"] for line in logs if line["event"] == "a probe of a node failed"]
