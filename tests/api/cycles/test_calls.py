"""No call leaves a reference cycle, however it ends. A cycle keeps the call's memory until a full collection."""

import asyncio
import logging
from contextlib import AsyncExitStack
from dataclasses import replace
from itertools import count

import asyncpg
import pytest
from google.protobuf.json_format import MessageToDict
from hypothesis import HealthCheck, Phase, given, settings

from ringward.api.settings import DecisionLogSettings, OperationsSettings, RestSettings, WatchSettings
from ringward.convert import attribute_to_proto, context_to_proto, tuple_to_proto
from ringward.explain.impact.draft_times import DraftComparison
from ringward.model.current_call import StalenessBound
from ringward.node.node import open_node
from ringward.node.settings import ClusterSettings, DatabaseEngine, DatabaseSettings, GrpcTransport
from ringward.proto.ringward.v1.past_pb2 import PastRequest
from ringward.storage.postgres.settings import PostgresSettings
from tests.api.garbage import no_cycles
from tests.support.cases import cases
from tests.support.every_call import CALLS, any_caller
from tests.support.extended import if_extended
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.processes import free_ports

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("no_half_close")]

_numbers = count()
_QUESTIONS = [call for call in CALLS.values() if "/permissions/" in call.path]
_SETUPS = [
    "native, embedded",
    "rest, embedded",
    *if_extended("native, postgres", "native, ring", "rest, no index", "grpcio, postgres"),
]


@pytest.fixture
async def caller(request, setup, node_settings, tmp_path, caplog):
    transport, layout = setup.split(", ")
    caplog.set_level(logging.CRITICAL)  # captured records would keep their errors reachable
    chosen = replace(
        node_settings,
        grpc_transport=GrpcTransport.GRPCIO if transport == "grpcio" else GrpcTransport.AUTO,
        http=RestSettings(port=0, console=True),
        operations=OperationsSettings(port=0),
        watch=WatchSettings(enabled=True, heartbeat_interval_s=0.05),
        decisions=DecisionLogSettings(path=tmp_path / "decisions.jsonl", sample_allowed=1.0, keeps_slow=True),
    )
    if layout != "embedded":
        postgres = PostgresSettings(request.getfixturevalue("database"))
        chosen = replace(chosen, database=DatabaseSettings(DatabaseEngine.POSTGRES, postgres=postgres))
    if layout in ("no index", "ring"):
        chosen = replace(chosen, index_bytes=0, answer_cache_entries=1)
    if layout == "stale in outages":
        chosen = replace(chosen, staleness=StalenessBound(outage_s=NEVER_S))
    async with AsyncExitStack() as stack:
        if layout == "ring":
            ports = free_ports(2)
            engine = "static://" + ",".join(f"127.0.0.1:{port}" for port in ports)
            other, own = (ClusterSettings(engine, port=port, joining_s=1.0, grace_s=0.1) for port in ports)
            await stack.enter_async_context(open_node(replace(chosen, cluster=other, decisions=None)))
            chosen = replace(chosen, cluster=own)
        node = await stack.enter_async_context(open_node(chosen))
        protocol = "rest" if transport == "rest" else "grpc"
        caller = await stack.enter_async_context(any_caller(node.grpc_address, node.rest_url, protocol))
        # What a process does only once, such as importing modules, may leave cycles.
        async for call in every_call(caller):
            await caller.succeed(call)
        yield caller


async def every_call(caller):
    """Yield a call of each kind. They succeed if they are sent in this order."""
    tenant = f"tenant-{next(_numbers)}"
    for name, example in CALLS.items():
        call = example if name == "tenancyDelete" else example._replace(tenant=tenant)
        if name == "pastAsk":
            write = CALLS["dataWriteRelationships"]._replace(tenant=tenant)
            token = (await caller.succeed(write, request_id="cleanup-17"))["snap_token"]
            for question in in_the_past(CALLS.values(), tenant, token):
                yield question
        elif name in ("undoApply", "cascadeApply"):
            plan = await caller.succeed(CALLS[name.replace("Apply", "Plan")]._replace(tenant=tenant))
            yield call.having(plan_id=plan["summary"]["plan_id"])
        else:
            yield call


