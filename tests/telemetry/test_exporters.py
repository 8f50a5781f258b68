"""OpenTelemetry's exporters against collectors on loopback: what arrives, what is counted, and what may be retried."""

import asyncio
import json

import aiohttp.web
import grpc
import pytest
import pytest_asyncio
import trustme
from opentelemetry import environment_variables as api_variables
from opentelemetry.sdk import environment_variables as sdk_variables
from structlog.testing import capture_logs

from ringward.telemetry.destinations import Destination, ExporterValues, Signal
from ringward.telemetry.export_queue import (
    ExportFailed,
    ExportQueue,
    ExportQueueCounts,
    ExportQueueSettings,
    RejectedItems,
)
from ringward.telemetry.logs import LogTap
from ringward.telemetry.pipelines import decision_sender, log_pipeline, trace_pipeline
from ringward.telemetry.sampling import Sampled
from ringward.telemetry.settings import LogSettings, TraceSettings
from tests.support.collector import RETRY_AFTER_S, Collector, Manner, values_of
from tests.support.eventually import eventually
from tests.support.programs import REAL_START, started

pytestmark = pytest.mark.extended

both_protocols = pytest.mark.parametrize("protocol", ["http", "grpc"])


@pytest_asyncio.fixture
async def collector():
    async with Collector().running() as running:
        yield running


@pytest_asyncio.fixture
async def web_server():
    """Starts a server with a handler, and returns its address."""
    runners = []

    async def start(handler):
        runners.append(runner := aiohttp.web.ServerRunner(aiohttp.web.Server(handler)))
        await runner.setup()
        await aiohttp.web.TCPSite(runner, "127.0.0.1", 0).start()
        return f"127.0.0.1:{runner.addresses[0][1]}"

    yield start
    for runner in runners:
        await runner.cleanup()


def towards(collector, protocol, signal=Signal.LOGS, headers=()):
    port = collector.grpc_port if protocol == "grpc" else collector.http_port
    return Destination.of(signal, ExporterValues("otlp", f"127.0.0.1:{port}", True, "", headers, protocol))


def sender(destination):
    return decision_sender(LogSettings(destination), "1.2", lambda text: {"event": text, "detail": text})


async def until(condition):
    async def holds():
        return condition()

    await eventually(holds)


@both_protocols
async def test_configured_headers_win_over_the_environment(collector, protocol, monkeypatch):
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_HEADERS", "key=theirs")
    for headers in ((), ("Key:ours",)):
        async with sender(towards(collector, protocol, headers=headers)) as send:
            assert await send(["a"]) is None
    assert [sent["key"] for sent in collector.headers] == ["theirs", "ours"]


async def test_resource_attributes_come_from_the_environment(collector, monkeypatch):
    monkeypatch.setenv("OTEL_RESOURCE_ATTRIBUTES", "zone=a,host.name=pod,service.name=theirs")
    async with sender(towards(collector, "http")) as send:
        await send(["a"])
    found = values_of(collector.requests[0].resource_logs[0].resource.attributes)
    assert (found["zone"], found["host.name"], found["service.name"]) == ("a", "pod", "ringward")


async def test_limits_of_the_environment_do_not_cut_decisions(collector, monkeypatch):
    monkeypatch.setenv("OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT", "2")
    monkeypatch.setenv("OTEL_SDK_DISABLED", "true")
    async with sender(towards(collector, "http")) as send:
        await send(["whole"])
    assert values_of(collector.records[0].attributes) == {"detail": "whole"}


@both_protocols
@pytest.mark.parametrize(
    ("manner", "is_retryable", "wait_s"),
    [
        (Manner.REFUSING, False, None),
        (Manner.BROKEN, False, None),
        (Manner.GARBAGE, False, None),
        (Manner.WEB_PAGE, False, None),
        (Manner.BUSY, True, None),
        (Manner.THROTTLING, True, RETRY_AFTER_S),
    ],
)
async def test_decisions_are_sent_once_and_failures_classified(collector, protocol, manner, is_retryable, wait_s):
    collector.manner = manner
    async with sender(towards(collector, protocol)) as send:
        with pytest.raises(ExportFailed) as raised:
            await send(["a"])
    assert (raised.value.can_retry, raised.value.retry_after_s) == (is_retryable, wait_s)
    assert len(collector.paths) == 1


@both_protocols
async def test_oversized_batch_is_not_retryable(collector, protocol):
    async with sender(towards(collector, protocol)) as send:
        with pytest.raises(ExportFailed) as raised:
            await send(["x" * 3_000_000])
    assert not raised.value.can_retry


@both_protocols
async def test_rejected_decisions_are_reported(collector, protocol):
    collector.manner = Manner.PARTIAL
    async with sender(towards(collector, protocol)) as send:
        assert await send(["a", "b"]) == RejectedItems(1, "one is too old")


@both_protocols
async def test_waiting_producer_loses_no_decision_in_an_outage(collector, protocol):
    await collector.stop()
    bounds = ExportQueueSettings(2, 2, linger_s=0.01, max_tries=10**6, first_pause_s=0.05, longest_pause_s=0.05)
    async with sender(towards(collector, protocol)) as send, asyncio.TaskGroup() as group:
        queue = ExportQueue("decisions", "collector", send, bounds)

        async def produce():
            for number in range(10):
                await queue.room()
                queue.put(str(number))

        with capture_logs() as lines:
            running, producing = group.create_task(queue.run()), group.create_task(produce())
            await until(lambda: lines and queue.is_full)
        assert not producing.done()
        await collector.start()
        await until(lambda: queue.counts == ExportQueueCounts(sent=10))
        running.cancel()
    assert [record.body.string_value for record in collector.records] == list("0123456789")


