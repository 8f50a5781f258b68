"""Calls of the Insight service: explanations, decisions and the history."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Sequence
from contextlib import closing
from datetime import datetime
from http.client import HTTPConnection
from typing import Any

import grpc

from ringward.api.settings import RestSettings
from ringward.auth.settings import InsightSettings, PresharedSettings
from ringward.model.history import CHANGE_REASON, encode_reason
from ringward.node.settings import NodeSettings
from ringward.proto.ringward.v1 import insight_pb2
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.proto.ringward.v1.past_pb2 import PastRequest
from tests.support.client import Client, check_request
from tests.support.eventually import eventually
from tests.support.patience import PATIENCE_S

REASON = "Büro 移転: 100% 🙂"
SETTINGS = NodeSettings(
    host="127.0.0.1",
    grpc_port=0,
    grace_s=0.1,
    http=RestSettings(port=0),
    auth=PresharedSettings(("writer",)),
    insight=InsightSettings(keys=("auditor",)),
)


def explanation_of(question: str, **options: Any) -> pb.ExplainRequest:
    """The request to explain ``doc:1#view@user:2``. options: of ``check_request``, and fields of an ExplainRequest."""
    further = {name: options.pop(name) for name in ("paths", "at", "without") if name in options}
    check = check_request(question, **options)
    return pb.ExplainRequest(
        tenant_id=check.tenant_id,
        metadata=check.metadata,
        entity=check.entity,
        permission=check.permission,
        subject=check.subject,
        context=check.context,
        **further,
    )


async def explain(client: Client, question: str, **options: Any) -> Any:
    return await client.call("Insight.Explain", explanation_of(question, **options))


def ask_past(client, as_of, **question):
    """Ask a question of Past.Ask, at a time or a snap token."""
    moment = {"snap_token": as_of} if isinstance(as_of, str) else {"time": as_of}
    return client.call("Past.Ask", PastRequest(tenant_id="t1", **moment, **question))


def earliest_in(text):
    return datetime.fromisoformat(re.search(r"the earliest moment that can be answered is (\S+)", text)[1])


async def records(channel: grpc.aio.Channel, **wanted: Any) -> list[pb.Decision]:
    call = channel.unary_stream(
        "/ringward.v1.Insight/Decisions",
        request_serializer=pb.DecisionsRequest.SerializeToString,
        response_deserializer=pb.DecisionsResponse.FromString,
    )
    return [response.decision async for response in call(pb.DecisionsRequest(tenant_id="t1", **wanted))]


async def logged(channel: grpc.aio.Channel, count: int, **wanted: Any) -> Sequence[pb.Decision]:
    """That many records, which come a moment after the answers."""
    found: list[pb.Decision] = []

    async def are_there() -> bool:
        found[:] = await records(channel, **wanted)
        return len(found) >= count

    await eventually(are_there)
    assert len(found) == count
    return found


def client_of(channel, key="auditor", reason=REASON):
    client = Client(channel, authorization=f"Bearer {key}")
    client._metadata += ((CHANGE_REASON, encode_reason(reason)), ("x-request-id", "r-1"))
    return client


async def history(client, tenant="t1", **where):
    return (await client.call("Insight.History", insight_pb2.HistoryRequest(tenant_id=tenant, **where))).entries


async def post(node, path, body, reason=""):
    def send():
        with closing(HTTPConnection(node.rest_url.removeprefix("http://"), timeout=PATIENCE_S)) as connection:
            headers = {"authorization": "Bearer auditor", CHANGE_REASON: reason}
            connection.request("POST", f"/v1/tenants/t1/{path}", json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, json.load(response)

    return await asyncio.to_thread(send)
