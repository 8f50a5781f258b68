"""Recognizes the lines of an export file among other JSON.

An export that has lost its header reads like plain JSON, since its permanent relationships and its attributes have
forms that plain JSON has too. Its other lines give it away. ``backup/export_file.py`` defines the format.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ringward.model.errors import InvalidRequest
from ringward.model.periods import ALWAYS, Relationship, parse_relationship

MARKER = {"format": "ringward-export-1"}
"""The start of the header, which an export repeats among its rows."""

_SCHEMA_KEYS = frozenset({"schema", "version", "created_at"})
_TRAILER_KEYS = frozenset({"sha256", "relationships", "attributes"})
_TELLING_KEYS = frozenset({"schema", "bundle", "timed", "sha256", "format"})


def export_problem(value: Mapping[str, Any]) -> str:
    """Return why an object cannot be imported if only exports have such a line, else an empty string."""
    kind = "" if _TELLING_KEYS.isdisjoint(value) else _kind_of_line(value)
    return kind and f"is {kind} of an export that has lost its first line; copy or export the file again"


def timed_relationship(value: Mapping[str, Any]) -> Relationship | None:
    """Return the relationship of an export's line ``{"timed": "… until …"}``; None for any other object."""
    if len(value) != 1 or not isinstance(value.get("timed"), str):
        return None
    try:
        relationship = parse_relationship(value["timed"])
    except InvalidRequest:
        return None
    return None if relationship.period == ALWAYS else relationship


def _kind_of_line(value: Mapping[str, Any]) -> str:
    if value == MARKER:
        return "a marker"
    if value.keys() == _SCHEMA_KEYS and "entity" in str(value["schema"]):
        return "a schema version"
    if value.keys() - {"timed"} == _TRAILER_KEYS:
        return "the checksum"
    if value.keys() == {"bundle"} and isinstance(value["bundle"], dict) and "operations" in value["bundle"]:
        return "a bundle"
    return "a temporary relationship" if timed_relationship(value) else ""
