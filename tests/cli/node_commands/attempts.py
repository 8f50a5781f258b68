"""Runs commands up to the point where they would connect."""

from dataclasses import replace

import click
import pytest
from click.testing import CliRunner

from ringward.cli.admin_commands import health
from ringward.cli.main import main
from ringward.cli.node_commands import command
from ringward.tools.client.connection import NodeAccess

PROD, STAGING = "localhost:1", "localhost:2"
CONNECTED = 42


@pytest.fixture
def attempt(monkeypatch):
    """Runs a command up to the point where it would connect. The result's ``access`` says to whom; else it is None."""
    seen = []

    def record(access, *_):
        # The request id differs from run to run.
        seen.append(replace(access, request_id="") if isinstance(access, NodeAccess) else access)
        raise click.exceptions.Exit(CONNECTED)

    for module, name in ((command, "connected"), (health, "_state_of")):
        monkeypatch.setattr(module, name, record)

    def attempt(words, **variables):
        seen.clear()
        result = CliRunner().invoke(main, words.split(), env={f"RINGWARD_{k}": v for k, v in variables.items()})
        result.access = seen[0] if seen else None
        return result

    return attempt
