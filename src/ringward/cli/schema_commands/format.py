"""``ringward schema format``: formats schema files in place."""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from pathlib import Path

import click
import webencodings

from ringward.cli.arguments import DOCUMENT_PATH
from ringward.cli.terminal import give_up, say_line
from ringward.model.errors import AuthzError, InvalidSchema
from ringward.schema.faults import schema_problems
from ringward.text.encoding import decode_text
from ringward.text.limits import read_limited
from ringward.text.secret_files import secret_problem
from ringward.tools.documents.documents import STANDARD_INPUT, UnusableFile, read_document
from ringward.tools.schemas.composition import SchemaFile
from ringward.tools.schemas.formatter import format_schema
from ringward.tools.validation.schema_files import schema_paths

_UNFORMATTED = 1
_INVALID = 2


@click.command("format")
@click.argument("sources", type=DOCUMENT_PATH, nargs=-1, required=True, metavar="FILE|FOLDER...")
@click.option("--check", is_flag=True, help="Change nothing; list the files that are not formatted.")
def format_files(sources: tuple[str, ...], check: bool) -> None:
    """Format schema files in place, keeping their comments.

    A folder stands for the .perm files below it; - formats standard input to standard output.

    Exit codes: 1 if --check finds an unformatted file, 2 if a file cannot be read, parsed or written.
    """
    if STANDARD_INPUT in sources and len(sources) > 1:
        raise click.UsageError("give either - or files and folders")
    contents = _format_all(sources)
    changed = {path: new for path, (old, new) in contents.items() if new != old}
    if check:
        for path in changed:
            say_line(f"{path}: not formatted")
        raise click.exceptions.Exit(_UNFORMATTED if changed else 0)
    if STANDARD_INPUT in contents:
        click.echo(contents[STANDARD_INPUT][1], nl=False)
    else:
        _replace_all(changed)


def _format_all(sources: tuple[str, ...]) -> dict[str, tuple[bytes, bytes]]:
    """Return the old and new content by path, or end the command with the problems of all files."""
    try:
        paths = schema_paths(sources)
    except UnusableFile as error:
        give_up(*error.problems, code=_INVALID)
    contents = {}
    problems = []
    for path in paths:
        try:
            contents[path] = _format(path)
        except InvalidSchema as error:
            problems += schema_problems(SchemaFile(path, "").claim(error))
        except OSError as error:
            problems.append(f"{path}: cannot read: {error.strerror}")
        except (AuthzError, ValueError) as error:
            problems.append(f"{path}: {error}")
    if problems:
        give_up(*problems, code=_INVALID)
    return contents


def _format(path: str) -> tuple[bytes, bytes]:
    """Return a file's old content, and the formatted one in the same encoding."""
    if path == STANDARD_INPUT:
        text = read_document(path).text
        return text.encode(), format_schema(text).encode()
    if path.lower().endswith((".yaml", ".yml")):
        raise UnusableFile("a validation file cannot be formatted; move its schema to a .perm file")
    if os.path.exists(path) and not os.path.isfile(path):
        raise UnusableFile("not a regular file; use - for a pipe")
    content = read_limited(Path(path))
    source = decode_text(content)
    if problem := secret_problem(source):
        raise UnusableFile(problem)
    _, encoding = webencodings.decode(content, webencodings.UTF8)
    byte_order_mark = content.removesuffix(webencodings.encode(source, encoding))
    return content, byte_order_mark + webencodings.encode(format_schema(source), encoding)


def _replace_all(contents: Mapping[str, bytes]) -> None:
    """Replace the files, writing all copies before renaming the first so that a full disk changes nothing."""
    with ExitStack() as cleanup:
        copies = {}
        try:
            for path, content in contents.items():
                copies[path] = _write_copy(Path(path).resolve(), content, cleanup=cleanup)
            for path, copy in copies.items():
                copy.replace(Path(path).resolve())
        except OSError as error:
            give_up(f"{path}: cannot write: {error.strerror}", code=_INVALID)
    for path in contents:
        say_line(f"{path}: formatted")


def _write_copy(path: Path, content: bytes, *, cleanup: ExitStack) -> Path:
    descriptor, name = tempfile.mkstemp(dir=path.parent, prefix=".ringward-")
    cleanup.callback(Path(name).unlink, missing_ok=True)
    with os.fdopen(descriptor, "wb") as file:
        file.write(content)
        file.flush()
        os.fsync(descriptor)
    if sys.platform != "win32":
        with suppress(PermissionError):  # only root may give a file away
            os.chown(name, path.stat().st_uid, path.stat().st_gid)
    shutil.copymode(path, name)
    return Path(name)
