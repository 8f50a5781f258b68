"""Decodes the questions and answers of observed calls into a form that can be compared."""

from __future__ import annotations

import json
import zlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import pairwise
from typing import Any, NamedTuple
from urllib.parse import unquote

import grpc
from google.protobuf import json_format, message, message_factory
from google.protobuf.message import Message

from ringward.api.rest.calls import Binding
from ringward.api.rest.json_form import from_json
from ringward.model.errors import InvalidRequest
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1 import base_pb2, service_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.tools.shadow.observed import MAX_CALL_BYTES, ObservedCall

_FRAME_HEAD_BYTES = 5  # before each gRPC message: a flag for compression, and four bytes of length
_COMPRESSED = (b"\x1f\x8b", b"\x78")  # how gzip and, usually, deflate begin; JSON begins with neither
_ANY_COMPRESSION = 47  # zlib's wbits for detecting either format
_OK = 200
_PERMISSION = service_pb2.DESCRIPTOR.services_by_name["Permission"]
STREAM = "/base.v1.Permission/LookupEntityStream"

_CODES = {code.value[0]: code for code in grpc.StatusCode}
_NOT_ANSWERING = {
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.PERMISSION_DENIED,
    grpc.StatusCode.RESOURCE_EXHAUSTED,
    grpc.StatusCode.UNAUTHENTICATED,
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.UNIMPLEMENTED,
    grpc.StatusCode.UNKNOWN,  # Permify refuses tokens with this code
}


class NotReadable(Exception):
    """The bytes of a call are not a known request or response."""


class CallFailure(NamedTuple):
    """The error that a call ended with.

    Attributes:
        text: The reason or message, such as ``ERROR_CODE_DEPTH_NOT_ENOUGH``.
    """

    code: grpc.StatusCode
    text: str

    @property
    def is_answer(self) -> bool:
        """Whether the error is about the request, rather than overload, an outage or a rejected caller."""
        return self.code not in _NOT_ANSWERING


class Decisions(NamedTuple):
    """Whether each question is allowed."""

    allowed: Mapping[RelationTuple, bool]


class FoundIds(NamedTuple):
    """The ids of one page of a lookup, or of its first pages.

    Attributes:
        is_last: Whether the list ends here.
    """

    ids: Sequence[str]
    is_last: bool

    @property
    def is_sorted(self) -> bool:
        """Whether the ids are in ascending order.

        When Permify lists every subject, it uses its database's collation instead.
        """
        return all(before < after for before, after in pairwise(self.ids))


class ExpandedTree(NamedTuple):
    """The tree of an Expand as text, normalized so that the order of subjects and operands does not matter."""

    text: str


SystemAnswer = CallFailure | Decisions | FoundIds | ExpandedTree


@dataclass(frozen=True, slots=True)
class ComparableCall:
    """A decoded request with the primary's answer.

    Attributes:
        rpc: The method, such as ``/base.v1.Permission/Check``.
        request: The request message.
        authorization: The caller's ``authorization`` header.
    """

    rpc: str
    request: Any
    answer: SystemAnswer
    authorization: str


def read_call(observed: ObservedCall) -> ComparableCall:
    """Decode an observed call, or raise NotReadable."""
    try:
        rpc, request, answer = _read_grpc(observed) if observed.is_grpc else _read_rest(observed)
    except (InvalidRequest, json_format.Error, message.Error, KeyError, TypeError, ValueError, zlib.error) as error:
        raise NotReadable(str(error)) from error
    return ComparableCall(rpc, request, answer, observed.authorization)


def answer_of(request: Any, messages: Sequence[Any]) -> SystemAnswer:
    """Return the comparable answer in a request's responses: one message, or any number from a stream."""
    match request, *messages:
        case pb.PermissionCheckRequest(), response:
            return Decisions({question_of(request): response.can == base_pb2.CHECK_RESULT_ALLOWED})
        case pb.PermissionBulkCheckRequest(items=items), response:
            results = zip(items, response.results, strict=True)
            return Decisions({question_of(item): it.can == base_pb2.CHECK_RESULT_ALLOWED for item, it in results})
        case pb.PermissionSubjectPermissionRequest(entity=entity, subject=subject), response:
            return Decisions(
                {
                    RelationTuple(entity.type, entity.id, name, subject.type, subject.id, subject.relation): (
                        result == base_pb2.CHECK_RESULT_ALLOWED
                    )
                    for name, result in response.results.items()
                }
            )
        case pb.PermissionLookupSubjectRequest(), response:
            return FoundIds(tuple(response.subject_ids), not response.continuous_token)
        case pb.PermissionLookupEntityRequest(), pb.PermissionLookupEntityResponse() as response:
            return FoundIds(tuple(response.entity_ids), not response.continuous_token)
        case pb.PermissionLookupEntityRequest(), *stream:
            return FoundIds(tuple(each.entity_id for each in stream), not (stream and stream[-1].continuous_token))
        case pb.PermissionExpandRequest(), response:
            return ExpandedTree(json.dumps(_in_order(json_format.MessageToDict(response.tree))))
    raise ValueError(f"{len(messages)} responses to a {request.DESCRIPTOR.name}")


