"""Refuses a delete whose filter has an empty list, where that would select all rows of a type.

A message cannot tell an empty list from an absent one, which matches everything. JSON can, and a program that has found
no ids to delete sends ``"ids": []``, or ``null`` for a list that it never created. Permify's clients also send empty
lists for the parts that they leave out, so a list without a type, or beside other ids, is accepted.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from google.protobuf.descriptor import Descriptor

from ringward.api.rest.json_form import load_json
from ringward.model.errors import ErrorCode, InvalidRequest

_KINDS = ("tuple_filter", "attribute_filter", "filter")
# The filters of an atomic change must have an id anyway.
_DELETES = frozenset(
    (
        "base.v1.DataDeleteRequest",
        "base.v1.RelationshipDeleteRequest",
        "ringward.v1.DeleteRequest",
        "ringward.v1.PreviewDeleteRequest",
    )
)


def refuse_empty_lists(request_type: Descriptor, body: bytes) -> None:
    """Raise InvalidRequest (VALIDATION) for such a filter in a body that is valid JSON of its type."""
    if request_type.full_name not in _DELETES or not body:
        return
    request = load_json(body)
    holders = {f"filters[{number}].": each for number, each in enumerate(request.get("filters") or ())}
    for place, holder in {"": request, **holders}.items():
        for kind in _KINDS:
            for name in _empty_lists(holder.get(kind) or {}):
                message = f"{place}{kind}.{name} is empty, so nothing was deleted; to match all, leave the field out"
                raise InvalidRequest(message, ErrorCode.VALIDATION)


def _empty_lists(where: Mapping[str, Any]) -> Iterator[str]:
    """Yield the paths of the empty lists beside a type, unless the filter names an id."""
    sides = {name: where.get(name) or {} for name in ("entity", "subject")}
    if any(side.get("ids") for side in sides.values()):
        return
    yield from (f"{name}.ids" for name, side in sides.items() if side.get("type") and "ids" in side)
    if sides["entity"].get("type") and "attributes" in where and not where["attributes"]:
        yield "attributes"
