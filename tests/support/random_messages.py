"""Generates seeded random messages of the API's types, valid and invalid."""

from __future__ import annotations

import math
from collections.abc import Sequence
from random import Random
from typing import Any

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message_factory import GetMessageClass

from ringward.proto.base.v1 import base_pb2, service_pb2
from ringward.proto.google.api.expr.v1alpha1 import syntax_pb2
from ringward.proto.ringward.v1 import insight_pb2

MESSAGE_TYPES: list[Any] = [
    GetMessageClass(descriptor)
    for module in (base_pb2, service_pb2, insight_pb2, syntax_pb2)
    for descriptor in module.DESCRIPTOR.message_types_by_name.values()
]

_PACKED_TYPES = [kind for kind in MESSAGE_TYPES if kind.__name__.endswith("Value") and hasattr(base_pb2, kind.__name__)]
_ODD_STRINGS = ["", "*", "a1", "a|b", "a\n", '"\\\0', "a" * 64, "a" * 65, "a" * 1025, "é" * 33, "🙂" * 16, "🙂" * 17]
_SCALARS: dict[int, Sequence[object]] = {
    FieldDescriptor.CPPTYPE_BOOL: [False, True],
    FieldDescriptor.CPPTYPE_ENUM: [0, 1, 2, 99],
    FieldDescriptor.CPPTYPE_INT32: [-(2**31), 0, 2, 3, 4, 20, 50, 2**31 - 1],
    FieldDescriptor.CPPTYPE_UINT32: [0, 1, 100, 2**32 - 1],
    FieldDescriptor.CPPTYPE_INT64: [-(2**63), 0, 7],
    FieldDescriptor.CPPTYPE_UINT64: [0, 7, 2**64 - 1],
    FieldDescriptor.CPPTYPE_DOUBLE: [0.0, -0.0, 0.1, 3.0, 1e300, math.inf, -math.inf, math.nan],
}


def randomize(message: Any, random: Random, depth: int = 0) -> Any:
    """Set most fields of an empty message, and return it."""
    message.SetInParent()
    match message.DESCRIPTOR.full_name:
        case "google.protobuf.Any":
            message.Pack(randomize(random.choice(_PACKED_TYPES)(), random))
        case "google.protobuf.Struct":
            message.update({key: _json_value(random) for key in "abc"[: random.randrange(4)]})
        case "google.protobuf.Timestamp" | "google.protobuf.Duration":
            message.FromMilliseconds(random.randrange(10**12))
        case _:
            for field in message.DESCRIPTOR.fields:
                if depth < 5 and random.random() < (0.4 if field.containing_oneof else 0.95):
                    _set_field(message, field, random, depth + 1)
    return message


def _set_field(message: Any, field: Any, random: Random, depth: int) -> None:
    target, held = getattr(message, field.name), field.message_type
    for _ in range(random.randrange(3) if field.is_repeated else 1):
        if held and held.GetOptions().map_entry:
            key, value = held.fields
            if value.message_type:
                randomize(target[_scalar(key, random)], random, depth)
            else:
                target[_scalar(key, random)] = _scalar(value, random)
        elif held:
            randomize(target.add() if field.is_repeated else target, random, depth)
        elif field.is_repeated:
            target.append(_scalar(field, random))
        else:
            setattr(message, field.name, _scalar(field, random))


def _scalar(field: FieldDescriptor, random: Random) -> object:
    if field.type == FieldDescriptor.TYPE_BYTES:
        return random.randbytes(random.randrange(5))
    if field.type == FieldDescriptor.TYPE_STRING:
        return random.choice(_ODD_STRINGS if random.random() < 0.1 else ["doc", "user", "view"])
    return random.choice(_SCALARS[field.cpp_type])


def _json_value(random: Random) -> Any:
    match random.randrange(6):
        case 0:
            return [_json_value(random) for _ in range(random.randrange(3))]
        case 1:
            return {key: _json_value(random) for key in "xy"[: random.randrange(3)]}
        case _:
            return random.choice([None, True, False, 0, 1.5, -3, "", "ü"])
