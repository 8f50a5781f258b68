"""Writes history for the console to show: an earlier schema, a temporary grant, and a revoked one."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import grpc.aio
from google.protobuf.message import Message

from ringward.convert import time_to_proto, tuple_to_proto
from ringward.model.history import CHANGE_REASON
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1.service_pb2 import SchemaWriteRequest
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest, DataFilter, RelationshipWrite

_TENANT = "t1"
_APPLY = "/ringward.v1.Changes/Apply"


async def write_earlier_schema(channel: grpc.aio.Channel, schema: str) -> None:
    """Store the sample's schema as it was before exports were limited to a department."""
    request = SchemaWriteRequest(tenant_id=_TENANT, schema=schema.replace("view and department.employee", "view"))
    await _call(channel, "/base.v1.Schema/Write", request, reason="First version of the drive")


async def write_later_changes(channel: grpc.aio.Channel) -> None:
    """Grant access for two weeks, and grant and revoke another; no answer that the sample asserts changes."""
    auditor = tuple_to_proto(RelationTuple.parse("folder:plans#viewer@user:auditor"))
    intern = tuple_to_proto(RelationTuple.parse("group:sales#member@user:intern"))
    ends_at = time_to_proto(datetime.now(UTC).replace(microsecond=0) + timedelta(days=14))
    changes = {
        "Internship in sales": ApplyRequest(relationships=[RelationshipWrite(tuple=intern)]),
        "Annual audit": ApplyRequest(relationships=[RelationshipWrite(tuple=auditor, ends_at=ends_at)]),
        "The internship has ended": ApplyRequest(deletes=[DataFilter(tuple=intern)]),
    }
    for reason, request in changes.items():
        request.tenant_id = _TENANT
        await _call(channel, _APPLY, request, reason=reason)


async def _call(channel: grpc.aio.Channel, rpc: str, request: Message, *, reason: str) -> None:
    send: grpc.aio.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(rpc)
    await send(request.SerializeToString(), metadata=((CHANGE_REASON, reason),))
