"""Slow calls are logged with the phases of their time, at a limited rate."""

from contextvars import Context

import pytest
from structlog.testing import capture_logs

from ringward.api.observation.observation import EdgeTransport
from ringward.api.observation.slow_calls import LINES_PER_WINDOW, WINDOW_S, SlowCalls
from ringward.model import current_call
from ringward.model.caller import ALL_ROLES, Caller
from ringward.model.current_call import CurrentCall, set_call, waiting_for

WRITE, WATCH = "/base.v1.Data/Write", "/base.v1.Watch/Watch"


def test_log_line_has_the_caller_and_phase_timings(monkeypatch):
    now_s = 0.0
    monkeypatch.setattr(current_call, "perf_counter", lambda: now_s)
    on_end = SlowCalls(1.0, ()).of(EdgeTransport.HTTP, WRITE).began(None)

    def call():
        nonlocal now_s
        set_call(CurrentCall())
        current_call.current_call().tenant = "acme"
        current_call.current_call().caller = Caller("hr-sync", roles=ALL_ROLES)
        current_call.current_call().peer = "b:5000"
        with waiting_for("head"), waiting_for("store"):
            now_s += 0.25
        now_s += 0.125
        with waiting_for("store"):
            now_s += 0.5
            with waiting_for("lock"):
                now_s += 7
                on_end("CANCELLED", None, now_s)

    with capture_logs() as logs:
        Context().run(call)
    origin = {"method": WRITE[1:], "transport": "http", "tenant": "acme", "caller": "hr-sync", "code": "CANCELLED"}
    times = {"took_ms": 7875, "head_ms": 250, "store_ms": 500, "lock_ms": 7000, "engine_ms": 125}
    assert logs == [
        {"event": "a call was slow", "log_level": "warning", **origin, **times, "peer": "b:5000", "skipped": 0}
    ]


@pytest.mark.parametrize(("rpc", "taken_s"), [(WRITE, 0.99), (WATCH, 60), ("/grpc.health.v1.Health/Watch", 60)])
def test_quick_calls_and_streams_are_not_logged(rpc, taken_s):
    with capture_logs() as logs:
        SlowCalls(1.0, {WATCH}).of(EdgeTransport.GRPC, rpc).began(None)("OK", None, taken_s)
    assert logs == []


def test_lines_are_limited_and_the_next_one_counts_the_rest():
    now_s = 0.0
    observer = SlowCalls(1.0, (), lambda: now_s).of(EdgeTransport.GRPC, WRITE)
    with capture_logs() as logs:
        for _ in range(100):
            observer.began(None)("OK", None, 2.0)
        observer.answered_together(30, 2.0, ())
        now_s += WINDOW_S
        observer.began(None)("OK", None, 2.0)
    assert [line["skipped"] for line in logs] == [0] * LINES_PER_WINDOW + [130 - LINES_PER_WINDOW]


def test_the_wait_for_the_read_lease_is_named_and_makes_no_call_slow():
    def call(taken_s):
        set_call(CurrentCall())
        current_call.current_call().add_wait("lease", 1.1)
        SlowCalls(1.0, ()).of(EdgeTransport.GRPC, WRITE).began(None)("OK", None, taken_s)

    with capture_logs() as logs:
        Context().run(call, 1.2)
        Context().run(call, 2.2)
    assert [(line["took_ms"], line["lease_ms"]) for line in logs] == [(2200, 1100)]
