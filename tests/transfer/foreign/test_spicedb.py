from __future__ import annotations

import pytest

from ringward.schema.compiler import compile_schema
from ringward.text.documents import UnusableFile
from ringward.transfer.foreign.spicedb import translate_spicedb

SCHEMA = """
/** who
 * asks */
definition user {}

definition group {
  relation member: user | group#member  // nested
}

definition folder {
  relation reader: user | group#member
  permission view = reader
}

definition document {
  relation parent: folder
  relation writer: user
  relation reader: user | group#member
  relation banned: user
  permission edit = writer
  permission view = reader + edit + parent->view - banned
  permission both = (reader & writer) + parent.any(view)
}
"""


def permissions(schema: str) -> list[str]:
    return [line.strip() for line in schema.splitlines() if "permission" in line]


def test_a_translated_schema_keeps_its_semantics() -> None:
    translated = translate_spicedb(SCHEMA, "a.yaml").text
    assert permissions(translated)[1:] == [
        "permission edit = writer",
        "permission view = (reader or edit or parent.view) not banned",
        "permission both = (reader and writer) or parent.view",
    ]
    assert "relation reader @user @group#member" in translated
    compile_schema(translated)


@pytest.mark.parametrize(
    ("member", "problem"),
    [
        ("relation r: user with at_night", "'at_night' is not defined"),
        ("relation r: acme/team | acme_team", "would both be named 'acme_team'"),
        ("relation r: user permission p = r & r - r", "put one of them in parentheses"),
        ("relation r: document permission p = r.all(p)", "not supported"),
        ("relation r user", "expected ':', got 'user'"),
    ],
)
def test_unsupported_features_are_reported_with_their_line(member: str, problem: str) -> None:
    with pytest.raises(UnusableFile) as caught:
        translate_spicedb(f"definition user {{}}\ndefinition document {{\n {member}\n}}", "a.yaml", 10)
    assert problem in str(caught.value)
    assert "a.yaml:12: " in str(caught.value)
