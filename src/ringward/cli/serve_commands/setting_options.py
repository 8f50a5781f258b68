"""Makes a command-line option for each setting, and groups them in ``--help``."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

import click

from ringward.config.loading import Configuration, load_configuration
from ringward.config.setting import Setting, ValueKind
from ringward.config.settings_table import SETTINGS

SECTIONS = {
    "server.grpc": "gRPC",
    "server.http": "REST over HTTP",
    "server": "Server",
    "logger": "Logs",
    "authn": "Authentication",
    "insight": "Explanations and the decision log",
    "database": "Database",
    "service": "Limits and caches",
    "distributed": "Cluster",
    "decisions": "Decision log",
    "tracer": "Traces",
    "meter": "Metrics export",
    "profiler": "Profiling",
    "metrics": "Metrics and health",
    "account_id": "Account",
}
"""Headings of the groups of settings, by the beginning of their keys."""


class SettingsCommand(click.Command):
    """A command with ``--config`` and one option per setting.

    Its callback receives ``config``, and the texts given for each setting: ``server.grpc.port`` arrives as
    ``server__grpc__port``. Pass them all to ``configuration_of``.
    """

    def __init__(self, *args: object, **kwargs: object) -> None:
        super().__init__(*args, **kwargs)  # type: ignore[arg-type]  # handed on as click passes them
        self.params[:0] = [_config_option(), *(setting_option(setting) for setting in SETTINGS)]

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the options for ``--help``: the general ones first, then the settings by section."""
        settings = {_parameter_name(setting): setting for setting in SETTINGS}
        general = [param for param in self.get_params(ctx) if param.name not in settings]
        with formatter.section("Options"):
            formatter.write_dl([record for param in general if (record := param.get_help_record(ctx))])
        for prefix, title in SECTIONS.items():
            members = [setting for setting in SETTINGS if section_of(setting) == prefix]
            with formatter.section(title):
                formatter.write_dl([(_usage(setting), _explanation(setting)) for setting in members])


def configuration_of(config: Path | None, given: dict[str, Sequence[str]]) -> Configuration:
    """Load the configuration from the options of a SettingsCommand, the process's environment and the file."""
    flags = {name.replace("__", "."): texts for name, texts in given.items()}
    return load_configuration(flags=flags, file=config, environment=os.environ)


def _config_option() -> click.Option:
    return click.Option(
        ["-c", "--config"],
        type=click.Path(path_type=Path),
        metavar="FILE",
        help="Configuration file (YAML); without it ./config/config.yaml or .yml, if there is one.",
    )


def setting_option(setting: Setting) -> click.Option:
    """Return the option for a setting.

    It takes plain text, which the package ``config`` parses. A switch without a value means true.
    """
    names = [f"--{setting.flag_name}", _parameter_name(setting)]
    if setting.kind is ValueKind.SWITCH:
        return click.Option(
            names, multiple=True, is_flag=False, flag_value="true", type=str, help=_explanation(setting), metavar="BOOL"
        )
    is_file = setting.kind is ValueKind.TEXT and ".tls." in setting.key
    kind = click.Path(readable=False) if is_file else str  # shells complete names of files
    return click.Option(names, multiple=True, type=kind, help=_explanation(setting), metavar=setting.kind.value)


def _parameter_name(setting: Setting) -> str:
    return setting.key.replace(".", "__")


def section_of(setting: Setting) -> str:
    """Return the key of ``SECTIONS`` that a setting belongs to."""
    return next(prefix for prefix in SECTIONS if setting.key == prefix or setting.key.startswith(f"{prefix}."))


def _usage(setting: Setting) -> str:
    placeholder = f"[={setting.kind.value}]" if setting.kind is ValueKind.SWITCH else f" {setting.kind.value}"
    return f"--{setting.flag_name}{placeholder}"


def _explanation(setting: Setting) -> str:
    if not setting.has_effect:
        return f"{setting.help} (not in this version)"
    return f"{setting.help} [default: {setting.default}]" if setting.default else setting.help
