"""``ringward config``: prints each setting with its value and source."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import click

from ringward.cli.serve_commands.setting_options import SettingsCommand, configuration_of
from ringward.cli.terminal import give_up, say
from ringward.config.loading import Configuration, ValueSource
from ringward.config.settings_table import SETTINGS

_EPILOG = """\b
Examples:
  ringward config
  ringward config -c /etc/ringward/config.yaml --grpc-port 4000

Takes the same options as `ringward serve`. Exit code 1 if no node could start with this configuration."""


@click.command(
    "config", cls=SettingsCommand, epilog=_EPILOG, short_help="Show the effective settings and their sources."
)
def show_config(config: Path | None, **given: Sequence[str]) -> None:
    """Show every setting, its value and who decided it; of secrets only the first and last character."""
    configuration = configuration_of(config, given)
    _print_table(configuration)
    for warning in configuration.warnings:
        say(f"warning: {warning}", style="yellow", is_error=True)
    if configuration.problems:
        give_up(*configuration.problems)


def _print_table(configuration: Configuration) -> None:
    """Print one unwrapped line per setting, so that grep works, with values other than defaults in bold."""
    rows = [("KEY", "VALUE", "SOURCE")]
    for setting in SETTINGS:
        origin = configuration.origins[setting.key]
        source = " ".join(part for part in (origin.source.value.upper(), origin.place) if part)
        rows.append((setting.key, setting.show(configuration.values[setting.key]), source))
    key_width, value_width = (max(len(row[column]) for row in rows) for column in (0, 1))
    for key, value, source in rows:
        is_default = source == ValueSource.DEFAULT.value.upper()
        say(f"{key:<{key_width}}  {value:<{value_width}}  {source}", style="" if is_default else "bold")
