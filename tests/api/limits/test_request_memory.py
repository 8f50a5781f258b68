"""Large requests share a memory budget: they wait for their turn, or are refused."""

from __future__ import annotations

import asyncio
import tracemalloc

import aiohttp
import grpc
import pytest

from ringward.api.limits import request_memory
from ringward.api.limits.request_memory import SMALL_REQUEST_BYTES, RequestBudget, Reservation
from ringward.api.rest.json_form import to_json
from ringward.api.settings import LimitSettings, RestSettings
from ringward.model.errors import LimitExceeded
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from tests.support.api import SCHEMA
from tests.support.client import Client, check_request, context
from tests.support.patience import PATIENCE_S

KB = 1000
IDLE = "<RequestBudget 0 received, 0 parsed, 0 waiting>"


async def hold(memory, size, running, done):
    with Reservation(memory) as reservation:
        reservation.receive(size)
        await reservation.wait_to_parse()
        running.append(size)
        await done.wait()


async def started(memory, sizes, running, done):
    tasks = [asyncio.create_task(hold(memory, size, running, done)) for size in sizes]
    await asyncio.sleep(0)
    return tasks


async def test_large_requests_wait_in_order_and_small_ones_pass():
    memory, running, done = RequestBudget(900 * KB), [], asyncio.Event()
    tasks = await started(memory, [20 * KB, 100 * KB, 5 * KB, SMALL_REQUEST_BYTES], running, done)
    assert running == [20 * KB, SMALL_REQUEST_BYTES]
    done.set()
    await asyncio.gather(*tasks)
    assert running[2:] == [100 * KB, 5 * KB]
    assert repr(memory) == IDLE


async def test_request_over_the_budget_is_rejected_unless_it_is_the_only_one():
    memory, running, done = RequestBudget(900 * KB), [], asyncio.Event()
    first, second = await started(memory, [2000 * KB, 5 * KB], running, done)
    done.set()
    with pytest.raises(LimitExceeded, match=r"server\.max_request_memory"):
        await second
    await first
    assert (running, memory.refused, repr(memory)) == ([2000 * KB], 1, IDLE)


@pytest.mark.parametrize("turns", range(4))
async def test_a_cancelled_request_frees_its_memory_whenever_it_is_cancelled(turns):
    memory, running, done = RequestBudget(900 * KB), [], asyncio.Event()
    tasks = await started(memory, [100 * KB] * 3, running, done)
    done.set()
    for _ in range(turns):
        await asyncio.sleep(0)
    tasks[1].cancel()
    await asyncio.wait(tasks)
    assert (tasks[2].exception(), repr(memory)) == (None, IDLE)


async def test_waiting_is_bounded(monkeypatch):
    monkeypatch.setattr(request_memory, "_MAX_WAIT_S", 0.001)
    memory, done = RequestBudget(900 * KB), asyncio.Event()
    first, second = await started(memory, [100 * KB] * 2, [], done)
    with pytest.raises(LimitExceeded):
        await second
    done.set()
    await first
    assert repr(memory) == IDLE


@pytest.mark.extended
@pytest.mark.parametrize("way", ["grpc", "rest"])
async def test_a_burst_of_large_contexts_is_answered_within_the_budget(way, monkeypatch):
    """Without the budget, all are parsed at once: about 5 MB."""
    monkeypatch.setattr(request_memory, "_MAX_WAIT_S", PATIENCE_S)  # tracing makes each request slow
    budget = 3 * 2**20 if way == "rest" else 2**20
    rows = [f"doc:d{number}#viewer@user:u{number}" for number in range(500)]
    request = check_request("doc:d7#view@user:u7", context=context(*rows))
    body = to_json(request)
    limits = LimitSettings(request_bytes=budget)
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, http=RestSettings(port=0), limits=limits)
    async with (
        open_node(settings) as node,
        grpc.aio.insecure_channel(node.grpc_address) as channel,
        aiohttp.ClientSession() as http,
    ):
        client = Client(channel, timeout_s=PATIENCE_S)
        await client.write_schema(SCHEMA)

        async def ask():
            if way == "grpc":
                return (await client.call("Permission.Check", request)).can == 1
            async with http.post(f"{node.rest_url}/v1/tenants/t1/permissions/check", data=body) as response:
                return (await response.json()).get("can") == "CHECK_RESULT_ALLOWED"

        await ask()
        tracemalloc.start()
        try:
            answers = await asyncio.gather(*(ask() for _ in range(24)))
            peak = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
    assert answers == [True] * 24
    assert peak < budget + 2**20  # the client's share is traced too
