"""``ringward data apply``: results, messages and exit codes."""

from __future__ import annotations

import json

import pytest

from tests.support.commands import SCHEMA

ANN, BOB = "document:1#owner@user:ann", "document:1#owner@user:bob"
PUBLIC = "document:1$public|boolean:true"


def stored(ringward):
    return ringward("data", "read").stdout.split()


def test_second_of_two_equal_changes_exits_1(ringward):
    ringward("data", "write", ANN)
    words = ("data", "apply", "--require", ANN, "--delete", "document:1#owner", "--write", "-", "--output", "json")
    assert json.loads(ringward(*words, stdin=f"{BOB}\n{PUBLIC}\n").stdout)["snap_token"]
    refused = ringward(*words, stdin="document:1#owner@user:eve", code=1)
    assert refused.stderr == f"error: precondition failed: {ANN} must exist\n"
    assert stored(ringward) == [BOB, PUBLIC]


def test_entity_alone_covers_attributes(ringward):
    ringward("data", "write", PUBLIC)
    assert "document:1$* must not exist" in ringward("data", "apply", "--forbid", "document:1", code=1).stderr
    ringward("data", "apply", "--delete", "document:1", "--write", ANN)
    assert stored(ringward) == [ANN]


def test_whole_relationship_does_not_match_a_userset(ringward):
    ringward("schema", "write", "-", stdin=SCHEMA.replace("@team#member", "@team @team#member"))
    ringward("data", "write", "document:1#owner@team:a#member")
    ringward("data", "apply", "--forbid", "document:1#owner@team:a", "--delete", "document:1#owner@team:a")
    assert stored(ringward) == ["document:1#owner@team:a#member"]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ((), "nothing to apply"),
        (("--delete", ""), "expected TYPE"),
        (("--delete", "document"), "filter 'document' is too broad"),
        (("--delete", "document:1#owner@user:ann#a:b"), "'a:b' is not a name"),
        (("--delete", "document:1#owner@team:a"), "the relation takes user, team#member"),
        (("--forbid", "document:1#onwer"), "unknown relation 'onwer'; did you mean 'owner'"),
        (("--delete", "document:1", "--write", "-"), "standard input is empty"),
        (("--delete", "document:1", "--write", "document:1#owner@document:2"), "not @document"),
    ],
)
def test_invalid_change_exits_2_and_changes_nothing(ringward, words, message):
    ringward("data", "write", ANN)
    assert message in ringward("data", "apply", *words, code=2).stderr
    assert stored(ringward) == [ANN]


@pytest.mark.parametrize("command", [("data", "apply", "--write"), ("data", "write"), ("check",)])
@pytest.mark.parametrize(
    ("line", "problem"),
    [
        (f'"{BOB}"', f"""'"{BOB}"': remove the quotes"""),
        ("document:1#owner@user:b b", "'document:1#owner@user:b b': 'b b' has U+0020 SPACE"),
        ("document:1#own-er@user:b", "'document:1#own-er@user:b': 'own-er' is not a name"),
        ("document:1", "expected type:id#relation@type:id[#relation], got 'document:1'"),
    ],
)
def test_a_bad_line_of_input_is_named_with_its_number(ringward, command, line, problem):
    refused = ringward(*command, "-", stdin=f"{ANN}\r\n\r\n{line}\r\n", code=2)
    assert f"standard input:3: {problem}" in refused.stderr
    assert stored(ringward) == []


def test_only_a_line_break_ends_a_line_of_input(ringward):
    refused = ringward("data", "apply", "--write", "-", stdin=f"{ANN}\u2028{BOB}", code=2)
    assert "standard input:1: " in refused.stderr
    assert stored(ringward) == []
