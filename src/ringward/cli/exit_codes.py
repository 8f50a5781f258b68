"""Gives all commands the same exit codes, without a traceback, for Ctrl-C and for output that cannot be written."""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import click

INTERRUPTED = 130  # what shells report for SIGINT
BROKEN_PIPE = 141  # what shells report for SIGPIPE: the reader of the output has ended, as `head` does
OUTPUT_FAILED = 74  # EX_IOERR of sysexits.h

_WRITE_ERRNOS = {errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO}


@contextmanager
def common_exit_codes() -> Iterator[None]:
    """Raise click's Exit with one of the codes above for Ctrl-C and for output that cannot be written."""
    try:
        try:
            yield
        finally:
            if sys.stdout is not None:
                sys.stdout.flush()  # errors at the end of the process could not be reported
    except (KeyboardInterrupt, OSError, SystemExit, click.Abort) as error:
        # The real cause may be wrapped: prompts raise Abort for Ctrl-C, and rich raises SystemExit for a broken pipe.
        cause = error.__context__ if isinstance(error, SystemExit | click.Abort) else error
        match cause:
            case KeyboardInterrupt():
                click.echo(err=True)  # the terminal has shown ^C
                raise click.exceptions.Exit(INTERRUPTED) from None
            case BrokenPipeError():
                _discard_output()
                raise click.exceptions.Exit(BROKEN_PIPE) from None
            case OSError(errno=number, strerror=reason) if number in _WRITE_ERRNOS:
                _discard_output()
                with suppress(OSError):
                    click.echo(f"error: cannot write the output: {reason}", err=True)
                raise click.exceptions.Exit(OUTPUT_FAILED) from None
        raise


def _discard_output() -> None:
    """Redirect stdout to the null device, since Python's flush at exit would fail again and print an error."""
    nowhere = os.open(os.devnull, os.O_WRONLY)
    os.dup2(nowhere, sys.stdout.fileno())
    os.close(nowhere)
