"""Runs a TypeScript application with the reference's setup of OpenTelemetry, and follows its traces into a node."""

import asyncio
import os
import subprocess
from contextlib import ExitStack, contextmanager
from secrets import token_bytes

import aiohttp
import pytest
import trustme
from opentelemetry.proto.trace.v1.trace_pb2 import Span

from tests.sdk.languages.proxies import Faults, rest_proxy
from tests.support.certificates import Files, issue
from tests.support.collector import Collector, values_of
from tests.support.eventually import wait_until
from tests.support.running_node import running_node
from tests.support.typescript_projects import integrations, save_from_reference

pytestmark = [pytest.mark.extended, pytest.mark.timeout(900)]

METHODS = {"check": "Check", "write": "Apply", "lookup": "LookupEntity", "watch": "Watch"}


@pytest.fixture
async def collector():
    async with Collector().running() as running:
        yield running


@contextmanager
def traced_application(folder, *, packed, collector, transport, faults=None):
    """Yield the application's URL. With faults, it calls its node through a proxy."""
    integrations(folder, packed=packed)
    save_from_reference("tracing.mjs", folder)
    ca = trustme.CA()
    files = Files(folder)
    files.write(issue(ca))
    ca.cert_pem.write_to_path(files.client_ca)
    paths = {"cert": files.cert, "key": files.key, "client-ca": files.client_ca}
    tls = ["--http-tls-enabled", *(f"--http-tls-{name}-path={path}" for name, path in paths.items())]
    telemetry = {
        "OTEL_TRACES_EXPORTER": "otlp",
        "OTEL_METRICS_EXPORTER": "none",
        "OTEL_LOGS_EXPORTER": "none",
        "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{collector.http_port}",
        "OTEL_BSP_SCHEDULE_DELAY": "20",
    }
    is_plain = transport == "global"
    with ExitStack() as stack:
        node = stack.enter_context(
            running_node(*([] if is_plain else [*tls, "--authn-enabled=false"]), home=folder, environment=telemetry)
        )
        address = stack.enter_context(rest_proxy(node, faults)) if faults else node.rest
        own = {"ADDRESS": address, "TRANSPORT": transport, "OTEL_RESOURCE_ATTRIBUTES": "service.instance.id=app"}
        command = ["node", "--import", "./tracing.mjs", "traced-app.js"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        app = stack.enter_context(subprocess.Popen(command, cwd=folder, env=os.environ | telemetry | own, **pipes))
        yield f"http://127.0.0.1:{int(app.stdout.readline())}"


async def traced_call(app, collector, kind):
    """Call the application in a new trace, and assert that the node's span descends from the application's.

    Returns the trace's spans.
    """
    trace = token_bytes(16)
    headers = {"traceparent": f"00-{trace.hex()}-{token_bytes(8).hex()}-01"}
    async with aiohttp.request("GET", f"{app}/{kind}/{trace.hex()}", headers=headers) as response:
        assert response.status == 200

    def spans():
        return {span.span_id: span for span in collector.spans if span.trace_id == trace}

    def chain():
        found = spans()
        links = [span for span in found.values() if span.name.endswith(f"/{METHODS[kind]}")]
        while links and links[-1].parent_span_id in found:
            links.append(found[links[-1].parent_span_id])
        return links

    await wait_until(lambda: len(chain()) >= 3)
    of_node, request, incoming = chain()
    assert (request.name, request.kind) == ("POST", Span.SPAN_KIND_CLIENT)
    assert (incoming.name, incoming.kind) == ("GET", Span.SPAN_KIND_SERVER)
    if kind == "check":
        assert values_of(of_node.attributes)["ringward.entity"] == f"document:{trace.hex()}"
    return spans().values()


@pytest.mark.parametrize("transport", ["global", "tls", "undici"])
async def test_each_of_many_concurrent_calls_is_in_its_own_trace(packed, collector, tmp_path, transport):
    with traced_application(tmp_path, packed=packed, collector=collector, transport=transport) as app:
        for _ in range(2):  # on new connections, then on reused ones
            await asyncio.gather(*(traced_call(app, collector, kind) for kind in [*METHODS, *["check"] * 20]))


async def test_a_retry_stays_in_the_trace(packed, collector, tmp_path):
    faults = Faults()
    with traced_application(tmp_path, packed=packed, collector=collector, transport="global", faults=faults) as app:
        faults.planned += ["unavailable", "busy"]
        spans = await traced_call(app, collector, "check")
    attempts = sorted((span for span in spans if span.name == "POST"), key=lambda span: span.start_time_unix_nano)
    assert [values_of(span.attributes)["http.response.status_code"] for span in attempts] == [503, 429, 200]
    assert len({span.parent_span_id for span in attempts}) == 1
