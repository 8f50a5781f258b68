"""Builds the OpenAPI document: an operation for each RPC that is bound to HTTP, with errors and examples."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from google.api import annotations_pb2
from google.protobuf.descriptor import FieldDescriptor, MethodDescriptor, ServiceDescriptor
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool

from ringward.proto.openapi import authzen
from ringward.proto.openapi.comments import comments_of
from ringward.proto.openapi.examples import EXAMPLES
from ringward.proto.openapi.schemas import Schema, field_schema, reference, schemas_of

_ABOUT = """\
May this subject do this to that entity? Write a schema, write relationships, and ask.

- Every path below a tenant takes its `tenant_id`; `t1` is there from the start.
- A field that is left out counts as empty. Writes refuse unknown fields, and so do Explain, Count, Lease.Set,
  and the calls of Past, Undo and Cascade. Other calls ignore unknown fields.
- A write answers with a snap token. A request with that token sees the state after that write, one without sees the
  newest state.
- Errors have the number of a gRPC code, the contract's name of the error as message, and an explanation in `details`.
- A client that will not wait says so with the header `Grpc-Timeout`, as in `Grpc-Timeout: 500m` for 500 milliseconds.
- Answers are exact. With the header `Ringward-Max-Staleness: 5` they may be 5 seconds old; `Ringward-Staleness` tells
  their age.
- With `Ringward-Background: true`, bulk writes and reads give way to checks; `Ringward-Batch-Size` suggests a size.
- The same services are served over gRPC, as package `base.v1`; Ringward's additions as `ringward.v1`."""

_JSON = "application/json"
_OF_STREAM = "stream."  # begins the names of the error responses of streams
_HEALTH_TAG = {"name": "Health", "description": "The state of the node, for load balancers and probes."}
_OPTIONAL_RPCS = ("Watch", "Decisions", "Validate")
"""The RPCs that a node's settings can switch off."""


class _DocumentedError(NamedTuple):
    """A documented error response, with the code and the message of its example."""

    name: str
    description: str
    code: int
    message: str


_REFUSALS: Mapping[int, _DocumentedError] = {
    400: _DocumentedError(
        "BadRequest",
        "The request is invalid: a field, a schema or a token is wrong, or a rule failed.",
        3,
        'invalid PermissionCheckRequest.Permission: value does not match regex pattern "^[a-zA-Z_][a-zA-Z0-9_]{0,63}$"',
    ),
    401: _DocumentedError(
        "Unauthenticated",
        "The key or token is missing or invalid.",
        16,
        "ERROR_CODE_MISSING_BEARER_TOKEN",
    ),
    403: _DocumentedError(
        "PermissionDenied",
        "The caller lacks the role that the call needs, or may not use the tenant.",
        7,
        "the caller 'shop' has no role in the tenant 'acme'",
    ),
    404: _DocumentedError(
        "NotFound",
        "A schema, type, relation, tenant or bundle that the request names does not exist.",
        5,
        "ERROR_CODE_SCHEMA_NOT_FOUND",
    ),
    409: _DocumentedError(
        "FailedPrecondition",
        "A precondition does not hold. Nothing was written.",
        9,
        "precondition failed: document:plan#folder@folder:plans must exist",
    ),
    429: _DocumentedError(
        "TooMuch",
        "The request is too large, or there are too many at once.",
        8,
        "the body is larger than 4194304 bytes",
    ),
    500: _DocumentedError("Failed", "A server error. The node's log has the cause.", 13, "internal error"),
    501: _DocumentedError(
        "NotServed", "The call is switched off on this node.", 12, "watching is switched off on this server"
    ),
    503: _DocumentedError(
        "Unavailable", "The node cannot answer now; the same request may succeed later.", 14, "the node is stopping"
    ),
    504: _DocumentedError(
        "TooLate", "The time given by `Grpc-Timeout` ran out.", 4, "the time given by Grpc-Timeout ran out"
    ),
}


