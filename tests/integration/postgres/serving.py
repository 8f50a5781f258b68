"""A node before a database that fails: what it says of itself, and when it serves again."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import grpc
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from grpc_health.v1.health_pb2_grpc import HealthStub

from ringward.api import health
from ringward.api.settings import OperationsSettings
from ringward.node.node import open_node
from ringward.node.settings import DatabaseEngine, DatabaseSettings, NodeSettings
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.storage.postgres.settings import PostgresSettings
from tests.support.client import TENANT, Client
from tests.support.eventually import eventually
from tests.support.postgres import PostgresServer
from tests.support.processes import free_ports

SCHEMA = "entity user {}\nentity doc {\n relation viewer @user\n permission view = viewer\n}"
SLACK_S = 6.0  # of a machine that is busy


class SteadyChecks:
    """Repeats one check without a pause."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._outcomes: list[str] = []

    async def run(self) -> None:
        while True:
            outcomes = self._outcomes
            try:
                outcomes.append("ALLOWED" if await self._client.can("doc:1#view@user:ann") else "DENIED")
            except grpc.aio.AioRpcError as error:
                outcomes.append(error.code().name)

    async def next_outcomes(self, *, until: str | None = None) -> set[str]:
        """Return the outcomes of at least 200 checks that start after this call, up to a given one."""
        self._outcomes = []

        async def are_enough() -> bool:
            return len(self._outcomes) >= 200 and until in (None, self._outcomes[-1])

        await eventually(are_enough)
        return set(self._outcomes)


@asynccontextmanager
async def serving(settings: PostgresSettings, **more: Any) -> AsyncIterator[Client]:
    """A client of a new node, with a schema, on the tables that are there or new ones."""
    database = DatabaseSettings(engine=DatabaseEngine.POSTGRES, postgres=settings)
    settings_of_node = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=1.0, database=database, **more)
    async with open_node(settings_of_node) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        client = Client(channel)
        await client.write_schema(SCHEMA)
        yield client


async def is_serving(client: Client) -> bool:
    """What the node says of its health; it must say it in time, whatever became of the database."""
    stub: Any = HealthStub(client._channel)
    response: HealthCheckResponse = await stub.Check(HealthCheckRequest(), timeout=health.PATIENCE_S + SLACK_S)
    return response.status == HealthCheckResponse.SERVING


async def until_serving(client: Client) -> None:
    """Return once the node says that it serves, and does; nobody restarts it."""

    async def it_does() -> bool:
        return await is_serving(client) and await _writes_and_answers(client)

    await eventually(it_does)


async def until_not_serving(client: Client) -> None:
    """Return once the node says that it does not serve."""

    async def it_says_so() -> bool:
        return not await is_serving(client)

    await eventually(it_says_so)


async def revoke(client: Client, entity: str, user: str) -> None:
    """Take one grant from a user, by a filter."""
    kind, _, id_ = entity.partition(":")
    where = base.TupleFilter(
        entity=base.EntityFilter(type=kind, ids=[id_]),
        relation="viewer",
        subject=base.SubjectFilter(type="user", ids=[user]),
    )
    request = pb.DataDeleteRequest(tenant_id=TENANT, tuple_filter=where, attribute_filter=base.AttributeFilter())
    await client.call("Data.Delete", request)


async def _writes_and_answers(client: Client) -> bool:
    try:
        await client.write("doc:again#viewer@user:1")
        return await client.can("doc:again#view@user:1")
    except grpc.aio.AioRpcError:
        return False


def settings_of(server: PostgresServer, reader_uri: str | None = None) -> NodeSettings:
    (port,) = free_ports(1)
    postgres = PostgresSettings(server.uri(), reader_uri, max_connections=6)
    database = DatabaseSettings(engine=DatabaseEngine.POSTGRES, postgres=postgres)
    operations = OperationsSettings(port=port)
    return NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, database=database, operations=operations)