async def test_redirect_is_a_failure_and_is_not_followed(collector, web_server):
    async def redirect(_request):
        return aiohttp.web.Response(status=307, headers={"location": f"http://127.0.0.1:{collector.http_port}/v1/logs"})

    async with sender(
        Destination.of(Signal.LOGS, ExporterValues("otlp", await web_server(redirect), True, "", ()))
    ) as send:
        with pytest.raises(ExportFailed, match="status 307"):
            await send(["a"])
    assert not collector.paths


@both_protocols
async def test_rejected_logs_count_as_lost(collector, protocol):
    collector.manner, tap = Manner.PARTIAL, LogTap()
    for text in "abc":
        tap({"event": text})
    async with log_pipeline(LogSettings(towards(collector, protocol)), "1", tap) as counted:
        await until(lambda: counted.counts == ExportQueueCounts(sent=2, lost=1))


@both_protocols
async def test_full_queue_counts_losses_and_a_silent_collector_does_not_block_the_end(collector, protocol, monkeypatch):
    monkeypatch.setenv("OTEL_BSP_MAX_QUEUE_SIZE", "4")
    monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "10")
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "3600000")
    collector.manner = Manner.SILENT
    async with trace_pipeline(TraceSettings(towards(collector, protocol, Signal.TRACES)), "1") as (tracer, counted):
        tracer.begin("first", Sampled(None)).end()
        await until(lambda: collector.paths)
        for _ in range(10):
            tracer.begin("later", Sampled(None)).end()
        assert counted.counts == ExportQueueCounts(sent=0, lost=6, waiting=4, sending=1)


async def test_zipkin_gets_json_with_the_service_and_headers(web_server):
    received = []

    async def accept(request):
        received.append((request.path, request.headers["key"], json.loads(await request.read())))
        return aiohttp.web.Response(status=202)

    destination = Destination.of(
        Signal.TRACES, ExporterValues("zipkin", await web_server(accept), True, "", ("key:a",))
    )
    async with trace_pipeline(TraceSettings(destination, "shop"), "1") as (tracer, counted):
        tracer.begin("call", Sampled(None)).end()
        await until(lambda: counted.counts.sent)
    ((path, key, (span,)),) = received
    assert (path, key, span["name"], span["localEndpoint"]["serviceName"]) == ("/api/v2/spans", "a", "call", "shop")


@both_protocols
@pytest.mark.parametrize("compression", ["none", "GZIP", "zip"])
async def test_spans_arrive_with_any_compression_and_no_delay(collector, protocol, compression, monkeypatch):
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_COMPRESSION", compression)
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "0")
    monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "0")
    async with trace_pipeline(TraceSettings(towards(collector, protocol, Signal.TRACES)), "1") as (tracer, counted):
        tracer.begin("call", Sampled(None)).end()
        await until(lambda: counted.counts.sent)


@pytest.mark.parametrize(("protocol", "text"), [("grpc", ""), ("http/protobuf", ""), ("grpc", "-1")])
async def test_a_node_sends_although_all_other_variables_are_empty_or_invalid(collector, protocol, text, tmp_path):
    """In a new interpreter, since the SDK reads some of them when it is imported."""
    names = {name for module in (api_variables, sdk_variables) for name in vars(module) if name.startswith("OTEL_")}
    numeric = ("LIMIT", "TIMEOUT", "SIZE", "DELAY", "INTERVAL")
    environment = {name: text if name.endswith(numeric) else "" for name in names}
    port = collector.grpc_port if protocol == "grpc" else collector.http_port
    environment |= {f"OTEL_{signal.name}_EXPORTER": "otlp,console" for signal in Signal}
    environment |= {"OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{port}", "OTEL_EXPORTER_OTLP_PROTOCOL": protocol}
    flags = ("--server-host=127.0.0.1", "--grpc-port=0", "--http-enabled=false", "--database-engine=memory")
    with started("serve", *flags, home=tmp_path, code=REAL_START, environment=environment) as process:
        await until(lambda: collector.records or process.poll() is not None)
        assert process.poll() is None, process.stderr.read()


async def test_grpc_combines_certificates_of_the_signal_with_general_ones(tmp_path, monkeypatch):
    authority = trustme.CA()
    own = authority.issue_cert("127.0.0.1")
    files = {"LOGS_CERTIFICATE": authority.cert_pem, "CLIENT_KEY": own.private_key_pem}
    for name, pem in {**files, "CLIENT_CERTIFICATE": own.cert_chain_pems[0]}.items():
        pem.write_to_path(tmp_path / name)
        monkeypatch.setenv(f"OTEL_EXPORTER_OTLP_{name}", str(tmp_path / name))
    pair = (own.private_key_pem.bytes(), own.cert_chain_pems[0].bytes())
    server = grpc.aio.server()
    port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([pair], authority.cert_pem.bytes(), True))
    await server.start()
    try:
        to = Destination.of(Signal.LOGS, ExporterValues("otlp", f"127.0.0.1:{port}", False, "", (), "grpc"))
        async with sender(to) as send:
            with pytest.raises(ExportFailed, match="UNIMPLEMENTED"):  # so the handshake succeeded
                await send(["a"])
    finally:
        await server.stop(None)
