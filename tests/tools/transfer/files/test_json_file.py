from __future__ import annotations

import json
from pathlib import Path

import pytest

from ringward.model.attributes import AttributeKind
from ringward.tools.transfer.files.reading import FileOptions
from ringward.tools.transfer.opening import open_source
from ringward.tools.transfer.source import Rejected

TUPLE = "document:1#viewer@group:staff#member"
ATTRIBUTE = 'document:1$tags|string[]:a,b"'


def read(tmp_path: Path, *lines: object, templates: tuple[str, ...] = ()) -> list[str]:
    file = tmp_path / "lines"
    file.write_text("\n".join(line if isinstance(line, str) else json.dumps(line) for line in lines))
    source = open_source(str(file), FileOptions(templates=templates), lambda *_: AttributeKind.STRING_ARRAY)
    items = (item for row in source.rows(0) for item in row.items)
    return [f"[{item.reason}]" if isinstance(item, Rejected) else str(item) for item in items]


SUBJECT = {"type": "group", "id": "staff", "relation": "member"}
ENTITY = {"type": "document", "id": "1"}
RELATIONSHIP = {"entity": ENTITY, "relation": "viewer", "subject": SUBJECT}


@pytest.mark.parametrize(
    "line",
    [
        json.dumps(TUPLE),
        RELATIONSHIP,
        {"operation": "OPERATION_CREATE", "tuple": RELATIONSHIP, "snap_token": "x"},
        {"entity": "document:1", "relation": "viewer", "subject": "group:staff#member"},
        {"user": "group:staff#member", "relation": "viewer", "object": "document:1"},
        {"entity_type": "document", "entity_id": 1, "relation": "viewer", "subject": "group:staff#member"},
    ],
)
def test_all_relationship_formats_are_read(tmp_path: Path, line: object) -> None:
    assert read(tmp_path, line) == [TUPLE]


@pytest.mark.parametrize(
    "value",
    [
        {"value": ["a", 'b"']},
        {"kind": "string[]", "value": ["a", 'b"']},
        {"value": {"@type": "type.googleapis.com/base.v1.StringArrayValue", "data": ["a", 'b"']}},
    ],
)
def test_all_attribute_formats_are_read(tmp_path: Path, value: dict[str, object]) -> None:
    assert read(tmp_path, {"entity": ENTITY, "attribute": "tags", **value}) == [ATTRIBUTE]


def test_a_list_with_an_item_on_each_line_is_read(tmp_path: Path) -> None:
    assert read(tmp_path, "[", json.dumps(RELATIONSHIP) + ",", RELATIONSHIP, "]") == [TUPLE, TUPLE]


def test_objects_have_columns_for_templates(tmp_path: Path) -> None:
    assert read(
        tmp_path, {"id": 1, "by": "a"}, {"by": None, "id": 2}, templates=("document:{id}#owner@user:{by}",)
    ) == ["document:1#owner@user:a", "[matches no --row template (empty: by); --skip-unmatched skips such rows]"]


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ({"operation": "OPERATION_DELETE", "tuple": RELATIONSHIP}, "is a deletion"),
        ({**RELATIONSHIP, "condition": {"name": "x"}}, "has a condition"),
        ({"a": 1}, "has neither a relation nor an attribute"),
        ('{"entity": "docu', "is no JSON"),
        ("3", "expected a text or an object"),
    ],
)
def test_invalid_items_are_rejected(tmp_path: Path, line: object, reason: str) -> None:
    first, second = read(tmp_path, RELATIONSHIP, line)
    assert first == TUPLE
    assert reason in second


def test_ketos_tuples_are_read_by_templates(tmp_path: Path) -> None:
    start = {"namespace": "document", "object": "1", "relation": "viewer"}
    usersets = {"namespace": "group", "object": "staff", "relation": "member"}
    templates = (
        "{namespace}:{object}#{relation}@user:{subject_id}",
        "{namespace}:{object}#{relation}@{subject_set_namespace}:{subject_set_object}#{subject_set_relation}",
    )
    found = read(tmp_path, {**start, "subject_id": "ann"}, {**start, "subject_set": usersets}, templates=templates)
    assert found == ["document:1#viewer@user:ann", TUPLE]