def document_of(files: FileDescriptorSet) -> dict[str, Any] | None:
    """Return the OpenAPI document of the services in the files, or None if nothing is bound to HTTP.

    The files need their source info.
    """
    pool = DescriptorPool()
    for file in files.file:
        pool.Add(file)
    services = [
        pool.FindServiceByName(f"{file.package}.{service.name}") for file in files.file for service in file.service
    ]
    rpcs = [rpc for service in services for rpc in service.methods if _http_binding(rpc)]
    if not rpcs:
        return None
    bound = [service for service in services if any(map(_http_binding, service.methods))]
    comments = comments_of(files.file)
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "Ringward",
            "version": "v1",
            "summary": "Authorization by relationships",
            "description": _ABOUT,
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "servers": [{"url": "/"}],
        "security": [{}, {"token": []}],
        "tags": [*(_tag(service, comments) for service in bound), authzen.TAG, _HEALTH_TAG],
        "paths": {**_paths(rpcs, comments), **authzen.authzen_paths(), "/healthz": {"get": _health()}},
        "components": _components(rpcs, comments),
    }


def print_document(document: Mapping[str, Any]) -> str:
    """Return the text of ``openapi.json``."""
    return json.dumps(document, indent=1, ensure_ascii=False) + "\n"


def _http_binding(rpc: MethodDescriptor) -> tuple[str, str] | None:
    """Return the HTTP method and path of an RPC, or None if it has no binding."""
    rule = rpc.GetOptions().Extensions[annotations_pb2.http]
    method = rule.WhichOneof("pattern")
    return (method, getattr(rule, method)) if method else None


def _tag(service: ServiceDescriptor, comments: Mapping[str, str]) -> Schema:
    return {"name": service.name, "description": comments.get(service.full_name, "")}


def _paths(rpcs: Sequence[MethodDescriptor], comments: Mapping[str, str]) -> dict[str, dict[str, Any]]:
    paths: dict[str, dict[str, Any]] = {}
    for rpc in rpcs:
        method, path = _http_binding(rpc) or ("", "")
        paths.setdefault(path, {})[method] = _operation(rpc, comments)
    return paths


def _operation(rpc: MethodDescriptor, comments: Mapping[str, str]) -> dict[str, Any]:
    summary, *rest = re.split(r"\.\s+", comments.get(rpc.full_name, ""), maxsplit=1)
    operation: dict[str, Any] = {
        "operationId": operation_id(rpc),
        "tags": [rpc.containing_service.name],
        "summary": summary.rstrip("."),
        "description": "".join(rest),
        "x-grpc-method": f"{rpc.containing_service.full_name}/{rpc.name}",
        "parameters": [_parameter(field, comments) for field in _path_fields(rpc)],
        "responses": {"200": _answer(rpc, comments), **_refusals(rpc)},
    }
    if _has_body(rpc):
        body: dict[str, Any] = {"schema": reference(rpc.input_type)}
        if rpc.full_name in EXAMPLES:
            body["example"] = EXAMPLES[rpc.full_name]
        operation["requestBody"] = {"required": True, "content": {_JSON: body}}
    return operation


def operation_id(rpc: MethodDescriptor) -> str:
    """Return an RPC's operation id: ``permissionCheck`` for Permission.Check, ``watch`` for Watch.Watch."""
    service: str = rpc.containing_service.name
    first = service[0].lower() + service[1:]
    return first if rpc.name == service else first + rpc.name


def _has_body(rpc: MethodDescriptor) -> bool:
    return bool(rpc.GetOptions().Extensions[annotations_pb2.http].body)


def _path_fields(rpc: MethodDescriptor) -> Iterator[FieldDescriptor]:
    _, path = _http_binding(rpc) or ("", "")
    return (field for field in rpc.input_type.fields if f"{{{field.name}}}" in path)


def _parameter(field: FieldDescriptor, comments: Mapping[str, str]) -> Schema:
    example = EXAMPLES.get(field.full_name, "t1")
    return {
        "name": field.name,
        "in": "path",
        "required": True,
        "description": comments.get(field.full_name, "").replace("; over HTTP the one in the path wins", ""),
        "schema": {"minLength": 1, **field_schema(field)},
        "example": example,
    }


def _answer(rpc: MethodDescriptor, comments: Mapping[str, str]) -> dict[str, Any]:
    schema = reference(rpc.output_type)
    description = comments.get(rpc.output_type.full_name, "")
    if rpc.server_streaming:
        description += (
            " A stream: one line for each, sent as soon as it is known. If the call fails later on, the last line has "
            "an `error` in place of a `result`."
        )
        schema = {
            "type": "object",
            "properties": {"result": schema, "error": {"$ref": "#/components/schemas/Error"}},
            "oneOf": [{"required": ["result"]}, {"required": ["error"]}],
        }
    return {"description": description, "content": {_JSON: {"schema": schema}}}


