"""Both clients under OpenTelemetry's gRPC instrumentation, with a real node that sends its spans to a collector."""

import asyncio
import gc
import os
import re
import shlex
import sys
from pathlib import Path
from threading import Event

import grpc
import pytest
from opentelemetry import trace
from opentelemetry.instrumentation.grpc import GrpcAioInstrumentorClient, GrpcInstrumentorClient
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from ringward_client import AsyncClient, CallFailed, Client, Unavailable
from tests.sdk.awaited import next_of
from tests.support.collector import Collector, values_of
from tests.support.eventually import wait_until
from tests.support.page_steps import File, steps_of
from tests.support.patience import PATIENCE_S
from tests.support.processes import free_port
from tests.support.programs import ROOT, read_until, started

pytestmark = pytest.mark.slow

QUESTION = ("user:ann", "view", "document:plan")
OWNER = "document:plan#owner@user:ann"
CHECK = "base.v1.Permission/Check"
WATCH = "ringward.v1.Feed/Watch"


@pytest.fixture
async def collector():
    async with Collector().running() as running:
        yield running


@pytest.fixture
def ringward_address(collector, tmp_path):
    """A node that traces only the calls that the caller has sampled."""
    listeners = ("--server-host=127.0.0.1", "--grpc-port=0", "--http-enabled=false")
    tracer = ("--tracer-enabled", "--tracer-exporter=otlp", f"--tracer-endpoint=http://127.0.0.1:{collector.http_port}")
    options = ("--database-engine=memory", "--service-watch-enabled", "--log-level=error", "--tracer-sample-ratio=0")
    at_once = {"OTEL_BSP_SCHEDULE_DELAY": "0"}
    with started("serve", *listeners, *tracer, *options, home=tmp_path, environment=at_once) as process:
        yield read_until(process, "gRPC").split()[1]


@pytest.fixture
def relay(new_relay):
    """Request it before ``application``, so that its own channel is not instrumented."""
    return new_relay()


class TracedApplication:
    """The spans of this process, and those of the node below them."""

    def __init__(self, collector):
        self.collector = collector
        self.exporter = InMemorySpanExporter()
        self.provider = TracerProvider(shutdown_on_exit=False)
        self.provider.add_span_processor(SimpleSpanProcessor(self.exporter))

    def request(self):
        return self.provider.get_tracer("application").start_as_current_span("request")

    def calls_in(self, request):
        """The instrumentation's finished spans that are children of a request."""
        return [span for span in self.exporter.get_finished_spans() if span.parent == request.get_span_context()]

    async def node_span(self, request, name):
        """Wait for the node's span of that name below one of a request's calls, and return its attributes."""

        def found():
            calls = {(call.context.trace_id, call.context.span_id) for call in self.calls_in(request)}
            return [
                span
                for span in self.collector.spans
                if span.name == name and (int.from_bytes(span.trace_id), int.from_bytes(span.parent_span_id)) in calls
            ]

        await wait_until(lambda: bool(found()))
        return values_of(found()[0].attributes)


@pytest.fixture
def application(collector, monkeypatch, caplog):
    traced = TracedApplication(collector)
    monkeypatch.setattr(trace, "_TRACER_PROVIDER", traced.provider)  # the public function works once for a process
    instrumentors = (GrpcInstrumentorClient(), GrpcAioInstrumentorClient())
    for each in instrumentors:
        each.instrument()
    yield traced
    for each in instrumentors:
        each.uninstrument()
    assert [record.message for record in caplog.get_records("call") if record.name.startswith("opentelemetry")] == []


async def end(commits):
    await commits.aclose() if hasattr(commits, "aclose") else commits.close()


async def test_concurrent_requests_each_have_their_own_calls(application, connect, ringward_address):
    authz = connect(ringward_address)

    async def handle(name):
        with application.request() as request:
            token = await authz.write(f"document:{name}#owner@user:{name}")
            assert await authz.check(f"user:{name}", "view", f"document:{name}", snap_token=token)
            assert await authz.lookup_entities(f"user:{name}", "view", "document") == [name]
            assert await authz.check_many([(f"user:{name}", "view", f"document:{name}")]) == [True]
        assert (await application.node_span(request, CHECK))["ringward.entity"] == f"document:{name}"
        calls = application.calls_in(request)
        assert len(calls) == 4
        for call in calls:
            await application.node_span(request, call.name.removeprefix("/"))

    await asyncio.gather(*(handle(f"n{number}") for number in range(10)))


