"""Runs a command on the outbox of a SQLAlchemy application: ``python -m ringward_client app:outbox deliver``."""

from __future__ import annotations

import sys
from argparse import ArgumentParser
from contextlib import suppress
from functools import partial
from pkgutil import resolve_name

from .outbox import commands
from .sqlalchemy import AsyncOutbox, Outbox


def main() -> None:
    """Run the command, and raise SystemExit with its exit code."""
    parser = ArgumentParser(
        prog="python -m ringward_client", description="Keep Ringward equal to an application's rows."
    )
    parser.add_argument("outbox", metavar="MODULE:NAME", help="where the application has its Outbox or AsyncOutbox")
    commands.add_arguments(parser)
    options = parser.parse_args()
    try:
        outbox = resolve_name(options.outbox)
    except (ImportError, AttributeError, ValueError) as error:
        parser.error(f"cannot import {options.outbox}: {error}")
    if not isinstance(outbox, Outbox | AsyncOutbox):
        parser.error(f"{options.outbox} is no Outbox or AsyncOutbox")
    command = partial(commands.run, options=options, out=print, err=partial(print, file=sys.stderr))
    with suppress(KeyboardInterrupt):
        sys.exit(outbox.run_command(command))
    # Reached only after Ctrl-C.
    sys.exit(130)


if __name__ == "__main__":
    main()
