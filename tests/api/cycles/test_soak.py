"""The memory of a node levels off under mixed calls, on data of constant size and with small caches."""

import asyncio
from statistics import median

import aiohttp
import pytest
from google.protobuf.json_format import MessageToDict
from prometheus_client.parser import text_string_to_metric_families

from tests.support.client import tuple_message
from tests.support.every_call import CALLS, any_caller
from tests.support.processes import free_port
from tests.support.running_node import running_node

pytestmark = pytest.mark.extended

FOLDERS = 10_000
ROUNDS = 60
MIB = 2**20


def writing(rows):
    return CALLS["dataWrite"].having(tuples=[MessageToDict(tuple_message(row)) for row in rows], attributes=[])


async def fill(caller):
    """Let a group view all folders, each of which has one document."""
    for name in ("schemaWrite", "dataWrite"):
        await caller.succeed(CALLS[name])
    rows = [f"group:sales#member@user:u{number}" for number in range(1000)]
    for number in range(FOLDERS):
        rows += [f"folder:{number}#viewer@group:sales#member", f"document:{number}#folder@folder:{number}"]
    for start in range(0, len(rows), 1000):
        await caller.succeed(writing(rows[start : start + 1000]))


async def one_round(caller, number):
    subject = {"type": "user", "id": f"u{number}"}
    entity = {"type": "document", "id": str(number)}
    calls = {name: call.having(subject=subject, entity=entity) for name, call in CALLS.items()}
    lookup = calls["permissionLookupEntity"]
    large_context = {"data": {"note": str(number) * 200_000}}
    await caller.succeed(writing(f"document:memo#owner@user:u{each}" for each in range(20)))
    await asyncio.gather(
        *(caller.succeed(call) for call in calls.values() if "/permissions/" in call.path and call is not lookup),
        *(caller.succeed(lookup.having(page_size=size)) for size in (20, 21, 100)),
        caller.succeed(calls["permissionCheck"].having(context=large_context)),
        caller.send(calls["permissionCheck"].having(context=large_context, permission="unknown")),
        caller.send(CALLS["schemaWrite"].having(schema=f"// {'x' * 200_000}\nentity {number}")),
        caller.send(calls["permissionLookupEntityStream"], timeout_s=0.02),
        *(caller.succeed(CALLS[name]) for name in ("insightHistory", "relationshipsCount", "dataReadRelationships")),
    )
    await caller.succeed(CALLS["dataDelete"])


async def metrics_at(port):
    async with aiohttp.request("GET", f"http://127.0.0.1:{port}/metrics") as response:
        families = text_string_to_metric_families(await response.text())
    return {sample.name: sample.value for family in families for sample in family.samples}


@pytest.mark.parametrize("engine", ["sqlite", "postgres"])
async def test_memory_levels_off_without_full_collections_freeing_it(request, tmp_path, engine):
    port = free_port()
    uri = request.getfixturevalue("database") if engine == "postgres" else tmp_path / "soak.db"
    options = (
        *(f"--database-engine={engine}", f"--database-uri={uri}", "--metrics-enabled", f"--metrics-port={port}"),
        *("--service-permission-cache-max-cost=1MiB", "--service-permission-index-max-size=32MiB"),
    )
    resident = []
    with running_node(*options, home=tmp_path) as node:
        async with any_caller(*node, "grpc") as over_grpc, any_caller(*node, "rest") as over_rest:
            await fill(over_grpc)
            for number in range(ROUNDS):
                await one_round((over_grpc, over_rest)[number % 2], number)
                metrics = await metrics_at(port)
                resident.append(round(metrics["process_resident_memory_bytes"] / MIB))
    third = ROUNDS // 3
    assert median(resident[-third:]) - median(resident[third:-third]) < 10, resident
    assert metrics["ringward_memory_freed_bytes_total"] < 16 * MIB, resident
