"""A command that finds nothing left to write waits out the read lease before it reports success."""

import sqlite3
from contextlib import closing

import grpc
import pytest

from tests.support.commands import SCHEMA
from tests.support.commit_waits import fail_lease_waits


@pytest.fixture(params=["skip-unchanged", "rollout", "import", "restore", "reconcile", "copy"])
def command(request, run, address, tmp_path):
    """The words of a command whose work is already done."""
    tenant = f"lease-{tmp_path.name}-{request.param}"
    at = ("--address", address, "--tenant", tenant)
    schema = tmp_path / "schema.perm"
    schema.write_text(SCHEMA)
    assert run("schema", "write", str(schema), *at).exit_code == 0
    match request.param:
        case "skip-unchanged":
            return "schema", "write", str(schema), "--skip-unchanged", *at
        case "rollout":
            return "schema", "write", str(schema), "--previous", str(schema), "--tenants", tenant, "--address", address
        case "import":
            return "import", str(schema), *at
        case "restore":
            (tmp_path / "backup").mkdir()
            assert run("export", str(tmp_path / "backup" / f"{tenant}.jsonl"), *at).exit_code == 0
            return "import", str(tmp_path / "backup"), *at
        case "reconcile":
            with closing(sqlite3.connect(tmp_path / "app.db")) as database:
                database.execute("CREATE TABLE docs (id, owner)")
            rows = ("--query", "SELECT * FROM docs", "--row", "document:{id}#owner@user:{owner}", "--allow-empty")
            return "reconcile", str(tmp_path / "app.db"), *rows, "--repair", "--settle", "0", *at
    token = run("data", "token", *at).stdout.strip()
    return "data", "watch", "--to", address, "--since", token, "--once", *at


def test_a_failed_wait_is_no_success_unless_the_server_lacks_the_call(run, command, monkeypatch):
    fail_lease_waits(monkeypatch, grpc.StatusCode.UNKNOWN)
    result = run(*command)
    assert (result.exit_code, "the read lease" in result.stderr) == (2, True), result.output
    waits = fail_lease_waits(monkeypatch, grpc.StatusCode.UNIMPLEMENTED)
    result = run(*command)
    assert (result.exit_code, len(waits)) == (0, 1), result.output


@pytest.mark.parametrize("command", ["skip-unchanged"], indirect=True)
def test_a_proxy_that_forbids_the_wait_fails_the_command(run, command, monkeypatch):
    fail_lease_waits(monkeypatch, grpc.StatusCode.PERMISSION_DENIED)
    result = run(*command)
    assert (result.exit_code, "the read lease" in result.stderr) == (2, True), result.output
