from __future__ import annotations

import json
from datetime import UTC, datetime

import pytest

from tests.support.commands import Run


@pytest.fixture
def asking(ringward: Run) -> Run:
    """Commands on a tenant with a document that Ann owns."""
    ringward("data", "write", "document:plan#owner@user:ann", "document:plan$size|integer:30")
    return ringward


@pytest.mark.extended
def test_an_explanation_reads_the_same_however_the_question_is_written(asking: Run) -> None:
    forms = (
        ["user:ann", "view", "document:plan"],
        ["document:plan", "view", "user:ann"],
        ["document:plan#view@user:ann"],
    )
    found = {asking("explain", *words).stdout.rpartition("As of")[0] for words in forms}
    (text,) = found
    assert text.startswith("ALLOWED  ann is owner of document plan\n")
    assert "\x1b" not in text


def test_denial_exits_1_and_suggests_a_fix(asking: Run) -> None:
    text = asking("explain", "user:bob", "view", "document:plan", code=1).stdout
    assert text.startswith("DENIED  bob is not owner of document plan and public is not set for it\n")
    assert "To allow: add document:plan#owner@user:bob\n" in text


def test_options_change_what_is_explained(asking: Run) -> None:
    question = ("explain", "user:ann", "view", "document:plan")
    before = datetime.now(UTC).isoformat()
    token = json.loads(asking(*question, "--output", "json").stdout)["snap_token"]
    asking("data", "delete", "document:plan#owner@user:ann")
    asking(*question, code=1)
    asking(*question, "--at", before)
    asking(*question, "--at", token)
    asking(*question, "--at", token, "--without", "document:plan#owner@user:ann", code=1)
    assert "from the request" in asking(*question, "--with", "document:plan#owner@user:ann", "--paths", "all").stdout


def test_failed_explain_exits_2(asking: Run) -> None:
    assert "has no permission 'vew'" in asking("explain", "user:ann", "vew", "document:plan", code=2).stderr
    assert "expected a question such as" in asking("explain", "user:ann", "view", code=2).stderr
    for time in ("1-1", "yesterday", "", "0001-01-01"):
        failed = asking("explain", "user:ann", "view", "document:plan", "--at", time, code=2)
        assert f"expected a time such as 2026-12-01T09:00Z, or a snap token, got {time!r}" in failed.stderr


def test_line_numbers_are_those_of_schema_read(asking: Run) -> None:
    lines = asking("schema", "read").stdout.splitlines()
    answer = json.loads(asking("explain", "user:ann", "print", "document:plan", "--output", "json", code=1).stdout)
    view, rule = answer["tree"]["steps"]
    found = [lines[step["line"] - 1].split()[1] for step in (answer["tree"], view, *view["steps"], rule)]
    assert found == ["print", "view", "owner", "small(size"]
    assert f"schema:{answer['tree']['line']}\n" in answer["text"]


def test_a_misspelt_without_is_exit_code_2(asking: Run) -> None:
    failed = asking("explain", "user:ann", "view", "document:plan", "--without", "document:plan#ownr@user:ann", code=2)
    assert "did you mean 'owner'?" in failed.stderr
