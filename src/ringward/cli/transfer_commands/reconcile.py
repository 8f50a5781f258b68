"""``ringward reconcile``: compares a tenant with an application's database, and repairs it on request."""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from typing import Any

import click

from ringward.cli.arguments import DOCUMENT_PATH
from ringward.cli.ignored_options import warn_of_ignored
from ringward.cli.mistyped_bans import literal_values_option
from ringward.cli.node_commands.command import FAILED, ClientCommand, read_duration
from ringward.cli.node_commands.undo_id import say_undo_on_write
from ringward.cli.terminal import give_up, say, warn
from ringward.cli.transfer_commands.memory import collect_garbage_rarely
from ringward.model.errors import AuthzError, FailedPrecondition
from ringward.model.renames.log import RenameLog
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.sdk.operations import Scope
from ringward.sdk.rows import StoredRows, held_back_repair
from ringward.storage.base import SchemaRecord
from ringward.text.escapes import one_line, printable
from ringward.tools.client.cel_text import NotPrintable
from ringward.tools.client.connection import DEPTH, CallFailed, NodeClient
from ringward.tools.client.pages import read_schema
from ringward.tools.client.schema_text import print_definition
from ringward.tools.documents.documents import read_document
from ringward.tools.transfer.backup.catalog import read_latest_version, read_versions
from ringward.tools.transfer.backup.rename_history import renames_in
from ringward.tools.transfer.bans.mixed_change import MixedChange, split_refusal
from ringward.tools.transfer.ledger import WriteLedger
from ringward.tools.transfer.reconcile.database import ReadFailed, Shards
from ringward.tools.transfer.reconcile.ended_grants import EndedGrants
from ringward.tools.transfer.reconcile.queries import Query, read_queries
from ringward.tools.transfer.reconcile.reconciling import (
    MAX_DELETIONS,
    ReconcileOptions,
    Reconciler,
    ReconcileReport,
    RepairRefused,
)
from ringward.tools.transfer.reconcile.sides import ApplicationSide

DIFFERENT = 1

_EPILOG = """\b
Examples:
  ringward reconcile app.db --query 'SELECT id, owner FROM documents' --row 'document:{id}#owner@user:{owner}'
  ringward reconcile postgres://reader@db/app --queries reconcile.yaml --repair

Exit code: 0 all is equal or repaired, 1 something differs or was refused, 2 it failed."""


@click.command(
    cls=ClientCommand,
    epilog=_EPILOG,
    writes=True,
    changes="repair",
    short_help="Compare with an application's database.",
)
@click.argument("places", nargs=-1, type=DOCUMENT_PATH, metavar="postgres://…|SQLITE_FILE")
@click.option("--queries", type=DOCUMENT_PATH, metavar="FILE", help="A YAML file of queries and their templates.")
@click.option("--query", multiple=True, metavar="SQL", help="One SELECT statement, in place of a file.")
@click.option("--row", multiple=True, metavar="TEMPLATE", help="What a row of --query means. May be given often.")
@click.option(
    "--with-shard",
    multiple=True,
    type=DOCUMENT_PATH,
    metavar="DATABASE",
    help="Add the rows of another database. May be given often.",
)
@click.option("--skip-unmatched", is_flag=True, help="Skip rows that match no template instead of refusing them.")
@literal_values_option
@click.option("--repair", is_flag=True, help="Make Ringward equal to the rows.")
@click.option(
    "--max-deletions",
    type=click.IntRange(0),
    default=MAX_DELETIONS,
    show_default=True,
    metavar="N",
    help="Change nothing if the repair would delete more.",
)
@click.option("--allow-empty", is_flag=True, help="Delete even if a template matches no row at all.")
@click.option("--allow-mass-deletion", is_flag=True, help="Delete even much or all of a relation or attribute.")
@click.option("--allow-ended-grants", is_flag=True, help="Write temporary grants that have ended, as permanent ones.")
@click.option("--allow-rejected-bans", is_flag=True, help="Grant and lift bans even if a refused row may be a ban.")
@click.option("--allow-split-bans", is_flag=True, help="Change the rows that can both deny and allow in batches.")
@click.option(
    "--settle",
    default="5s",
    callback=read_duration,
    show_default=True,
    metavar="DURATION",
    help="The longest time between the application's commit and its write to Ringward, in either order.",
)
def reconcile(node: NodeClient, places: Sequence[str], repair: bool, **given: Any) -> None:
    """Compare the relations and attributes that the templates name with the rows of SQL queries.

    Prints what is missing, extra or different in Ringward. The database is only read, and the application may keep
    running.
    """
    # Count the arguments here: click would quote a surplus one, which may hold a password.
    if len(places) != 1:
        raise click.UsageError(f"expected one database, got {len(places)} arguments; a file of queries is --queries")
    if not repair:
        for_repairs = ("max_deletions", "allow_empty", "allow_mass_deletion", "allow_ended_grants")
        warn_of_ignored(*for_repairs, "allow_rejected_bans", "allow_split_bans", reason="without --repair")
    options = ReconcileOptions(
        repair=repair,
        max_deletions=given["max_deletions"],
        allow_mass_deletion=given["allow_mass_deletion"],
        allow_rejected_bans=given["allow_rejected_bans"],
        settle_s=given["settle"],
        reason=node.access.reason or "reconciliation",
    )
    say_undo_on_write(node)
    ledger = WriteLedger(node)
    ledger.track(node)
    stored = StoredRows(Scope(node.address, node.tenant, DEPTH, node.access.timeout_s), node.run, writes_wildcards=True)
    # A placeholder for errors that occur before the reconciler has its own report.
    report = ReconcileReport()
    collect_garbage_rarely()
    try:
        queries = _queries(**given)
        versions = read_versions(node)
        renames = renames_in(versions)
        # The form that the node returns has both names of a rename, and no clause.
        schema = compile_schema(versions[-1].text) if renames.live else _schema(node)
        with closing(Shards([*places, *given["with_shard"]])) as database:
            reconciler = Reconciler(
                ApplicationSide(database, queries, schema, renames, literal_values=given["literal_values"]),
                stored,
                options,
                on_difference=lambda each: None if repair else _print(str(each)),
                on_problem=lambda message: _print(message, is_error=True),
                mixed=MixedChange(node, schema, allows_split=given["allow_split_bans"]),
                ended=None if given["allow_ended_grants"] else EndedGrants(node, renames),
                after_read=partial(_require_same_renames, node, versions, renames),
            )
            report = reconciler.report
            reconciler.run()
        node.wait_for_read_lease()
        ledger.verify()
    except (AuthzError, CallFailed, NotPrintable, ReadFailed, RepairRefused, sqlite3.Error) as error:
        cause = f"the temporary file failed: {error}" if isinstance(error, sqlite3.Error) else str(error)
        problems = [one_line(cause)]
        if report.has_written:
            problems.append("the repair is incomplete and its last writes are not verified; run it again")
        give_up(*problems, code=FAILED)
    _conclude(report, repair=repair)


