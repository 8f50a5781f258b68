"""Reads and compiles the schema that a command is given."""

from __future__ import annotations

from contextlib import suppress

from ringward.api.convert_schema import schema_to_proto
from ringward.cli.node_commands.command import FAILED
from ringward.cli.terminal import give_up, warn
from ringward.model.errors import InvalidSchema, LimitExceeded
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.parser import parse_schema
from ringward.text.documents import UnusableFile, read_document
from ringward.transfer.store_validation import translated_schema
from ringward.validation.reader import schema_of


def schema_text_in(source: str, *, translates: bool = True) -> str:
    """The schema in a file, validation file or another system's store, as text. Ends the command if there is none."""
    try:
        document = read_document(source)
        with suppress(UnusableFile, InvalidSchema, LimitExceeded):  # ours first: its comments may quote another's model
            parse_schema(text := schema_of(document))
            return text
        translated = translated_schema(document, warn)
        if translated and not translates:
            give_up(f"{source} has a model of SpiceDB or OpenFGA; use `ringward import --schema write`", code=FAILED)
        return translated or schema_of(document)
    except UnusableFile as error:
        give_up(*error.problems, code=FAILED)


def compiled_in(source: str, text: str, compiled: CompiledSchema | None = None) -> CompiledSchema:
    """Compile the text from a file. Ends the command if a node would refuse it."""
    try:
        schema_to_proto(compiled := compiled or compile_schema(text))
    except InvalidSchema as error:
        give_up(f"{source}: the schema is not valid\n{error.explain()}", code=FAILED)
    except LimitExceeded as error:
        give_up(f"{source}: {error}", code=FAILED)
    return compiled
