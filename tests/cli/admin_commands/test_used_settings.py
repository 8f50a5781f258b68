"""A command that reads a node's configuration file checks only the settings that it uses."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from ringward.cli.main import main
from tests.support.processes import free_port

# Each of these keeps a node from starting, unless its environment adds or overrides something.
UNUSED = [
    {"distributed.enabled": True},
    {"authn.enabled": True, "authn.method": "preshared"},
    {"authn.enabled": True, "authn.method": "oidc"},
    {"server.http.tls.enabled": True},
    {"server.http.port": "${PORT}", "distributed.port": "${PORT}"},
    {"tracer.enabled": True},
    {"database.garbage_collection.enabled": True},
    {"database.reader.uri": "${READER}"},
    {"decisions.mask": {"a": "b"}},
]
COMMANDS = ["migrate status", "repair datastore", "lease show", "health"]


def run(command: str, settings: dict[str, object], folder: Path, **variables: str) -> Result:
    """Run a command whose node and database are at a port where nothing listens."""
    port = free_port()
    places = {"database.writer.uri": f"postgres://me@127.0.0.1:{port}/d", "server.grpc.port": port}
    (folder / "node.yaml").write_text(json.dumps({"server.host": "127.0.0.1"} | places | settings))
    words = [*command.split(), "-c", str(folder / "node.yaml")]
    result = CliRunner().invoke(main, words, env=variables, catch_exceptions=False)
    assert result.exit_code
    return result


def has_tried_to_connect(result: Result) -> bool:
    errors = [line for line in result.stderr.splitlines() if line.startswith("error: ")]
    return len(errors) == 1 and "127.0.0.1:" in errors[0]


@pytest.mark.parametrize("command", COMMANDS)
def test_settings_that_a_command_does_not_use_do_not_stop_it(command: str, tmp_path: Path) -> None:
    for settings in UNUSED:
        result = run(command, settings, tmp_path, RINGWARD_LOG_LEVEL="loud", OTEL_TRACES_EXPORTER="nothing")
        assert has_tried_to_connect(result), result.stderr
        assert "warning" not in result.stderr


@pytest.mark.parametrize(
    ("command", "settings", "error"),
    [
        ("migrate status", {"databse": {"uri": "postgres://other"}}, "databse: unknown key"),
        ("migrate status", {"database.connect_timeout": "soon"}, "database.connect_timeout: expected"),
        ("migrate status", {"database": {"url": "postgres://other"}}, "database.url: unknown key"),
        ("health", {"server.grpc.tls.enabled": True}, "server.grpc.tls.cert: must be given"),
        ("lease show", {"database": "postgres://other"}, "database: expected a section"),
    ],
)
def test_settings_that_it_uses_or_that_may_be_meant_for_it_do(
    command: str, settings: dict[str, object], error: str, tmp_path: Path
) -> None:
    assert error in run(command, settings, tmp_path).stderr.partition("error: ")[2]


def test_an_unknown_key_in_another_section_causes_a_warning(tmp_path: Path) -> None:
    result = run("migrate status", {"tracer": {"new": 1}}, tmp_path)
    assert has_tried_to_connect(result)
    assert result.stderr.startswith(f"warning: {tmp_path}/node.yaml:1: tracer.new: unknown key")