def _conclude(report: ReconcileReport, *, repair: bool) -> None:
    """Print the outcome, and end the command with a code unless all is equal or repaired."""
    counts = f"{report.missing} missing, {report.extra} extra, {report.differing} differing"
    say(f"compared {report.compared}, {'repaired' if repair else 'found'} {counts}")
    if report.refused or report.unsettled:
        say(f"{report.refused} refused, {report.unsettled} unsettled")
    if report.split_reason:
        give_up(split_refusal(report.split_reason), code=FAILED)
    if report.held_back:
        give_up(held_back_repair(bans=report.rejected_bans, changes=report.held_back), code=FAILED)
    if report.rejected_bans and repair:
        warn(f"{report.rejected_bans} refused rows may be bans: until those are stored, checks may allow too much")
    has_differences = report.missing or report.extra or report.differing
    if report.refused or report.unsettled or (has_differences and not repair):
        raise click.exceptions.Exit(DIFFERENT)


def _queries(*, queries: str | None, query: Sequence[str], row: Sequence[str], **given: Any) -> list[Query]:
    if queries and not (query or row):
        found = read_queries(read_document(queries))
    elif len(query) == 1 and row and not queries:
        found = [Query("--query", query[0], row)]
    else:
        raise click.UsageError("give either --queries FILE, or one --query with its --row templates")
    switches: dict[str, Any] = {name: True for name in ("skip_unmatched", "allow_empty") if given[name]}
    return [replace(each, **switches) for each in found]


def _schema(node: NodeClient) -> CompiledSchema:
    stored = read_schema(node)
    if not stored.entity_definitions:
        give_up(f"tenant {node.tenant!r} has no schema; `ringward schema write` gives it one", code=FAILED)
    return compile_schema(print_definition(stored))


def _require_same_renames(node: NodeClient, versions: Sequence[SchemaRecord], renames: RenameLog) -> None:
    """Raise FailedPrecondition after a step of a rename, whose copies would look like strays."""
    latest = read_latest_version(node)
    if latest and latest.version != versions[-1].version and renames_in(read_versions(node)) != renames:
        raise FailedPrecondition(
            f"a rename has started or ended in tenant {node.tenant!r} during the run; run it again"
        )


def _print(text: str, *, is_error: bool = False) -> None:
    """Print one escaped line without rich, since ``say_line`` is too slow for a million lines."""
    click.echo(printable(one_line(text)), err=is_error)
