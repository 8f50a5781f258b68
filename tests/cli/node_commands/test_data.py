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
    assert ringward("data", "delete", "document:plan", "--dry-run").output.splitlines() == list(PLAN)
    ringward("data", "delete", "document:plan")
    assert set(ringward("data", "read").output.splitlines()) == set(OTHERS)


def test_delete_that_also_matches_a_userset_is_rejected(ringward: Run) -> None:
    ringward("schema", "write", "-", stdin="entity user {}\nentity team { relation member @user @team @team#member }")
    both = ["team:a#member@team:b", "team:a#member@team:b#member"]
    ringward("data", "write", *both)
    assert f"would delete {both[1]}, too" in ringward("data", "delete", both[0], code=2).stderr
    ringward("data", "delete", both[1])
    assert ringward("data", "read").output.splitlines() == both[:1]


def test_changes_are_watched(run: Run, address: str, tmp_path: Path) -> None:
    at = ("--address", address, "--tenant", "watched")
    run("schema", "write", "-", *at, stdin="entity user {}\nentity team { relation member @user }")
    before = json.loads(run("data", "write", "team:a#member@user:ann", *at, "--output", "json").output)["snap_token"]
    run("data", "delete", "team:a#member@user:ann", *at)
    with started("data", "watch", "--since", before, *at, home=tmp_path) as process:
        assert read_until(process, "ann") == "- team:a#member@user:ann\n"
        run("data", "write", "team:a#member@user:bob", *at)
        assert read_until(process, "bob") == "+ team:a#member@user:bob\n"
        process.send_signal(signal.SIGINT)
        assert process.wait(PATIENCE_S) == 130
