"""Reads and compiles the schema that a command is given."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

import click

from ringward.api.convert_schema import schema_to_proto
from ringward.cli.arguments import DOCUMENT_PATH
from ringward.cli.import_report import warn_of_other_tenant
from ringward.cli.node_commands.command import FAILED
from ringward.cli.terminal import give_up, warn
from ringward.model.errors import InvalidSchema, LimitExceeded
from ringward.schema.compiled import CompiledSchema
from ringward.schema.faults import schema_problems
from ringward.tools.documents.documents import UnusableFile, read_document
from ringward.tools.schemas.composition import ComposedSchema, SchemaFile
from ringward.tools.transfer.store_validation import translated_schema
from ringward.tools.validation.reader import schema_of, tenant_of
from ringward.tools.validation.schema_files import is_folder, read_schema_files

schema_argument = click.argument("sources", type=DOCUMENT_PATH, nargs=-1, required=True, metavar="FILE|FOLDER|URL...")


def load_schema(
    sources: Sequence[str], *, translates: bool = True, code: int = FAILED, tenant: str = ""
) -> ComposedSchema:
    """Read a schema from files and folders, a validation file, or another system's store.

    Ends the command if there is no schema, or if its files cannot be composed.

    Args:
        translates: Whether a model of SpiceDB or OpenFGA is translated; otherwise it is refused.
        code: The exit code for a failure.
        tenant: The tenant that gets the schema. A file with another ``tenant_id`` causes a warning.
    """
    with _reported(sources[0], code):
        if len(sources) > 1 or is_folder(sources[0]):
            return ComposedSchema(read_schema_files(sources))
        document = read_document(sources[0])
        if tenant:
            warn_of_other_tenant(tenant_of(document), tenant)
        # Try our own language first: the comments of a valid schema may quote another system's model.
        with suppress(UnusableFile, InvalidSchema, LimitExceeded):
            composed = ComposedSchema(schema_of(document))
            syntax_errors = (file.parsed[1] for file in composed.files)
            if not any(syntax_errors):
                return composed
        translated = translated_schema(document, warn)
        if translated and not translates:
            raise UnusableFile(f"{sources[0]} has a model of SpiceDB or OpenFGA; use `ringward import --schema write`")
        return ComposedSchema([SchemaFile(document.place, translated, None)] if translated else schema_of(document))


def compile_or_exit(
    schema: ComposedSchema, compiled: CompiledSchema | None = None, *, code: int = FAILED
) -> CompiledSchema:
    """Return the compiled schema, or end the command if a node would refuse it.

    Args:
        compiled: The result of an earlier compilation, if there is one.
        code: The exit code for an invalid schema.
    """
    with _reported(schema.files[0].name if len(schema.files) == 1 else f"{len(schema.files)} files", code):
        compiled = compiled or schema.compile()
        # A node also refuses a schema that does not fit into a message.
        schema_to_proto(compiled)
    return compiled


@contextmanager
def _reported(source: str, code: int) -> Iterator[None]:
    try:
        yield
    except UnusableFile as error:
        give_up(*error.problems, code=code)
    except InvalidSchema as error:
        give_up(*schema_problems(error, source), code=code)
    except LimitExceeded as error:
        give_up(f"{source}: {error}", code=FAILED)
