from __future__ import annotations

import json
import time
from collections.abc import Iterator

import pytest

from tests.support.commands import SCHEMA, Run
from tests.support.programs import node


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A node that records all checks."""
    folder = tmp_path_factory.mktemp("node")
    with node(folder, "--decisions-enabled", "--decisions-sample-allowed=1", f"--decisions-path={folder / 'log'}") as (
        _,
        found,
    ):
        yield found


@pytest.fixture
def logged(ringward: Run) -> Run:
    """Commands on a tenant with a denied, an allowed and a failed check in the log."""
    assert SCHEMA
    ringward("data", "write", "document:plan#owner@user:ann")
    ringward("check", "document:plan#view@user:bob", code=1)
    ringward("check", "document:plan#view@user:ann")
    ringward("check", "document:plan#none@user:ann", code=2)
    while len(ringward("decisions", "--output", "jsonl").stdout.splitlines()) < 3:
        time.sleep(0.05)
    return ringward


@pytest.mark.extended
def test_records_are_printed_one_a_line(logged: Run) -> None:
    lines = logged("decisions").stdout.splitlines()
    assert [line.split(maxsplit=2)[2] for line in lines[:2]] == [
        "DENIED   user:bob view document:plan",
        "ALLOWED  user:ann view document:plan  (document:plan#owner@user:ann)",
    ]
    assert "FAILED   user:ann none document:plan  (" in lines[2]
    assert logged("decisions", "--denied", "--since", "1h").stdout.splitlines() == lines[:1]
    assert logged("decisions", "--allowed", "--subject", "user").stdout.splitlines() == lines[1:2]
    assert logged("decisions", "--failed", "--limit", "5").stdout.splitlines() == lines[2:]
    assert not logged("decisions", "--until", "1h").stdout


def test_a_record_is_explained_at_its_moment(logged: Run) -> None:
    record = json.loads(logged("decisions", "--allowed", "--output", "jsonl").stdout)
    logged("data", "delete", "document:plan#owner@user:ann")
    text = logged("decisions", "show", record["id"]).stdout
    assert text.startswith("ALLOWED  user:ann view document:plan\n")
    assert "\nALLOWED  ann is owner of document plan\n" in text
    shown = json.loads(logged("decisions", "show", record["id"], "--output", "json").stdout)
    assert (shown["decision"], shown["notes"]) == (record, [])
    assert shown["explanation"]["can"] == "CHECK_RESULT_ALLOWED"
    failed = json.loads(logged("decisions", "--failed", "--output", "jsonl").stdout)["id"]
    assert "cannot be explained: " in logged("decisions", "show", failed).stdout


@pytest.mark.extended
def test_what_is_not_there_or_makes_no_sense_is_exit_code_2(logged: Run) -> None:
    assert "has no record 'x'" in logged("decisions", "show", "x", code=2).stderr
    assert "expected nothing or 'show ID'" in logged("decisions", "shw", code=2).stderr
    assert "expected a time such as" in logged("decisions", "--since", "yesterday", code=2).stderr
