"""Marked calls take turns while the node has checks, and no other call waits for them."""

import asyncio
import time
from types import SimpleNamespace

import pytest

from ringward.api.headers import BACKGROUND, BATCH_SIZE
from ringward.api.limits.background import MAX_PERMIT_S, MAX_WAIT_S, MIN_ITEMS_PER_S, BackgroundCalls
from ringward.api.services import Services
from ringward.api.settings import LimitSettings
from ringward.model.current_call import CurrentCall, current_call, set_call, waiting_for
from ringward.model.errors import InvalidRequest
from ringward.proto.base.v1.service_pb2 import DataWriteRequest
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest
from tests.support.leaping_loop import leaping
from tests.support.pacers import FixedPacer


class Node:
    def __init__(self, limits=None, *, lease_s=0):
        self.pacer = FixedPacer()
        self.calls = BackgroundCalls(self.pacer, limits)
        self.commit_wait = SimpleNamespace(wait=lambda: asyncio.sleep(lease_s))

    def write(self, **options):
        return asyncio.create_task(self._write(**options))

    async def _write(self, *, work_s=0.01, items=1000, mark="true", timeout_s=None, request=None, phase="store"):
        seen = SimpleNamespace()

        async def write(_request):
            seen.began_at = self.pacer.now()
            with waiting_for(phase):
                await asyncio.sleep(work_s)
            if not items:
                raise InvalidRequest("refused")

        services = Services.of({"Data": SimpleNamespace(write=write)}, self.commit_wait, self.calls)
        set_call(CurrentCall(SimpleNamespace(header={BACKGROUND: mark}.get)))
        current_call().set_deadline(timeout_s)
        await services.endpoints["/base.v1.Data/Write"].handler(request or DataWriteRequest(tuples=[{}] * items))
        seen.ended_at = self.pacer.now()
        seen.headers = dict(current_call().response_headers)
        return seen


async def starts(*writes):
    return pytest.approx([each.began_at for each in await asyncio.gather(*writes)], abs=0.01)


@pytest.mark.parametrize("lease_s", [0, 0.5])
def test_marked_calls_run_one_at_a_time_and_answer_before_their_pause(lease_s):
    async def story():
        node = Node(lease_s=lease_s)
        first = node.write()
        assert await starts(first, node.write(), node.write(mark=" TRUE")) == [0, 0.08, 0.16]
        assert first.result().ended_at == pytest.approx(0.01 + lease_s)
        assert first.result().headers == {BATCH_SIZE: "100"}

    leaping(story())


@pytest.mark.parametrize("mark", [None, "false", "soon"])
def test_a_write_without_the_mark_never_waits(mark):
    async def story():
        node = Node()
        assert await starts(node.write(), node.write(), ban := node.write(mark=mark)) == [0, 0.08, 0]
        assert ban.result().headers == {}

    leaping(story())


def test_without_checks_marked_calls_run_together():
    async def story():
        node = Node()
        node.pacer.has_checks = False
        assert await starts(node.write(), last := node.write()) == [0, 0]
        assert last.result().headers == {}

    leaping(story())


def test_a_call_waits_for_a_quarter_of_its_time_at_most(monkeypatch):
    monkeypatch.setattr(time, "time", lambda: 1000.0)

    async def story():
        node = Node()
        ahead = [node.write(work_s=0.9) for _ in range(10)]
        limited = ApplyRequest(not_after={"seconds": 1002})
        assert await starts(node.write(timeout_s=1), node.write(request=limited), node.write()) == [
            0.25,
            0.5,
            MAX_WAIT_S,
        ]
        await asyncio.gather(*ahead)

    leaping(story())


def test_a_blocked_call_loses_its_turn():
    async def story():
        node = Node()
        assert await starts(node.write(work_s=30), node.write(), node.write()) == [0, MAX_PERMIT_S, MAX_PERMIT_S + 0.08]
        assert await starts(node.write(), node.write()) == [30, 30.08]

    leaping(story())


@pytest.mark.parametrize("phase", ["queue", "lock"])
def test_waiting_earns_no_pause(monkeypatch, phase):
    async def story():
        node = Node()
        monkeypatch.setattr("ringward.model.current_call.perf_counter", node.pacer.now)
        assert await starts(node.write(work_s=0.1, phase=phase), node.write()) == [0, 0.1]

    leaping(story())


def test_failed_and_cancelled_calls_pass_their_turns_on():
    async def story():
        node = Node()
        failing, running, waiting, last = node.write(items=0), node.write(work_s=30), node.write(), node.write()
        await asyncio.sleep(0.09)
        running.cancel()
        waiting.cancel()
        assert await starts(last) == [0.16]
        assert isinstance(failing.exception(), InvalidRequest)

    leaping(story())


@pytest.mark.parametrize("limits", [LimitSettings(calls_at_once=4), LimitSettings(request_bytes=400_000)])
def test_waiting_calls_leave_slots_and_memory_to_the_others(limits):
    async def story():
        node = Node(limits)
        assert await starts(node.write(), node.write(), node.write()) == [0, 0.08, 0]
        assert await starts(node.write()) == [0.16]

    leaping(story())


@pytest.mark.parametrize("work_s", [0.02, 0.2])
def test_a_client_that_follows_the_batch_size_keeps_the_lowest_rate(work_s):
    async def story():
        node = Node()
        items = 100
        for _ in range(80):
            last = await node.write(work_s=work_s, items=items)
            items = int(last.headers[BATCH_SIZE])
        period_s = (await node.write()).began_at - last.began_at
        assert items / period_s == pytest.approx(MIN_ITEMS_PER_S, rel=0.05)

    leaping(story())
