"""A node's metrics miss no failure: series begin at zero, and calls count even if the node never began them."""

import asyncio
import time
from contextlib import AsyncExitStack

import aiohttp
import grpc
import pytest

from ringward.bench.node_metrics import read_metric
from ringward.model import turns
from ringward.telemetry import call_outcomes
from tests.support.eventually import eventually
from tests.support.needs import require_native
from tests.support.patience import PATIENCE_S
from tests.support.reporting import opened

CHECK = "base.v1.Permission/Check"


async def has_outcome(node, **labels):
    return await read_metric(node.operations_url.removeprefix("http://"), "ringward_call_outcomes_total", **labels) > 0


async def test_the_series_of_single_checks_begin_at_zero():
    async with AsyncExitStack() as stack:
        node, _ = await opened(stack, metrics=True)
        async with aiohttp.request("GET", f"{node.operations_url}/metrics") as response:
            lines = (await response.text()).splitlines()
    for rpc, transport in ((CHECK, "grpc"), (CHECK, "http"), ("access/v1/evaluation", "http")):
        labels = f'rpc="{rpc}",transport="{transport}"'
        assert f'ringward_requests_total{{code="UNAVAILABLE",{labels}}} 0.0' in lines
        assert f'ringward_request_duration_seconds_bucket{{le="0.1",{labels}}} 0.0' in lines


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rpc", "kind", "timeout_s", "outcome"),
    [
        (CHECK, "check", 0.1, "failed"),
        ("base.v1.Data/Write", "write", 0.1, "failed"),
        (CHECK, "check", 0.02, "invalid"),
    ],
)
async def test_a_call_that_expires_while_the_event_loop_stalls_counts(rpc, kind, timeout_s, outcome):
    require_native()

    async def is_counted():
        # Both calls block the node's event loop.
        with pytest.raises(grpc.RpcError):
            channel.unary_unary(f"/{rpc}")(b"", timeout=timeout_s)
        time.sleep(0.1)  # noqa: ASYNC251
        return await has_outcome(node, kind=kind, outcome=outcome)

    async with AsyncExitStack() as stack:
        node, _ = await opened(stack, metrics=True)
        channel = stack.enter_context(grpc.insecure_channel(node.grpc_address))
        await eventually(is_counted)


async def test_a_check_whose_caller_leaves_the_transports_queue_counts(monkeypatch):
    require_native()
    is_queued = asyncio.Event()
    monkeypatch.setattr(call_outcomes, "MIN_WAIT_S", 0)
    monkeypatch.setattr(turns, "BEGINNING_S", -1)
    monkeypatch.setattr("ringward.transport.native.NativeTransport._begin_some", lambda _: is_queued.set())
    async with AsyncExitStack() as stack:
        node, client = await opened(stack, metrics=True)
        call = asyncio.create_task(client.can("doc:a#viewer@user:ann"))
        await asyncio.wait_for(is_queued.wait(), PATIENCE_S)
        call.cancel()
        await eventually(lambda: has_outcome(node, kind="check", outcome="failed"))
