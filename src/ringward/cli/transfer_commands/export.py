"""``ringward export``: writes a tenant's schemas, relationships, attributes and bundles to one file."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import quote

import click
import grpc

from ringward.cli.arguments import DOCUMENT_PATH
from ringward.cli.ignored_options import warn_of_ignored
from ringward.cli.node_commands.command import FAILED, ClientCommand
from ringward.cli.progress import progress_shown
from ringward.cli.terminal import give_up, warn
from ringward.model.attributes import Attribute
from ringward.model.errors import InvalidRequest
from ringward.schema.syntax.printer import shown_text
from ringward.tools.client.cel_text import NotPrintable
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.data_text import DataItem
from ringward.tools.client.pace import JobPace
from ringward.tools.documents.documents import STANDARD_INPUT
from ringward.tools.documents.text_file import Emit, is_stream, open_text_writer
from ringward.tools.transfer.backup.catalog import list_tenant_ids
from ringward.tools.transfer.backup.export_file import ExportRun, write_export
from ringward.tools.transfer.backup.state import Omission, TenantState, client_for, read_state

_PROGRESS_EVERY_ROWS = 1000
_VALIDATION_SUFFIXES = (".yaml", ".yml")

_EPILOG = """\b
Examples:
  ringward export acme.jsonl.gz --tenant acme
  ringward export acme.yaml --tenant acme           a validation file, to test a schema with
  ringward export - --tenant acme | ssh backup 'cat > acme.jsonl'
  ringward export backup --all-tenants              a file for each, in the folder

