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

# The settings that -h shows. With --config, they make about twenty options.
_COMMON_FLAGS = {
    "Ports": ("server-host", "grpc-port", "http-port", "http-console"),
    "Database": (
        "database-engine",
        "database-uri",
        "database-garbage-collection-enabled",
        "database-garbage-collection-window",
    ),
    "Authentication": ("authn-enabled", "authn-method", "authn-keys-file"),
    "TLS": ("grpc-tls-enabled", "grpc-tls-cert-path", "grpc-tls-key-path"),
    "Cluster": ("distributed-enabled", "distributed-address", "distributed-cluster-key"),
    "Memory and staleness": ("service-permission-index-max-size", "service-max-outage-staleness"),
    "Logs": ("log-level",),
}
_IS_BRIEF = f"{__name__}.is_brief"


class SettingsCommand(click.Command):
    """A command with ``--config`` and one option per setting.

    Its callback receives ``config``, and the texts given for each setting: ``server.grpc.port`` arrives as
    ``server__grpc__port``. Pass them all to ``configuration_of``.
    """

    def __init__(self, *args: object, **kwargs: object) -> None:
        super().__init__(*args, **kwargs)  # type: ignore[arg-type]  # handed on as click passes them
        self.params[:0] = [_config_option(), *(setting_option(setting) for setting in SETTINGS)]
        self.params.append(_brief_help_option())

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the options for the help: the general ones first, then the common settings, or else all by section."""
        settings = {_parameter_name(setting): setting for setting in SETTINGS}
        general = [param for param in self.get_params(ctx) if param.name not in settings]
        with formatter.section("Options"):
            formatter.write_dl([record for param in general if (record := param.get_help_record(ctx))])
        for title, members in (_common_groups() if ctx.meta.get(_IS_BRIEF) else _all_groups()).items():
            with formatter.section(title):
                formatter.write_dl([(_usage(setting), _explanation(setting)) for setting in members])


def configuration_of(config: Path | None, given: dict[str, Sequence[str]]) -> Configuration:
    """Load the configuration from the options of a SettingsCommand, the process's environment and the file."""
    flags = {name.replace("__", "."): texts for name, texts in given.items()}
    return load_configuration(flags=flags, file=config, environment=os.environ)


def _all_groups() -> dict[str, list[Setting]]:
    return {title: [each for each in SETTINGS if section_of(each) == prefix] for prefix, title in SECTIONS.items()}


def _common_groups() -> dict[str, list[Setting]]:
    by_flag = {setting.flag_name: setting for setting in SETTINGS}
    return {title: [by_flag[flag] for flag in flags] for title, flags in _COMMON_FLAGS.items()}


def _brief_help_option() -> click.Option:
    """Return ``-h``, which click then leaves out of the names of its own help option."""

    def show(context: click.Context, _option: click.Parameter, is_asked: bool) -> None:
        if is_asked and not context.resilient_parsing:
            context.meta[_IS_BRIEF] = True
            click.echo(context.get_help())
            context.exit()

    text = "Show the options that most users need, and exit. --help shows all."
    return click.Option(["-h"], is_flag=True, expose_value=False, is_eager=True, callback=show, help=text)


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
