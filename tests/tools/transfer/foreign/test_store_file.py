from __future__ import annotations

from pathlib import Path

import pytest

from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.files.reading import FileOptions
from ringward.tools.transfer.opening import open_source
from ringward.tools.transfer.source import ImportSource, Rejected

SPICEDB = """schema: |-
  definition user {}
  definition document {
    relation reader: user
  }
relationships: |
  // first
  document:1#reader@user:ann

  document:2#reader@user:*
assertions:
  assertTrue: []
"""

OPENFGA = """name: Documents
model: |
  model
    schema 1.1
  type user
  type document
    relations
      define reader: [user]
tuples:
  - user: user:ann
    relation: reader
    object: document:1
  - {user: "user:*", relation: reader, object: "document:2"}
tests: []
"""


@pytest.mark.parametrize(("content", "lines"), [(SPICEDB, [8, 10]), (OPENFGA, [10, 13])])
def test_schema_and_relationships_are_read_together(tmp_path: Path, content: str, lines: list[int]) -> None:
    source = opened(tmp_path, content)
    (schema,) = source.schemas()
    assert "relation reader @user" in schema
    first, second = source.rows(0)
    assert [first.position, second.position] == lines
    assert str(first.items[0]) == "document:1#reader@user:ann"
    assert isinstance(second.items[0], Rejected)
    assert [row.position for row in source.rows(lines[0])] == lines[1:]


def test_unsupported_features_are_reported_with_their_line(tmp_path: Path) -> None:
    with pytest.raises(UnusableFile, match=r"store.yaml:4: 'x' is not defined"):
        opened(tmp_path, SPICEDB.replace("reader: user", "reader: user with x")).schemas()
    with pytest.raises(UnusableFile, match=r"store.yaml:8: 'x' is not defined"):
        opened(tmp_path, OPENFGA.replace("[user]", "[user with x]")).schemas()


def test_a_file_of_tuples_alone_is_read(tmp_path: Path) -> None:
    (row,) = opened(tmp_path, "- user: user:ann\n  relation: reader\n  object: document:1\n").rows(0)
    assert str(row.items[0]) == "document:1#reader@user:ann"


def opened(tmp_path: Path, content: str) -> ImportSource:
    file = tmp_path / "store.yaml"
    file.write_text(content)
    return open_source(str(file), FileOptions(), lambda *_: None)


def test_a_list_of_schema_files_makes_a_validation_file(tmp_path: Path) -> None:
    (tmp_path / "user.perm").write_text("entity user {}")
    assert "entity user" in opened(tmp_path, "schema: [user.perm]").schemas()[0]
