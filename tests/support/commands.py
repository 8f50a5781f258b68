"""A node of its own for the commands that call one, and the commands in this process."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import count

import click
import pytest
from click.testing import CliRunner, Result

from ringward.cli.main import main
from tests.support.programs import node

SCHEMA = """
entity user {}
entity team { relation member @user }
entity document {
  relation owner @user @team#member
  attribute public boolean
  attribute size integer
  permission view = owner or public
  permission print = view and small(size)
}
rule small(size integer) { size < 10 }
"""

Run = Callable[..., Result]
_TENANTS = (f"tenant-{number}" for number in count())


def leaves(command: click.Command, words: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], click.Command]]:
    """Every command below a group, with the words that call it."""
    if not isinstance(command, click.Group):
        yield words, command
        return
    context = click.Context(command)
    for name in command.list_commands(context):
        if found := command.get_command(context, name):
            yield from leaves(found, (*words, name))


@pytest.fixture(scope="session")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Where a node serves from memory."""
    with node(tmp_path_factory.mktemp("node"), "--service-watch-enabled") as (_, found):
        yield found


@pytest.fixture(autouse=True)
def _no_contexts(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> None:
    """A home without saved contexts, whatever the one of this machine has."""
    monkeypatch.setenv("HOME", str(tmp_path_factory.mktemp("home")))
    for name in ("XDG_CONFIG_HOME", "XDG_STATE_HOME"):
        monkeypatch.delenv(name, raising=False)


@pytest.fixture
def run() -> Run:
    """Runs a command."""

    def run(*words: str, stdin: str | None = None) -> Result:
        return CliRunner().invoke(main, words, input=stdin)

    return run


@pytest.fixture
def ringward(run: Run, address: str) -> Run:
    """Runs a command on a tenant of its own, which has a schema; all must succeed unless ``code`` says otherwise."""
    at = ("--address", address, "--tenant", next(_TENANTS))

    def ringward(*words: str, stdin: str | None = None, code: int = 0) -> Result:
        result = run(*words, *at, stdin=stdin)
        assert result.exit_code == code, result.output
        return result

    ringward("schema", "write", "-", stdin=SCHEMA)
    return ringward
