"""The decision log of ``ringward serve`` under kill -9, a failing sink and SIGHUP."""

from __future__ import annotations

import asyncio
import json
import signal
from collections import Counter
from pathlib import Path

import aiohttp
import grpc
import pytest
from google.protobuf.json_format import ParseDict

from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.client import Client
from tests.support.eventually import wait_until
from tests.support.needs import if_native
from tests.support.patience import PATIENCE_S
from tests.support.programs import finished, node, read_until

SCHEMA = "entity user {}\nentity doc { relation owner @user }"
QUESTION = "doc:1#owner@user:ann"
DURABLE = ("--decisions-enabled", "--decisions-durable")
PAIR = {"entity": {"type": "doc", "id": "1"}, "subject": {"type": "user", "id": "ann"}}
ITEM = {**PAIR, "permission": "owner"}
ROUTES = {
    "Check": ("check", ITEM),
    "BulkCheck": ("bulk-check", {"items": [ITEM] * 3}),
    "SubjectPermission": ("subject-permission", PAIR),
}


async def call_every_route(client: Client, url: str) -> set[str | int]:
    """The gRPC codes and HTTP statuses."""
    statuses: set[str | int] = set()
    async with aiohttp.ClientSession() as session:
        for method, (path, fields) in ROUTES.items():
            body = {"tenant_id": "t1", "metadata": {"depth": 20}, **fields}
            async with session.post(f"{url}/tenants/t1/permissions/{path}", json=body) as response:
                statuses.add(response.status)
            try:
                await client.call(f"Permission.{method}", ParseDict(body, getattr(pb, f"Permission{method}Request")()))
                statuses.add("OK")
            except grpc.aio.AioRpcError as error:
                statuses.add(error.code().name)
    return statuses


@pytest.mark.extended
@pytest.mark.parametrize("transport", [if_native("native"), "grpcio"])
async def test_a_durable_log_has_every_answer_after_a_failure_and_a_kill(tmp_path: Path, transport: str) -> None:
    log = tmp_path / "decisions.jsonl"
    options = ("--http-enabled=true", "--http-port=0", f"--grpc-transport={transport}")
    with node(tmp_path, *DURABLE, *options) as (process, address):
        url = read_until(process, "HTTP").split()[1]
        async with grpc.aio.insecure_channel(address) as channel:
            client = Client(channel)
            await client.write_schema(SCHEMA)
            for _ in range(4):  # until responses could be replayed
                assert await call_every_route(client, url) == {"OK", 200}
            moved = log.rename(tmp_path / "moved")
            log.mkdir()
            assert await call_every_route(client, url) == {"UNAVAILABLE", 503}
            log.rmdir()
            assert await asyncio.gather(*(call_every_route(client, url) for _ in range(6))) == [{"OK", 200}] * 6
            process.kill()
    methods = Counter(json.loads(line)["method"] for line in (moved.read_text() + log.read_text()).splitlines())
    assert methods == {"Check": 20, "BulkCheck": 60, "SubjectPermission": 20}


@pytest.mark.extended
@pytest.mark.parametrize("mode", ["drop", "wait"])
async def test_records_unwritten_at_the_stop_are_reported(tmp_path: Path, mode: str) -> None:
    log = tmp_path / "decisions.jsonl"
    with node(tmp_path, "--decisions-enabled", f"--decisions-when-full={mode}") as (process, address):
        log.unlink()
        log.mkdir()
        async with grpc.aio.insecure_channel(address) as channel:
            await Client(channel).write_schema(SCHEMA)
            for _ in range(5):
                assert not await Client(channel).can(QUESTION)
        process.terminate()
        assert "lost=5" in read_until(process, "were lost", from_stderr=True)


@pytest.mark.extended
async def test_sighup_reopens_the_log(tmp_path: Path) -> None:
    log = tmp_path / "decisions.jsonl"
    with node(tmp_path, *DURABLE) as (process, address):
        moved = log.rename(tmp_path / "moved")
        process.send_signal(signal.SIGHUP)
        await wait_until(log.exists)
        async with grpc.aio.insecure_channel(address) as channel:
            await Client(channel).write_schema(SCHEMA)
            assert not await Client(channel).can(QUESTION)
    assert (moved.read_text(), json.loads(log.read_text())["entity"]) == ("", "doc:1")


@pytest.mark.extended
def test_sighup_does_not_end_a_node_without_a_log(tmp_path: Path) -> None:
    with node(tmp_path) as (process, _):
        process.send_signal(signal.SIGHUP)
        process.terminate()
        assert process.wait(PATIENCE_S) == 0


@pytest.mark.extended
def test_a_collector_cannot_be_durable(tmp_path: Path) -> None:
    result = finished("serve", *DURABLE, "--decisions-sink=otlp", home=tmp_path)
    assert result.returncode != 0
    assert "needs decisions.sink file or postgres" in result.stderr
