"""Fills messages from plain JSON, by a function that is built once for each type of message.

JSON is *plain* if each value has the natural JSON type of its field, so that it can be assigned as it is. Anything else
(a number in quotes, an enum, a timestamp, any mistake) is left to protobuf's ``json_format``, which is much slower,
and defines what is accepted and how errors read.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any

from google.protobuf.any_pb2 import Any as PackedAny
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from google.protobuf.struct_pb2 import NULL_VALUE, Struct, Value

from ringward.api.rest.field_names import is_well_known, map_value_of, packed_type

type _Fill = Callable[[Any, Any, int], None]
"""Fills a message, list or map from a JSON value at a depth. Raises ValueError if the value is not plain."""

type _Fields = dict[str, tuple[str, tuple[type, ...], _Fill]]
"""By JSON name: the field's name, the types that are assigned to it directly, and the function for other values."""

_MAX_DEPTH = 30  # json_format counts up to two levels for each of ours, and refuses more than 100
_JSON_TYPES: dict[int, tuple[type, ...]] = {
    FieldDescriptor.TYPE_STRING: (str,),
    FieldDescriptor.TYPE_BOOL: (bool,),
    FieldDescriptor.TYPE_INT32: (int,),
    FieldDescriptor.TYPE_UINT32: (int,),
    FieldDescriptor.TYPE_DOUBLE: (float, int),
}


def fill_plain(message: Message, value: object, *, is_strict: bool) -> bool:
    """Fill an empty message from parsed JSON, and return whether the JSON was plain.

    If it was not, the message is left partly filled. Unknown fields are dropped, unless ``is_strict`` is set: then JSON
    that has any is not plain.
    """
    try:
        _fill_of(message.DESCRIPTOR, is_strict)(message, value, 0)
    except ValueError, OverflowError:  # protobuf raises these, too: for a lone surrogate or a number out of range
        return False
    return True


@cache
def _fill_of(descriptor: Descriptor, is_strict: bool) -> _Fill:  # keywords make cache lookups slower
    return _FillBuilder(is_strict=is_strict).for_message(descriptor)


class _FillBuilder:
    """Builds the functions for one type of message and the types that it contains."""

    def __init__(self, *, is_strict: bool) -> None:
        self._is_strict = is_strict
        self._built: dict[object, _Fill] = {Struct.DESCRIPTOR: _fill_struct}

    def for_message(self, descriptor: Descriptor) -> _Fill:
        if descriptor in self._built:
            return self._built[descriptor]
        if descriptor is PackedAny.DESCRIPTOR:
            return self._fill_any
        if is_well_known(descriptor):
            return _refuse
        fields: _Fields = {}
        fill_message = _message_fill(fields, descriptor, is_strict=self._is_strict)
        self._built[descriptor] = fill_message  # before its fields, since a type may contain itself
        for field in descriptor.fields:
            scalar_types = () if field.is_repeated else _JSON_TYPES.get(field.type, ())
            fields[field.name] = fields[field.json_name] = field.name, scalar_types, self._for_field(field)
        return fill_message

    def _for_field(self, field: FieldDescriptor) -> _Fill:
        held = field.message_type
        map_value = map_value_of(field)
        if held is not None and map_value is not None:
            has_string_keys = held.fields_by_name["key"].type == FieldDescriptor.TYPE_STRING
            return self._for_map(map_value) if has_string_keys else _refuse
        if field.is_repeated:
            return self._for_list(field)
        return _refuse if held is None else self.for_message(held)

    def _for_list(self, field: FieldDescriptor) -> _Fill:
        scalar_types = _JSON_TYPES.get(field.type, ())
        fill_item = None if field.message_type is None else self.for_message(field.message_type)

        def fill_list(target: Any, items: Any, depth: int) -> None:
            if type(items) is not list:
                raise ValueError
            for item in items:
                if fill_item is not None:
                    fill_item(target.add(), item, depth)
                elif type(item) in scalar_types:
                    target.append(item)
                else:
                    raise ValueError

        return fill_list

    def _for_map(self, field: FieldDescriptor) -> _Fill:
        scalar_types = _JSON_TYPES.get(field.type, ())
        fill_item = None if field.message_type is None else self.for_message(field.message_type)

        def fill_map(target: Any, items: Any, depth: int) -> None:
            if type(items) is not dict:
                raise ValueError
            for key, item in items.items():
                if fill_item is not None:
                    fill_item(target[key], item, depth)
                elif type(item) in scalar_types:
                    target[key] = item
                else:
                    raise ValueError

        return fill_map

    def _fill_any(self, packed: PackedAny, members: Any, depth: int) -> None:
        if type(members) is not dict or type(members.get("@type")) is not str:
            raise ValueError
        members = members.copy()
        packed.type_url = members.pop("@type")
        descriptor = packed_type(packed.type_url)
        if descriptor is None or is_well_known(descriptor):
            raise ValueError
        content = GetMessageClass(descriptor)()
        _fill_of(descriptor, self._is_strict)(content, members, depth + 1)
        packed.value = content.SerializeToString()


def _message_fill(fields: _Fields, descriptor: Descriptor, *, is_strict: bool) -> _Fill:
    """Return the function that fills a message.

    Args:
        fields: May still be empty; the caller fills it afterwards, so that a type can contain itself.
    """
    exclusive = _exclusive_names(descriptor)

    def fill_message(message: Message, members: Any, depth: int) -> None:
        if type(members) is not dict or depth > _MAX_DEPTH:
            raise ValueError
        for names in exclusive:
            if len(names.intersection(members)) > 1:
                raise ValueError
        # Mark the message as present even if the object is empty.
        message.SetInParent()
        for key, value in members.items():
            if key in fields:
                name, scalar_types, fill = fields[key]
                if type(value) in scalar_types:
                    setattr(message, name, value)
                # A null leaves a field unset, but it is a value of some types: leave those to json_format.
                elif value is not None or (fill is _refuse and not scalar_types):
                    fill(getattr(message, name), value, depth + 1)
            elif is_strict or not key.isidentifier():
                # json_format reads a key such as "[extension]" as the name of an extension, so don't just drop it.
                raise ValueError

    return fill_message


def _exclusive_names(descriptor: Descriptor) -> list[set[str]]:
    """Return the sets of names of which plain JSON has at most one: a field's spellings, and a oneof's members."""
    groups = [*([field] for field in descriptor.fields), *(oneof.fields for oneof in descriptor.oneofs)]
    name_sets = ({name for field in group for name in (field.name, field.json_name)} for group in groups)
    return [names for names in name_sets if len(names) > 1]


def _refuse(_target: object, _value: object, _depth: int) -> None:
    raise ValueError


def _fill_struct(struct: Struct, members: Any, depth: int) -> None:
    if type(members) is not dict:
        raise ValueError
    struct.SetInParent()
    fields = struct.fields
    for key, value in members.items():
        _fill_value(fields[key], value, depth + 1)


def _fill_value(target: Value, value: Any, depth: int) -> None:
    if depth > _MAX_DEPTH:
        raise ValueError
    kind = type(value)
    if kind is str:
        target.string_value = value
    elif kind is bool:
        target.bool_value = value
    elif kind is dict:
        _fill_struct(target.struct_value, value, depth)
    elif kind is list:
        target.list_value.SetInParent()
        items = target.list_value.values
        for item in value:
            _fill_value(items.add(), item, depth + 1)
    elif value is None:
        target.null_value = NULL_VALUE
    else:
        target.number_value = value
