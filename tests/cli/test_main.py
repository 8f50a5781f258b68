"""The command itself: help, version, completion."""

from __future__ import annotations

import re
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from ringward.cli.main import main
from ringward.version import installed_version
from tests.support.commands import leaves
from tests.support.programs import ROOT

COMMANDS = ["serve", "health", "quickstart", "validate", "ast", "config", "version", "completion"]


def test_no_arguments_print_help_with_all_commands_and_first_steps() -> None:
    result = CliRunner().invoke(main, [])
    assert result.exit_code == 0
    assert "First steps" in result.output
    for command in COMMANDS:
        assert f"\n  {command} " in result.output


def test_the_help_groups_the_commands_by_task() -> None:
    groups = CliRunner().invoke(main, ["--help"]).output.split("\n\n")
    (moving,) = [group for group in groups if group.startswith("Move data:")]
    assert [line.split()[0] for line in moving.splitlines()[1:]] == [
        "import",
        "export",
        "compare",
        "reconcile",
        "sync",
        "shadow",
    ]


def test_the_short_help_of_serve_shows_the_common_options() -> None:
    brief, whole = (CliRunner().invoke(main, ["serve", flag]) for flag in ("-h", "--help"))
    common, every = (
        set(re.findall(r"^  (?:-c, )?(--(?!help)[\w-]+)", it.output, re.MULTILINE)) for it in (brief, whole)
    )
    assert (brief.exit_code, len(common)) == (0, 21)
    assert {"--config", "--database-uri"} < common < every
    assert {"--authn-enabled", "--authn-method", "--authn-keys-file"} < common  # keys need all three
    assert {"--database-garbage-collection-enabled", "--database-garbage-collection-window"} < common
    assert "--help shows all" in " ".join(brief.output.split())


@pytest.mark.parametrize("command", COMMANDS)
def test_every_command_has_help(command: str) -> None:
    result = CliRunner().invoke(main, [command, "--help"])
    assert result.exit_code == 0
    assert result.output.startswith(f"Usage: main {command} ")


def test_the_help_of_every_command_lists_its_exit_codes():
    helps = {" ".join(words): CliRunner().invoke(main, [*words, "--help"]).output for words, _ in leaves(main)}
    assert "migrate up" in helps
    assert [name for name, text in helps.items() if "exit code" not in " ".join(text.lower().split())] == []


def test_every_choice_of_format_has_its_short_forms() -> None:
    with_formats = {
        words: {name for each in command.params for name in each.opts}
        for words, command in leaves(main)
        if any(each.name == "output" and isinstance(each.type, click.Choice) for each in command.params)
    }
    assert {("check",), ("health",), ("cluster", "status")} <= with_formats.keys()
    assert [words for words, names in with_formats.items() if not {"-o", "--json"} <= names] == []


@pytest.mark.parametrize(
    ("options", "code", "text"),
    [
        ("--json", 0, "[\n]\n"),
        ("-o json", 0, "[\n]\n"),
        ("--output json --json", 0, "[\n]\n"),
        ("-o text --json", 2, "--json and --output text cannot be combined"),
    ],
)
def test_short_forms_of_output(options: str, code: int, text: str, tmp_path: Path) -> None:
    result = CliRunner().invoke(main, f"context list {options}", env={"XDG_CONFIG_HOME": str(tmp_path)})
    assert (result.exit_code, text in result.output) == (code, True)


def test_every_listed_command_loads_under_its_name() -> None:
    context = click.Context(main)
    for name in main.list_commands(context):
        command = main.get_command(context, name)
        assert command is not None
        assert command.name == name


def test_the_version_is_printed() -> None:
    for arguments in (["version"], ["--version"]):
        assert CliRunner().invoke(main, arguments).output == f"v{installed_version()}\n"


@pytest.mark.parametrize(
    ("words", "near"), [(["sevre"], "serve"), (["valid", "x"], "validate"), (["migrate", "stat"], "status")]
)
def test_a_mistyped_command_gets_a_suggestion(words: list[str], near: str) -> None:
    result = CliRunner().invoke(main, words)
    assert result.exit_code == 2
    assert f"Did you mean '{near}'?" in result.stderr


def test_unknown_command_exits_2() -> None:
    result = CliRunner().invoke(main, ["xyz"])
    assert result.exit_code == 2
    assert "No such command 'xyz'." in result.stderr


@pytest.mark.parametrize("words", ["validate ", "ast ", "coverage ", "serve --grpc-tls-cert-path ", "serve --config "])
def test_shells_complete_file_names(words: str) -> None:
    environment = {"_RINGWARD_COMPLETE": "bash_complete", "COMP_WORDS": f"ringward {words}"}
    environment["COMP_CWORD"] = str(len(words.split()) + 1)
    result = CliRunner().invoke(main, prog_name="ringward", env=environment)
    assert result.output == "file,\n"


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_completion_prints_a_script_for_the_shell(shell: str) -> None:
    result = CliRunner().invoke(main, ["completion", shell], catch_exceptions=False)
    assert result.exit_code == 0
    assert "_RINGWARD_COMPLETE" in result.output


def test_completion_supports_three_shells() -> None:
    assert CliRunner().invoke(main, ["completion", "tcsh"]).exit_code == 2


def test_every_command_is_in_the_manual() -> None:
    manual = (ROOT / "docs" / "reference" / "commands.md").read_text("utf-8")
    assert [name for name in main.list_commands(click.Context(main)) if f"`ringward {name}" not in manual] == []
