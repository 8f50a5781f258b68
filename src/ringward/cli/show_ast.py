"""``ringward ast``: prints the compiled form of a schema."""

from __future__ import annotations

import click
from google.protobuf import json_format

from ringward.api.convert_schema import schema_to_proto
from ringward.cli.arguments import DOCUMENT_PATH
from ringward.cli.terminal import give_up
from ringward.model.errors import InvalidSchema, LimitExceeded
from ringward.schema.compiler import compile_schema
from ringward.text.documents import UnusableFile, read_document
from ringward.text.escapes import printable_json
from ringward.validation.reader import schema_of

_EPILOG = """\b
Examples:
  ringward ast schema.perm --pretty
  ringward ast schema.perm | jq .entityDefinitions.document

Exit code: 0 the schema compiles, 1 it does not, 2 it is larger than a node accepts."""

_TOO_LARGE = 2


@click.command("ast", epilog=_EPILOG, short_help="Print a schema in compiled form, as JSON.")
@click.argument("source", type=DOCUMENT_PATH, metavar="FILE|URL")
@click.option("--pretty", is_flag=True, help="Indent the JSON.")
def show_ast(source: str, pretty: bool) -> None:
    """Print the compiled form of a schema as JSON: entities, relations, and permissions as trees.

    FILE holds the schema alone, or is a validation file (YAML) with a schema in it. `-` is standard input.
    """
    try:
        definition = schema_to_proto(compile_schema(schema_of(read_document(source))))
    except UnusableFile as error:
        give_up(*error.problems)
    except InvalidSchema as error:
        give_up(f"{source}: the schema is not valid\n{error.explain()}")
    except LimitExceeded as error:
        give_up(f"{source}: {error}", code=_TOO_LARGE)
    # sorted, since protobuf maps have no order of their own and equal schemas should print alike
    click.echo(printable_json(json_format.MessageToJson(definition, indent=2 if pretty else None, sort_keys=True)))
