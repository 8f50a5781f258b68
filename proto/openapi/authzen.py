"""Describes AuthZEN's endpoints, which have no .proto file.

The examples ask about the data of ``examples.py``.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from ringward.proto.openapi.schemas import Schema

TAG = {
    "name": "AuthZEN",
    "description": "The OpenID AuthZEN Authorization API 1.0. The body of an error is a JSON string. "
    "A field that is null counts as absent. If you omit `/{tenant}` from a path, the call uses the tenant `t1`.",
}

_STRING = {"type": "string"}
_ANA = {"type": "user", "id": "ana"}
_VIEW = {"name": "view"}
_PLAN = {"type": "document", "id": "plan"}
_TENANT = {"name": "tenant", "in": "path", "required": True, "schema": {**_STRING, "minLength": 1}, "example": "t1"}
_ERRORS = {
    400: "The request is malformed.",
    401: "The node asks for a token, and there is no valid one.",
    403: "The caller lacks the role that the call needs, or may not use the tenant.",
    404: "The tenant has no schema.",
    429: "The request is too large, or there are too many at once.",
    500: "The node failed; its log says why.",
    503: "The node cannot answer now; the same request may succeed later.",
    504: "The time given by `Grpc-Timeout` ran out.",
}


def _object(required: Mapping[str, Schema], **optional: Schema) -> Schema:
    return {"type": "object", "required": list(required), "properties": {**required, **optional}}


def _array(items: Schema) -> Schema:
    return {"type": "array", "items": items}


def _reference(name: str) -> Schema:
    return {"$ref": f"#/components/schemas/authzen.{name}"}


def _json(schema: Schema, **more: Any) -> dict[str, Any]:
    return {"content": {"application/json": {"schema": schema, **more}}}


_ENTITY, _TYPE, _ACTION, _DECISION = map(_reference, ("Entity", "EntityType", "Action", "Decision"))
_PROPERTIES = {
    "type": "object",
    "description": "Values for rules. A rule reads the property `role` as `context.data.subject_role`, "
    "`context.data.resource_role` or `context.data.action_role`, depending on whether the subject, the resource or the "
    "action has the property.",
}
_CONTEXT = {"type": "object", "description": "Values for rules. A rule reads the key `ip` as `context.data.ip`."}
_RESPONSE_CONTEXT = {
    "type": "object",
    "description": "If an error, such as an unknown type, caused a denial or an empty result, `context.error` in the "
    "response describes the error.",
}
_PARTS = {"subject": _ENTITY, "action": _ACTION, "resource": _ENTITY}
_SEMANTICS = {
    "enum": ["execute_all", "deny_on_first_deny", "permit_on_first_permit"],
    "description": "Whether to decide all items, stop at the first denied one, or stop at the first allowed one.",
}

SCHEMAS: Mapping[str, Schema] = {
    f"authzen.{name}": {"description": description, **schema}
    for name, description, schema in (
        ("Entity", "A subject or a resource.", _object({"type": _STRING, "id": _STRING}, properties=_PROPERTIES)),
        (
            "EntityType",
            "The type of the subjects or resources to search for. If you also send an `id`, it is ignored.",
            _object({"type": _STRING}, properties=_PROPERTIES),
        ),
        ("Action", "A permission or a relation.", _object({"name": _STRING}, properties=_PROPERTIES)),
        (
            "Decision",
            "The result of one check. `decision` is true if access is allowed.",
            _object({"decision": {"type": "boolean"}}, context=_RESPONSE_CONTEXT),
        ),
        (
            "Page",
            "To get the next page, repeat the request with the response's `next_token` as `token`.",
            _object({}, token=_STRING, limit={"type": "integer", "minimum": 0}),
        ),
        (
            "NextPage",
            "`count` is the number of results on this page. `next_token` is empty on the last page.",
            _object({"next_token": _STRING, "count": {"type": "integer"}}),
        ),
    )
}

RESPONSES: dict[str, Schema] = {
    f"authzen.{status}": {"description": description, **_json(_STRING)} for status, description in _ERRORS.items()
}


class _AuthzenEndpoint(NamedTuple):
    """The description of one endpoint.

    Attributes:
        path: The path below ``/access/v1/``.
    """

    path: str
    summary: str
    request: Schema
    response: Schema
    example: Mapping[str, Any]


def _search(part: str, summary: str, result: Schema, example: Mapping[str, Any]) -> _AuthzenEndpoint:
    parts = {name: _TYPE if name == part else _PARTS[name] for name in example}
    request = _object(parts, context=_CONTEXT, page=_reference("Page"))
    response = _object({"results": _array(result)}, page=_reference("NextPage"), context=_RESPONSE_CONTEXT)
    return _AuthzenEndpoint(f"search/{part}", summary, request, response, example)


def _endpoints() -> Iterator[_AuthzenEndpoint]:
    question = {"subject": _ANA, "action": _VIEW, "resource": _PLAN}
    yield _AuthzenEndpoint("evaluation", "Decides one check", _object(_PARTS, context=_CONTEXT), _DECISION, question)
    item = _object({}, **_PARTS, context=_CONTEXT)
    items = {
        **_array(item),
        "maxItems": 1000,
        "description": "The checks. If an item omits a field, the top-level field of the same name applies.",
    }
    yield _AuthzenEndpoint(
        "evaluations",
        "Decides several checks. If `evaluations` is empty, the top-level fields form one check, and the response is "
        "a single decision instead of a list",
        _object({}, **item["properties"], evaluations=items, options=_object({}, evaluations_semantic=_SEMANTICS)),
        {"oneOf": [_object({"evaluations": _array(_DECISION)}), _DECISION]},
        {**question, "evaluations": [{}, {"subject": {"type": "user", "id": "troll"}}]},
    )
    yield _search(
        "subject",
        "Lists the subjects that may perform an action on a resource",
        _ENTITY,
        {**question, "subject": {"type": "user"}},
    )
    documents = {**question, "resource": {"type": "document"}}
    yield _search("resource", "Lists the resources on which a subject may perform an action", _ENTITY, documents)
    yield _search(
        "action",
        "Lists the permissions that a subject has on a resource",
        _ACTION,
        {"subject": _ANA, "resource": _PLAN},
    )


def authzen_paths() -> dict[str, dict[str, Any]]:
    """Return the path items of the five endpoints and of discovery."""
    paths = {f"/{{tenant}}/access/v1/{endpoint.path}": {"post": _operation(endpoint)} for endpoint in _endpoints()}
    return {**paths, "/.well-known/authzen-configuration/{tenant}": {"get": _discovery()}}


def _operation(endpoint: _AuthzenEndpoint) -> dict[str, Any]:
    errors = {str(status): {"$ref": f"#/components/responses/authzen.{status}"} for status in _ERRORS}
    return {
        "operationId": "authzen" + endpoint.path.title().replace("/", ""),
        "tags": [TAG["name"]],
        "summary": endpoint.summary,
        "parameters": [_TENANT],
        "requestBody": {"required": True, **_json(endpoint.request, example=endpoint.example)},
        "responses": {"200": {"description": "The answer.", **_json(endpoint.response)}, **errors},
    }


def _discovery() -> dict[str, Any]:
    document = {**_object({"policy_decision_point": _STRING}), "additionalProperties": _STRING}
    return {
        "operationId": "authzenConfiguration",
        "tags": [TAG["name"]],
        "summary": "Lists the URLs of the AuthZEN endpoints",
        "security": [{}],
        "parameters": [_TENANT],
        "responses": {
            "200": {"description": "The URLs, from `server.http.public_url`.", **_json(document)},
            "400": {"description": "The tenant is no valid id, or the node has no public URL.", **_json(_STRING)},
        },
    }