def question_of(asked: pb.PermissionCheckRequest | pb.PermissionBulkCheckRequestItem) -> RelationTuple:
    """Return a check as a tuple, with the permission in place of the relation."""
    entity = asked.entity
    subject = asked.subject
    return RelationTuple(entity.type, entity.id, asked.permission, subject.type, subject.id, subject.relation)


def messages_in(body: bytes, kind: type[Message]) -> Iterator[Message]:
    """Yield the messages in the body of a gRPC call.

    Raises:
        ValueError: A message is truncated, or too large when decompressed.
        zlib.error: A compressed message is corrupt.
    """
    at = 0
    while at < len(body):
        is_compressed = body[at]
        size = int.from_bytes(body[at + 1 : at + _FRAME_HEAD_BYTES])
        at += _FRAME_HEAD_BYTES + size
        data = body[at - size : at]
        if len(data) < size:
            raise ValueError("a message is cut off")
        yield kind.FromString(_decompressed(data) if is_compressed else data)


def response_type(rpc: str) -> type[Message]:
    """Return the response class of a Permission method, or raise KeyError for any other method."""
    return _types(rpc)[1]


def _read_grpc(observed: ObservedCall) -> tuple[str, Message, SystemAnswer]:
    request_type, response = _types(observed.path)
    (request,) = messages_in(observed.request, request_type)
    if observed.status:
        code = _CODES.get(observed.status, grpc.StatusCode.UNKNOWN)
        return observed.path, request, CallFailure(code, observed.message)
    return observed.path, request, answer_of(request, list(messages_in(observed.response, response)))


def _read_rest(observed: ObservedCall) -> tuple[str, Message, SystemAnswer]:
    rpc, tenant = _rpc_and_tenant(observed.path)
    request_type, response = _types(rpc)
    request = from_json(_decompressed(observed.request), request_type)
    request.tenant_id = tenant  # type: ignore[attr-defined]  # every request of this service has one
    body = _decompressed(observed.response)
    if rpc == STREAM:
        # A stream's body has one JSON object per line, and may end with an error after some results.
        lines = [json.loads(line) for line in body.splitlines()]
        errors = [line["error"] for line in lines if "error" in line]
        found = [line["result"] for line in lines if "result" in line]
    else:
        found = [json.loads(body)]
        errors = found if observed.status != _OK else []
    if errors:
        return rpc, request, CallFailure(_CODES.get(errors[0]["code"], grpc.StatusCode.UNKNOWN), errors[0]["message"])
    messages = [json_format.ParseDict(value, response(), ignore_unknown_fields=True) for value in found]
    return rpc, request, answer_of(request, messages)


def _decompressed(data: bytes) -> bytes:
    """Return the data, decompressed if it is gzip or deflate.

    Raises:
        ValueError: It decompresses to more than MAX_CALL_BYTES.
    """
    if not data.startswith(_COMPRESSED):
        return data
    inflate = zlib.decompressobj(_ANY_COMPRESSION)
    plain = inflate.decompress(data, MAX_CALL_BYTES)
    if inflate.unconsumed_tail:
        raise ValueError("a compressed message is very large")
    return plain


@cache
def _types(rpc: str) -> tuple[type[Message], type[Message]]:
    """Return a method's request and response classes, or raise KeyError if the method is not compared."""
    method = _PERMISSION.methods_by_name[rpc.removeprefix(f"/{_PERMISSION.full_name}/")]
    return message_factory.GetMessageClass(method.input_type), message_factory.GetMessageClass(method.output_type)


def _rpc_and_tenant(path: str) -> tuple[str, str]:
    """Return the RPC and the tenant of a REST path, or raise KeyError if it names no Permission method."""
    _, _, _, tenant, _, name = path.split("/")
    return _rest_names()[name], unquote(tenant)


@cache
def _rest_names() -> Mapping[str, str]:
    """Return the RPCs by the last segment of their REST paths, such as ``bulk-check``."""
    return {
        Binding.of(method).path.rpartition("/")[2]: f"/{_PERMISSION.full_name}/{method.name}"
        for method in _PERMISSION.methods
    }


def _in_order(tree: Any) -> Any:
    """Return the tree with subjects and operands sorted, except for the operands of an exclusion."""
    if isinstance(tree, list):
        return sorted(map(_in_order, tree), key=json.dumps)
    if not isinstance(tree, dict):
        return tree
    if tree.get("operation") == "OPERATION_EXCLUSION":
        return {**tree, "children": [_in_order(child) for child in tree["children"]]}
    return {name: _in_order(value) for name, value in sorted(tree.items())}
