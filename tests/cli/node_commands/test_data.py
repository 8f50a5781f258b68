from __future__ import annotations

import json
import signal
from pathlib import Path

import pytest

from tests.support.commands import Run
from tests.support.patience import PATIENCE_S
from tests.support.programs import read_until, started

PLAN = ("document:plan#owner@user:ann", "document:plan#owner@team:a#member", "document:plan$public|boolean:false")
OTHERS = ("team:a#member@user:bob", "document:b#owner@user:ann")


def test_patterns_filter_reads(ringward: Run) -> None:
    ringward("data", "write", *PLAN, "-", stdin="\n".join(OTHERS))

    def found(*patterns: str) -> set[str]:
        return set(ringward("data", "read", *patterns).output.splitlines())

    assert found() == {*PLAN, *OTHERS}
    assert found("document:plan") == set(PLAN)
    assert found("document#owner@user:ann") == {PLAN[0], OTHERS[1]}
    assert found("document$public", "team") == {PLAN[2], OTHERS[0]}


@pytest.mark.slow
def test_relationships_are_counted_and_read_by_prefix_and_relations(ringward: Run) -> None:
    ringward("data", "write", *PLAN, *OTHERS)
    token = ringward("data", "token").output.strip()
    ringward("data", "delete", OTHERS[0])
    asked = ((), ("--at", token), ("document:plan",), ("document", "--id-prefix", "b"), ("team#member",))
    assert [ringward("data", "count", *each).output for each in asked] == ["3\n", "4\n", "2\n", "1\n", "0\n"]
    assert json.loads(ringward("data", "count", "--at", token, "--output", "json").output) == {
        "count": 4,
        "snap_token": token,
    }
    assert {*ringward("data", "read", "document", "--id-prefix", "pl").output.splitlines()} == {*PLAN[:2]}
    found = ringward("data", "read", "#@user", "--relation", "member", "--relation", "owner", "--at", token).output
    assert {*found.splitlines()} == {PLAN[0], *OTHERS}
    for words, text in (
        (("count", "document#ownr"), "unknown relation 'ownr'"),
        (("count", "document$public"), "names an attribute"),
        (("read", "document", "--id-prefix", ""), "--id-prefix needs a text"),
        (("read", "document#owner", "--relation", "owner"), "has a relation"),
        (("watch", "--to", "127.0.0.1:1", "--type", "team"), "--to copies all changes"),
    ):
        assert text in ringward("data", *words, code=2).stderr


def test_a_watch_is_filtered_and_reports_schemas(run: Run, address: str, tmp_path: Path) -> None:
    at = ("--address", address, "--tenant", "filtered")
    with started("data", "watch", "--relation", "member", "--schemas", *at, home=tmp_path) as process:
        read_until(process, "tenant 'filtered' has no schema", from_stderr=True)
        run(
            "schema",
            "write",
            "-",
            *at,
            stdin="entity user {}\nentity team { relation member @user relation guest @user }",
        )
        run("data", "write", "team:a#guest@user:ann", "team:a#member@user:bob", *at)
        assert read_until(process, "schema version").startswith("schema version ")
        assert read_until(process, "team:a") == "+ team:a#member@user:bob\n"


def test_a_watch_that_resumes_within_a_transaction_gets_all_of_it(run: Run, address: str, tmp_path: Path) -> None:
    at = ("--address", address, "--tenant", "resumed")
    run("schema", "write", "-", *at, stdin="entity user {}\nentity team { relation member @user }")
    before = run("data", "token", *at).output.strip()
    run("data", "write", "team:a#member@user:ann", "team:a#member@user:bob", *at)
    with started("data", "watch", "--since", before, "--output", "jsonl", *at, home=tmp_path) as process:
        first, last = (json.loads(read_until(process, each)) for each in ("ann", "bob"))
    assert (first["resume_token"], last["resume_token"]) == (before, first["snap_token"])
    assert "--at is empty" in run("data", "read", "--at", "", *at).stderr


def test_json_has_the_form_of_the_contract(ringward: Run) -> None:
    ringward("data", "write", PLAN[0])
    expected = {
        "entity": {"type": "document", "id": "plan"},
        "relation": "owner",
        "subject": {"type": "user", "id": "ann", "relation": ""},
    }
    assert json.loads(ringward("data", "read", "--output", "json").output) == [expected]
    assert json.loads(ringward("data", "read", "--output", "jsonl").output) == expected
    assert json.loads(ringward("data", "read", "team", "--output", "json").output) == []


def test_one_invalid_item_fails_the_whole_write(ringward: Run) -> None:
    assert "has no relation 'ownr'" in ringward("data", "write", PLAN[0], "document:b#ownr@user:c", code=2).stderr
    assert "expected type:id" in ringward("data", "write", PLAN[0], "document:b#owner@ann", code=2).stderr
    assert ringward("data", "read").output == ""


@pytest.mark.extended
def test_delete_removes_pattern_matches_and_dry_run_lists_them(ringward: Run) -> None:
    ringward("data", "write", *PLAN, *OTHERS)
    assert ringward("data", "delete", "document:plan", "--dry-run").stdout.splitlines() == list(PLAN)
    ringward("data", "delete", "document:plan")
    assert set(ringward("data", "read").output.splitlines()) == set(OTHERS)


def test_delete_that_also_matches_a_userset_is_rejected(ringward: Run) -> None:
    ringward("schema", "write", "-", stdin="entity user {}\nentity team { relation member @user @team @team#member }")
    both = ["team:a#member@team:b", "team:a#member@team:b#member"]
    ringward("data", "write", *both)
    assert f"would delete {both[1]}, too" in ringward("data", "delete", both[0], code=2).stderr
    ringward("data", "delete", both[1])
    assert ringward("data", "read").output.splitlines() == both[:1]


@pytest.mark.slow
def test_changes_are_watched(run: Run, address: str, tmp_path: Path) -> None:
    at = ("--address", address, "--tenant", "watched")
    run("schema", "write", "-", *at, stdin="entity user {}\nentity team { relation member @user }")
    before = json.loads(run("data", "write", "team:a#member@user:ann", *at, "--output", "json").stdout)["snap_token"]
    run("data", "delete", "team:a#member@user:ann", *at)
    with started("data", "watch", "--since", before, *at, home=tmp_path) as process:
        assert read_until(process, "ann") == "- team:a#member@user:ann\n"
        run("data", "write", "team:a#member@user:bob", *at)
        assert read_until(process, "bob") == "+ team:a#member@user:bob\n"
        process.send_signal(signal.SIGINT)
        assert process.wait(PATIENCE_S) == 130