async def test_a_cascade_has_a_span_for_each_call(application, connect, ringward_address):
    authz = connect(ringward_address)
    await authz.write(OWNER)
    with application.request() as request:
        plan = await authz.plan_cascade("document:plan", belongs_to=[])
        assert (await authz.apply_cascade(plan)).deleted == 1
    for method in ("Plan", "Apply"):
        await application.node_span(request, f"ringward.v1.Cascade/{method}")


async def test_each_attempt_is_a_span_of_the_request(relay, application, connect):
    relay.failures = relay.refusals = 1
    with application.request() as request:
        assert not await connect(relay.address).check(*QUESTION)
    await application.node_span(request, CHECK)
    assert [call.attributes["rpc.grpc.status_code"] for call in application.calls_in(request)] == [8, 14, 0]


async def test_errors_and_deadlines_are_those_of_a_client_without_instrumentation(
    relay, request, connect, ringward_address
):
    absent = f"127.0.0.1:{free_port()}"
    relay.hang = Event()
    request.addfinalizer(relay.hang.set)

    async def failures():
        attempts = (
            connect(ringward_address).check("user:ann", "fly", "document:plan"),
            connect(ringward_address).watch("no token"),
            connect(absent).write(OWNER),
            connect(relay.address, timeout=0.1).write(OWNER),
        )
        errors = await asyncio.gather(*attempts, return_exceptions=True)
        # gRPC's own text follows the colon.
        return [(type(each), each.code, each.reason, each.detail_code, str(each).split(": ")[0]) for each in errors]

    plain = await failures()
    assert [each[0] for each in plain] == [CallFailed, CallFailed, Unavailable, Unavailable]
    assert plain[-1][1] is grpc.StatusCode.DEADLINE_EXCEEDED
    request.getfixturevalue("application")
    assert await failures() == plain


async def test_a_watch_is_a_span_that_ends_with_it(application, connect, ringward_address):
    authz = connect(ringward_address)
    start = await authz.write()
    token = await authz.write(OWNER)
    with application.request() as request:
        commits = authz.client.watch(start)
        commit = await anext(commits) if isinstance(authz.client, AsyncClient) else next(commits)
        assert commit.snap_token == token
        assert trace.get_current_span() is request
    await end(commits)
    if isinstance(authz.client, AsyncClient):
        gc.collect()  # grpc.aio keeps the instrumentation's generator in a reference cycle
    await application.node_span(request, WATCH)


async def test_a_watch_resumes_after_a_silent_and_a_broken_stream(relay, application, connect, monkeypatch):
    authz = connect(relay.address)
    start = await authz.write()
    tokens = [await authz.write(f"document:{name}#owner@user:ann") for name in "ab"]
    monkeypatch.setattr("ringward_client.feed._IDLE_S", 0.05)
    relay.calls.clear()
    released = Event()
    relay.on_stream = lambda: len(relay.calls) > 1 or released.wait()
    try:
        with application.request() as request:
            commits = authz.client.watch(start)
            assert [(await next_of(commits)).snap_token for _ in tokens] == tokens
            await end(commits)
    finally:
        released.set()
    assert len(relay.calls) >= 3
    assert {int(call["traceparent"].split("-")[1], 16) for call in relay.calls} == {request.get_span_context().trace_id}


@pytest.mark.usefixtures("application")
async def test_closing_a_client_ends_its_watch(ringward_client):
    commits = ringward_client.watch(ringward_client.write())
    ringward_client.write(OWNER)
    next(commits)
    ringward_client.close()
    with pytest.raises(CallFailed) as raised:
        await asyncio.wait_for(next_of(commits), PATIENCE_S)
    assert raised.value.code is grpc.StatusCode.CANCELLED


