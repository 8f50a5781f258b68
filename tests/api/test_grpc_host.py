"""The gRPC server: invalid requests, reflection and health."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any

import grpc
import pytest
from google.protobuf.descriptor_database import DescriptorDatabase
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from grpc_health.v1.health_pb2_grpc import HealthStub
from grpc_reflection.v1alpha.reflection_pb2 import ServerReflectionRequest, ServerReflectionResponse

from ringward.model.errors import Unavailable
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from tests.support.client import Client, check_request, context
from tests.support.patience import PATIENCE_S

pytestmark = pytest.mark.both_transports


async def test_malformed_message_is_rejected_and_the_server_keeps_serving(client: Client) -> None:
    with pytest.raises(grpc.aio.AioRpcError) as refusal:
        await client.raw("/base.v1.Permission/Check", b"\xff\xff\xff")
    assert refusal.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    assert "PermissionCheckRequest" in (refusal.value.details() or "")
    assert not await client.can("doc:a#view@user:ann")


@pytest.mark.slow
async def test_a_message_over_the_limit_is_refused_and_the_server_goes_on(client: Client) -> None:
    rows = [f"doc:{'x' * 100}{n}#viewer@user:{'y' * 100}{n}" for n in range(20_000)]
    with pytest.raises(grpc.aio.AioRpcError) as refusal:
        await client.can("doc:a#view@user:ann", context=context(*rows))
    assert refusal.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
    assert not await client.can("doc:a#view@user:ann")


async def test_unknown_rpc_is_unimplemented(client: Client) -> None:
    with pytest.raises(grpc.aio.AioRpcError) as refusal:
        await client.raw("/base.v1.Permission/Ponder", b"")
    assert refusal.value.code() is grpc.StatusCode.UNIMPLEMENTED


async def test_server_keeps_serving_after_a_cancelled_call(client: Client) -> None:
    rows = [f"group:g{n}#member@group:g{n + 1}#member" for n in range(5_000)]
    given = context("doc:a#viewer@group:g0#member", *rows)
    for _ in range(5):
        with pytest.raises(grpc.aio.AioRpcError) as refusal:
            await client.call(
                "Permission.Check", check_request("doc:a#view@user:ann", context=given, depth=10_000), timeout_s=0.01
            )
        assert refusal.value.code() is grpc.StatusCode.DEADLINE_EXCEEDED
    assert not await client.can("doc:a#view@user:ann")


async def test_port_in_use_is_named_in_the_error(node_settings: NodeSettings) -> None:
    async with open_node(node_settings) as node:
        port = int(node.grpc_address.rpartition(":")[2])
        with pytest.raises(Unavailable, match=str(port)):
            async with open_node(replace(node_settings, grpc_port=port)):
                pass


@pytest.mark.parametrize("version", ["v1", "v1alpha"])
async def test_reflection_describes_the_served_services(channel: grpc.aio.Channel, version: str) -> None:
    call = channel.stream_stream(
        f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo",
        request_serializer=ServerReflectionRequest.SerializeToString,
        response_deserializer=ServerReflectionResponse.FromString,
    )
    requests = [
        ServerReflectionRequest(list_services=""),
        ServerReflectionRequest(file_containing_symbol="base.v1.Permission"),
    ]
    listed, described = [response async for response in call(iter(requests))]
    names = {service.name for service in listed.list_services_response.service}
    assert {"base.v1.Permission", "base.v1.Schema", "base.v1.Data", "base.v1.Tenancy", "grpc.health.v1.Health"} <= names
    file = FileDescriptorProto.FromString(described.file_descriptor_response.file_descriptor_proto[0])
    assert file.name == "base/v1/service.proto"


async def test_every_listed_service_can_be_described(channel: grpc.aio.Channel) -> None:
    call = channel.stream_stream(
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        request_serializer=ServerReflectionRequest.SerializeToString,
        response_deserializer=ServerReflectionResponse.FromString,
    )
    (listed,) = [each async for each in call(iter([ServerReflectionRequest(list_services="")]))]
    names = [service.name for service in listed.list_services_response.service]
    files = DescriptorDatabase()
    async for answer in call(ServerReflectionRequest(file_containing_symbol=name) for name in names):
        assert not answer.HasField("error_response"), answer.original_request
        for file in answer.file_descriptor_response.file_descriptor_proto:
            files.Add(FileDescriptorProto.FromString(file))
    # Clients such as k6 link the files of all services together.
    pool = DescriptorPool(files)
    for name in names:
        assert pool.FindFileContainingSymbol(name).services_by_name[name.rpartition(".")[2]].methods


@pytest.mark.parametrize(
    ("symbol", "file"),
    [
        ("base.v1.Permission.Check", "base/v1/service.proto"),
        ("base.v1.Tuple.entity", "base/v1/base.proto"),
        ("grpc.health.v1.Health.Watch", "grpc_health/v1/health.proto"),
        ("grpc.reflection.v1.ServerReflection.ServerReflectionInfo", "grpc/reflection/v1/reflection.proto"),
        ("base.v1.Permission.Nothing", ""),
        ("nothing", ""),
    ],
)
async def test_reflection_resolves_members_by_name(channel: grpc.aio.Channel, symbol: str, file: str) -> None:
    call = channel.stream_stream(
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        request_serializer=ServerReflectionRequest.SerializeToString,
        response_deserializer=ServerReflectionResponse.FromString,
    )
    (answer,) = [each async for each in call(iter([ServerReflectionRequest(file_containing_symbol=symbol)]))]
    described = answer.file_descriptor_response.file_descriptor_proto
    assert FileDescriptorProto.FromString(described[0]).name == file if file else not described
    assert bool(file) != (answer.error_response.error_code == grpc.StatusCode.NOT_FOUND.value[0])


@pytest.mark.parametrize(
    "service",
    ["", "base.v1.Permission", "base.v1.Watch", "grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection"],
)
async def test_health_is_reported_for_the_node_and_each_service(channel: grpc.aio.Channel, service: str) -> None:
    stub: Any = HealthStub(channel)
    response = await stub.Check(HealthCheckRequest(service=service))
    assert response.status == HealthCheckResponse.SERVING


async def test_health_of_an_unknown_service_is_not_found(channel: grpc.aio.Channel) -> None:
    stub: Any = HealthStub(channel)
    with pytest.raises(grpc.aio.AioRpcError, match="whatever") as refusal:
        await stub.Check(HealthCheckRequest(service="whatever"))
    assert refusal.value.code() is grpc.StatusCode.NOT_FOUND


async def test_health_watch_reports_an_unknown_service_once(channel: grpc.aio.Channel) -> None:
    stub: Any = HealthStub(channel)
    call = stub.Watch(HealthCheckRequest(service="whatever"))
    told = await anext(aiter(call))
    assert told.status == HealthCheckResponse.SERVICE_UNKNOWN
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.05):
            await anext(aiter(call))


async def test_health_watch_sends_the_current_status_immediately(channel: grpc.aio.Channel) -> None:
    stub: Any = HealthStub(channel)
    call = stub.Watch(HealthCheckRequest())
    async with asyncio.timeout(PATIENCE_S):
        async for response in call:
            assert response.status == HealthCheckResponse.SERVING
            break
    call.cancel()
