"""Defines attribute values: their kinds, zero values and text form ``type:id$name|kind:value``."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from enum import IntEnum
from typing import NamedTuple

from ringward.model.errors import ErrorCode, InvalidRequest
from ringward.model.tuples import EntityRef

Scalar = bool | str | int | float
PlainValue = Scalar | tuple[Scalar, ...]

INT32_MIN = -(2**31)
INT32_MAX = 2**31 - 1

BOOLEANS = {
    **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False"), False),
}
"""The spellings of booleans that Go accepts, and therefore Permify, in attributes and in settings."""

MISTYPED_LIST = "blanks, quotes, brackets and empty items count in a list; write a,b unless they are meant"

_MISTYPED_ITEM = re.compile(r"""\A(?:[\s"'\u2018-\u201e]|\Z)|\s\Z|\n""")
_MAX_SHOWN = 10


class AttributeKind(IntEnum):
    """The kinds an attribute or rule parameter can have; numbers are the contract's AttributeType."""

    BOOLEAN = 1
    BOOLEAN_ARRAY = 2
    STRING = 3
    STRING_ARRAY = 4
    INTEGER = 5
    INTEGER_ARRAY = 6
    DOUBLE = 7
    DOUBLE_ARRAY = 8

    @classmethod
    def parse(cls, text: str) -> AttributeKind:
        """Parse a keyword such as ``boolean`` or ``string[]``.

        Raises InvalidRequest, quoting the text, for any other word.
        """
        name = text.removesuffix("[]").upper() + ("_ARRAY" if text.endswith("[]") else "")
        if not text.isascii() or text != text.lower() or "_" in text or name not in cls.__members__:
            raise InvalidRequest(f"unknown attribute kind {text!r}", ErrorCode.INVALID_ARGUMENT)
        return cls[name]

    @property
    def is_array(self) -> bool:
        """True for the four list kinds."""
        # Each list kind has the even number after the kind of its elements.
        return self % 2 == 0

    @property
    def element(self) -> AttributeKind:
        """The kind of one element; a scalar kind is its own element."""
        return AttributeKind(self - 1) if self.is_array else self

    @property
    def keyword(self) -> str:
        """The word of the schema language, such as ``integer[]``."""
        return self.element.name.lower() + ("[]" if self.is_array else "")

    @property
    def zero(self) -> PlainValue:
        """What a rule sees where no value is stored: False, "", 0, 0.0 or the empty list."""
        return () if self.is_array else _ZEROS[self]


_ZEROS: dict[AttributeKind, Scalar] = {
    AttributeKind.BOOLEAN: False,
    AttributeKind.STRING: "",
    AttributeKind.INTEGER: 0,
    AttributeKind.DOUBLE: 0.0,
}


class AttributeValue(NamedTuple):
    """A value with its kind.

    Lists are tuples, and integers fit in 32 bits.
    """

    kind: AttributeKind
    value: PlainValue

    @classmethod
    def parse(cls, kind: AttributeKind, texts: Sequence[str]) -> AttributeValue:
        """Parse a value from the text of each element, or from a single text if the kind is not a list.

        Raises InvalidRequest, quoting the text, for one that is not of the kind.
        """
        items = tuple(_parse_scalar(kind.element, text) for text in texts)
        return cls(kind, items if kind.is_array else items[0])

    def mistyped_list(self) -> str:
        """Return a list of strings as JSON if it looks mistyped, else the empty string.

        It looks mistyped if it seems to be ``a, b`` or ``["a","b"]`` split at commas. Of a long list, only the part
        around the first suspicious item is shown.
        """
        if self.kind is not AttributeKind.STRING_ARRAY or not (isinstance(self.value, tuple) and self.value):
            return ""
        items = list(map(str, self.value))
        first = next((at for at, item in enumerate(items) if _MISTYPED_ITEM.search(item)), None)
        # Without a suspicious item, the list looks mistyped only if brackets enclose it, as in [a,b].
        if first is None and items[0][0] + items[-1][-1] not in ("[]", "{}", "()"):
            return ""
        start = max(0, (first or 0) + 1 - _MAX_SHOWN)
        shown = json.dumps(items[start : start + _MAX_SHOWN], ensure_ascii=False)
        return shown if len(items) <= _MAX_SHOWN else f"{shown} and {len(items) - _MAX_SHOWN} more"

    def __str__(self) -> str:
        """Return the text form ``kind:value``, with list elements joined by commas."""
        items = self.value if isinstance(self.value, tuple) else (self.value,)
        return f"{self.kind.keyword}:{','.join(_print_scalar(item) for item in items)}"


class EntityAttribute(NamedTuple):
    """The key of an attribute value: an entity and the name of the attribute."""

    entity_type: str
    entity_id: str
    name: str

    def __str__(self) -> str:
        """Return the text form ``type:id$name``."""
        return f"{self.entity_type}:{self.entity_id}${self.name}"


class Attribute(NamedTuple):
    """A value given to an attribute of an entity."""

    entity_type: str
    entity_id: str
    name: str
    value: AttributeValue

    @classmethod
    def parse(cls, text: str) -> Attribute:
        """Parse ``type:id$name|kind:value``.

        Raises InvalidRequest, quoting the text, for any other shape.
        """
        owner, dollar, rest = text.lstrip().partition("$")
        name, bar, typed = rest.partition("|")
        kind_text, colon, value = typed.partition(":")
        if not (dollar and bar and colon and name) or "$" in name:
            raise InvalidRequest(f"expected type:id$name|kind:value, got {text!r}", ErrorCode.VALIDATION)
        has_times = re.search(r"\s(from|until)\s+\d{4}-\S+:", value)  # only a relationship can have times
        if "|" in value or has_times:
            message = f"a value in a text has no '|', start or end (Data.Write takes any value), got {text!r}"
            raise InvalidRequest(message, ErrorCode.VALIDATION)
        entity = EntityRef.parse(owner)
        kind = AttributeKind.parse(kind_text)
        items = value.split(",") if kind.is_array and value else []
        return cls(entity.type, entity.id, name, AttributeValue.parse(kind, items if kind.is_array else [value]))

    @property
    def key(self) -> EntityAttribute:
        """The key the value is stored under."""
        return EntityAttribute(self.entity_type, self.entity_id, self.name)

    def __str__(self) -> str:
        """Return the text form ``type:id$name|kind:value``."""
        return f"{self.entity_type}:{self.entity_id}${self.name}|{self.value}"


def list_warning(item: object) -> str:
    """Return a warning for an attribute whose list looks mistyped, showing how it was read; else the empty string."""
    if not isinstance(item, Attribute):
        return ""
    if shown := item.value.mistyped_list():
        return f"{item.entity_type}:{item.entity_id}${item.name} is read as {shown}: {MISTYPED_LIST}"
    return ""


def _parse_scalar(kind: AttributeKind, text: str) -> Scalar:
    """Parse one value; surrounding whitespace is kept in a string, and ignored otherwise."""
    if kind is AttributeKind.STRING:
        return text
    text = text.strip()
    try:
        match kind:
            case AttributeKind.BOOLEAN:
                return BOOLEANS[text]
            case AttributeKind.INTEGER if re.fullmatch(r"[+-]?[0-9]{1,10}", text):
                number = int(text)
                if INT32_MIN <= number <= INT32_MAX:
                    return number
                raise ValueError("does not fit in 32 bits")
            # float() alone would also accept underscores and non-ASCII digits.
            case AttributeKind.DOUBLE if not re.search(r"[_\s]|[^\x00-\x7f]", text):
                return float(text)
            case _:
                raise ValueError("not a number")
    except (KeyError, ValueError) as error:
        raise InvalidRequest(f"expected a value of kind {kind.keyword}, got {text!r}", ErrorCode.VALIDATION) from error


def _print_scalar(item: Scalar) -> str:
    return str(item).lower() if isinstance(item, bool) else str(item)
