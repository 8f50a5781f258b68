"""A schema file and the body of OpenFGA's Write call are imported, and nothing in them is dropped in silence."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.support.commands import Run
from tests.tools.transfer.input_files import empty, file, stored

__all__ = ("empty",)

SCHEMA = "// who may\nentity user {}\nentity doc {\n  relation owner @user\n  relation banned @user\n}\n"
ANN, BEN = ({"user": f"user:{name}", "relation": "owner", "object": "doc:1"} for name in ("ann", "ben"))


@pytest.fixture
def docs(empty: Run) -> Run:
    empty("import", file(SCHEMA, "a.perm"))
    return empty


@pytest.mark.parametrize(
    ("name", "text"), [("a.perm", SCHEMA), ("a.txt", SCHEMA), ("-", SCHEMA), ("a.perm", f"/* {'x' * 5000} */{SCHEMA}")]
)
def test_a_schema_is_stored_as_it_is(empty: Run, name: str, text: str) -> None:
    assert "schema: would be written" in empty("import", file(text, name), "--dry-run", stdin=text).stderr
    assert "schema: written" in empty("import", name, stdin=text).stderr
    assert empty("schema", "read").stdout.strip() == text.strip()
    assert "schema: unchanged" in empty("import", name, stdin=text).stderr


def test_another_schema_needs_a_choice_and_orphans_nothing(docs: Run) -> None:
    docs("import", file("doc:1#banned@user:eve", "rows.perm"))
    later = file(SCHEMA.replace("banned", "barred"), "b.perm")
    assert "has only a schema" in docs("import", later, "--schema", "keep").stderr
    assert "choose --schema write or keep" in docs("import", later, code=2).stderr
    assert "orphans 1 stored" in docs("import", later, "--schema", "write", code=2).stderr
    docs("import", later, "--schema", "force")
    assert "barred" in docs("schema", "read").stdout


@pytest.mark.parametrize(
    "text", [SCHEMA.replace("owner @user", "owner @usr"), SCHEMA.replace("entity user", "enity user")]
)
def test_an_invalid_schema_is_reported_as_a_schema(empty: Run, text: str) -> None:
    assert "a.perm: the schema is not valid" in empty("import", file(text, "a.perm"), code=2).stderr


def test_a_folder_of_schemas_is_left_to_schema_write(empty: Run) -> None:
    Path("schema").mkdir()
    file(SCHEMA, "schema/a.perm")
    assert "use `ringward schema write`" in empty("import", "schema", code=2).stderr


def test_the_warnings_of_a_schema_are_shown(empty: Run) -> None:
    text = SCHEMA.replace("@user\n}", "@user\n  permission view = owner not banned or owner\n}")
    assert "(at a.perm:6)" in empty("import", file(text, "a.perm")).stderr


@pytest.mark.parametrize("indent", [None, 2])
@pytest.mark.parametrize(
    "body",
    [
        {"writes": {"tuple_keys": [ANN, BEN], "on_duplicate": "ignore"}, "authorization_model_id": "01H"},
        {"writes": {"tupleKeys": [ANN, BEN]}, "deletes": None},
        {"writes": [ANN, BEN], "deletes": []},
        [{"writes": {"tuple_keys": [ANN]}}, {"deletes": {"tuple_keys": []}, "writes": {"tuple_keys": [BEN]}}],
    ],
)
def test_the_tuples_of_a_write_call_are_imported(docs: Run, body: object, indent: int | None) -> None:
    docs("import", file(json.dumps(body, indent=indent)))
    assert stored(docs) == ["doc:1#owner@user:ann", "doc:1#owner@user:ben"]


def test_a_deletion_is_rejected_also_from_the_file_of_rejected_rows(docs: Run) -> None:
    body = {"writes": {"tuple_keys": [ANN]}, "deletes": {"tuple_keys": [BEN]}}
    assert "2 read, 1 written, 1 rejected" in docs("import", file(json.dumps(body)), "--skip-unmatched", code=1).stderr
    assert "is a deletion" in Path("rows.rejected.csv").read_text()
    assert "what it removes still counts" in docs("import", "rows.rejected.csv", code=1).stderr
    assert stored(docs) == ["doc:1#owner@user:ann"]


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        ({"writes": {"tuple_keys": [ANN]}, "delete": {"tuple_keys": [BEN]}}, "unexpected key 'delete'"),
        ({"writes": {"tuple_keys": [ANN]}, "deletes": {"tuples": [BEN]}}, "unexpected key 'tuples'"),
        ({"writes": {"tuple_keys": [ANN]}, "deletes": "doc:1"}, "expected a list"),
        ({"writes": {"tuple_keys": ANN}}, "expected a list"),
    ],
)
def test_a_malformed_write_call_is_rejected_whole(docs: Run, body: object, reason: str) -> None:
    docs("import", file(json.dumps(body)), "--skip-unmatched", code=1)
    assert reason in Path("rows.rejected.csv").read_text()
    assert not stored(docs)


@pytest.mark.parametrize(("lines_before", "code"), [(0, 1), (100, 2)])
def test_a_deletion_on_a_line_of_its_own_is_no_write(docs: Run, lines_before: int, code: int) -> None:
    body = f'{{"deletes":\n{{"tuple_keys": [\n{json.dumps(BEN)}\n]}}}}'
    docs("import", file(f"{json.dumps(ANN)}\n" * lines_before + body), code=code)
    assert not stored(docs)


def test_a_row_may_have_a_column_named_writes(docs: Run) -> None:
    docs("import", file(json.dumps({"id": 1, "writes": "ann"})), "--row", "doc:{id}#owner@user:{writes}")
    assert stored(docs) == ["doc:1#owner@user:ann"]