def _refusals(rpc: MethodDescriptor) -> dict[str, Schema]:
    """Return the error responses of an RPC, by status."""
    left_out = set()
    if rpc.name not in ("Apply", "Add", "Drain", "Plan", "PlanApply", "PreviewApply", "Set"):
        left_out.add(409)
    if rpc.name not in _OPTIONAL_RPCS:
        left_out.add(501)
    prefix = _OF_STREAM if rpc.server_streaming else ""
    return {
        str(status): {"$ref": f"#/components/responses/{prefix}{error.name}"}
        for status, error in _REFUSALS.items()
        if status not in left_out
    }


def _components(rpcs: Sequence[MethodDescriptor], comments: Mapping[str, str]) -> dict[str, Any]:
    in_paths = {field.full_name for rpc in rpcs for field in _path_fields(rpc)}
    requests = [rpc.input_type for rpc in rpcs if _has_body(rpc)]
    schemas = schemas_of(
        requests,
        [rpc.output_type for rpc in rpcs],
        comments,
        left_out=lambda field: field.full_name in in_paths,
    )
    of_calls = {error.name: _refused(status, error, is_stream=False) for status, error in _REFUSALS.items()}
    of_streams = {
        _OF_STREAM + error.name: _refused(status, error, is_stream=True) for status, error in _REFUSALS.items()
    }
    return {
        "schemas": {**schemas, "Error": _ERROR, **authzen.SCHEMAS},
        "responses": of_calls | of_streams | authzen.RESPONSES,
        "securitySchemes": {
            "token": {
                "type": "http",
                "scheme": "bearer",
                "description": "A key or an OIDC token, for nodes that ask for one.",
            }
        },
    }


def _refused(status: int, error: _DocumentedError, *, is_stream: bool) -> dict[str, Any]:
    info = {
        "@type": "type.googleapis.com/google.rpc.ErrorInfo",
        "reason": error.message if error.message.startswith("ERROR_CODE_") else error.name,
        "domain": "ringward",
        "metadata": {"explanation": "what exactly, quoted from the request"},
    }
    example = {"code": error.code, "message": error.message, "details": [] if status == 500 else [info]}
    schema = {"$ref": "#/components/schemas/Error"}
    content: dict[str, Any] = {"schema": schema, "example": example}
    if is_stream:
        # An error is a line of the stream, even if it is the only one.
        line = {"type": "object", "required": ["error"], "properties": {"error": schema}}
        content = {"schema": line, "example": {"error": example}}
    response: dict[str, Any] = {"description": error.description, "content": {_JSON: content}}
    if status == 429:
        about = "After how many seconds the same request may be accepted; absent if waiting changes nothing."
        response["headers"] = {"Retry-After": {"description": about, "schema": {"type": "integer"}}}
    if status == 401:
        response["headers"] = {"WWW-Authenticate": {"description": "`Bearer`", "schema": {"type": "string"}}}
    return response


_ERROR: Schema = {
    "type": "object",
    "description": "Why there is no answer. Source: google.rpc.Status.",
    "required": ["code", "message", "details"],
    "properties": {
        "code": {"type": "integer", "description": "The number of a gRPC code."},
        "message": {"type": "string", "description": "The contract's name of the error, or else its text."},
        "details": {
            "type": "array",
            "description": "The first one, a google.rpc.ErrorInfo, has an explanation in its metadata.",
            "items": {
                "type": "object",
                "required": ["@type"],
                "properties": {"@type": {"type": "string"}},
                "additionalProperties": True,
            },
        },
    },
}


def _health() -> dict[str, Any]:
    def state(names: list[str], description: str) -> dict[str, Any]:
        status = {"type": "string", "enum": names, "description": description}
        schema = {"type": "object", "required": ["status"], "properties": {"status": status}}
        return {"description": description, "content": {_JSON: {"schema": schema}}}

    return {
        "operationId": "health",
        "tags": ["Health"],
        "summary": "Tells whether the node can answer requests",
        "description": "If the node cannot, for example because its database does not respond, the HTTP status is 503. "
        "The call needs no API key or token, and no limit applies to it.",
        "security": [{}],
        "responses": {
            "200": state(
                ["SERVING", "DEGRADED"], "A degraded node cannot reach its database, and gives stale answers."
            ),
            "503": state(["NOT_SERVING"], "The node's database does not work, or the node is shutting down."),
        },
    }
