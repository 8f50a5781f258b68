"""``ringward schema``: writes, reads, lists and compares versions of a tenant's schema."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from itertools import chain
from typing import Any

import click

from ringward.api.rest.json_form import to_object
from ringward.cli.ignored_options import warn_of_ignored
from ringward.cli.node_commands.command import FAILED, ClientCommand, long_running
from ringward.cli.node_commands.impact import (
    ACCESS_CHANGES,
    ImpactOptions,
    impact_options,
    print_impacts,
    read_impacts,
)
from ringward.cli.node_commands.output import output_option, print_each, print_one
from ringward.cli.node_commands.warnings import stored_warnings
from ringward.cli.schema_commands.findings import (
    ORPHANS,
    changes_value,
    copied_value,
    findings_value,
    needed_flags,
    print_changes,
)
from ringward.cli.schema_commands.format import format_files
from ringward.cli.schema_commands.rollout.options import pop_rollout_options, rollout_options
from ringward.cli.schema_commands.rollout.run import Rollout
from ringward.cli.schema_commands.sources import compile_or_exit, load_schema, schema_argument
from ringward.cli.schema_commands.types import types
from ringward.cli.terminal import give_up, say, warn
from ringward.model.caller import Allowance
from ringward.model.errors import InvalidSchema, LimitExceeded
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.backup_pb2 import BackupReadTenantRequest, BackupReadTenantResponse
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.rename_steps import RenameEffect
from ringward.schema.syntax.parser import parse_schema
from ringward.schema.syntax.printer import print_schema, shown_text
from ringward.tools.client.cel_text import NotPrintable
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.pages import pages, read_schema, read_version, schema_versions
from ringward.tools.client.retries import TRANSIENT
from ringward.tools.client.schema_diff import compiled_changes
from ringward.tools.schemas.composition import ComposedSchema
from ringward.tools.transfer.backup.catalog import read_latest_version, read_text, write_version
from ringward.tools.transfer.backup.rename_history import may_rename
from ringward.tools.transfer.orphans import ended_renames, find_copied, find_orphans, find_revived, orphan_lines
from ringward.tools.transfer.refusals import if_implemented

_RENAME_CANCELLED = (
    "the version, with the rows that its rename copies or deletes, is either complete or has not happened; see"
    " `ringward schema list`, and run the command again without --timeout"
)

_EPILOG = """\b
Examples:
  ringward schema write schema.perm --dry-run     what would change, and who would gain or lose access
  ringward schema write schema.perm
  ringward schema write schema.perm --skip-unchanged --fail-on-orphans     in a deployment script
  ringward schema write schema/ --all-tenants --fail-on-gain     a folder of .perm files, to every tenant
  ringward schema read > schema.perm
  ringward schema list
  ringward schema diff schema.perm --fail-on-gain     in the pipeline of a pull request
  ringward schema write schema.perm --fail-on-gain --allow-gain document.comment     a new permission"""


@click.group(
    commands=[format_files, types], epilog=_EPILOG, short_help="Write, read, list and compare schemas of a node."
)
def schema() -> None:
    """Write, read, list and compare versions of a tenant's schema."""


