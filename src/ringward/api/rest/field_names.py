"""Looks up the fields and types of messages by their JSON names, and finds the members of an object that match none."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any, NamedTuple, cast

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.descriptor_pool import Default
from google.protobuf.message import Message


class DroppedField(NamedTuple):
    """A member of a JSON object whose value does not reach the message.

    Attributes:
        path: The path from the request, such as ``filter.entity.id``.
        message: The type of the object.
        choices: The names of the enum, if the field exists and only the value is unknown.
    """

    name: str
    path: str
    value: Any
    message: Descriptor
    choices: tuple[str, ...] = ()


def dropped_fields(members: Mapping[str, Any], message: Descriptor, place: str) -> Iterator[DroppedField]:
    """Yield the members whose name or enum value is unknown.

    Args:
        place: The path of the object, beginning with the request's type.
    """
    fields = fields_by_json_name(message)
    for name, value in members.items():
        field = fields.get(name)
        if field is None:
            # Nothing is lost if this is another spelling of a field that the client sends too.
            twin = _camel_case_names(message).get(name)
            if not (twin and members.get(twin)):
                yield DroppedField(name, f"{place}.{name}".partition(".")[2], value, message)
        elif (enum := field.enum_type) is not None:
            # JSON may give an enum value by its name, by its number, or by its number in quotes.
            known = [each for one in enum.values for each in (one.name, one.number, str(one.number))]
            unknown = [item for item in (value if isinstance(value, list) else [value]) if item and item not in known]
            if unknown:
                choices = tuple(one.name for one in enum.values if one.number)
                yield DroppedField(name, f"{place}.{name}".partition(".")[2], unknown[0], message, choices)


def field_in_camel_case(name: str, message: Descriptor) -> FieldDescriptor | None:
    """Return the field that an unknown name spells in camel case, if any."""
    twin = _camel_case_names(message).get(name)
    return fields_by_json_name(message)[twin] if twin and twin != name else None


@cache
def accepted_names(message: Descriptor) -> frozenset[str]:
    """Return all accepted names of a message's fields.

    They include the spellings of other JSON mappings, so that clients which send those too keep working.
    """
    return frozenset((*fields_by_json_name(message), *_camel_case_names(message)))


@cache
def plain_names(message: Descriptor) -> frozenset[str]:
    """Return the names of the fields whose values are never dropped: all but enums."""
    return frozenset(name for name, field in fields_by_json_name(message).items() if field.enum_type is None)


def packed_type(type_url: str) -> Descriptor | None:
    """Return the type that an Any's type URL names, or None if it is not known."""
    try:
        return Default().FindMessageTypeByName(type_url.rpartition("/")[2])
    except KeyError, TypeError:  # the latter for an unpaired surrogate
        return None


def type_of(message: Message) -> Descriptor:
    """Return the descriptor of a message."""
    return cast("Descriptor", message.DESCRIPTOR)  # the stubs declare two equivalent types for it


def is_well_known(message: Descriptor) -> bool:
    """Return whether a type is one of protobuf's own, which have special JSON forms."""
    return message.full_name.startswith("google.protobuf.")


def map_value_of(field: FieldDescriptor) -> FieldDescriptor | None:
    """Return the field that describes the values of a map; None if the field is not a map."""
    entry = field.message_type
    return entry.fields_by_name["value"] if entry is not None and entry.GetOptions().map_entry else None


@cache
def fields_by_json_name(message: Descriptor) -> Mapping[str, FieldDescriptor]:
    """Return a message's fields by the names under which JSON sets them."""
    return {name: field for field in message.fields for name in (field.name, field.json_name)}


@cache
def _camel_case_names(message: Descriptor) -> Mapping[str, str]:
    return {re.sub("_(.)", lambda found: found[1].upper(), name): name for name in fields_by_json_name(message)}