`ringward import` reads the files back, into any node, whatever its database; `ringward compare` verifies the result."""


@click.command("export", cls=ClientCommand, epilog=_EPILOG, short_help="Export a tenant's schemas and data.")
@click.argument("place", type=DOCUMENT_PATH, metavar="FILE")
@click.option(
    "--bundle",
    "bundles",
    multiple=True,
    metavar="NAME",
    help="Export only these bundles. Permify cannot list its own, so name them. May be given often.",
)
@click.option("--all-tenants", is_flag=True, help="Export all tenants, registered or not; FILE is a folder.")
@click.option("--full-speed", is_flag=True, help="Do not give way to the node's checks.")
def export_file(node: NodeClient, place: str, bundles: Sequence[str], all_tenants: bool, full_speed: bool) -> None:
    """Write a tenant's schema versions, bundles, relationships and attributes to a file, the data of one moment.

    A file is JSON lines, compressed if it ends in .gz, or a validation file with the latest schema if it ends in .yaml;
    `-` is standard output. The last line has counts and a checksum, which an import compares.

    Exit code: 0 on success, 2 on error.
    """
    if all_tenants and place == STANDARD_INPUT:
        raise click.UsageError("--all-tenants writes a folder, not standard output")
    pace = JobPace(is_marked=not full_speed)
    try:
        if all_tenants:
            warn_of_ignored("tenant", reason="with --all-tenants")
            _export_all(node, Path(place), bundles=bundles, pace=pace)
        else:
            if place.endswith(_VALIDATION_SUFFIXES):
                warn_of_ignored("bundles", reason="for a validation file, which holds no bundles")
            _export(node, place, bundles=bundles, pace=pace, run=None)
    except OSError as error:
        give_up(f"cannot write {place}: {(error.strerror or str(error)).lower()}", code=FAILED)
    except (NotPrintable, InvalidRequest) as error:
        give_up(f"tenant {node.tenant!r} cannot be exported: {error}", code=FAILED)


def _export_all(node: NodeClient, folder: Path, *, bundles: Sequence[str], pace: JobPace) -> None:
    """Export each tenant to its own file in the folder.

    A tenant that fails does not stop the others, unless the node is unavailable. The command then ends with FAILED.
    """
    tenants, has_unregistered = list_tenant_ids(node)
    if not has_unregistered:
        warn(f"{node.address} lists only tenants that were created: export any others with --tenant")
    if not tenants:
        warn(f"{node.address} has no tenants: nothing is written")
    run = ExportRun(datetime.now(UTC).isoformat(timespec="microseconds"), len(tenants), has_unregistered)
    problems: list[str] = []
    written: dict[str, Path] = {}
    for number, tenant in enumerate(tenants):
        file = folder / f"{quote(tenant, safe='@:+*,')}.jsonl"
        # On a file system that ignores case, two ids that differ only in case would overwrite each other's file.
        twin = written.get(tenant.lower())
        if twin and file.exists() and file.samefile(twin):
            file = file.with_stem(f"{file.stem}~{number}")
        try:
            _export(client_for(node, tenant), str(file), bundles=bundles, pace=pace, run=run)
            written.setdefault(tenant.lower(), file)
        except (CallFailed, NotPrintable, InvalidRequest) as error:
            problems.append(f"tenant {tenant!r} cannot be exported: {error}")
            if isinstance(error, CallFailed) and error.code is grpc.StatusCode.UNAVAILABLE:
                give_up(*problems, f"tenants that were not tried: {len(tenants) - number - 1}", code=FAILED)
    if problems:
        give_up(*problems, code=FAILED)


def _export(node: NodeClient, file: str, *, bundles: Sequence[str], pace: JobPace, run: ExportRun | None) -> None:
    """Write the node's tenant to a file.

    Args:
        run: The export of all tenants that this file belongs to; None for a single tenant, which must then exist.
    """
    if file == STANDARD_INPUT or is_stream(Path(file)):
        # A stream cannot start again if its snapshot expires.
        warn_of_ignored("full_speed", reason="for a pipe or a device, where an export always runs at full speed")
        pace = JobPace()
    pace.repeat_if_expired(lambda: _write_snapshot(node, file, bundles=bundles, pace=pace, run=run))


def _write_snapshot(
    node: NodeClient, file: str, *, bundles: Sequence[str], pace: JobPace, run: ExportRun | None
) -> None:
    state = read_state(node, bundles, pace=pace)
    if state.is_absent and run is None:
        raise InvalidRequest("it is not registered and has no schema")
    if Omission.SNAPSHOT in state.gaps:
        warn(f"{node.address} gives no snap token for tenant {state.id!r}: the export may not show a single moment")
    counted = replace(state, read_rows=lambda: _with_progress(state.read_rows(), pace))
    with open_text_writer(file) as emit:
        if file.endswith(_VALIDATION_SUFFIXES):
            _write_yaml(counted, emit)
            return
        if Omission.BUNDLES in state.gaps and not bundles:
            warn(f"{node.address} does not list its bundles: name those to export with --bundle")
        write_export(counted, emit, run)


def _with_progress(rows: Iterator[DataItem], pace: JobPace) -> Iterator[DataItem]:
    count = 0
    with progress_shown(lambda: count, done="exported", is_giving_way=pace.is_giving_way) as update_progress:
        for count, item in enumerate(rows, 1):
            yield item
            if count % _PROGRESS_EVERY_ROWS == 0:
                update_progress()


def _write_yaml(state: TenantState, emit: Emit) -> None:
    """Write a tenant as a validation file.

    Raises:
        InvalidRequest: The text form cannot express an attribute's value.
    """
    schema = shown_text(state.versions[-1].text).rstrip() if state.versions else ""
    if schema.replace("\n", "").replace("\t", "").isprintable():
        # YAML takes a block's indentation from its first line, so state it if that line is itself indented.
        emit("schema: |2\n" if schema.lstrip("\n").startswith((" ", "\t")) else "schema: |\n")
        for line in schema.splitlines():
            emit(f"  {line}\n" if line else "\n")
    else:  # YAML refuses control characters, or takes them for line ends, which would end a comment
        escaped = schema.encode("unicode_escape").decode().replace('"', r"\"")
        emit(f'schema: "{escaped}\\n"\n')
    section = ""
    for item in state.read_rows():
        heading = "attributes" if isinstance(item, Attribute) else "relationships"
        if heading != section:
            section = heading
            emit(f"\n{section}:\n")
        text = str(item)
        if isinstance(item, Attribute) and Attribute.parse(text) != item:
            raise InvalidRequest(f"{text!r} does not mean the same when it is read; export JSON lines instead")
        emit(f"  - {json.dumps(text, ensure_ascii=False)}\n")
