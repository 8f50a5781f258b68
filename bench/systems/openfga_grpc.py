"""Defines the messages of OpenFGA's gRPC API that the benchmark uses, since no Python package has them.

Their fields have the same names as in its HTTP API.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from google.protobuf import descriptor_pool, json_format, message_factory
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto
from google.protobuf.message import DecodeError, Message

SERVICE = "/openfga.v1.OpenFGAService/"

# The fields of each message: name, number and type. A list stands for a repeated field.
_FIELDS: Mapping[str, Mapping[str, tuple[int, str | list[str]]]] = {
    "TupleKey": {"user": (1, "string"), "relation": (2, "string"), "object": (3, "string")},
    "Writes": {"tuple_keys": (1, ["TupleKey"]), "on_duplicate": (2, "string")},
    "Deletes": {"tuple_keys": (1, ["TupleKey"])},
    "CheckRequest": {"store_id": (1, "string"), "tuple_key": (2, "TupleKey"), "authorization_model_id": (4, "string")},
    "CheckResponse": {"allowed": (1, "bool")},
    "ListObjectsRequest": {
        "store_id": (1, "string"),
        "authorization_model_id": (2, "string"),
        "type": (3, "string"),
        "relation": (4, "string"),
        "user": (5, "string"),
    },
    "ListObjectsResponse": {"objects": (1, ["string"])},
    "WriteRequest": {
        "store_id": (1, "string"),
        "writes": (2, "Writes"),
        "deletes": (3, "Deletes"),
        "authorization_model_id": (4, "string"),
    },
    "WriteResponse": {},
}
_SCALARS = {"string": FieldDescriptorProto.TYPE_STRING, "bool": FieldDescriptorProto.TYPE_BOOL}


def encode_request(method: str, body: Mapping[str, Any]) -> bytes:
    """Encode the request of a method such as ``Check``, given as the body of its HTTP request."""
    return json_format.ParseDict(dict(body), _new_message(f"{method}Request")).SerializeToString()


def decode_response(method: str, data: bytes) -> Mapping[str, Any]:
    """Decode the response of a method to the body of its HTTP response; raise ValueError if it is malformed."""
    message = _new_message(f"{method}Response")
    try:
        message.ParseFromString(data)
    except DecodeError as error:
        raise ValueError(f"expected a response of {method}") from error
    return {field.name: getattr(message, field.name) for field in message.DESCRIPTOR.fields}


def _new_message(name: str) -> Message:
    return message_factory.GetMessageClass(_POOL.FindMessageTypeByName(name))()


def _build_pool() -> descriptor_pool.DescriptorPool:
    file = FileDescriptorProto(name="openfga.proto", syntax="proto3")
    for message_name, fields in _FIELDS.items():
        message = file.message_type.add(name=message_name)
        for name, (number, declared) in fields.items():
            field = message.field.add(name=name, number=number, label=FieldDescriptorProto.LABEL_OPTIONAL)
            if isinstance(declared, list):
                field.label = FieldDescriptorProto.LABEL_REPEATED
            kind = declared[0] if isinstance(declared, list) else declared
            field.type = _SCALARS.get(kind, FieldDescriptorProto.TYPE_MESSAGE)
            if kind not in _SCALARS:
                field.type_name = kind
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return pool


_POOL = _build_pool()
