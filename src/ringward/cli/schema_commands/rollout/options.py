"""Defines the options that select many tenants, and checks how they are combined."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, fields
from typing import Any

import click
from click.core import ParameterSource

from ringward.cli.arguments import DOCUMENT_PATH

_CONFLICTS = (
    ("all_tenants", "tenants"),
    *((many, one) for many in ("all_tenants", "tenants") for one in ("tenant", "version")),
    ("overwrite_different", "skip_different"),
)


@dataclass(frozen=True, slots=True)
class RolloutOptions:
    """The values of ``rollout_options``."""

    all_tenants: bool
    tenants: Sequence[str]
    previous: Sequence[str]
    overwrite_different: bool
    skip_different: bool


def rollout_options[F: Callable[..., Any]](command: F) -> F:
    """Give a command the options of ``RolloutOptions``."""
    options = (
        click.option("--all-tenants", is_flag=True, help="All tenants that the key may see, registered or not."),
        click.option(
            "--tenants", multiple=True, metavar="PATTERN", help="Those that match, such as 'eu-*'. May be given often."
        ),
        click.option(
            "--previous",
            multiple=True,
            type=DOCUMENT_PATH,
            metavar="FILE|FOLDER",
            help="The schema to replace; needed unless all tenants share one. May be given often.",
        ),
        click.option("--overwrite-different", is_flag=True, help="Include tenants whose schema differs from the rest."),
        click.option("--skip-different", is_flag=True, help="Leave such tenants out without exiting with 4."),
    )
    for option in reversed(options):
        command = option(command)
    return command


def pop_rollout_options(values: dict[str, Any]) -> RolloutOptions | None:
    """Remove the rollout options from a command's values and return them, or None if it is about one tenant.

    Raises:
        click.UsageError: The options conflict, or need --all-tenants or --tenants.
    """
    own = {each.name: values.pop(each.name) for each in fields(RolloutOptions)}
    source = click.get_current_context().get_parameter_source
    for names in _CONFLICTS:
        if all(source(name) is ParameterSource.COMMANDLINE for name in names):
            raise click.UsageError(f"{' and '.join(map(_flag, names))} cannot be combined")
    if own["all_tenants"] or own["tenants"]:
        return RolloutOptions(**own)
    for name, value in own.items():
        if value:
            raise click.UsageError(f"{_flag(name)} needs --all-tenants or --tenants")
    return None


def _flag(name: str) -> str:
    return "--" + name.replace("_", "-")
