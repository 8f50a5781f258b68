"""Measures the Python client's overhead over a bare gRPC stub: ``python -m ringward.bench.client_cost HOST:PORT``.

Both build and send the same check, one at a time, in alternating rounds. The figure is the median ratio of this
process's CPU time, gRPC's threads included. It writes a schema and one relationship to the tenant ``client-cost``.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
from collections.abc import Awaitable, Callable
from statistics import median
from time import process_time
from typing import Any

import grpc

from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.sdk import AsyncClient, Client
from ringward.sdk.connection import DEPTH, NodeAccess, channel_options

MAX_OVERHEAD = 0.2

_TENANT = "client-cost"
_SCHEMA = "entity user {}\nentity document {\n relation owner @user\n permission view = owner\n}"
_CHECK = (
    "/base.v1.Permission/Check",
    pb.PermissionCheckRequest.SerializeToString,
    pb.PermissionCheckResponse.FromString,
)

Round = Callable[[], Awaitable[bool]]
"""Sends one round of checks, and returns whether all were allowed."""


async def measure(address: str, *, rounds: int = 30, calls: int = 100) -> dict[str, tuple[float, float]]:
    """Return, for each client, the bare stub's CPU time per check in µs and the client's overhead as a fraction."""
    options = channel_options(NodeAccess())
    question = ("user:ann", "view", "document:plan")
    async with AsyncClient(address, tenant=_TENANT) as awaited, grpc.aio.insecure_channel(address, options) as channel:
        with Client(address, tenant=_TENANT) as blocking, grpc.insecure_channel(address, options) as plain:
            await awaited.write_schema(_SCHEMA)
            await awaited.write("document:plan#owner@user:ann")
            stub: Any = plain.unary_unary(*_CHECK)
            async_stub: Any = channel.unary_unary(*_CHECK)

            async def bare() -> bool:
                return all(stub(_request(), timeout=5).can == base.CHECK_RESULT_ALLOWED for _ in range(calls))

            async def client() -> bool:
                return all(blocking.check(*question) for _ in range(calls))

            async def async_bare() -> bool:
                answers = [(await async_stub(_request(), timeout=5)).can for _ in range(calls)]
                return set(answers) == {base.CHECK_RESULT_ALLOWED}

            async def async_client() -> bool:
                return all([await awaited.check(*question) for _ in range(calls)])

            results = {}
            for name, bare_round, client_round in (("Client", bare, client), ("AsyncClient", async_bare, async_client)):
                pairs = [(await _cpu_s(bare_round), await _cpu_s(client_round)) for _ in range(rounds)]
                bare_us = median(bare_s for bare_s, _ in pairs) / calls * 1e6
                overhead = median(client_s / bare_s for bare_s, client_s in pairs) - 1
                results[name] = (bare_us, overhead)
            return results


def main() -> None:
    """Print the figures; exit 1 if an overhead is above the target."""
    parser = argparse.ArgumentParser(description="Measure the overhead of the Python client.")
    parser.add_argument("address", help="gRPC port of a node without authentication")
    results = asyncio.run(measure(parser.parse_args().address))
    for name, (bare_us, overhead) in results.items():
        print(f"{name}: {overhead:+.0%} over a bare stub's {bare_us:.0f} µs")
    sys.exit(any(overhead > MAX_OVERHEAD for _, overhead in results.values()))


def _request() -> pb.PermissionCheckRequest:
    return pb.PermissionCheckRequest(
        tenant_id=_TENANT,
        metadata=pb.PermissionCheckRequestMetadata(depth=DEPTH),
        entity=base.Entity(type="document", id="plan"),
        permission="view",
        subject=base.Subject(type="user", id="ann"),
    )


async def _cpu_s(checks: Round) -> float:
    began_s = process_time()
    if not await checks():
        raise RuntimeError("a check was denied that the written relationship allows")
    return process_time() - began_s


if __name__ == "__main__":
    main()
