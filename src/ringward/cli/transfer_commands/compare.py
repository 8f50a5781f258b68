"""``ringward compare``: compares what a node holds with an export or with another node."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import click

from ringward.cli.arguments import DOCUMENT_PATH
from ringward.cli.ignored_options import warn_of_ignored
from ringward.cli.node_commands.command import FAILED, ClientCommand, connected_to, tenant_in_folder
from ringward.cli.terminal import give_up, say_line, warn
from ringward.model.errors import InvalidRequest
from ringward.model.periods import Relationship
from ringward.storage.base import Tenant
from ringward.tools.client.cel_text import NotPrintable
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.data_text import DataItem
from ringward.tools.client.pace import JobPace
from ringward.tools.documents.text_file import TextFile
from ringward.tools.transfer.backup.catalog import list_tenant_ids
from ringward.tools.transfer.backup.export_file import ExportFile, encode_row
from ringward.tools.transfer.backup.folder import read_folder
from ringward.tools.transfer.backup.schema_versions import is_same_schema
from ringward.tools.transfer.backup.state import Omission, TenantState, client_for, read_state
from ringward.tools.transfer.comparing import SetComparison, compare

DIFFERENT = 1

_MAX_LINES = 50  # of differences, for each tenant

_NOT_COMPARED = {
    Omission.REGISTRATION: "its name and creation time, which exports of older releases lack",
    Omission.BUNDLES: "all its bundles, which one side does not list",
    Omission.SNAPSHOT: "its rows at one moment, since one side gave no snap token",
}

_EPILOG = """\b
Examples:
  ringward compare acme.jsonl.gz --tenant acme
  ringward compare backup --address restored:3478       all tenants, with `export backup --all-tenants`
  ringward compare --source production --all-tenants --address restored:3478

