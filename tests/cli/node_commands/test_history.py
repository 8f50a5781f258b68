from __future__ import annotations

import json

import pytest

PLAN, TEAM, MEMBER = "document:plan#owner@user:ann", "document:plan#owner@team:a#member", "team:a#member@user:ann"


def lines(result):
    return [line.split("  ", 1)[1] for line in result.stdout.splitlines()]


def items(ringward, *words):
    return [entry["item"] for entry in json.loads(ringward("history", *words, "--output", "json").stdout)]


@pytest.mark.extended
def test_changes_are_listed_newest_first_with_their_reasons(ringward):
    ringward("data", "write", PLAN, "--reason", "Büro 移転 100%25")
    ringward("data", "delete", PLAN, "--reason", "left\n\x1b[2J")
    deleted, written = lines(ringward("history", "document:plan"))
    assert written == f"+ {PLAN}  by an unknown caller: Büro 移転 100%25"
    assert deleted.startswith(f"- {PLAN}  by an unknown caller: left")
    assert deleted.isprintable()
    assert lines(ringward("history"))[2].startswith("+ schema ")
    assert "older changes" in ringward("history", "--limit", "1").stderr
    assert "no matching changes" in ringward("history", "document:other").stderr


@pytest.mark.extended
def test_patterns_and_options_filter(ringward):
    size = "document:plan$size|integer:3"
    ringward("data", "write", PLAN, TEAM, MEMBER, size)
    for words, expected in [
        (["user:ann"], [MEMBER, PLAN]),
        (["team:a"], [MEMBER, TEAM]),
        (["document"], [size, TEAM, PLAN]),
        ([TEAM], [TEAM]),
        (["document:plan$size"], [size]),
        (["user:ann", "--relation", "owner"], [PLAN]),
        (["--subject", "team:a#member", "--since", "1h"], [TEAM]),
        (["--kind", "attribute", "--written"], [size]),
        (["--deleted"], []),
        (["--until", "2020-01-01T00:00Z"], []),
        (["--caller", "nobody"], []),
    ]:
        assert items(ringward, *words) == expected, words


def test_every_command_that_writes_takes_a_reason(ringward, run, address, tmp_path):
    file = tmp_path / "rows.txt"
    file.write_text(f"{PLAN}\n", encoding="utf-8")
    ringward("import", str(file), "--reason", "import")
    ringward("schema", "write", "-", "--reason", "schema", stdin="entity user {}")
    assert [line.rpartition(": ")[2] for line in lines(ringward("history"))[:2]] == ["schema", "import"]
    for verb in ("create", "delete"):
        assert run("tenant", verb, "short-lived", "--reason", verb, "--address", address).exit_code == 0
    assert lines(run("history", "--tenant", "short-lived", "--address", address)) == [
        "- tenant short-lived  by an unknown caller: delete",
        "+ tenant short-lived  by an unknown caller: create",
    ]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["data", "write", PLAN, "--reason", "ü" * 501], "has 1002 bytes; at most 1000"),
        (["data", "watch", "--reason", "why"], "--reason is for"),
        (["history", "document:plan#owner", "--relation", "viewer"], "already names the relation"),
        (["history", "--entity", "document:"], "expected TYPE or TYPE:ID, got 'document:'"),
    ],
)
def test_bad_input_is_refused(ringward, words, message):
    assert message in ringward(*words, code=2).stderr
    assert items(ringward, "document") == []


def test_filters_find_what_the_console_shows_or_say_why_not(ringward):
    ringward("data", "write", PLAN)
    assert items(ringward, "user:ann", "--caller", "anonymous") == [PLAN]
    assert items(ringward, "user:ann", "--caller", "nobody") == []
    assert "'ann' is taken for a type; write an id as TYPE:ann" in ringward("history", "--subject", "ann").stderr
