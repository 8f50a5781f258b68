"""Finds the rows of a JSON value that holds many: a response page, or the body of OpenFGA's Write call."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from ringward.model.errors import InvalidRequest

_PAGE_LISTS = ("tuples", "relation_tuples", "attributes")
_PAGE_TOKENS = ("continuous_token", "continuation_token", "next_page_token")
_PAGE_KEYS = frozenset(_PAGE_LISTS + _PAGE_TOKENS)

# OpenFGA takes each key in both spellings.
_WRITE_PARTS = ("writes", "deletes")
_WRITE_KEYS = frozenset({*_WRITE_PARTS, "authorization_model_id", "authorizationModelId", "store_id", "storeId"})
_PART_LISTS = ("tuple_keys", "tupleKeys")
_PART_KEYS = frozenset({*_PART_LISTS, "on_duplicate", "onDuplicate", "on_missing", "onMissing"})


def listed_rows(value: object) -> Sequence[object] | None:
    """Return the rows that a value lists; None if it is a row itself. Raises InvalidRequest.

    The deletions of a Write call get an ``operation``, as in a change feed. So they are rejected, also when the file
    of rejected rows is imported.
    """
    if not isinstance(value, dict):
        return None
    if value.keys() <= _PAGE_KEYS and {type(value[key]) for key in _PAGE_LISTS if key in value} == {list}:
        return [each for key in _PAGE_LISTS for each in value.get(key, ())]
    if not (("writes" in value or "deletes" in value) and _is_write_call(value)):
        return None
    if unknown := value.keys() - _WRITE_KEYS:
        raise InvalidRequest(f"unexpected key {min(unknown)!r} in the body of a Write call")
    writes, deletes = (_tuple_keys(name, value.get(name)) for name in _WRITE_PARTS)
    return [*writes, *({"operation": "OPERATION_DELETE", "tuple": each} for each in deletes)]


def has_next_page(page: Mapping[str, object]) -> bool:
    """Whether a response has a token for a next page."""
    return any(page.get(key) for key in _PAGE_TOKENS)


def _is_write_call(value: Mapping[str, object]) -> bool:
    """A row may have a column ``writes`` too. OpenFGA's SDKs list the tuples without ``tuple_keys``."""
    parts = [value.get(name) for name in _WRITE_PARTS]
    if any(isinstance(part, dict) and part.keys() & _PART_LISTS for part in parts):
        return True
    return value.keys() <= _WRITE_KEYS and any(isinstance(part, list) for part in parts)


def _tuple_keys(name: str, part: Any) -> Sequence[object]:
    if part is None or isinstance(part, list):
        return part or ()
    if isinstance(part, dict) and (unknown := part.keys() - _PART_KEYS):
        raise InvalidRequest(f"unexpected key {min(unknown)!r} in {name!r}")
    lists = [part[key] for key in _PART_LISTS if part.get(key) is not None] if isinstance(part, dict) else [part]
    if not all(isinstance(each, list) for each in lists):
        raise InvalidRequest(f"expected a list under 'tuple_keys' in {name!r}")
    return [row for rows in lists for row in rows]
