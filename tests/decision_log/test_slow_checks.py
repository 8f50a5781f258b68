"""The limits on the records of slow checks."""

from contextvars import Context

from structlog.testing import capture_logs

from ringward.api.observation.observation import EdgeTransport
from ringward.api.observation.slow_calls import LINES_PER_WINDOW, WINDOW_S, SlowCalls
from ringward.api.settings import DecisionLogSettings
from ringward.decision_log.records import DecisionEncoder
from ringward.decision_log.search import as_decision
from ringward.decision_log.slow_checks import RECORDS_PER_CALL, RECORDS_PER_WINDOW, SlowCheckRecorder
from ringward.model.check import CheckRequest, Question
from ringward.model.current_call import NO_HEADERS, CurrentCall, set_call
from ringward.model.decision_log import AskedChecks
from ringward.model.tuples import EntityRef, SubjectRef

QUESTION = Question(EntityRef("doc", "1"), "view", SubjectRef("user", "ann"))


class SlowNode:
    """A log of slow calls, and a queue of records that is never emptied."""

    def __init__(self, queue_size=10_000):
        self.now_s = 0.0
        self.records = []
        self.room_now = queue_size
        settings = DecisionLogSettings(queue_size=queue_size)
        self.keeper = SlowCheckRecorder(settings, DecisionEncoder("n", 1), self, slow_s=1, clock=lambda: self.now_s)
        self._calls = SlowCalls(1, (), lambda: self.now_s, keeper=self.keeper)
        self._observers = {}

    def put(self, record):
        self.room_now -= 1
        self.records.append(as_decision(record))

    def end(self, *, rpc="Check", items=1, taken_s=2, lease_s=0, code="CANCELLED", error=None):
        request = CheckRequest("t1", (QUESTION,) * items, 20)
        call = CurrentCall(NO_HEADERS)
        call.checks = {id(request): AskedChecks(rpc, request)}
        call.add_wait("lease", lease_s)
        context = Context()
        context.run(set_call, call)
        observer = self._observers.setdefault(rpc, self._calls.of(EdgeTransport.GRPC, rpc))
        context.run(observer.began(None), code, error, taken_s)


def test_quick_calls_and_intended_waits_are_not_recorded():
    node = SlowNode()
    node.end(taken_s=0.9)
    node.end(lease_s=1.5)
    assert (node.records, node.keeper.left_out) == ([], 0)


def test_a_flood_is_bounded_and_counted_but_logged_calls_are_still_recorded():
    node = SlowNode()
    for _ in range(1000):
        node.end()
    kept = LINES_PER_WINDOW + RECORDS_PER_WINDOW
    assert (len(node.records), node.keeper.left_out) == (kept, 1000 - kept)
    node.end(rpc="BulkCheck", items=3)
    assert len(node.records) == kept + 3
    node.now_s += WINDOW_S
    for _ in range(1000):
        node.end()
    assert len(node.records) == 2 * kept + 3


def test_slow_checks_leave_half_of_the_queue_and_the_line_says_what_is_missing():
    node = SlowNode(queue_size=2 * RECORDS_PER_CALL + 20)
    with capture_logs() as logs:
        for items in (5, 1000, 7, 1):
            node.end(items=items)
    assert [line.get("unrecorded") for line in logs] == [None, 1000 - RECORDS_PER_CALL, 2, 1]
    assert len(node.records) == node.room_now


def test_the_text_of_an_unexpected_exception_is_not_recorded():
    node = SlowNode()
    node.end(code="INTERNAL", error=KeyError("a masked value"))
    assert [record.error for record in node.records] == ["INTERNAL: the call ended without an answer"]