def in_the_past(calls, tenant, token):
    """Yield those of the calls that can be asked about the past, as such questions."""
    bodies = {call.method.input_type: call.body for call in calls if call.rpc}
    for field in PastRequest.DESCRIPTOR.oneofs_by_name["question"].fields:
        if body := bodies.get(field.message_type):
            yield CALLS["pastAsk"]._replace(tenant=tenant, body={"snap_token": token, field.name: body})


@pytest.mark.parametrize("setup", _SETUPS)
async def test_calls_that_succeed(caller):
    with no_cycles():
        async for call in every_call(caller):
            await caller.succeed(call)


@pytest.mark.extended
@pytest.mark.parametrize("setup", _SETUPS)
async def test_calls_that_are_refused(caller):
    refused = 0
    with no_cycles():
        async for call in every_call(caller):
            for wrong in {repr(each): each for each in mistakes(call)}.values():
                # Equal calls share work, and then its error.
                outcomes = await asyncio.gather(caller.send(wrong), caller.send(wrong))
                refused += not outcomes[0].is_ok
            await caller.send(call)
    assert refused > 2 * len(CALLS)


def mistakes(call):
    if call.rpc.startswith("ringward.v1.Playground"):  # it runs in another process, which is slow to start
        return
    yield call._replace(tenant="without-schema")
    yield call._replace(tenant="in,valid")
    yield call._replace(body={})
    yield call.having(permission="unknown", schema="entity {", continuous_token="?", snap_token="?", plan_id="0")
    yield call.having(schema="entity doc { permission view = unknown }")
    yield call.having(schema="entity doc {}\nrule broken(a integer) { a > 'b' }")
    if "metadata" in call.body:
        known = call.method.input_type.fields_by_name["metadata"].message_type.fields_by_name
        for name in sorted({"schema_version", "snap_token"}.intersection(known)):
            yield call.having(metadata=call.body["metadata"] | {name: "unknown"})


@pytest.mark.extended
@pytest.mark.parametrize("setup", _SETUPS)
@settings(max_examples=40, deadline=None, phases=[Phase.generate], suppress_health_check=list(HealthCheck))
@given(case=cases())
async def test_questions_about_random_schemas(caller, case):
    tenant = f"tenant-{next(_numbers)}"
    write = CALLS["dataWrite"].having(
        tuples=[MessageToDict(tuple_to_proto(row)) for row in case.tuples],
        attributes=[MessageToDict(attribute_to_proto(each)) for each in case.attributes],
    )
    with no_cycles():
        await caller.succeed(CALLS["schemaWrite"].having(schema=case.schema)._replace(tenant=tenant))
        for row in write.body["tuples"]:  # the schema refuses some
            await caller.send(write.having(tuples=[row])._replace(tenant=tenant))
        token = (await caller.succeed(write.having(tuples=[])._replace(tenant=tenant)))["snap_token"]
        for depth, question in enumerate(case.questions, 3):
            calls = [asking(call, question, case.context, depth)._replace(tenant=tenant) for call in _QUESTIONS]
            await asyncio.gather(*map(caller.send, [*calls, *in_the_past(calls, tenant, token)]))
        changed = case.schema.replace(" or ", " and ", 2)
        await caller.succeed(CALLS["insightCompareSchema"].having(schema=changed)._replace(tenant=tenant))
        links = [{"tuple_filter": {"relation": "parent"}}]
        await caller.succeed(CALLS["previewPreviewDelete"].having(filters=links)._replace(tenant=tenant))
        await caller.send(CALLS["tenancyDelete"]._replace(tenant=tenant))


