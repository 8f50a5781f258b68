"""A request that passes validation, for each served RPC."""

from __future__ import annotations

from google.protobuf.descriptor import FieldDescriptor

from ringward.auth.roles import REQUIREMENTS

_TEXTS = {
    "type": "doc",
    "entity_type": "doc",
    "id": "1",
    "permission": "view",
    "relation": "owner",
    "name": "name",
    "schema": "entity user {}",
    "version": "d0000000000000000000",
}
_OPTIONAL = {"context", "since", "until", "at", "attribute_filter"}
_REQUIRED_LISTS = {"items", "versions", "decisions"}


def valid_request(rpc):
    """A request for the tenant t1, with the fields filled that validation requires."""
    request = rpc.request_type()
    _fill(request)
    if field := REQUIREMENTS[rpc.name].tenant_field:
        setattr(request, field, "t1")
    if rpc.name == "/base.v1.Data/Delete":
        request.attribute_filter.SetInParent()
    return request


def _fill(message):
    message.SetInParent()
    for field in message.DESCRIPTOR.fields:
        if field.is_repeated:
            if field.name in _REQUIRED_LISTS or (field.name == "tuples" and "Relationship" in type(message).__name__):
                _fill(getattr(message, field.name).add())
        elif field.type == FieldDescriptor.TYPE_MESSAGE and field.name not in _OPTIONAL:
            _fill(getattr(message, field.name))
        elif field.type == FieldDescriptor.TYPE_STRING and field.name in _TEXTS:
            setattr(message, field.name, _TEXTS[field.name])
        elif field.name == "depth":
            message.depth = 20
