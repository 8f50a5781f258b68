"""Which checks are recorded, and what happens when the queue is full."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from time import perf_counter

import pytest

from ringward.api.settings import DecisionLogSettings, DecisionRule, WhenFull
from ringward.cluster.invoker.results import CheckResults
from ringward.cluster.invoker.state.state import State
from ringward.decision_log.recorder import DecisionRecorder
from ringward.decision_log.records import DecisionEncoder
from ringward.decision_log.search import as_decision
from ringward.model.caller import ALL_ROLES, Caller
from ringward.model.check import CheckAnswer, CheckRequest, Question, Verdict
from ringward.model.errors import AuthzError, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.telemetry.export_queue import ExportQueue, ExportQueueSettings

RULES = (DecisionRule("t1", "ping", 0.0), DecisionRule("", "audit", 1.0))

SHOP = Caller("shop", roles=ALL_ROLES)


class Call:
    """A call with headers."""

    peer = "127.0.0.1:1"

    def header(self, name: str) -> str | None:
        trace = f"00-{'a' * 32}-{'b' * 16}-01"
        return {"user-agent": "me", "x-request-id": "r1", "traceparent": trace}.get(name)


def asked(permission: str, tenant: str = "t1") -> CheckRequest:
    return CheckRequest(tenant, (Question(EntityRef("a", "1"), permission, SubjectRef("u", "1")),), 20)


def answered(verdict: Verdict | AuthzError) -> CheckResults:
    return CheckResults((CheckAnswer(verdict, 1),), State(None, Snapshot(2, 2), "v"), ((),), (True,))


def recorder_of(settings: DecisionLogSettings, taken: list[str], chance: float = 0.5) -> tuple[DecisionRecorder, Queue]:
    async def take(batch: Sequence[str]) -> None:
        taken.extend(batch)

    queue = ExportQueue("decisions", "here", take, ExportQueueSettings(max_waiting=settings.queue_size))
    encoder = DecisionEncoder("n", 1)
    return DecisionRecorder(settings, encoder, queue, chance=lambda: chance), queue


Queue = ExportQueue[str]


@pytest.mark.parametrize(
    ("permission", "tenant", "verdict", "is_recorded"),
    [
        ("view", "t1", Verdict.ALLOWED, False),
        ("view", "t1", Verdict.DENIED, True),
        ("view", "t1", Unavailable("away"), True),
        ("ping", "t1", Verdict.DENIED, False),
        ("ping", "t2", Verdict.DENIED, True),
        ("audit", "t2", Verdict.ALLOWED, True),
    ],
)
async def test_sample_rates_and_rules_select_the_recorded_checks(
    permission: str, tenant: str, verdict: Verdict | AuthzError, *, is_recorded: bool
) -> None:
    recorder, queue = recorder_of(DecisionLogSettings(sample_allowed=0.4, rules=RULES), [])
    await recorder.record("Check", asked(permission, tenant), answered(verdict), perf_counter())
    assert queue.counts.waiting == is_recorded
    recorder.record_cached(
        asked(permission, tenant), answered(verdict), call=Call(), caller=SHOP, began_s=perf_counter()
    )
    assert queue.counts.waiting == 2 * is_recorded


async def test_a_record_identifies_the_caller() -> None:
    taken: list[str] = []
    recorder, queue = recorder_of(DecisionLogSettings(), taken)
    recorder.record_cached(asked("view"), answered(Verdict.DENIED), call=Call(), caller=SHOP, began_s=perf_counter())
    await send(queue)
    found = as_decision(taken[0])
    assert (found.caller.address, found.caller.agent, found.caller.key_id) == ("127.0.0.1:1", "me", "shop")
    assert (found.request_id, found.trace_id, found.cached) == ("r1", "a" * 32, True)


@pytest.mark.slow
async def test_a_full_queue_drops_records_unless_blocking_is_enabled() -> None:
    taken: list[str] = []
    recorder, queue = recorder_of(DecisionLogSettings(queue_size=2), taken)
    for _ in range(3):
        assert recorder.record_cached(
            asked("view"), answered(Verdict.DENIED), call=Call(), caller=SHOP, began_s=perf_counter()
        )
    assert (queue.counts.waiting, queue.counts.lost) == (2, 1)

    recorder, queue = recorder_of(DecisionLogSettings(queue_size=2, when_full=WhenFull.WAIT), taken)
    for is_taken in (True, True, False):
        assert (
            recorder.record_cached(
                asked("view"), answered(Verdict.DENIED), call=Call(), caller=SHOP, began_s=perf_counter()
            )
            is is_taken
        )
    late = [
        asyncio.create_task(recorder.record("Check", asked("view"), answered(Verdict.DENIED), perf_counter()))
        for _ in range(5)
    ]
    await asyncio.sleep(0)
    assert not any(task.done() for task in late)
    running = asyncio.create_task(queue.run())
    await asyncio.gather(*late)
    await queue.finish()
    running.cancel()
    assert (len(taken), queue.counts.lost) == (7, 0)


async def send(queue: Queue) -> None:
    running = asyncio.create_task(queue.run())
    await queue.finish()
    running.cancel()
