"""Prints messages as JSON, by a function that is built once for each type of message.

The text is that of protobuf's ``json_format`` with the field names of the .proto files, except that a message that is
not set is ``null``. Fields that are set come first, then defaults, then nulls.
"""

from __future__ import annotations

import json
import math
from base64 import b64encode
from collections.abc import Callable
from functools import cache
from json.encoder import encode_basestring
from typing import Any

from google.protobuf import json_format
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message

from ringward.api.rest.field_names import is_well_known, map_value_of

type Printer = Callable[[Any], str]

print_value: Printer = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode
"""Returns the JSON of a plain Python value, without blanks."""


@cache
def printer_of(message: Descriptor) -> Printer:
    """Return the function that prints messages of a type."""
    return _message_printer(message, {})


def _message_printer(descriptor: Descriptor, built: dict[Descriptor, Printer]) -> Printer:
    if is_well_known(descriptor):
        return _print_well_known
    if descriptor in built:
        return built[descriptor]
    printers: dict[object, tuple[str, Printer]] = {}
    defaults: dict[object, str] = {}

    def print_message(message: Message) -> str:
        members = []
        unset = defaults.copy()
        for field, value in message.ListFields():
            label, print_field = printers[field]
            members.append(label + print_field(value))
            unset.pop(field, None)
        if unset:
            members += unset.values()
        return f"{{{','.join(members)}}}"

    built[descriptor] = print_message  # before its fields, since a type may contain itself
    for field in sorted(descriptor.fields, key=lambda field: field.has_presence):
        label = f'"{field.name}":'
        print_field = _field_printer(field, built)
        printers[field] = label, print_field
        if not field.has_presence:
            defaults[field] = label + print_field(() if field.is_repeated else field.default_value)
        elif field.message_type is not None and field.containing_oneof is None:
            defaults[field] = label + "null"
    return print_message


def _field_printer(field: FieldDescriptor, built: dict[Descriptor, Printer]) -> Printer:
    map_value = map_value_of(field)
    print_item = _item_printer(map_value or field, built)
    if map_value is not None:
        return lambda items: "{" + ",".join([f"{_print_key(key)}:{print_item(items[key])}" for key in items]) + "}"
    if field.is_repeated:  # a loop in Python, unlike ``map``, lets other threads run during a long list
        return lambda items: "[" + ",".join([print_item(item) for item in items]) + "]"
    return print_item


def _item_printer(field: FieldDescriptor, built: dict[Descriptor, Printer]) -> Printer:
    if field.message_type is not None:
        return _message_printer(field.message_type, built)
    if field.enum_type is not None:
        if field.enum_type.full_name == "google.protobuf.NullValue":
            return lambda _: "null"
        names = {number: f'"{value.name}"' for number, value in field.enum_type.values_by_number.items()}
        return lambda number: names.get(number) or str(number)
    if field.type == FieldDescriptor.TYPE_BYTES:
        return lambda raw: f'"{b64encode(raw).decode()}"'
    return _SCALAR_PRINTERS[field.cpp_type]


def _print_well_known(message: Message) -> str:
    return print_value(
        json_format.MessageToDict(message, preserving_proto_field_name=True, always_print_fields_with_no_presence=True)
    )


def _print_key(key: str | int) -> str:
    return encode_basestring(key) if isinstance(key, str) else f'"{print_value(key)}"'


def _print_float(number: float) -> str:
    return repr(number) if math.isfinite(number) else f'"{print_value(number)}"'


_SCALAR_PRINTERS: dict[int, Printer] = {
    FieldDescriptor.CPPTYPE_STRING: encode_basestring,
    FieldDescriptor.CPPTYPE_BOOL: lambda flag: "true" if flag else "false",
    FieldDescriptor.CPPTYPE_INT32: repr,
    FieldDescriptor.CPPTYPE_UINT32: repr,
    FieldDescriptor.CPPTYPE_INT64: '"{}"'.format,
    FieldDescriptor.CPPTYPE_UINT64: '"{}"'.format,
    FieldDescriptor.CPPTYPE_FLOAT: _print_float,
    FieldDescriptor.CPPTYPE_DOUBLE: _print_float,
}
