"""Looks up the fields and types of messages for JSON, and rejects unknown field names.

Permify drops unknown names. In a write that loses data: ``"value": 900`` where ``"data": 900`` belongs stores 0.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cache

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.descriptor_pool import Default

from ringward.api.rest.misspellings import misspelt_field
from ringward.model.errors import InvalidRequest
from ringward.model.suggestions import closest_name

_MOST_LISTED = 5


def ensure_known(names: Mapping[str, object], message: Descriptor, place: str, *, is_strict: bool) -> None:
    """Raise InvalidRequest for a misspelt part of a context, and if is_strict for any name that is no field."""
    known = _names(message)
    for name in names:
        if name in known:
            continue
        if is_strict:
            raise InvalidRequest(f"{place} has no field {name[:100]!r}{_suggestion(name, message)}")
        if (meant := misspelt_field(name, names, message)) and "context" in place + meant.field:
            raise meant.error(name, place)  # subjects and values also occur outside of contexts


def packed_type(type_url: str) -> Descriptor | None:
    """The message that an Any says it holds; None if it is not known."""
    try:
        return Default().FindMessageTypeByName(type_url.rpartition("/")[2])
    except (KeyError, TypeError):  # the latter for an unpaired surrogate
        return None


def is_well_known(message: Descriptor) -> bool:
    """Return whether a type is one of protobuf's own, which have special JSON forms."""
    return message.full_name.startswith("google.protobuf.")


def map_value_of(field: FieldDescriptor) -> FieldDescriptor | None:
    """Return the field that describes the values of a map; None if the field is not a map."""
    entry = field.message_type
    return entry.fields_by_name["value"] if entry is not None and entry.GetOptions().map_entry else None


@cache
def _names(message: Descriptor) -> frozenset[str]:
    """With the forms that other JSON mappings give to names: clients that send them along are answered as ever."""
    names = {name for field in message.fields for name in (field.name, field.json_name)}
    return frozenset(names | {re.sub("_(.)", lambda found: found[1].upper(), name) for name in names})


def _suggestion(name: str, message: Descriptor) -> str:
    fields = [field.name for field in message.fields]
    if closest := closest_name(name, fields):
        return f"; did you mean {closest!r}?"
    return f"; its fields are {', '.join(fields)}" if 0 < len(fields) <= _MOST_LISTED else ""
