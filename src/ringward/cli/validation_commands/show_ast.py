"""``ringward ast``: prints the compiled form of a schema."""

from __future__ import annotations

import click
from google.protobuf import json_format

from ringward.api.convert_schema import schema_to_proto
from ringward.cli.schema_commands.sources import compile_or_exit, load_schema, schema_argument
from ringward.text.escapes import printable_json

_EPILOG = """\b
Examples:
  ringward ast schema.perm --pretty
  ringward ast schema.perm | jq .entityDefinitions.document

Exit code: 0 the schema compiles, 1 it does not, 2 it is larger than a node accepts."""

_INVALID = 1


@click.command("ast", epilog=_EPILOG, short_help="Print a schema in compiled form, as JSON.")
@schema_argument
@click.option("--pretty", is_flag=True, help="Indent the JSON.")
def show_ast(sources: tuple[str, ...], pretty: bool) -> None:
    """Print the compiled form of a schema as JSON: entities, relations, and permissions as trees.

    FILE holds the schema alone, or is a validation file (YAML) with a schema in it. `-` is standard input.
    Several files, and the .perm files below a FOLDER, are composed into one schema.
    """
    definition = schema_to_proto(compile_or_exit(load_schema(sources, translates=False, code=_INVALID), code=_INVALID))
    # sorted, since protobuf maps have no order of their own and equal schemas should print alike
    click.echo(printable_json(json_format.MessageToJson(definition, indent=2 if pretty else None, sort_keys=True)))
