"""Recognises differences between Permify and Ringward that docs/reference/compatibility.md lists."""

from __future__ import annotations

from collections.abc import Iterable

import grpc

from ringward.model.attributes import Attribute
from ringward.tools.client.data_text import Stored
from ringward.tools.shadow.answers import CallFailure, FoundIds, SystemAnswer

LIST_AND_CHECK = "Permify's lookup does not list what its own check says"
USERSETS_LISTED = "where everybody may, Permify's lookup lists groups that occur only with a relation, too"
SCOPE_IGNORED = "Permify streams entities outside the scope, too"
NO_LONGER_FITS = "Permify follows stored relationships that no longer fit the schema"
STORED_BEFORE_CONTEXT = "in rules of Permify a stored attribute counts before one of the context"
TOKEN_REFUSED = "Permify fails on snap tokens of Ringward: going back needs --drop-tokens"  # noqa: S105 - a message
OLDER_STATE = "a snap token gives its own state where it was issued, and the newest elsewhere"

_DEPTH = "ERROR_CODE_DEPTH_NOT_ENOUGH"
NOT_FOUND = "ERROR_CODE_SCHEMA_NOT_FOUND"
_RULE_FAILED = "failed to evaluate expression"


def known_failure(permify: SystemAnswer, ringward: SystemAnswer) -> str:
    """Return the known reason why only one system fails or the two fail differently, or "" if there is none."""
    match permify, ringward:
        case CallFailure(_, text), CallFailure():
            if text.startswith(_RULE_FAILED):
                return "a rule that cannot be evaluated is an error of Permify's server"
            if permify.code is grpc.StatusCode.INTERNAL:
                return "Permify calls mistakes of a request internal errors"
        case CallFailure(_, text), _:
            if _DEPTH in text:
                return "Permify walks cyclic data until the depth runs out"
            if _RULE_FAILED in text:
                return "in Permify a rule that fails may decide before another branch does"
            if NOT_FOUND in text:
                return "in Permify one entity without the permission fails the whole check"
        case FoundIds(ids=[]), CallFailure(_, text) if text == NOT_FOUND:
            return "Permify lists nothing for names that do not exist"
        case _, CallFailure(_, text) if text == _DEPTH:
            return "Permify's cache lets a deeper walk succeed"
    return ""


def conflicts_with_stored(contextual: Iterable[Attribute], stored: Iterable[Stored]) -> bool:
    """Return whether the context gives a stored attribute another value."""
    values = {item.key: item.value for item in stored if isinstance(item, Attribute)}
    return any(values.get(attribute.key, attribute.value) != attribute.value for attribute in contextual)
