"""``ringward schema types``: writes the types of a schema for a client."""

from __future__ import annotations

from pathlib import Path

import click

from ringward.cli.arguments import DOCUMENT_PATH
from ringward.cli.node_commands.command import FAILED
from ringward.cli.schema_commands.sources import compile_or_exit, load_schema, schema_argument
from ringward.cli.terminal import give_up
from ringward.model.errors import InvalidRequest
from ringward.schema.source import with_line_feeds
from ringward.text.encoding import decode_text
from ringward.tools.documents.text_file import open_text_writer
from ringward.tools.schemas.codegen import NOTICE, go, python, typescript

OUT_OF_DATE = 1

_EPILOG = """\b
Examples:
  ringward schema types schema.perm --language typescript --output src/schema.ts
  ringward schema types schema.perm --language go --output schema/schema.go
  ringward schema types schema.perm --language python --output schema.py --check"""


@click.command(epilog=_EPILOG, short_help="Write the types of a schema for a client.")
@schema_argument
@click.option("--language", type=click.Choice(["typescript", "go", "python"]), required=True, help="Of the client.")
@click.option("--output", "-o", type=DOCUMENT_PATH, default="-", help="The file to write; else standard output.")
@click.option("--package", metavar="NAME", help="For Go: the name of the package; else schema.")
@click.option("--module", metavar="PATH", help="For Go: the module path of the client; else ringward.")
@click.option("--check", is_flag=True, help="Write nothing; exit with 1 if the file is missing or out of date.")
def types(
    sources: tuple[str, ...], *, language: str, output: str, package: str | None, module: str | None, check: bool
) -> None:
    """Write the entity types, relations, permissions and attributes of a schema as code. This needs no node.

    With that code, a mistyped permission is an error of the compiler or the type checker. A file that this command did
    not write is never replaced.

    Exit code: 0 done, 1 the file is out of date, 2 the schema is not valid or a file cannot be used.
    """
    if check and output == "-":
        raise click.UsageError("--check needs --output, the file to compare")
    for option, value in (("--package", package), ("--module", module)):
        if value is not None and language != "go":
            raise click.UsageError(f"{option} is for --language go")
    schema = compile_or_exit(load_schema(sources))
    try:
        if language == "go":
            code = go.render(schema, package=package or "schema", module="ringward" if module is None else module)
        else:
            code = (python if language == "python" else typescript).render(schema)
    except (InvalidRequest, ValueError) as error:
        give_up(str(error), code=FAILED)
    try:
        _update(output, code, is_check=check)
    except OSError as error:
        give_up(f"{output}: {error.strerror}", code=FAILED)
    except ValueError as error:
        give_up(f"{output}: {error}", code=FAILED)


def _update(output: str, code: str, *, is_check: bool) -> None:
    """Write the code to the output if it differs, or with ``is_check`` end the command instead."""
    # Ignore the line ends and the byte-order mark that a checkout on Windows may add.
    exists = output != "-" and Path(output).is_file()
    present = with_line_feeds(decode_text(Path(output).read_bytes())) if exists else ""
    if present == code:
        return
    if is_check:
        give_up(f"{output} is {'out of date' if present else 'missing'}; run this without --check", code=OUT_OF_DATE)
    if present.strip() and NOTICE not in present:
        give_up(f"{output} was not written by this command; remove it, or choose another file", code=FAILED)
    with open_text_writer(output) as emit:
        emit(code)
