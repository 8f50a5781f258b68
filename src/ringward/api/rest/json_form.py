"""Converts messages to JSON and back, as the contract's REST gateway does.

``json_printer`` prints, and ``json_reader`` reads plain JSON. Other JSON is read by protobuf's ``json_format``, after
a check of its shape: ``json_format`` would take a string or a list where a message belongs for an empty message.
"""

from __future__ import annotations

import json
import math
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from enum import Enum, auto
from functools import cache
from typing import Any, NamedTuple

import webencodings
from google.protobuf import json_format
from google.protobuf.descriptor import Descriptor
from google.protobuf.message import Message

from ringward.api.rest.field_names import is_well_known, packed_type, plain_names, type_of
from ringward.api.rest.field_policy import FieldPolicy
from ringward.api.rest.json_printer import print_value, printer_of
from ringward.api.rest.json_reader import fill_plain
from ringward.model.errors import InvalidRequest

_ANY = "google.protobuf.Any"
_FIELD_PREFIXES = re.compile(r"^(Failed to parse \S+ field: )+")
_PARSE_ERRORS = (json_format.ParseError, ArithmeticError, AttributeError, LookupError, TypeError, ValueError)


def to_json(message: Message) -> bytes:
    """Serialize a message as JSON, with the names of the .proto file.

    Unset fields are included, except those of a oneof.
    """
    return printer_of(message.DESCRIPTOR)(message).encode()


def print_json(value: object) -> bytes:
    """Serialize a plain value as compact JSON."""
    return print_value(value).encode(errors="replace")


def to_object(message: Message) -> dict[str, Any]:
    """Return the result of ``to_json``, parsed."""
    written: dict[str, Any] = json.loads(to_json(message))
    return written


def from_json[M: Message](body: bytes, kind: type[M], policy: FieldPolicy | None = None) -> M:
    """Parse JSON into a message; an empty body gives a message without fields.

    Args:
        policy: Judges the unknown fields. By default they are dropped, unless they may belong to a context.

    Raises:
        InvalidRequest: If the body is not the JSON of such a message; it says what is wrong, and where.
    """
    message = kind()
    text = _decoded(body)
    if not text:
        return message
    read = _load(text)
    if fill_plain(message, read, is_strict=True):
        return message
    policy = policy or FieldPolicy(type_of(message))
    check_shape(read, type_of(message), kind.DESCRIPTOR.name, policy)
    # A failed fill leaves the message partly filled, so each attempt starts with a new one.
    message = kind()
    if policy.dropped and fill_plain(message, read, is_strict=False):  # an extra field needs no slow parser
        return message
    message = kind()
    try:
        json_format.ParseDict(read, message, ignore_unknown_fields=True)
    except RecursionError as error:
        raise InvalidRequest("the body is nested too deep") from error
    except SystemError as error:
        # protobuf raises this when it looks up a field or an enum value whose name has an unpaired surrogate.
        if not isinstance(error.__cause__, UnicodeEncodeError):
            raise
        raise InvalidRequest("the body has a name with an unpaired surrogate") from error
    except _PARSE_ERRORS as error:  # json_format lets some errors of its conversions escape
        raise InvalidRequest(f"the body is not a {kind.DESCRIPTOR.name}: {_cleaned(error)}") from error
    return message


def load_json(body: bytes) -> Any:
    """Parse JSON into a plain value.

    Raises InvalidRequest, also for a name that occurs twice in one object.
    """
    return _load(_decoded(body))


def _decoded(body: bytes) -> str:
    """Decode a body, which may have a byte-order mark, since clients send files as editors save them."""
    try:
        return webencodings.decode(body, webencodings.UTF8, errors="strict")[0]
    except UnicodeDecodeError as error:
        position = len(body) - len(error.object) + error.start  # the error does not count the mark
        raise InvalidRequest(
            f"the body is not {error.encoding.upper()}: byte {position} is {body[position]:#04x}"
        ) from error


def _load(text: str) -> Any:
    try:
        return _DECODER.decode(text)
    except json.JSONDecodeError as error:
        raise InvalidRequest(f"the body is not JSON: {error}") from error
    except RecursionError as error:
        raise InvalidRequest("the body is nested too deep") from error
    except ValueError as error:  # int() limits the number of digits
        raise InvalidRequest("the body has a number of thousands of digits") from error


def _unique(pairs: Sequence[tuple[str, Any]]) -> dict[str, Any]:
    values = dict(pairs)
    if len(values) < len(pairs):
        counts = Counter(name for name, _ in pairs)
        twice = next(name for name, count in counts.items() if count > 1)
        raise InvalidRequest(f"the body has the name {_quoted(twice)} twice in one object")
    return values


def _refuse_constant(text: str) -> Any:
    raise InvalidRequest(f'the body has a bare {text}, which is not JSON; write "{text}" with quotes')