@schema.command(cls=ClientCommand, writes=True, short_help="Store a schema as the new latest version.")
@schema_argument
@click.option("--dry-run", is_flag=True, help="Store nothing; print what `schema diff` prints.")
@click.option(
    "--fail-on-orphans", is_flag=True, help="Store nothing, and exit with 1, if stored data would stop counting."
)
@click.option("--lift-bans", is_flag=True, help="Store the schema even if stored bans stop counting under it.")
@click.option("--revive-grants", is_flag=True, help="Store the schema even if orphaned grants count again under it.")
@click.option(
    "--skip-unchanged", is_flag=True, help="Store nothing if the latest version has this text; print that one."
)
@impact_options
@rollout_options
@output_option
def write(
    node: NodeClient,
    sources: Sequence[str],
    *,
    dry_run: bool,
    fail_on_orphans: bool,
    skip_unchanged: bool,
    output: str,
    **more: Any,
) -> None:
    """Store a schema as the tenant's latest version, and print the version.

    Give a file, several .perm files or folders of them, or a validation file; `-` is standard input. Stored data that
    the new version does not admit stays where it is and counts for nothing, until a later version admits it again.
    Warnings name both. The node refuses a version that would thereby lift bans or revive grants, unless you ask for
    that or go back to the previous version. With a --fail-on option that applies, nothing is stored, in any tenant.

    Of many tenants, current ones get no new version, so a second run finishes an interrupted one. Those whose schema
    differs from the others' are named and left out, with exit code 4.
    """
    asked = {Allowance.LIFTED_BANS: more.pop("lift_bans"), Allowance.REVIVED_GRANTS: more.pop("revive_grants")}
    node = node.allowing(*(each for each, is_asked in asked.items() if is_asked))
    many = pop_rollout_options(more)
    composed = load_schema(sources, translates=dry_run, tenant="" if many else node.tenant)
    text = composed.text
    options = ImpactOptions(**more)
    if not (dry_run or options.may_fail):
        warn_of_ignored("examples", "time_limit", reason="without --dry-run, --fail-on-gain or --fail-on-loss")
    if many:
        rollout = Rollout(options=many, impact=options, output=output, dry_run=dry_run, fail_on_orphans=fail_on_orphans)
        rollout.run(node, composed)
        return
    compiled = _compile_and_warn(node, composed)
    options.ensure_known(_draft_and_stored(node, composed, compiled))
    if dry_run:
        if compiled and (first := _first_schema(node)):
            say(f"this would be {first}", is_error=True)
        _compare(node, composed, compiled, version="", output=output, options=options)
        return
    latest = read_latest_version(node) if skip_unchanged else None
    if latest and compiled and _is_unchanged(latest.text, compiled.text):
        node.wait_for_read_lease()
        say("the text is that of the latest version; nothing is stored", is_error=True)
        version = latest.version
    else:
        # A schema that does not compile here is still sent: the node may accept more than this release.
        if compiled:
            _report_orphans(node, compiled, must_fit=fail_on_orphans)
        if options.may_fail:
            # Comparing access needs a valid schema, so end with its errors if it has any.
            compile_or_exit(composed, compiled)
            impacts = read_impacts(node, text, "", options) or ()
            if violations := options.violations(impacts):
                print_impacts(impacts, options, is_error=True)
                give_up(*violations, "the schema was not stored", code=ACCESS_CHANGES)
        version = _store(node, composed, is_valid=compiled is not None)
    print_one({"schema_version": version}, version, output)


@schema.command(cls=ClientCommand, short_help="Print a version of the schema.")
@click.option("--version", default="", metavar="VERSION", help="Which one; else the latest.")
@output_option
def read(node: NodeClient, version: str, output: str) -> None:
    """Print a version of the tenant's schema as text, or in compiled form as JSON.

    The text is as its author wrote it. Versions that an earlier release or Permify stored have no comments.

    Exit code: 0 on success, 2 on error.
    """
    if output == "text":
        print_one(None, shown_text(read_text(node, version)).removesuffix("\n"), output)
    else:
        print_one(to_object(read_version(node, version)), "", output)


@schema.command("list", cls=ClientCommand, short_help="List the versions, newest first.")
@output_option
def list_versions(node: NodeClient, output: str) -> None:
    """List the versions of the tenant's schema, newest first, with the time at which each was written.

    Exit code: 0 on success, 2 on error.
    """
    request = pb.SchemaListRequest(tenant_id=node.tenant)
    found = (
        (version, version.version == page.head)
        for page in pages(node, "/base.v1.Schema/List", request, pb.SchemaListResponse)
        for version in page.schemas
    )
    print_each(
        found,
        text=lambda each: f"{each[0].version}  {each[0].created_at}{'  latest' if each[1] else ''}",
        value=lambda each: {**to_object(each[0]), "latest": each[1]},
        output=output,
    )


