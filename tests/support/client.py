"""A client of a node, as any user of the contract would write one: a channel, method names, messages."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from copy import copy
from typing import Any, NamedTuple

import grpc
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from google.rpc.status_pb2 import Status

from ringward.convert import attribute_to_proto, tuple_to_proto
from ringward.model.attributes import Attribute
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.served import SERVICE_FILES
from tests.support.patience import PATIENCE_S

TENANT = "t1"
DEPTH = 20


class Answer(NamedTuple):
    """A response, and how old it says it is; None if it is exact."""

    message: Any
    age_s: float | None


class Client:
    """Calls over a channel; refusals are grpc.aio.AioRpcError. authorization: sent with every call, if given."""

    def __init__(
        self, channel: grpc.aio.Channel, *, authorization: str | None = None, timeout_s: float = PATIENCE_S
    ) -> None:
        self._channel = channel
        self._metadata = (("authorization", authorization),) if authorization is not None else ()
        self._timeout_s = timeout_s

    def within(self, timeout_s: float) -> Client:
        """The same client, whose calls have so long."""
        hurried = copy(self)
        hurried._timeout_s = timeout_s
        return hurried

    def allowing(self, *effects: str) -> Client:
        """The same client, whose calls ask for effects that a node refuses by default."""
        asking = copy(self)
        asking._metadata = (*self._metadata, ("ringward-allow", ",".join(effects)))
        return asking

    def at_snapshot(self) -> Client:
        """The same client, whose checks and lookups with a snap token see the token's data."""
        past = copy(self)
        past._metadata = (*self._metadata, ("ringward-at-snapshot", "true"))
        return past

    async def call(self, method: str, request: Message, *, timeout_s: float | None = None) -> Any:
        """The response of a method written ``Service.Method``."""
        return await self._send(method, request, timeout_s or self._timeout_s)

    def _send(self, method: str, request: Message, timeout_s: float) -> Any:
        service, name = method.split(".")
        file = next(file for file in SERVICE_FILES if service in file.services_by_name)
        output = file.services_by_name[service].methods_by_name[name].output_type
        call = self._channel.unary_unary(
            f"/{file.services_by_name[service].full_name}/{name}",
            request_serializer=type(request).SerializeToString,
            response_deserializer=GetMessageClass(output).FromString,
        )
        return call(request, timeout=timeout_s, metadata=self._metadata)

    async def answer(self, method: str, request: Message, *, max_staleness: str | None = None) -> Answer:
        """As ``call``, accepting an older answer if told so, with how old it is."""
        hopeful = copy(self)
        if max_staleness is not None:
            hopeful._metadata = (*self._metadata, ("ringward-max-staleness", max_staleness))
        sent = hopeful._send(method, request, self._timeout_s)
        message = await sent
        return Answer(message, _age_s(await sent.initial_metadata()))

    async def with_headers(self, method: str, request: Message) -> tuple[Any, Mapping[str, str | bytes]]:
        """As ``call``, with the metadata that comes before the response."""
        sent = self._send(method, request, self._timeout_s)
        message = await sent
        return message, dict(iter(await sent.initial_metadata()))

    async def raw(self, method: str, body: bytes) -> bytes:
        """The bytes a method answers to any bytes."""
        call = self._channel.unary_unary(method, request_serializer=bytes, response_deserializer=bytes)
        return bytes(await call(body, metadata=self._metadata))

    async def write_schema(self, text: str, tenant: str = TENANT) -> str:
        response = await self.call("Schema.Write", pb.SchemaWriteRequest(tenant_id=tenant, schema=text))
        return str(response.schema_version)

    async def write(
        self, *rows: str, attributes: Iterable[str] = (), tenant: str = TENANT, schema_version: str = ""
    ) -> str:
        """Write tuples and attributes given as text; the snap token."""
        request = pb.DataWriteRequest(
            tenant_id=tenant,
            metadata=pb.DataWriteRequestMetadata(schema_version=schema_version),
            tuples=[tuple_message(row) for row in rows],
            attributes=[attribute_to_proto(Attribute.parse(text)) for text in attributes],
        )
        return str((await self.call("Data.Write", request)).snap_token)

    async def can(self, question: str, **options: Any) -> bool:
        """Whether ``doc:1#view@user:2`` is allowed."""
        response = await self.call("Permission.Check", check_request(question, **options))
        return bool(response.can == base.CHECK_RESULT_ALLOWED)


def _age_s(metadata: Iterable[tuple[str, str | bytes]]) -> float | None:
    return next((float(value) for name, value in metadata if name == "ringward-staleness"), None)


def tuple_message(text: str) -> base.Tuple:
    """The message of a tuple given as text."""
    return tuple_to_proto(RelationTuple.parse(text))


def check_request(
    question: str,
    *,
    depth: int = DEPTH,
    snap_token: str = "",
    schema_version: str = "",
    tenant: str = TENANT,
    context: base.Context | None = None,
) -> pb.PermissionCheckRequest:
    """The request that asks ``doc:1#view@user:2``."""
    row = tuple_message(question)
    return pb.PermissionCheckRequest(
        tenant_id=tenant,
        metadata=pb.PermissionCheckRequestMetadata(depth=depth, snap_token=snap_token, schema_version=schema_version),
        entity=row.entity,
        permission=row.relation,
        subject=row.subject,
        context=context,
    )


def context(*rows: str, attributes: Iterable[str] = (), data: Mapping[str, Any] | None = None) -> base.Context:
    """A context given as text."""
    message = base.Context(
        tuples=[tuple_message(row) for row in rows],
        attributes=[attribute_to_proto(Attribute.parse(text)) for text in attributes],
    )
    message.data.update(dict(data or {}))
    return message


def explanation(error: grpc.aio.AioRpcError) -> str:
    """The explanation that travels beside the message of a refusal."""
    metadata: Any = error.trailing_metadata()
    status = Status.FromString(dict(metadata)["grpc-status-details-bin"])
    info = ErrorInfo()
    status.details[0].Unpack(info)
    return str(info.metadata["explanation"])


def retry_delay_s(error: grpc.aio.AioRpcError) -> float:
    metadata = dict(error.trailing_metadata() or ())
    raw = metadata["grpc-status-details-bin"]
    assert isinstance(raw, bytes)
    retry = RetryInfo()
    assert any(detail.Unpack(retry) for detail in Status.FromString(raw).details)
    return float(retry.retry_delay.ToNanoseconds() / 1e9)
