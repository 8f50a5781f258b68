"""Reads what ``zed relationship read`` prints, and words the advice for output that cannot be read as it is."""

from __future__ import annotations

import json
import re
import shlex
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import Any

KETO_SUBJECT_SET = "{namespace}:{object}#{relation}@{subject_set_namespace}:{subject_set_object}#{subject_set_relation}"
"""The template of a Keto tuple whose subject has a type."""

KETO_ID_ADVICE = (
    "has a subject_id of Keto, which lacks a type; add one as in"
    f" --row '{{namespace}}:{{object}}#{{relation}}@user:{{subject_id}}' --row '{KETO_SUBJECT_SET}'"
)
NESTED_ZED_COLUMNS = ("relationship_", "resource_object", "subject_object")
"""How the columns of SpiceDB's JSON begin if it is read like any other JSON."""

_ZED_LINE = re.compile(r"([^\s:#@$]++:[^\s#@$]++)[ \t]++(\w++)[ \t]++([^\s:]++:[^\s\[]++(?:\[.*\])?)", re.DOTALL)
_OWN_LINE = re.compile(r"\S*[#$]")
_KETO_TABLE = re.compile(r"\s*NAMESPACE\s+OBJECT( ID)?\s+RELATION NAME\s+SUBJECT\s")
_ZED_TOKENS = ("readAt", "afterResultCursor")
_MAX_DEPTH = 5
_MAX_LISTS = 5
_MAX_KEY_LENGTH = 100


def with_separators(text: str) -> str:
    """Return ``doc:1#viewer@user:ann`` for zed's ``doc:1 viewer user:ann``, and any other text as it is."""
    found = _ZED_LINE.fullmatch(text)
    return f"{found[1]}#{found[2]}@{found[3]}" if found else text


def unfinished_zed_line(lines: Iterable[str]) -> int | None:
    """Return the number of the last line if that is zed's and lacks the newline with which zed ends every line.

    Such a line may look whole although it has lost its caveat, its expiration or the end of its subject. Too little
    may be left of it to recognize, so the line before it counts too. A line in Ringward's form needs no newline.
    """
    ending = deque(enumerate(lines, 1), maxlen=2)
    number, last = ending[-1] if ending else (0, "")
    if last.endswith(("\n", "\r")) or not last.strip() or _OWN_LINE.match(last.lstrip()):
        return None
    return number if any(_ZED_LINE.match(text.lstrip()) for _, text in ending) else None


def zed_columns(value: Mapping[str, Any]) -> list[tuple[str, Any]] | None:
    """Return the columns of a SpiceDB relationship, alone or in a response; None for any other object.

    Only the response's tokens are left out. The caveat, the expiration and all unknown keys remain columns.
    """
    relationship = value.get("relationship", value)
    match relationship:
        case {
            "resource": {"objectType": kind, "objectId": name, **of_resource},
            "subject": {"object": {"objectType": subject_type, "objectId": subject_id, **of_object}, **of_subject},
            **others,
        }:
            userset = of_subject.pop("optionalRelation", "")
        case _:
            return None
    columns = [("resource_type", kind), ("resource_id", name)]
    columns += [("subject_type", subject_type), ("subject_id", subject_id), ("subject_relation", userset)]
    for prefix, rest in (("", others), ("resource_", of_resource), ("subject_", of_object | of_subject)):
        columns += [(f"{prefix}{key}", item) for key, item in rest.items()]
    if relationship is not value:
        columns += [(key, item) for key, item in value.items() if key not in ("relationship", *_ZED_TOKENS)]
    return columns


def keto_table_problem(head: str) -> str:
    """Return why a file cannot be read if it is Keto's table, else an empty string."""
    if not _KETO_TABLE.match(head):
        return ""
    return "is a table of Keto, in which a subject id can look like a subject set; run keto with --format json"


def list_advice(value: Mapping[str, Any]) -> str:
    """Return how to import the items of an object's lists; empty if it has no list that could hold rows."""
    paths = list(islice(_paths_of_lists(value, "", _MAX_DEPTH), _MAX_LISTS))
    if not paths:
        return ""
    items = shlex.quote(", ".join(f"{path}[]" for path in paths))
    return f"if the rows are in {' and '.join(paths)}, run: jq -c {items} FILE | ringward import -"


def _paths_of_lists(value: Mapping[str, Any], start: str, depth: int) -> Iterator[str]:
    """Yield in jq's notation where an object has a list of objects, or of items in their text form."""
    for key, item in value.items():
        if len(key) > _MAX_KEY_LENGTH:
            continue
        path = f"{start}.{key}" if key.isascii() and key.isidentifier() else f"{start or '.'}[{json.dumps(key)}]"
        match item:
            case [dict(), *_]:
                yield path
            case [str(text), *_] if ":" in text:
                yield path
            case dict() if depth > 1:
                yield from _paths_of_lists(item, path, depth - 1)
