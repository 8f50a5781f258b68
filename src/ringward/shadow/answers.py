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
from ringward.shadow.observed import MAX_CALL_BYTES, ObservedCall

_FRAME_HEAD_BYTES = 5
_COMPRESSED = (b"\x1f\x8b", b"\x78")  # gzip, and the usual beginning of deflate; neither is one of JSON
_ANY_COMPRESSION = 47  # for zlib: whichever of the two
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
    grpc.StatusCode.UNKNOWN,  # with which Permify refuses tokens
}


class NotReadable(Exception):
    """A call whose bytes are no question or no answer that is known."""


class CallFailure(NamedTuple):
    """The error a call ended with. text: such as ``ERROR_CODE_DEPTH_NOT_ENOUGH``."""

    code: grpc.StatusCode
    text: str

    @property
    def is_answer(self) -> bool:
        """True if the error is about the question; else the system was busy, away, or did not accept the caller."""
        return self.code not in _NOT_ANSWERING


class Decisions(NamedTuple):
    """Whether each question is allowed."""

    allowed: Mapping[RelationTuple, bool]


class FoundIds(NamedTuple):
    """Ids from the beginning of a list, or a page of one. is_last: nothing follows."""

    ids: Sequence[str]
    is_last: bool

    @property
    def is_sorted(self) -> bool:
        """True if the last id is the greatest. Permify lists everybody in the order of its database's language."""
        return all(before < after for before, after in pairwise(self.ids))


class ExpandedTree(NamedTuple):
    """A tree of Expand as text, in which nothing depends on the order of subjects and operands."""

    text: str


SystemAnswer = CallFailure | Decisions | FoundIds | ExpandedTree


@dataclass(frozen=True, slots=True)
class ComparableCall:
    """A question with the answer it got. rpc: such as ``/base.v1.Permission/Check``. request: its message."""

    rpc: str
    request: Any
    answer: SystemAnswer
    authorization: str


def read_call(observed: ObservedCall) -> ComparableCall:
    """The question and the answer. Raises NotReadable."""
    try:
        rpc, request, answer = _read_grpc(observed) if observed.is_grpc else _read_rest(observed)
    except (InvalidRequest, json_format.Error, message.Error, KeyError, TypeError, ValueError, zlib.error) as error:
        raise NotReadable(str(error)) from error
    return ComparableCall(rpc, request, answer, observed.authorization)


def answer_of(request: Any, messages: Sequence[Any]) -> SystemAnswer:
    """What the messages say that were sent for a request: one, or any number from a stream."""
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
    """The question as a relationship with the permission in the place of the relation."""
    entity = asked.entity
    subject = asked.subject
    return RelationTuple(entity.type, entity.id, asked.permission, subject.type, subject.id, subject.relation)


def messages_in(body: bytes, kind: type[Message]) -> Iterator[Message]:
    """The messages in the body of a gRPC call. Raises ValueError or zlib.error."""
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
    """The class of the messages that a method of the contract answers with. Raises KeyError for other methods."""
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
    """The data as it was before gzip or deflate, if it is compressed at all. Raises ValueError if it is very large."""
    if not data.startswith(_COMPRESSED):
        return data
    inflate = zlib.decompressobj(_ANY_COMPRESSION)
    plain = inflate.decompress(data, MAX_CALL_BYTES)
    if inflate.unconsumed_tail:
        raise ValueError("a compressed message is very large")
    return plain


@cache
def _types(rpc: str) -> tuple[type[Message], type[Message]]:
    """The classes of request and response. Raises KeyError for a method that is not compared."""
    method = _PERMISSION.methods_by_name[rpc.removeprefix(f"/{_PERMISSION.full_name}/")]
    return message_factory.GetMessageClass(method.input_type), message_factory.GetMessageClass(method.output_type)


def _rpc_and_tenant(path: str) -> tuple[str, str]:
    """What a path of REST stands for. Raises KeyError if it is none of the service."""
    _, _, _, tenant, _, name = path.split("/")
    return _rest_names()[name], unquote(tenant)


@cache
def _rest_names() -> Mapping[str, str]:
    """The RPCs by the last part of their paths, such as ``bulk-check``."""
    return {
        Binding.of(method).path.rpartition("/")[2]: f"/{_PERMISSION.full_name}/{method.name}"
        for method in _PERMISSION.methods
    }


def _in_order(tree: Any) -> Any:
    """The tree with subjects and operands sorted, except those of an exclusion."""
    if isinstance(tree, list):
        return sorted(map(_in_order, tree), key=json.dumps)
    if not isinstance(tree, dict):
        return tree
    if tree.get("operation") == "OPERATION_EXCLUSION":
        return {**tree, "children": [_in_order(child) for child in tree["children"]]}
    return {name: _in_order(value) for name, value in sorted(tree.items())}