def asking(call, question, context, depth):
    entity, permission, subject = question.entity, question.permission, question.subject
    item = {"entity": entity._asdict(), "permission": permission, "subject": subject._asdict()}
    return call.having(
        **item,
        items=[item, item | {"permission": "admin"}],
        entity_type=entity.type,
        columns=["parent"],
        page_size=1,
        context=MessageToDict(context_to_proto(context)),
        metadata={"depth": depth} if call.body.get("metadata") else {},
    )


class StatementFault:
    """Lets some statements pass, and then fails all further ones, or holds them up."""

    def __init__(self, monkeypatch, error):
        self._error = error
        self._left = None
        self.is_reached = asyncio.Event()
        self._is_over = asyncio.Event()
        for name in ("execute", "_do_execute"):
            monkeypatch.setattr(asyncpg.Connection, name, self._guarded(getattr(asyncpg.Connection, name)))

    def begin(self, *, after):
        self._left = after
        self.is_reached.clear()
        self._is_over.clear()

    def end(self):
        self._left = None
        self._is_over.set()

    def _guarded(self, run):
        async def guarded(connection, query, *arguments, **options):
            if self._left:
                self._left -= 1
            elif self._left == 0 and query != "ROLLBACK":
                self.is_reached.set()
                if self._error:
                    raise self._error("a fault of the test")
                await self._is_over.wait()
            return await run(connection, query, *arguments, **options)

        return guarded


@pytest.mark.extended
# No ring over grpcio: that library leaves a cycle of its own when a call to a peer is cancelled.
@pytest.mark.parametrize("setup", ["native, ring", "rest, stale in outages", "grpcio, stale in outages"])
@pytest.mark.parametrize("end", ["failure", "lost connection", "deadline", "cancellation"])
async def test_calls_that_are_interrupted_at_each_statement(caller, monkeypatch, end):
    errors = {"failure": asyncpg.DataCorruptedError, "lost connection": asyncpg.AdminShutdownError}
    fault = StatementFault(monkeypatch, errors.get(end))
    interrupted = 0
    with no_cycles():
        async for call in every_call(caller):
            for passing in range(12):
                fault.begin(after=passing)
                await send_into(fault, caller, call, end)
                fault.end()
                if not fault.is_reached.is_set():
                    break
                interrupted += 1
            await caller.send(call)
    assert interrupted > len(CALLS)


async def send_into(fault, caller, call, end):
    # A write whose commit is cut off would wait for its outcome.
    timeout_s = {"deadline": 0.1, "lost connection": 0.3}.get(end, PATIENCE_S)
    sending = asyncio.gather(*(caller.send(call, timeout_s=timeout_s) for _ in range(3)), return_exceptions=True)
    if end == "cancellation":
        reaching = asyncio.create_task(fault.is_reached.wait())
        await asyncio.wait([sending, reaching], return_when=asyncio.FIRST_COMPLETED)
        reaching.cancel()
        sending.cancel()
    await asyncio.gather(sending, return_exceptions=True)
    # The node should see that its callers have left before the statement goes on.
    await asyncio.sleep(0.01)


@pytest.mark.parametrize("setup", ["rest, embedded", *if_extended("native, embedded", "grpcio, embedded")])
async def test_a_comparison_that_is_cancelled_in_its_own_task(caller, monkeypatch):
    has_begun, has_ended = asyncio.Event(), asyncio.Event()

    async def endless(_comparison):
        has_begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            has_ended.set()

    monkeypatch.setattr(DraftComparison, "run", endless)
    write = CALLS["schemaWrite"]._replace(tenant=f"tenant-{next(_numbers)}")
    compare = CALLS["insightCompareSchema"].having(schema="entity user {}")._replace(tenant=write.tenant)
    await caller.succeed(write)
    with no_cycles():
        sending = asyncio.create_task(caller.send(compare))
        await has_begun.wait()
        sending.cancel()
        await asyncio.gather(sending, has_ended.wait(), return_exceptions=True)
        await caller.succeed(write)  # lets the cancelled call unwind