@schema.command(cls=ClientCommand, short_help="Show what a new version would change, and who gains or loses access.")
@schema_argument
@click.option("--version", default="", metavar="VERSION", help="The stored version to compare with; else the latest.")
@impact_options
@rollout_options
@output_option
def diff(node: NodeClient, sources: Sequence[str], version: str, output: str, **more: Any) -> None:
    """Compare a schema with the tenant's: statements, rows that stop or start counting, and access.

    Give a file, several .perm files or folders of them, or a validation file. A store or model of SpiceDB or OpenFGA is
    translated, as by `ringward import`. Who gains and who loses access is found over all stored data, and needs the
    role insight.

    Exit code: 0 all stored data fits, 1 some would be orphaned, 2 the schema is not valid or the node does not answer,
    3 a --fail-on option applies, 4 one of many tenants has a schema that differs from the others'.
    """
    many = pop_rollout_options(more)
    options = ImpactOptions(**more)
    composed = load_schema(sources)
    if many:
        Rollout(options=many, impact=options, output=output, dry_run=True).run(node, composed)
        return
    compiled = _compile_and_warn(node, composed)
    options.ensure_known(_draft_and_stored(node, composed, compiled, version))
    _compare(node, composed, compiled, version=version, output=output, options=options)


def _draft_and_stored(
    node: NodeClient, composed: ComposedSchema, draft: CompiledSchema | None, version: str = ""
) -> Iterator[CompiledSchema]:
    yield compile_or_exit(composed, draft)
    if version or read_latest_version(node):
        yield compile_schema(read_text(node, version))


def _store(node: NodeClient, composed: ComposedSchema, *, is_valid: bool) -> str:
    """Store a schema, say so if it is the tenant's first, and return its version.

    Args:
        is_valid: Whether the schema compiles here.
    """
    first = _first_schema(node)
    try:
        with _writer(node, composed.text) as writer:
            version = write_version(writer, composed.text).version
    except CallFailed:
        if not is_valid:
            # Report all errors of the schema: the node names only the first.
            compile_or_exit(composed)
        raise
    if first:
        say(f"this is {first}", is_error=True)
    return version


def _writer(node: NodeClient, text: str) -> AbstractContextManager[NodeClient]:
    """Return a client that waits for the rows to be copied or deleted, if the schema may start or end a rename."""
    texts = [text]
    with suppress(CallFailed, NotPrintable):  # a key may write schemas without reading them
        if latest := read_latest_version(node):
            texts.append(latest.text)
    if not any(map(may_rename, texts)):
        return nullcontext(node)
    return long_running(node, "storing the schema", if_cancelled=_RENAME_CANCELLED)


def _first_schema(node: NodeClient) -> str:
    """Describe the next version if the tenant has no schema, which may mean that its id is mistyped; else return ""."""
    first = f"the first schema of tenant {node.tenant!r}"
    # A key that may write schemas but not read them must still be able to write.
    with suppress(CallFailed):
        with if_implemented():
            request = BackupReadTenantRequest(tenant_id=node.tenant)
            found = node.call("/ringward.v1.Backup/ReadTenant", request, BackupReadTenantResponse)
            if found.schema_version:
                return ""
            return first if found.HasField("tenant") else f"{first}, which was never created"
        return "" if schema_versions(node) else first
    return ""


def _is_unchanged(stored: str, text: str) -> bool:
    """Return whether a stored text is the given one, or its printed form, which earlier releases stored."""
    return stored.strip() == text.strip() or stored == print_schema(parse_schema(text))


