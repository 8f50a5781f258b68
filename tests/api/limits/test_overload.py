"""Overload control, first in front of a simulated node, then on each transport."""

import heapq
import json
from collections import Counter, defaultdict, deque
from math import inf
from statistics import median

import grpc
import pytest
from grpc_health.v1.health_pb2 import HealthCheckRequest
from grpc_health.v1.health_pb2_grpc import HealthStub

from ringward.api.limits import overload
from ringward.api.limits.admission import flow_of, tenant_in
from ringward.api.limits.overload import OverloadControl, flow_key
from ringward.api.settings import RestSettings
from ringward.auth.roles import REQUIREMENTS
from ringward.model.caller import ALL_ROLES, Caller, TenantScope
from ringward.model.current_call import CurrentCall
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.served import SERVICE_FILES
from tests.support.client import Client, retry_delay_s
from tests.support.patience import NEVER_S
from tests.support.rest import CAN, client_of

CAPACITY = 500
CHECK = "/base.v1.Permission/Check"


class Simulation:
    """Answers ``capacity`` calls a second, taking tenants in turn. ended: arrival, tenant, code, latency.

    All calls share one connection with ``streams``, and wait at the client for one. Admitting takes ``admission_s``.
    """

    def __init__(self):
        self.control, self.now_s, self.call = OverloadControl(), 0.0, None
        self.arrivals, self.queues, self.ended, self.timers = [], defaultdict(deque), [], deque()
        self.capacity, self.streams, self.admission_s = CAPACITY, inf, 0.0
        self.in_progress, self.admitted = 0, []

    def call_later(self, delay_s, callback, **_):
        self.timers.append((self.now_s + delay_s, callback))

    def offer(self, load, seconds, *, from_s=0, tenant="a", tenants=1, timeout_s=1.0):
        for number in range(int(load * self.capacity * seconds)):
            name = tenant if tenants == 1 else str(number % tenants)
            heapq.heappush(self.arrivals, (from_s + number / load / self.capacity, name, timeout_s, 0))

    def callers(self, count, *, until_s, timeout_s):
        for _ in range(count):
            heapq.heappush(self.arrivals, (0, "a", timeout_s, until_s))

    def run(self, *, pause_at_s=inf, pause_s=0.9, read_per_s=inf):
        read = 0
        while self.arrivals or self.queues:
            if self.now_s >= pause_at_s:
                self.now_s, pause_at_s = self.now_s + pause_s, inf
            next_s = self.now_s if self.queues else max(self.now_s, self.arrivals[0][0])
            may_arrive = self.arrivals and self.in_progress < self.streams
            if self.timers and self.timers[0][0] <= next_s:
                due_s, callback = self.timers.popleft()
                self.now_s = max(self.now_s, due_s)
                callback()
            elif may_arrive and (not self.queues or max(self.arrivals[0][0], read / read_per_s) <= self.now_s):
                read += 1
                self._arrive(heapq.heappop(self.arrivals))
            else:
                queue = self.queues.pop(tenant := next(iter(self.queues)))
                self._serve(*queue.popleft())
                if queue:
                    self.queues[tenant] = queue

    def codes(self, *, from_s=0, tenant=None):
        return Counter(code for at_s, name, code, _ in self.ended if at_s >= from_s and tenant in (None, name))

    def latency_s(self, from_s=0):
        return median(took_s for at_s, _, code, took_s in self.ended if code == "ok" and at_s >= from_s)

    def _arrive(self, call):
        at_s, tenant, timeout_s, _ = call
        self.now_s = max(self.now_s, at_s)
        key = flow_key(tenant, CHECK, timeout_s)
        if self.in_progress + 1 >= self.streams:
            self.control.note_upstream(key, queued=0, fills_connection=True)
        if self.control.refuses(key):
            self._end(call, "refused", pause_s=0.1)
        else:
            # The node does not know how long a call has waited for a stream.
            began_s = at_s if self.streams == inf else self.now_s
            self.queues[tenant].append((call, self.control.enter(key, began_s), began_s))
            self.admitted.append(at_s)
            self.in_progress += 1
            self.now_s += self.admission_s

    def _serve(self, call, flow, began_s):
        self.in_progress -= 1
        deadline_s, self.call = call[0] + call[2], CurrentCall()
        self.call.add_wait("queue", self.now_s - began_s)
        if self.now_s > deadline_s:
            code = "late"
        elif self.control.drops(flow, began_s, began_s + call[2]):
            code = "refused"
        else:
            self.now_s += 1 / self.capacity - self.admission_s
            code = "ok" if self.now_s < deadline_s else "late"
        self.control.leave(flow, began_s, began_s + call[2] if code == "ok" else 0)
        self._end(call, code)

    def _end(self, call, code, pause_s=0.0):
        self.ended.append((*call[:2], code, self.now_s - call[0]))
        if self.now_s < call[3]:
            heapq.heappush(self.arrivals, (self.now_s + pause_s, *call[1:]))


