from __future__ import annotations

import json

import pytest

from tests.support.commands import Run


@pytest.fixture
def asking(ringward: Run) -> Run:
    """Commands on a tenant with a document that Ann and team a own."""
    ringward(
        "data", "write", "document:plan#owner@user:ann", "document:plan#owner@team:a#member", "team:a#member@user:bob",
        "document:plan$size|integer:3", "document:big#owner@user:ann", "document:big$size|integer:30",
    )  # fmt: skip
    return ringward


def test_check_exit_code_reports_whether_all_are_allowed(asking: Run) -> None:
    assert asking("check", "document:plan", "view", "user:ann").output == "document:plan#view@user:ann  allowed\n"
    result = asking("check", "document:plan#view@user:bob", "-", stdin="document:big#view@user:bob\n", code=1)
    assert result.output == "document:plan#view@user:bob  allowed\ndocument:big#view@user:bob  denied\n"


def test_check_accepts_contextual_data(asking: Run) -> None:
    asking("check", "document:big#view@user:bob", "--with", "document:big$public|boolean:true")
    asking("check", "document:big#view@user:cy", "--with", "document:big#owner@user:cy", "--data", '{"a": 1}')
    assert "expected a JSON object" in asking("check", "document:big#view@user:cy", "--data", "[1]", code=2).stderr


def test_lookup_kind_follows_the_omitted_part_of_the_query(asking: Run) -> None:
    assert asking("lookup", "document#print@user:ann").output == "document:plan\n"
    assert asking("lookup", "document", "view", "user:ann").output == "document:big\ndocument:plan\n"
    assert asking("lookup", "document:plan#view@user").output == "user:ann\nuser:bob\n"
    assert asking("lookup", "document:plan", "user:bob").output == "print\nview\n"
    assert json.loads(asking("lookup", "document:big", "user:ann", "--output", "json").output) == ["view"]
    assert "expected a question such as" in asking("lookup", "document:plan#view@user:ann", code=2).stderr


def test_rejected_call_is_not_reported_as_a_denial(asking: Run) -> None:
    assert "has no permission 'vew'" in asking("check", "document:plan#vew@user:ann", code=2).stderr


def test_arguments_may_begin_with_the_subject_or_the_entity(asking: Run) -> None:
    for words in (["user:ann", "view", "document:plan"], ["document:plan", "view", "user:ann"]):
        assert asking("check", *words).output == "document:plan#view@user:ann  allowed\n"
    assert asking("lookup", "user:ann", "view", "document").output == "document:big\ndocument:plan\n"
    assert asking("lookup", "user", "view", "document:plan").output == "user:ann\nuser:bob\n"
    assert asking("lookup", "user:bob", "document:plan").output == "print\nview\n"
    refusal = asking("check", "document:plan", "vew", "user:ann", code=2).stderr
    assert "'document' has no permission 'vew'" in refusal
    assert "expected" in asking("check", "ann", "view", "plan", code=2).stderr


def test_a_relation_with_conditions_is_no_column_of_a_filter(ringward):
    schema = """entity user {}
    entity terms { relation holder @user; attribute stored string; permission holds = holder and open(stored) }
    entity room { relation guest @user @terms#holds }
    rule open(stored string) { parameters("hour: int", stored, context.data).hour < 18 }"""
    ringward("schema", "write", "-", stdin=schema)
    ringward(
        "data", "write", "room:lab#guest@terms:a#holds", "terms:a#holder@user:kim", 'terms:a$stored|string:{"hour": 9}'
    )
    assert "lab" in ringward("filter", "room#guest@user:kim").stdout
    assert "has conditions" in ringward("filter", "room#guest@user:kim", "--column=guest@user", code=2).stderr