def _compile_and_warn(node: NodeClient, composed: ComposedSchema) -> CompiledSchema | None:
    """Compile the schema, print its warnings, and return it.

    A single file without ``extend`` is sent as it is, so the node can judge it: if it does not compile here, return
    None. Any other schema that does not compile ends the command.
    """
    try:
        compiled = composed.compile() if composed.is_verbatim else compile_or_exit(composed)
    except InvalidSchema, LimitExceeded:
        return None  # the command reports it
    for warning in chain(map(str, composed.warnings(compiled)), stored_warnings(node, compiled)):
        warn(warning)
    return compiled


def _report_orphans(node: NodeClient, compiled: CompiledSchema, *, must_fit: bool) -> None:
    """Warn of the stored data that a new version orphans, revives, copies or deletes.

    Args:
        must_fit: End the command if there are orphans, or if they cannot be determined.
    """
    try:
        latest = read_latest_version(node)
        stored = compile_schema(latest.text) if latest else compiled
        orphans = orphan_lines(find_orphans(node, stored, compiled), "orphaned:")
    except (CallFailed, NotPrintable, InvalidSchema) as error:
        # A key that may write schemas but not read data must still be able to write.
        if isinstance(error, CallFailed) and (must_fit or error.code in TRANSIENT):
            raise
        orphans = [f"stored data that stops counting cannot be named: {error}"]
    else:
        _report_revived(node, stored, compiled)
        _report_renames(node, stored, compiled)
    if orphans and must_fit:
        give_up(*orphans, "the schema was not stored", code=ORPHANS)
    for line in orphans:
        warn(line)


def _report_revived(node: NodeClient, stored: CompiledSchema, compiled: CompiledSchema) -> None:
    try:
        for found in find_revived(node, stored, compiled):
            warn(f"revived: {found}")
    except CallFailed as error:
        warn(f"stored data that starts counting cannot be named: {error}")


def _report_renames(node: NodeClient, stored: CompiledSchema, compiled: CompiledSchema) -> None:
    for line in ended_renames(stored, compiled):
        say(line, is_error=True)
    try:
        if copied := find_copied(node, stored, compiled):
            say(str(copied), is_error=True)
    except CallFailed as error:
        warn(f"the rows that the rename copies cannot be counted: {error}")


def _compare(
    node: NodeClient,
    composed: ComposedSchema,
    draft: CompiledSchema | None,
    *,
    version: str,
    output: str,
    options: ImpactOptions,
) -> None:
    """Print the differences from a stored version, and end the command with the exit code of ``diff``."""
    before = read_schema(node, version)
    text = composed.text
    draft = compile_or_exit(composed, draft)
    is_first = not before.entity_definitions
    # A first schema is compared with itself, for lack of a stored one.
    stored = draft if is_first else compile_schema(read_text(node, version))
    changes = compiled_changes(None if is_first else stored, draft)
    refused = [str(each.step) for each in changes if each.step and each.step.effect is RenameEffect.IS_REFUSED]
    if refused and not version:
        give_up(*refused, code=FAILED)
    orphans = find_orphans(node, stored, draft)
    revived = find_revived(node, stored, draft)
    copied = find_copied(node, stored, draft)
    if output == "text":
        print_changes(changes)
        for line in (
            *orphan_lines(orphans, "orphaned:"),
            *orphan_lines(revived, "revived:"),
            *needed_flags(orphans, revived),
        ):
            say(line, style="yellow")
        if copied:
            say(str(copied), style="yellow")
    # Comparing access can take minutes. Skip it for an unchanged or a first schema, unless an option depends on it.
    compares_access = (changes and not is_first) or options.may_fail
    impacts = read_impacts(node, text, version, options) if compares_access else []
    if output != "text":
        findings = findings_value(orphans, revived, impacts) | copied_value(copied)
        print_one({"changes": changes_value(changes), **findings}, "", output)
    elif impacts:
        say()
        print_impacts(impacts, options)
    options.enforce(impacts)
    if orphans:
        raise click.exceptions.Exit(ORPHANS)