@pytest.fixture
def simulated(monkeypatch):
    node = Simulation()
    monkeypatch.setattr(overload, "perf_counter", lambda: node.now_s)
    monkeypatch.setattr(overload, "current_call", lambda: node.call)
    monkeypatch.setattr(overload, "get_running_loop", lambda: node)
    return node


@pytest.mark.parametrize(
    ("load", "timeout_s", "tenants"),
    [(1.3, 1, 1), (2, 1, 1), (5, 1, 1), (2, 0.1, 1), (1.5, 10, 1), (1.5, inf, 1), (2, 1, 2000)],
)
def test_overload_is_refused_and_the_capacity_answered_quickly(simulated, load, timeout_s, tenants):
    simulated.offer(load, 15, timeout_s=timeout_s, tenants=tenants)
    simulated.offer(0.5, 4, from_s=15)
    simulated.run()
    assert simulated.codes()["ok"] - simulated.codes(from_s=15)["ok"] > 0.9 * 15 * CAPACITY
    assert simulated.latency_s() < 0.2
    assert simulated.codes(from_s=2)["late"] == 0
    assert simulated.control.refused == simulated.codes()["refused"]
    assert set(simulated.codes(from_s=16)) == {"ok"}
    assert simulated.latency_s(from_s=16) < 0.01
    assert not simulated.control.is_contended


def test_the_limit_does_not_shrink_with_the_load_after_an_overload(simulated):
    simulated.offer(2, 3)
    for number in range(1, 20):
        simulated.offer(100, 0.0012, from_s=3 + 0.3 * number)  # 60 calls at once
    simulated.run()
    assert set(simulated.codes(from_s=4)) == {"ok"}


@pytest.mark.parametrize("pause_s", [1.5, 5])
def test_the_limit_outlasts_a_stall_of_the_event_loop(simulated, pause_s):
    simulated.offer(2, 4 + pause_s)
    simulated.run(pause_at_s=3, pause_s=pause_s)
    assert sum(3 <= at_s < 3 + pause_s for at_s in simulated.admitted) < 0.25 * CAPACITY


def test_a_steep_overload_is_refused_before_much_work_is_wasted(simulated):
    simulated.admission_s = 0.12 / CAPACITY
    simulated.offer(0.5, 1)
    simulated.offer(8, 3, from_s=1)
    simulated.run()
    assert set(simulated.codes()) == {"ok", "refused"}
    assert simulated.codes(from_s=1)["ok"] > 0.95 * 3 * CAPACITY


@pytest.mark.parametrize("load", [2, 4])
def test_no_call_expires_at_the_client_when_a_flood_would_take_all_streams_of_a_connection(simulated, load):
    simulated.capacity, simulated.streams = 4_000, 512
    simulated.offer(load, 2.5)
    simulated.offer(0.05, 2.5, tenant="b")
    simulated.run()
    assert set(simulated.codes(tenant="b")) == {"ok"}
    assert set(simulated.codes()) == {"ok", "refused"}
    assert simulated.codes()["ok"] > 0.95 * 2.5 * 4_000


def test_a_burst_that_fills_a_connection_is_not_refused(simulated):
    simulated.capacity, simulated.streams = 4_000, 512
    simulated.offer(100, 0.01, timeout_s=2.5)
    simulated.run()
    assert simulated.codes() == {"ok": 4_000}


def test_the_tenant_that_floods_bears_the_refusals(simulated):
    simulated.offer(2, 5)
    simulated.offer(0.3, 5, tenant="b")
    simulated.run()
    assert set(simulated.codes(tenant="b")) == {"ok"}
    assert simulated.codes(tenant="a")["refused"] > 5 * CAPACITY


@pytest.mark.parametrize("timeout_s", [inf, 12])
@pytest.mark.parametrize("sent_in_s", [0.01, 4])
def test_a_burst_is_not_refused(simulated, sent_in_s, timeout_s):
    simulated.offer(5000 / CAPACITY / sent_in_s, sent_in_s, timeout_s=timeout_s)
    simulated.run()
    assert simulated.codes() == {"ok": 5000}


def test_a_burst_that_the_node_reads_slowly_is_not_refused(simulated):
    simulated.offer(1000, 0.01, timeout_s=60)
    simulated.run(read_per_s=1.2 * CAPACITY)
    assert simulated.codes() == {"ok": 5000}


@pytest.mark.parametrize(("callers", "timeout_s"), [(256, 1), (2000, inf)])
def test_callers_that_wait_for_their_answers_are_not_refused(simulated, callers, timeout_s):
    simulated.callers(callers, until_s=20, timeout_s=timeout_s)
    simulated.run()
    assert set(simulated.codes()) == {"ok"}


@pytest.mark.parametrize(("callers", "load"), [(200, 0), (0, 0.5)])
def test_a_pause_of_the_node_starts_no_refusals(simulated, callers, load):
    simulated.callers(callers, until_s=6, timeout_s=1)
    simulated.offer(load, 6)
    simulated.run(pause_at_s=2)
    assert simulated.codes()["refused"] == 0


def test_callers_that_always_miss_their_deadlines_are_limited(simulated):
    simulated.callers(600, until_s=6, timeout_s=1)
    simulated.run()
    assert set(simulated.codes(from_s=3)) == {"ok", "refused"}


