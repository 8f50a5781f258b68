"""Defines the top-level command ``ringward``.

It imports a subcommand only when that is called, so that ``ringward health`` starts fast.
"""

from __future__ import annotations

import atexit
import gc
import io
import os
import sys
from importlib import import_module
from typing import Any

import click

from ringward.cli.exit_codes import common_exit_codes
from ringward.cli.leading_options import with_options_moved
from ringward.cli.serve_commands.hangup import ignore_hangup
from ringward.model.errors import RulesUnavailable
from ringward.model.suggestions import closest_name

_EPILOG = """\b
First steps:
  ringward quickstart                     a node with sample data, and a first answer
  ringward validate schema.test.yaml      test a schema
  ringward serve                          a node of your own

Commands that call a node take --address, --tenant, --context, --token, --timeout and the --tls options, also before
their name. Each has a variable: RINGWARD_ADDRESS, RINGWARD_TLS_CA and so on.

`ringward COMMAND --help` explains a command. Exit codes of all: 130 for Ctrl-C, 141 if what reads the output has ended,
74 if the output cannot be written, 2 for a wrong command line."""

# The location of each command, under the heading and in the order in which --help lists it.
_COMMANDS_BY_TASK = {
    "Run a node": {
        "quickstart": "ringward.cli.demo_commands.quickstart:quickstart",
        "serve": "ringward.cli.serve_commands.serve:serve",
        "config": "ringward.cli.serve_commands.show_config:show_config",
        "health": "ringward.cli.admin_commands.health:health",
    },
    "Write and test a schema": {
        "schema": "ringward.cli.schema_commands.schema:schema",
        "validate": "ringward.cli.validation_commands.validate:validate",
        "coverage": "ringward.cli.validation_commands.coverage:coverage",
        "replay": "ringward.cli.validation_commands.replay:replay",
        "lsp": "ringward.cli.validation_commands.lsp:lsp",
        "ast": "ringward.cli.validation_commands.show_ast:show_ast",
    },
    "Write data and ask questions": {
        "data": "ringward.cli.node_commands.data:data",
        "check": "ringward.cli.node_commands.questions:check",
        "lookup": "ringward.cli.node_commands.questions:lookup",
        "filter": "ringward.cli.node_commands.questions:list_filter",
        "grants": "ringward.cli.node_commands.grants:grants",
        "tenant": "ringward.cli.node_commands.tenant:tenant",
    },
    "Investigate and correct": {
        "explain": "ringward.cli.node_commands.explain:explain",
        "history": "ringward.cli.node_commands.history:history",
        "decisions": "ringward.cli.node_commands.decisions:decisions",
        "undo": "ringward.cli.node_commands.undo:undo",
        "erase": "ringward.cli.node_commands.erase:erase",
    },
    "Move data": {
        "import": "ringward.cli.transfer_commands.import_data:import_file",
        "export": "ringward.cli.transfer_commands.export:export_file",
        "compare": "ringward.cli.transfer_commands.compare:compare_node",
        "reconcile": "ringward.cli.transfer_commands.reconcile:reconcile",
        "sync": "ringward.cli.transfer_commands.sync:sync",
        "shadow": "ringward.cli.shadow_commands.shadow:shadow",
    },
    "Operate a cluster": {
        "cluster": "ringward.cli.admin_commands.cluster:cluster",
        "local-cluster": "ringward.cli.demo_commands.local_cluster:local_cluster",
        "lease": "ringward.cli.admin_commands.lease:lease",
        "key": "ringward.cli.admin_commands.keys:key",
        "migrate": "ringward.cli.admin_commands.database:migrate",
        "repair": "ringward.cli.admin_commands.database:repair",
        "bench": "ringward.cli.bench_commands.bench:bench",
    },
    "Set up the command line": {
        "context": "ringward.cli.node_commands.contexts:context",
        "completion": "ringward.cli.completion:completion",
        "version": "ringward.cli.version:print_version",
    },
}
_COMMANDS = {name: place for commands in _COMMANDS_BY_TASK.values() for name, place in commands.items()}

