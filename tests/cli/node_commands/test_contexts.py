from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from ringward.cli.node_commands.contexts import contexts_file
from tests.support.commands import Run
from tests.support.processes import free_ports


def test_commands_default_to_the_current_context(run: Run, address: str) -> None:
    (closed,) = free_ports(1)
    run("context", "set", "good", "--address", address, "--tenant", "contexts")
    run("context", "set", "gone", "--address", f"127.0.0.1:{closed}")
    assert run("schema", "write", "-", stdin="entity user {}").exit_code == 0
    assert "cannot be reached" in run("schema", "list", "--context", "gone").stderr
    run("context", "use", "gone")
    assert run("schema", "list").exit_code == 2
    assert run("schema", "list", "--context", "good").output.endswith("latest\n")


@pytest.mark.extended
def test_explicit_address_ignores_the_context(run: Run, address: str) -> None:
    run("context", "set", "encrypted", "--address", "127.0.0.1:1", "--tls", "--tenant", "other")
    assert run("tenant", "list", "--address", address).exit_code == 0


def test_tokens_are_stored_with_mode_600_and_not_listed(run: Run) -> None:
    run("context", "set", "prod", "--address", "a:1", "--token", "-", "--tls-ca", "ca.pem", stdin="secret\n")
    file = contexts_file(os.environ)
    assert file.stat().st_mode & 0o777 == 0o600
    assert "token: secret" in file.read_text()
    (listed,) = json.loads(run("context", "list", "--output", "json").output)
    assert listed == {
        "name": "prod", "current": True, "address": "a:1", "token": "set", "tls-ca": str(Path("ca.pem").absolute()),
    }  # fmt: skip


def test_a_context_is_changed_and_deleted(run: Run) -> None:
    run("context", "set", "prod", "--address", "a:1", "--tenant", "x")
    run("context", "set", "prod", "--tenant", "")
    assert run("context", "list").output == "* prod  address=a:1\n"
    assert "did you mean 'prod'" in run("context", "use", "prd").stderr
    run("context", "delete", "prod")
    assert run("context", "list").output == ""


def test_corrupt_file_is_named_in_the_error(run: Run) -> None:
    file = contexts_file(os.environ)
    file.parent.mkdir(parents=True)
    for content in ("contexts: [a]", "- a", "contexts: {a: {adress: b}}", "{"):
        file.write_text(content)
        result = run("tenant", "list")
        assert (result.exit_code, str(file) in result.stderr) == (2, True)
