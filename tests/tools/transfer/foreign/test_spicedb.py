from __future__ import annotations

import pytest

from ringward.schema.compiler import compile_schema
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.foreign.spicedb import translate_spicedb
from tests.support.commands import Run
from tests.tools.transfer.input_files import empty, file

__all__ = ("empty",)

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
    ("expression", "meaning"),
    [
        ("a & b - c", "(a and b) not c"),
        ("a - b & c", "a not (b and c)"),
        ("(a - b) & c", "(a not b) and c"),
        ("a - b + c", "a not (b or c)"),
        ("a + b & c", "(a or b) and c"),
        ("a - b & c - d", "a not (b and c) not d"),
        ("a & b - c & d + a", "(a and b) not (c and (d or a))"),
    ],
)
def test_unions_bind_first_then_intersections_then_exclusions(expression: str, meaning: str) -> None:
    relations = "".join(f"relation {name}: user\n" for name in "abcd")
    schema = f"definition user {{}}\ndefinition room {{\n{relations} permission p = {expression}\n}}"
    assert permissions(translate_spicedb(schema, "a.zed").text) == [f"permission p = {meaning}"]


@pytest.mark.parametrize(
    ("member", "problem"),
    [
        ("relation r: user with at_night", "'at_night' is not defined"),
        ("relation r: acme/team | acme_team", "would both be named 'acme_team'"),
        ("relation r: document permission p = r.all(p)", "r.all(p) is recursive"),
        ("relation r user", "expected ':', got 'user'"),
    ],
)
def test_unsupported_features_are_reported_with_their_line(member: str, problem: str) -> None:
    with pytest.raises(UnusableFile) as caught:
        translate_spicedb(f"definition user {{}}\ndefinition document {{\n {member}\n}}", "a.yaml", 10)
    assert problem in str(caught.value)
    assert "a.yaml:12: " in str(caught.value)


EXPIRING = """schema: |
  use expiration
  caveat on(flag bool) { flag }
  definition acme/user {}
  definition doc {
    relation guest: acme/user with expiration | acme/user:* | acme/user with on | doc#guest with on and expiration
    relation viewer: acme/user | acme/user with expiration
  }
"""


@pytest.mark.parametrize("choice", ["write", "keep"])
def test_a_missing_expiration_that_spicedb_requires_is_a_warning(empty: Run, choice: str) -> None:
    assert "requires an expiration in doc#guest, but" in empty("import", file(EXPIRING, "a.yaml")).stderr
    rows = """relationships: |
  doc:1#guest@acme/user:ann[expiration:2099-01-01T00:00:00Z]
  doc:1#guest@acme/user:ben
  doc:1#guest@doc:2#guest[on]
  doc:1#guest@acme/user:*
  doc:1#guest@acme/user:cy[on]
  doc:1#viewer@acme/user:dan
"""
    printed = empty("import", file(EXPIRING + rows, "a.yaml"), "--schema", choice).stderr
    (warning,) = (line for line in printed.splitlines() if "expiration" in line)
    assert "doc#guest is declared `with expiration`, but a relationship has no end" in warning
    assert "2 times, first in line 11: 'doc:1#guest@acme/user:ben'" in warning
