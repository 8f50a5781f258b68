from __future__ import annotations

import json
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import SCHEMA, Run
from tests.support.fleet import ClusterNode, fleet_of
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


@pytest.mark.slow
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
def test_missing_record_or_invalid_input_exits_2(logged: Run) -> None:
    assert "has no record 'x'" in logged("decisions", "show", "x", code=2).stderr
    assert "expected nothing or 'show ID'" in logged("decisions", "shw", code=2).stderr
    assert "expected a time such as" in logged("decisions", "--since", "yesterday", code=2).stderr


@pytest.mark.extended
async def test_file_log_on_a_cluster_is_reported_as_partial(run: Run, database: str, tmp_path: Path) -> None:
    options = (f"--database-uri={database}", "--decisions-enabled")
    nodes = [ClusterNode(name, tmp_path, *options, f"--decisions-path={tmp_path / name}") for name in "ab"]
    with fleet_of(nodes) as fleet:
        await fleet.begins_anew("ab")
        for words, code in [((), 0), (("--output", "jsonl"), 0), (("show", "x"), 2)]:
            result = run("decisions", *words, "--address", fleet["a"].client_address)
            assert (result.exit_code, result.stdout) == (code, "")
            assert f"sent to the node {fleet['a'].address}. Other nodes ({fleet['b'].address})" in result.stderr
            assert "decisions.sink: postgres" in result.stderr


@pytest.mark.slow
def test_sampling_is_named_only_when_it_may_explain_missing_checks(logged: Run, run: Run, tmp_path: Path) -> None:
    assert logged("decisions", "--subject", "user:nobody").stderr == ""
    options = ("--decisions-enabled", "--decisions-durable", "--decisions-sample-allowed=0.5")
    with node(tmp_path, *options, f"--decisions-path={tmp_path / 'log'}") as (_, address):
        at = ("--address", address)
        assert "by default only 1 in 100" in run("decisions", *at).stderr
        assert run("decisions", "--denied", *at).stderr == ""
        run("schema", "write", "-", *at, stdin=SCHEMA)
        run("data", "write", "document:plan#owner@user:ann", *at)
        while not (found := run("decisions", *at)).stdout:
            assert run("check", "document:plan#view@user:ann", *at).exit_code == 0
        assert found.stderr == ""
        assert "only 1 in 2 is logged" in run("decisions", "--subject", "user:nobody", *at).stderr
