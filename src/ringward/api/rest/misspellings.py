"""Finds the unknown JSON fields of a check or lookup that were meant as a part of its context.

These calls ignore unknown fields. But if a ban is sent in ``context.tuple`` instead of ``context.tuples``, ignoring it
would allow too much. A field counts as misspelt if its name is a synonym of a known one or one typo away, its value has
the right shape, and the known field has no value.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from functools import cache
from typing import Any, NamedTuple

import structlog
from google.protobuf.descriptor import Descriptor

from ringward.model.errors import InvalidRequest

log = structlog.get_logger(__name__)

_EMPTY: tuple[object, ...] = (None, "", [], {})


class Spelling(NamedTuple):
    """How to recognize a field under another name.

    Attributes:
        field: The right name, or a path such as ``context.tuples`` if the member belongs in another object.
        fits: Tests whether a value has the field's shape.
        synonyms: A regular expression for the field's other names.
    """

    field: str
    fits: Callable[[Any], bool]
    synonyms: str

    def is_meant(self, name: str, members: Mapping[str, Any]) -> bool:
        """Return whether an unknown member of an object stands for this field."""
        return (
            members[name] not in _EMPTY
            and ("." in self.field or members.get(self.field) in _EMPTY)
            and self.fits(members[name])
            and bool(_pattern(self.field, self.synonyms).fullmatch(name))
        )

    def error(self, name: str, place: str) -> InvalidRequest:
        """Return the error for a member that stands for this field."""
        return InvalidRequest(f"{place} has no field {name!r}; did you mean {self.field!r}?")


def misspelt_field(name: str, members: Mapping[str, Any], message: Descriptor) -> Spelling | None:
    """Return the part of a context that an unknown member of a message stands for, if any."""
    for spelling in _spellings(message):
        if spelling.is_meant(name, members):
            return spelling
    if members[name] not in _EMPTY and message.full_name == "base.v1.Context":
        _warn_once("a field of its context other than tuples, attributes and data")
    elif name == "data" and is_object(members[name]) and "context" in message.fields_by_name:
        _warn_once("data outside of its context")
    return None


@cache
def _warn_once(problem: str) -> None:
    """Log an ignored field once.

    It is not refused: it may be meant for a rule, but clients may also count on its being ignored.
    """
    if structlog.is_configured():  # in a command, the log would go into its output
        log.warning(f"a request has {problem}, which is ignored; rules see only context.data")


def is_object(value: Any) -> bool:
    """Return whether a JSON value is an object."""
    return isinstance(value, dict)


def typos_of(word: str) -> str:
    """Return a regular expression for a word with up to one letter added, dropped, replaced or transposed."""
    cuts = [(word[:at], word[at:]) for at in range(len(word) + 1)]
    # At each cut: drop or replace the next letter, add one, or swap the next two.
    return "|".join(f"{head}(?:.?{tail[1:]}|.{tail}|{tail[1::-1]}{tail[2:]})" for head, tail in cuts)


def _is_text(value: Any) -> bool:
    return isinstance(value, str)


def _is_facts(value: Any) -> bool:
    """Return whether a value looks like tuples or attributes: a list or one, as objects, texts or ``tuple_keys``."""
    first = value[0] if isinstance(value, list) else value
    if is_object(first):
        return not first.keys().isdisjoint(("entity", "relation", "attribute", "tuple_keys"))
    return _is_text(first) and bool(re.match(r"\w+:[^#$]+[#$]\w+[@|]", first))


def _is_context(value: Any) -> bool:
    return is_object(value) and any(value.get(part.field) and part.fits(value[part.field]) for part in _PARTS)


@cache
def _pattern(field: str, synonyms: str) -> re.Pattern[str]:
    """Return the pattern of a field's typos and synonyms.

    Unlike difflib, it is fast enough for a body with many unknown names.
    """
    typos = typos_of(field.removesuffix("s"))
    # "content" is one typo away from "context", but is a word of its own. A name may have a prefix, as in
    # "contextual_tuples".
    return re.compile(f"(?!contents?$)(?:context(?:ual)?[-_]?)?(?:{typos}|{synonyms})s?", re.IGNORECASE)


@cache
def _spellings(message: Descriptor) -> tuple[Spelling, ...]:
    """Return the fields that unknown members of this type of message may stand for."""
    context = message.fields_by_name.get("context")
    if context and context.message_type and context.message_type.full_name == "base.v1.Context":
        # A request: tuples or attributes may stand beside its context instead of inside it.
        misplaced = (part._replace(field=f"context.{part.field}") for part in _PARTS[:2])
        return (
            Spelling("context", _is_context, "ctx|request_?context"),
            *misplaced,
            Spelling("context.data", is_object, "ctx_?data"),
        )
    if re.fullmatch(r"base\.v1\.Permission(BulkCheckRequestItem|\w+RequestMetadata)", message.full_name):
        # An item of a bulk check, or the metadata: a context here belongs at the top of the request.
        return (Spelling("context of the request", _is_context, "context"),)
    if re.fullmatch(r"base\.v1\.\w+Value", message.full_name):
        return (Spelling("data", lambda _: True, r"\w{0,16}value|val|item"),)
    return _BY_MESSAGE.get(message.full_name, ())


_PARTS = (
    Spelling("tuples", _is_facts, "tuple|tuple_?key|relation|relationship"),
    Spelling("attributes", _is_facts, "attribute|attr"),
    Spelling("data", is_object, "value"),
)
_BY_MESSAGE: Mapping[str, tuple[Spelling, ...]] = {
    "base.v1.Context": _PARTS,
    "base.v1.Attribute": (Spelling("attribute", _is_text, ".{1,64}"),),  # one without a name has no effect
    "base.v1.Subject": (Spelling("relation", _is_text, "rel|relationship|(?:subject|optional)_?relation"),),
}
