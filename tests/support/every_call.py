"""Sends any call of the API over gRPC or REST. The calls come from the OpenAPI document, so a new one is included."""

import json
import re
from contextlib import asynccontextmanager
from typing import NamedTuple

import aiohttp
import grpc
from google.protobuf.descriptor_pool import Default
from google.protobuf.json_format import MessageToDict, ParseDict
from google.protobuf.message_factory import GetMessageClass

from ringward.proto.openapi.examples import EXAMPLES
from tests.support.client import TENANT
from tests.support.patience import PATIENCE_S
from tests.support.programs import ROOT


class ExampleCall(NamedTuple):
    """A request. ``rpc`` is as in ``base.v1.Permission/Check``, and empty for a call that only REST has."""

    verb: str
    path: str
    rpc: str
    body: dict
    tenant: str = TENANT

    @property
    def method(self):
        return Default().FindMethodByName(self.rpc.replace("/", "."))

    @property
    def is_endless(self):
        return self.rpc.endswith("/Watch")

    def having(self, **fields):
        """Return the call with those of the fields that its request has."""
        known = self.method.input_type.fields_by_name if self.rpc else ()
        return self._replace(body=self.body | {name: value for name, value in fields.items() if name in known})


class CallOutcome(NamedTuple):
    """Whether a call succeeded, and its last message or its error."""

    is_ok: bool
    last: object


def _documented_calls():
    """Return the calls by their operation id, in an order in which their examples succeed."""
    found = {}
    for path, operations in json.loads((ROOT / "proto/openapi.json").read_text())["paths"].items():
        for verb, operation in operations.items():
            body = operation["requestBody"]["content"]["application/json"]["example"] if verb[0] == "p" else {}
            found[operation["operationId"]] = ExampleCall(verb, path, operation.get("x-grpc-method", ""), body)
    found["tenancyDelete"] = found["tenancyDelete"]._replace(tenant=found["tenancyCreate"].body["id"])
    del found["clusterDrain"]  # it succeeds only by stopping a node
    order = {name: number for number, name in enumerate(EXAMPLES)}
    return dict(sorted(found.items(), key=lambda item: order.get(item[1].rpc.replace("/", "."), len(order))))


CALLS = _documented_calls()


class AnyCaller:
    """Sends calls to one node. It leaves an endless stream after the first message."""

    def __init__(self, channel, session, protocol):
        self._channel = channel
        self._session = session
        self._protocol = protocol

    async def send(self, call, *, timeout_s=PATIENCE_S, request_id="a-request"):
        send = self._over_grpc if self._protocol == "grpc" and call.rpc else self._over_rest
        return await send(call, timeout_s, {"x-request-id": request_id})

    async def succeed(self, call, **options):
        """Return the last message of a call that must not fail."""
        outcome = await self.send(call, **options)
        assert outcome.is_ok, (call.path, outcome.last)
        return outcome.last

    async def _over_grpc(self, call, timeout_s, headers):
        in_path = dict.fromkeys(re.findall(r"\{(\w+)\}", call.path), call.tenant)
        request = ParseDict(call.body | in_path, GetMessageClass(call.method.input_type)())
        stub = self._channel.unary_stream(f"/{call.rpc}")  # a single response looks the same on the wire
        stream = stub(request.SerializeToString(), timeout=timeout_s, metadata=tuple(headers.items()))
        last = b""
        try:
            while (message := await stream.read()) is not grpc.aio.EOF:
                last = message
                if call.is_endless:
                    break
        except grpc.aio.AioRpcError as error:
            return CallOutcome(False, f"{error.code().name}: {error.details()}")
        finally:
            stream.cancel()
        response = GetMessageClass(call.method.output_type).FromString(last)
        return CallOutcome(True, MessageToDict(response, preserving_proto_field_name=True))

    async def _over_rest(self, call, timeout_s, headers):
        path = re.sub(r"\{\w+\}", call.tenant, call.path)
        headers["Grpc-Timeout"] = f"{round(1000 * timeout_s)}m"
        async with self._session.request(call.verb, path, json=call.body, headers=headers) as response:
            text = await (response.content.readline() if call.is_endless else response.read())
        if call.rpc and call.method.server_streaming:
            last = json.loads(text.splitlines()[-1]) if text else {}
            return CallOutcome(response.ok and "error" not in last, last.get("result", last))
        return CallOutcome(response.ok, json.loads(text))


@asynccontextmanager
async def any_caller(grpc_address, rest_url, protocol):
    """A caller that uses ``grpc`` or ``rest``."""
    async with grpc.aio.insecure_channel(grpc_address) as channel, aiohttp.ClientSession(rest_url) as session:
        yield AnyCaller(channel, session, protocol)
