from __future__ import annotations

import json
import re
from pathlib import Path

import grpc
import pytest

from ringward.proto.ringward.v1.backup_pb2 import BackupWriteSchemasRequest
from ringward.schema.compiler import compile_schema
from ringward.schema.syntax.parser import parse_schema
from ringward.schema.syntax.printer import print_schema
from ringward.tools.documents.documents import read_document
from ringward.tools.validation.reader import schema_of
from tests.support.commands import SCHEMA, Run

SMALLER = """
entity user {}
entity document {
  relation owner @user
  attribute public string
  permission view = owner
}
"""
COMMENTED = """// Documents and their people.
entity user {}

entity doc {
    relation owner @user   // one
    relation editor @user
    /* Who may read. */
    action view = (owner) or editor or // again
        owner
}
"""


def test_read_then_write_leaves_the_schema_unchanged(ringward: Run) -> None:
    text = ringward("schema", "read").output
    assert text.strip() == SCHEMA.strip()
    assert ringward("schema", "diff", "-", stdin=text).output == "nothing changes\n"


def test_a_schema_is_read_and_explained_as_it_was_written(ringward: Run) -> None:
    first = ringward("schema", "write", "-", stdin=COMMENTED.replace("\n", "\r\n")).output.strip()
    ringward("data", "write", "doc:1#owner@user:ann")
    assert re.search(
        r"view = \(owner\) or editor or owner +schema:8", ringward("explain", "doc:1#view@user:ann").output
    )
    ringward("schema", "write", "-", stdin=SMALLER)
    assert ringward("schema", "read", "--version", first).output == COMMENTED
    ringward("schema", "read", "--version", "unknown", code=2)


def test_a_version_of_an_earlier_release_is_shown_without_needless_parentheses(run: Run, address: str) -> None:
    stored, at = print_schema(parse_schema(COMMENTED)), ("--address", address, "--tenant", "of-an-earlier-release")
    request = BackupWriteSchemasRequest(tenant_id=at[-1])
    request.versions.add(version="earlier", schema=stored, created_at={"seconds": 1})
    with grpc.insecure_channel(address) as channel:
        channel.unary_unary("/ringward.v1.Backup/WriteSchemas")(request.SerializeToString())
    assert "((owner or editor) or owner)" in stored
    assert run("schema", "read", *at).output == stored.replace(
        "((owner or editor) or owner)", "owner or editor or owner"
    )
    assert re.search("view = owner or editor or owner +schema:8", run("explain", "doc:1#view@user:ann", *at).output)
    assert run("schema", "write", "-", "--skip-unchanged", *at, stdin=COMMENTED).stdout == "earlier\n"
    assert json.dumps(stored) in run("export", "-", *at).stdout


def test_a_changed_comment_is_a_new_text_with_the_same_definitions(ringward: Run) -> None:
    def written(text: str) -> str:
        return ringward("schema", "write", "-", "--skip-unchanged", stdin=text).stdout

    first, reworded = written(COMMENTED), COMMENTED.replace("Documents", "Files")
    assert written(COMMENTED) == first
    assert ringward("schema", "diff", "-", stdin=reworded).output == "nothing changes\n"
    assert written(reworded) != first


@pytest.mark.parametrize("character", ["\u2028", "\x0c", "\x85", "\x1b", "é"])
def test_a_comment_stays_a_comment_in_a_validation_file(ringward: Run, tmp_path: Path, character: str) -> None:
    text, file = f'\n  // "\\ 😀{character}entity hidden {{}}\n{COMMENTED}', tmp_path / "export.yaml"
    ringward("schema", "write", "-", stdin=text)
    ringward("export", str(file))
    assert schema_of(read_document(str(file)))[0].text == text
    assert "\x1b" not in ringward("schema", "read").output


def test_versions_are_listed_newest_first_with_the_latest_marked(ringward: Run) -> None:
    newest = ringward("schema", "write", "-", stdin=SCHEMA).output.strip()
    lines = ringward("schema", "list").output.splitlines()
    assert len(lines) == 2
    assert lines[0].startswith(newest)
    assert [line.endswith("latest") for line in lines] == [True, False]
    assert [each["latest"] for each in json.loads(ringward("schema", "list", "--output", "json").output)] == [
        True,
        False,
    ]


def test_a_diff_names_the_data_that_would_be_orphaned_and_ends_with_1(ringward: Run) -> None:
    ringward(
        "data", "write", "team:a#member@user:bob", "document:1#owner@team:a#member", "document:1#owner@user:ann",
        "document:1$public|boolean:true", "document:2#owner@team:a#member",
    )  # fmt: skip
    result = ringward("schema", "diff", "-", stdin=SMALLER, code=1)
    assert "- document: relation owner @user @team#member\n+ document: relation owner @user\n" in result.output
    assert [line for line in result.output.splitlines() if line.startswith("orphaned")] == [
        "orphaned: 2 stored relationships document#owner@team#member, such as document:1#owner@team:a#member",
        "orphaned: 1 stored attributes document$public, such as document:1$public|boolean:true",
        "orphaned: 1 stored relationships team#member, such as team:a#member@user:bob",
    ]


def test_a_dry_run_writes_nothing(ringward: Run) -> None:
    result = ringward("schema", "write", "-", "--dry-run", "--output", "json", stdin=SMALLER)
    assert json.loads(result.output)["orphans"] == []
    assert len(ringward("schema", "list").output.splitlines()) == 1


def test_a_schema_that_does_not_compile_is_explained(ringward: Run, tmp_path: Path) -> None:
    file = tmp_path / "bad.perm"
    file.write_text("entity user { relation x @nobody }")
    assert f"{file}: the schema is not valid" in ringward("schema", "diff", str(file), code=2).stderr
    assert "nobody" in ringward("schema", "write", str(file), code=2).stderr


@pytest.mark.parametrize("operator", ["or", "and", "not"])
@pytest.mark.parametrize("operands", [46, 48, 250])
@pytest.mark.extended
def test_a_long_chain_is_read_back(ringward: Run, operator: str, operands: int) -> None:
    chain = f" {operator} ".join(["small(size)"] * operands)
    text = f"entity doc {{ attribute size integer permission view = {chain} }} rule small(size integer) {{ size < 9 }}"
    ringward("schema", "write", "-", stdin=text)
    assert compile_schema(ringward("schema", "read").output).entities == compile_schema(text).entities


def test_a_permission_too_deep_to_read_is_named(ringward: Run) -> None:
    text = f"entity doc {{ relation a @doc permission view = a{' or a and a' * 30} }}"
    ringward("schema", "write", "-", stdin=text)
    assert "permission 'view' nests 60 operations" in ringward("schema", "read", "--output=json", code=2).stderr
    assert ringward("schema", "read").output == f"{text}\n"


def test_a_long_sum_is_read_back(ringward: Run) -> None:
    text = "entity doc { attribute n integer permission view = big(n) } rule big(n integer) { n%s == 80 }"
    ringward("schema", "write", "-", stdin=text % (" + n" * 39))
    ringward("schema", "write", "-", stdin=ringward("schema", "read").output)
    ringward("check", "doc:1#view@doc:2", "--with", "doc:1$n|integer:2")