Exit code: 0 all is equal, 1 there are differences, 2 it failed or could not compare everything."""


@dataclass(frozen=True, slots=True)
class _ComparedSource:
    """The export or second node that the node is compared with.

    Attributes:
        is_complete: Whether ``tenants`` is known to list all of the source's tenants.
        read: Returns the state of a tenant, given its id.
    """

    tenants: Collection[str]
    is_complete: bool
    read: Callable[[str], TenantState]


@click.command("compare", cls=ClientCommand, epilog=_EPILOG, short_help="Compare a node with an export or a node.")
@click.argument("place", type=DOCUMENT_PATH, metavar="[FILE|FOLDER]", required=False)
@click.option("--source", "other", metavar="CONTEXT|HOST:PORT", help="A node to compare with, instead of an export.")
@click.option("--all-tenants", is_flag=True, help="Compare all tenants. A folder without --tenant implies it.")
@click.option("--full-speed", is_flag=True, help="Do not give way to the nodes' checks.")
def compare_node(node: NodeClient, place: str | None, other: str | None, all_tenants: bool, full_speed: bool) -> None:
    """Compare a node's tenants, schema versions, bundles, relationships and attributes with those of its source.

    The source is what `ringward export` wrote, or another node. "missing" marks what only the source has, and "surplus"
    what only the node has. A relationship that has ended since the export does not count as missing.
    """
    if bool(place) == bool(other):
        raise click.UsageError("give either an export or --source")
    if all_tenants:
        warn_of_ignored("tenant", reason="with --all-tenants")
    pace = JobPace(is_marked=not full_speed)
    try:
        with ExitStack() as stack:
            if not place:
                second = stack.enter_context(connected_to(str(other), tenant="" if all_tenants else node.tenant))
                listed = list_tenant_ids(second) if all_tenants else ([node.tenant], True)
                source = _ComparedSource(*listed, lambda tenant: read_state(client_for(second, tenant), pace=pace))
            elif Path(place).is_dir():
                all_tenants = all_tenants or tenant_in_folder(node) is None
                files, is_complete = read_folder(place, only=None if all_tenants else node.tenant)
                source = _ComparedSource(
                    files, is_complete or not all_tenants, lambda tenant: _read_file(files[tenant])
                )
            elif all_tenants:
                raise click.UsageError(f"--all-tenants needs a folder or --source, and {place} is no folder")
            else:
                source = _ComparedSource([node.tenant], is_complete=True, read=lambda _: _read_file(place))
            _compare_tenants(node, source, all_tenants=all_tenants, pace=pace)
    except (InvalidRequest, NotPrintable) as error:
        give_up(str(error), code=FAILED)


def _read_file(place: str) -> TenantState:
    export = ExportFile(TextFile(place))
    for warning in export.warnings:
        warn(warning)
    return export.state


def _compare_tenants(node: NodeClient, source: _ComparedSource, *, all_tenants: bool, pace: JobPace) -> None:
    """Print the differences, and end the command with its exit code unless everything is equal."""
    tenants, is_complete = list_tenant_ids(node) if all_tenants else ([], True)
    unknown = [] if is_complete and source.is_complete else ["cannot tell whether both sides list all their tenants"]
    surplus = sorted(set(tenants).difference(source.tenants))
    for tenant in surplus:
        say_line(f"{tenant}: surplus tenant")

    def has_differences(tenant: str) -> bool:
        expected = source.read(tenant)
        found = read_state(client_for(node, tenant), pace=pace)
        # The name is probably misspelt, so don't report the two sides as equal.
        if expected.is_absent and found.is_absent:
            unknown.append(f"tenant {tenant!r} exists on neither side")
            return False
        gaps = expected.gaps | found.gaps
        is_same = _compare_tenant(expected, found, gaps)
        unknown.extend(
            f"tenant {tenant!r}: cannot compare {text}" for gap, text in _NOT_COMPARED.items() if gap in gaps
        )
        return not is_same

    different = [tenant for tenant in source.tenants if pace.repeat_if_expired(partial(has_differences, tenant))]
    is_equal = not (surplus or different)
    if unknown or not is_equal:
        # A difference is certain, so its exit code takes precedence over that for what could not be compared.
        give_up(*unknown, code=FAILED if is_equal else DIFFERENT)


def _compare_tenant(expected: TenantState, found: TenantState, gaps: Collection[Omission]) -> bool:
    """Print the differences of one tenant; return whether there are none."""
    if found.is_absent:
        say_line(f"{found.id}: missing tenant")
        return False
    rows = _compare_rows(expected, found)
    differences = [
        *_version_differences(expected, found, is_exact=Omission.SCHEMA_LAYOUT not in gaps),
        *_bundle_differences(expected, found),
        *(f"missing {_row_text(item)}" for item in rows.missing),
        *(f"surplus {_row_text(item)}" for item in rows.surplus),
    ]
    # A tenant may be restored under another id, and its registration is then not expected to match.
    if expected.id == found.id and Omission.REGISTRATION not in gaps and expected.registration != found.registration:
        differences.insert(0, f"is {_described(found.registration)}; the source is {_described(expected.registration)}")
    for difference in differences[:_MAX_LINES]:
        say_line(f"{found.id}: {difference}")
    if differences:
        say_line(f"{found.id}: differences: {'' if rows.is_complete else 'more than '}{len(differences)}")
    else:
        counts = f"schema versions: {len(expected.versions)}, rows: {rows.count}"
        say_line(
            f"{found.id}: equal ({counts}{'' if Omission.BUNDLES in gaps else f', bundles: {len(expected.bundles)}'})"
        )
    return not differences


def _compare_rows(expected: TenantState, found: TenantState) -> SetComparison:
    """Compare the rows of both sides, allowing for relationships whose end time has passed.

    If only the source has such a relationship, it is not missing. If only the node has it, it is surplus: this
    machine's clock may be ahead, so that the relationship still holds there.
    """
    now = time.time()
    ended_in_source: set[DataItem] = set()
    ended_on_node: set[DataItem] = set()

    def not_ended(state: TenantState, ended: set[DataItem]) -> Iterator[DataItem]:
        for item in state.read_rows():
            if isinstance(item, Relationship) and item.period.has_ended(now):
                ended.add(item)
            else:
                yield item

    rows = compare(lambda: not_ended(expected, ended_in_source), lambda: not_ended(found, ended_on_node))
    if gone := len(ended_in_source - ended_on_node):
        warn(f"{found.id}: not counted as missing: relationships that have ended, and that the node lacks: {gone}")
    return replace(
        rows,
        count=rows.count + len(ended_in_source & ended_on_node),
        surplus=[*rows.surplus, *sorted(ended_on_node - ended_in_source, key=str)],
    )


def _version_differences(expected: TenantState, found: TenantState, *, is_exact: bool) -> Iterator[str]:
    """Yield the differences between the schema versions of both sides.

    Args:
        is_exact: Whether texts must have the same layout too.
    """
    wanted = {record.version: record for record in expected.versions}
    stored = {record.version: record for record in found.versions}
    yield from _only_in(wanted, stored, "missing schema version")
    yield from _only_in(stored, wanted, "surplus schema version")
    # Compare the order of the shared versions only, so that a missing one is not reported twice.
    shared = [version for version in wanted if version in stored]
    if shared != [version for version in stored if version in wanted]:
        yield "schema versions are in another order"
    for version in shared:
        first = wanted[version]
        second = stored[version]
        if not is_same_schema(first.text, second.text):
            yield f"schema version {version} has another text"
        elif is_exact and first.text != second.text:
            yield f"schema version {version} has the same definitions in another layout"
        if first.created_at != second.created_at:
            yield f"schema version {version} has the time {second.created_at}; the source has {first.created_at}"


def _bundle_differences(expected: TenantState, found: TenantState) -> Iterator[str]:
    wanted = {bundle.name: bundle for bundle in expected.bundles}
    stored = {bundle.name: bundle for bundle in found.bundles}
    # A side that cannot list its bundles may have more than it shows, so nothing counts as absent from it.
    if Omission.BUNDLES not in found.gaps:
        yield from _only_in(wanted, stored, "missing bundle")
    if Omission.BUNDLES not in expected.gaps:
        yield from _only_in(stored, wanted, "surplus bundle")
    yield from (f"bundle {name} differs" for name, bundle in wanted.items() if stored.get(name, bundle) != bundle)


def _only_in(first: Mapping[str, object], second: Mapping[str, object], label: str) -> Iterator[str]:
    return (f"{label} {name}" for name in first if name not in second)


def _row_text(item: DataItem) -> str:
    return str(item) if isinstance(item, Relationship) else json.dumps(encode_row(item), ensure_ascii=False)


def _described(tenant: Tenant | None) -> str:
    return f"registered as {tenant.name!r} since {tenant.created_at}" if tenant else "not registered"
