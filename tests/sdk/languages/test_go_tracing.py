"""Compares the spans of a Go program that uses otelgrpc with those that its node exports."""

import asyncio
import json
import re
from textwrap import indent

import pytest

from tests.support.collector import Collector
from tests.support.eventually import wait_until
from tests.support.programs import ROOT
from tests.support.running_node import running_node
from tests.support.toolchains import GO, run

pytestmark = pytest.mark.timeout(900)

INTEGRATION = GO / "integration"
CHECK = "base.v1.Permission/Check"
CALLS = {  # by the name of the application's span
    "write": ["ringward.v1.Changes/Apply"],
    "check": [CHECK],
    "lookup": ["base.v1.Permission/LookupEntity"],
    "watch": ["ringward.v1.Feed/Watch"],
    "retry": [CHECK, CHECK],
    **{f"concurrent {number}": [CHECK] for number in range(20)},
}


@pytest.mark.extended
@pytest.mark.parametrize("transport", ["auto", "grpcio"])
async def test_each_call_continues_the_trace_of_its_context(tmp_path, transport):
    async with Collector().running() as collector:
        flags = [
            f"--grpc-transport={transport}",
            "--tracer-enabled",
            "--tracer-exporter=otlp",
            f"--tracer-endpoint=http://127.0.0.1:{collector.http_port}",
        ]
        with running_node(*flags, home=tmp_path, environment={"OTEL_BSP_SCHEDULE_DELAY": "0"}) as node:
            program = tmp_path / "tracing"
            await asyncio.to_thread(run, "go", "build", "-o", program, "./tracing", cwd=INTEGRATION)
            done = await asyncio.to_thread(run, program, node.grpc, cwd=INTEGRATION)
            own = [json.loads(line) for line in done.stdout.splitlines()]
            calls = [span for span in own if "/" in span["name"]]
            await wait_until(lambda: sum("/" in span.name for span in collector.spans) >= len(calls))

    roots = {span["name"]: span for span in own}
    for name, methods in CALLS.items():
        attempts = [span for span in calls if span["parent"] == roots[name]["id"]]
        assert [span["name"] for span in attempts] == methods
        served = [span for span in collector.spans if span.trace_id.hex() == roots[name]["trace"] and "/" in span.name]
        assert sorted((span.name, span.parent_span_id.hex()) for span in served) == sorted(
            (span["name"], span["id"]) for span in attempts
        )

    (without_propagator,) = (span for span in collector.spans if span.name == "base.v1.Schema/Write")
    assert without_propagator.trace_id.hex() != roots["no propagator"]["trace"]


def test_the_manual_shows_the_code_that_is_tested():
    section = (ROOT / "docs" / "reference" / "go-client.md").read_text("utf-8").partition("\n## Tracing\n")[2]
    imports, code = re.findall(r"```go\n(.*?)```", section, re.DOTALL)[0].split("\n\n")
    program = (INTEGRATION / "tracing" / "main.go").read_text()
    assert indent(code, "\t") in program
    assert [line for line in imports.splitlines() if line not in program] == []