def _finite(text: str) -> float:
    number = float(text)
    if math.isinf(number):
        raise InvalidRequest(f"the body has a number out of range: {text[:50]}")
    return number


_DECODER = json.JSONDecoder(object_pairs_hook=_unique, parse_constant=_refuse_constant, parse_float=_finite)


class _Shape(Enum):
    """How a field holds messages."""

    ONE = auto()
    LIST = auto()
    MAP = auto()


class _MessageField(NamedTuple):
    """A field that holds messages."""

    name: str
    json_name: str
    shape: _Shape
    message: Descriptor


@cache
def _parts(message: Descriptor) -> tuple[_MessageField, ...]:
    return tuple(_message_fields(message))


def _message_fields(message: Descriptor) -> Iterator[_MessageField]:
    for field in message.fields:
        held = field.message_type
        if held is None:
            continue
        shape = _Shape.LIST if field.is_repeated else _Shape.ONE
        if held.GetOptions().map_entry:
            shape = _Shape.MAP
            held = held.fields_by_name["value"].message_type
        if held is not None:
            yield _MessageField(field.name, field.json_name, shape, held)


def check_shape(read: Any, message: Descriptor, place: str, policy: FieldPolicy) -> None:
    """Raise InvalidRequest if anything but an object is given where a message belongs, at any depth.

    The policy gets each object that may have an unknown name or enum value, and may raise too.
    """
    if is_well_known(message) and message.full_name != _ANY:
        return
    if not isinstance(read, Mapping):
        raise InvalidRequest(f"expected an object at {place}, got {_quoted(read)}")
    if message.full_name == _ANY:
        _check_any(read, place, policy)
        return
    _check_members(read, message, place, policy)
    for part in _parts(message):
        for name in {part.name, part.json_name} & read.keys():
            value = read[name]
            if value is None:
                continue
            for key, held in _places(value, part.shape):
                check_shape(held, part.message, f"{place}.{name}{key}", policy)


def _check_any(read: Mapping[str, Any], place: str, policy: FieldPolicy) -> None:
    if not read:
        return
    if not isinstance(read.get("@type"), str):
        raise InvalidRequest(f'expected an "@type" at {place}, such as "type.googleapis.com/base.v1.StringValue"')
    if (packed := packed_type(read["@type"])) is not None:
        members = {name: value for name, value in read.items() if name != "@type"}
        _check_members(members, packed, place, policy)


def _check_members(members: Mapping[str, Any], message: Descriptor, place: str, policy: FieldPolicy) -> None:
    if not plain_names(message).issuperset(members):
        policy.check_object(members, message, place)
    for name in _numeric_names(message) & members.keys():
        for value in members[name] if isinstance(members[name], list) else [members[name]]:
            if isinstance(value, bool):  # json_format would take it for 1 or 0
                raise InvalidRequest(f"{_quoted(value)} is not acceptable at {place}.{name}")


@cache
def _numeric_names(message: Descriptor) -> frozenset[str]:
    """Return the names of the fields of doubles and enums; ``json_format`` itself refuses a bool for an integer."""
    fields = (field for field in message.fields if field.type in (field.TYPE_DOUBLE, field.TYPE_ENUM))
    return frozenset(name for field in fields for name in (field.name, field.json_name))


def _places(value: Any, shape: _Shape) -> Iterator[tuple[str, Any]]:
    """Yield each message in a field's value, with the suffix for its path.

    A list or a map of the wrong JSON type yields nothing: ``ParseDict`` refuses it.
    """
    match shape:
        case _Shape.ONE:
            yield "", value
        case _Shape.LIST if isinstance(value, list):
            yield from ((f"[{index}]", held) for index, held in enumerate(value))
        case _Shape.MAP if isinstance(value, dict):
            yield from ((f"[{_quoted(key)}]", held) for key, held in value.items())


def _quoted(value: Any) -> str:
    return json.dumps(value)[:100]


def _cleaned(error: Exception) -> str:
    """Return the text of a parse error in plain words, with its location stated only once."""
    if isinstance(error, LookupError):
        return f"{error} is missing"
    prefixes = _FIELD_PREFIXES.match(str(error))
    text = _FIELD_PREFIXES.sub("", str(error)).rstrip(".")
    if prefixes and " at " not in text:
        # Turn "Failed to parse a field: Failed to parse b field: " into "a.b". The name is the fourth of five words.
        names = prefixes[0].split()[3::5]
        text = f"{'.'.join(names)}: {text}"
    for pythonish, plain in _PLAIN_WORDS.items():
        text = text.replace(pythonish, plain)
    return text.encode(errors="backslashreplace").decode()


_PLAIN_WORDS = {
    "invalid literal for int() with base 10:": "expected an integer, got",
    "expected string or bytes-like object, got": "expected a string, got a value of type",
}