DJANGO = """
import asyncio, sys, django
from django.conf import settings
from opentelemetry import trace

settings.configure(
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"],
    AUTHENTICATION_BACKENDS=["ringward_client.django.Backend"],
    RINGWARD={"address": sys.argv[1], "tenant": sys.argv[2], "timeout": 60},
    RINGWARD_TYPES={"auth.Group": "document"},
)
django.setup()
from django.contrib.auth.models import Group, User

async def handle(number):
    with trace.get_tracer("application").start_as_current_span(f"document:{number}"):
        await User(pk=1).ahas_perm("view", Group(pk=number))

async def main():
    await asyncio.gather(*map(handle, range(1, 6)))

asyncio.run(main())
"""
FASTAPI = """
import asyncio, sys
from fastapi import FastAPI
from opentelemetry import propagate, trace
from ringward_client import AsyncClient
from ringward_client.fastapi import Guard

app = FastAPI()
guard = Guard(AsyncClient(sys.argv[1], tenant=sys.argv[2], timeout=60), subject=lambda: "user:ann")
app.get("/{name}", dependencies=[guard.require("view", "document:{name}")])(lambda name: name)

async def handle(number):
    scope = {"type": "http", "method": "GET", "path": f"/{number}", "headers": [], "query_string": b""}
    with trace.get_tracer("application").start_as_current_span(f"document:{number}"):
        propagate.inject(headers := {})  # newer releases of FastAPI continue the trace of the request's header
        scope["headers"] = [(name.encode(), value.encode()) for name, value in headers.items()]
        await app(scope, None, asyncio.Queue().put)

async def main():
    await asyncio.gather(*map(handle, range(1, 6)))

asyncio.run(main())
"""
GUIDE = (ROOT / "docs/guides/tracing.md").read_text("utf-8")


async def run_as_in_the_guide(source, *arguments, collector, folder):
    """Run a program with the guide's command, and return its output."""
    (folder / "app.py").write_text(source)
    (command,) = re.findall(r"^opentelemetry-instrument (?:.*\\\n)*.*", GUIDE, re.MULTILINE)
    words = shlex.split(command.replace("\\\n", "").replace("collector:4318", f"127.0.0.1:{collector.http_port}"))
    variables = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "PYTHONPATH": str(ROOT / "sdk/python")}
    pipes = {"stdout": asyncio.subprocess.PIPE, "stderr": asyncio.subprocess.PIPE}
    process = await asyncio.create_subprocess_exec(*words, *arguments, cwd=folder, env=variables, **pipes)
    output, errors = await process.communicate()
    assert (process.returncode, errors.decode()) == (0, "")
    return output.decode()


async def roots_of_checks(collector, count):
    """The name of the trace's root span for each of the node's checks, by the entity that was checked."""
    await wait_until(lambda: sum(span.name == CHECK for span in collector.spans) == count)
    spans = {(span.trace_id, span.span_id): span for span in collector.spans}

    def root_of(span):
        return root_of(spans[span.trace_id, span.parent_span_id]) if span.parent_span_id else span.name

    return {
        values_of(span.attributes)["ringward.entity"]: root_of(span) for span in spans.values() if span.name == CHECK
    }


@pytest.mark.extended
async def test_the_example_of_the_guide(collector, ringward_address, ringward_schema, tmp_path):
    with Client(ringward_address, timeout=PATIENCE_S) as client:
        client.write_schema(ringward_schema)
        client.write(OWNER)
    (example,) = [step.text for step in steps_of(GUIDE) if isinstance(step, File)]
    source = example.replace("localhost:3478", ringward_address)
    assert await run_as_in_the_guide(source, collector=collector, folder=tmp_path) == "True\n"
    assert await roots_of_checks(collector, 1) == {"document:plan": "open document"}


@pytest.mark.extended
@pytest.mark.parametrize("source", [DJANGO, FASTAPI], ids=["django", "fastapi"])
async def test_a_framework_checks_in_the_trace_of_each_request(
    source, collector, ringward_address, ringward_tenant, tmp_path
):
    await run_as_in_the_guide(source, ringward_address, ringward_tenant, collector=collector, folder=tmp_path)
    assert await roots_of_checks(collector, 5) == {f"document:{n}": f"document:{n}" for n in range(1, 6)}
