"""``ringward lsp``: runs the language server."""

from __future__ import annotations

from importlib.util import find_spec

import click

from ringward.cli.terminal import give_up
from ringward.version import install_command


@click.command()
@click.option("--stdio", is_flag=True, expose_value=False, help="The only transport; accepted because editors pass it.")
def lsp() -> None:
    """Run the language server for .perm files.

    An editor starts this command, and talks to it on standard input and output.

    Exit code: 0 if the editor shut it down, 1 otherwise.
    """
    if find_spec("pygls") is None:
        give_up(f"the language server needs pygls, which is not installed: {install_command('lsp')}")
    from ringward.tools.lsp.server import serve  # noqa: PLC0415 - help must work without the extra

    raise click.exceptions.Exit(serve())
