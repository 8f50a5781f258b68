"""``ringward version``: prints the version of the package."""

from __future__ import annotations

import click

from ringward.cli.terminal import say
from ringward.version import installed_version


@click.command("version", short_help="Print the version.")
def print_version() -> None:
    """Print the version of this program.

    Exit code: 0.
    """
    say(f"v{installed_version()}")