_NAME_WIDTH = len("completion")  # so that the descriptions of all groups begin in one column

# These commands don't warn of an unknown RINGWARD_ variable. `completion` runs at the start of each shell. The others
# load a node's configuration, which refuses such a variable.
_WITHOUT_VARIABLE_WARNINGS = ("serve", "config", "migrate", "repair", "completion")


class _LazyGroup(click.Group):
    """A group that imports its commands when they are called."""

    def __call__(self, *args: Any, **extra: Any) -> Any:
        """Run the group as the program."""
        # Make Python skip its garbage collections at exit, which take a fifth of a short command's time.
        atexit.register(gc.freeze)
        return super().__call__(*args, **extra)

    def make_context(self, *args: Any, **extra: Any) -> click.Context:
        """Parse the arguments with the common exit codes, since --help and --version already print here."""
        with common_exit_codes():
            return super().make_context(*args, **extra)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the arguments, accepting connection options before the command's name."""
        return super().parse_args(ctx, with_options_moved(ctx, args))

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command."""
        with common_exit_codes():
            try:
                return super().invoke(ctx)
            except RulesUnavailable as error:  # many commands compile a schema on their way
                click.echo(f"error: {error}", err=True)
                ctx.exit(2)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Find the command, or suggest a similar name.

        click's own suggestion would consider only commands that are already loaded.
        """
        word = args[0]
        if word not in _COMMANDS and not word.startswith("-"):
            closest = closest_name(word, _COMMANDS)
            if closest:
                ctx.fail(f"No such command {word!r}. Did you mean {closest!r}?")
        if word == "serve":
            ignore_hangup()  # before its imports, which take most of a node's start
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the commands for ``--help``, grouped by task."""
        for task, names in _COMMANDS_BY_TASK.items():
            rows = []
            for name in names:
                command = self.get_command(ctx, name)
                if command and not command.hidden:
                    rows.append((name.ljust(_NAME_WIDTH), command.get_short_help_str(formatter.width)))
            with formatter.section(task):
                formatter.write_dl(rows)

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002 - as click calls it
        return list(_COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:  # noqa: ARG002 - as click calls it
        if cmd_name not in _COMMANDS:
            return None
        module, _, name = _COMMANDS[cmd_name].partition(":")
        command: click.Command = getattr(import_module(module), name)
        return command


def _print_version(context: click.Context, _option: click.Parameter, is_asked: bool) -> None:
    if is_asked and not context.resilient_parsing:
        from ringward.version import installed_version  # noqa: PLC0415 - as the commands are

        click.echo(f"v{installed_version()}")
        context.exit()


def _warn_of_unknown_variables() -> None:
    # Most runs have no such variable, and skip the imports.
    if any(name.startswith("RINGWARD_") for name in os.environ):
        from ringward.cli.terminal import warn  # noqa: PLC0415 - as the commands are
        from ringward.config.sources import from_environment  # noqa: PLC0415 - as the commands are

        for problem in from_environment(os.environ).problems:
            warn(problem)


@click.group(
    cls=_LazyGroup,
    invoke_without_command=True,
    epilog=_EPILOG,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 120},
)
@click.option(
    "--version",
    is_flag=True,
    expose_value=False,
    is_eager=True,
    callback=_print_version,
    help="Show the version and exit.",
)
@click.pass_context
def main(context: click.Context) -> None:
    """Ringward answers one question, very often and very fast: may this subject do this to that entity?"""  # noqa: D400
    if isinstance(sys.stdout, io.TextIOWrapper):
        # On Windows, redirected output would get a legacy code page.
        encoding = "utf-8" if sys.platform == "win32" else None
        # A terminal without Unicode gets escapes instead of an error, as on the error stream.
        sys.stdout.reconfigure(encoding=encoding, errors="backslashreplace")
    if context.invoked_subcommand is None:
        click.echo(context.get_help())
    elif context.invoked_subcommand not in _WITHOUT_VARIABLE_WARNINGS:
        _warn_of_unknown_variables()