@pytest.mark.slow
def test_callers_that_send_again_after_a_refusal_do_not_keep_the_limit(simulated):
    simulated.callers(200, until_s=35, timeout_s=1)
    simulated.offer(2, 3)
    simulated.run()
    assert simulated.codes(from_s=10)["refused"] > 0
    assert set(simulated.codes(from_s=32)) == {"ok"}


def test_idle_flows_are_forgotten(simulated):
    for number in range(10):
        simulated.offer(2, 0.3, from_s=3 * number, tenant=str(number))
    simulated.run()
    assert repr(simulated.control) == "<OverloadControl 1 flows>"


def test_the_tenant_is_the_first_field_of_every_request():
    for method in (each for file in SERVICE_FILES for one in file.services_by_name.values() for each in one.methods):
        if field := REQUIREMENTS[f"/{method.containing_service.full_name}/{method.name}"].tenant_field:
            assert method.input_type.fields_by_name[field].number == 1
    twice = b"".join(pb.PermissionCheckRequest(tenant_id=name, **CAN).SerializeToString() for name in "ab")
    assert tenant_in(twice) == pb.PermissionCheckRequest.FromString(twice).tenant_id
    assert tenant_in(b"\xff") == ""


def test_a_caller_cannot_use_up_the_share_of_a_tenant_that_is_not_its_own():
    caller = Caller("key", roles=ALL_ROLES, tenants=TenantScope(["a*"]))
    assert [flow_of(CHECK, caller, tenant, None)[0] for tenant in ("a", "b", "a" * 200)] == ["a", "", ""]


@pytest.mark.both_transports
async def test_an_overloaded_node_refuses_checks_and_lookups_but_not_writes_or_health(transport, monkeypatch):
    monkeypatch.setattr(OverloadControl, "refuses", lambda _, key: key[0] == "t1")
    monkeypatch.setattr(OverloadControl, "is_contended", property(lambda _: True, lambda *_: None), raising=False)
    settings = NodeSettings(
        host="127.0.0.1", grpc_port=0, grpc_transport=transport, grace_s=0.1, http=RestSettings(port=0)
    )
    async with (
        open_node(settings) as node,
        grpc.aio.insecure_channel(node.grpc_address) as channel,
        client_of(node.rest_url) as rest,
    ):
        client = Client(channel)
        await client.call("Schema.Write", pb.SchemaWriteRequest(tenant_id="t1", schema="entity doc {}"))
        await HealthStub(channel).Check(HealthCheckRequest())
        revocation = {"tuple_filter": {"entity": {"type": "doc"}}, "attribute_filter": {}}
        assert (await rest.post("/v1/tenants/t1/data/delete", revocation)).status == 200
        assert (await rest.post("/v1/tenants/t2/permissions/check", CAN)).status == 404
        for name in ("Check", "BulkCheck", "LookupEntity", "Expand"):
            with pytest.raises(grpc.aio.AioRpcError) as refused:
                await client.call(f"Permission.{name}", getattr(pb, f"Permission{name}Request")(tenant_id="t1"))
            assert (refused.value.code().name, retry_delay_s(refused.value)) == ("RESOURCE_EXHAUSTED", 0.25)
            assert refused.value.trailing_metadata()["grpc-retry-pushback-ms"] == "250"
        for path in (
            *(f"/v1/tenants/t1/permissions/{name}" for name in ("check", "lookup-entity", "lookup-entity-stream")),
            *("/access/v1/evaluation", "/t1/access/v1/search/subject"),
        ):
            answer = await rest.post(path, CAN)
            assert (answer.status, answer.headers["Retry-After"]) == (429, "1")
            assert "the call had no effect" in str(answer.body)


@pytest.mark.slow
@pytest.mark.both_transports
@pytest.mark.parametrize("name", ["Check", "Expand"])
async def test_a_retry_policy_waits_for_the_pushback_instead_of_its_backoff(node_settings, monkeypatch, name):
    refusals = [True, True]
    monkeypatch.setattr(OverloadControl, "refuses", lambda *_: bool(refusals) and refusals.pop())
    monkeypatch.setattr(OverloadControl, "is_contended", property(lambda _: True, lambda *_: None), raising=False)
    backoff = {"initialBackoff": f"{NEVER_S}s", "maxBackoff": f"{NEVER_S}s", "backoffMultiplier": 1}
    policy = {"maxAttempts": 3, "retryableStatusCodes": ["RESOURCE_EXHAUSTED"], **backoff}
    options = [("grpc.service_config", json.dumps({"methodConfig": [{"name": [{}], "retryPolicy": policy}]}))]
    async with open_node(node_settings) as node, grpc.aio.insecure_channel(node.grpc_address, options) as channel:
        with pytest.raises(grpc.aio.AioRpcError) as admitted:
            await Client(channel).call(f"Permission.{name}", getattr(pb, f"Permission{name}Request")(tenant_id="t1"))
    assert (admitted.value.code().name, refusals) == ("INVALID_ARGUMENT", [])
    assert "grpc-retry-pushback-ms" not in admitted.value.trailing_metadata()
