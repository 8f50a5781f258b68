"""``ringward sync``: keeps Ringward equal to the tables of an application's PostgreSQL database."""

from __future__ import annotations

import logging
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from typing import Any

import click

from ringward.cli.arguments import DOCUMENT_PATH
from ringward.cli.ignored_options import warn_of_ignored
from ringward.cli.node_commands.command import FAILED, ClientCommand, read_duration
from ringward.cli.terminal import give_up, print_library_logs, say, say_json, say_line, warn
from ringward.cli.transfer_commands.memory import collect_garbage_rarely
from ringward.config.sources import SYNC_DATABASE_VARIABLE
from ringward.model.errors import AuthzError, InvalidRequest
from ringward.sdk.declarations import InvalidDeclaration
from ringward.sdk.outbox.reconciliation import MAX_DELETIONS
from ringward.text.escapes import one_line, printable
from ringward.tools.client.connection import NodeClient
from ringward.tools.documents.documents import read_document
from ringward.tools.sync import installation
from ringward.tools.sync.comparison import compare_tables
from ringward.tools.sync.connections import Connections, SyncFailed
from ringward.tools.sync.database import INSTALL_STEP, SyncDatabase
from ringward.tools.sync.file import read_sync_file
from ringward.tools.sync.monitoring import WorkerState, serving
from ringward.tools.sync.status import SyncStatus, read_status, trigger_problems
from ringward.tools.sync.worker import AUDIT_INTERVAL_S, WORKER_REPAIR, SyncWorker, opened_target

DIFFERENT = 1

_SILENT_WORKER_S = 6 * AUDIT_INTERVAL_S
_CODES = "Exit code: 0 all is in step, 1 something differs, was refused or is wrong, 2 the command failed."
_DONE_CODES = "Exit code: 0 done, 2 the command failed."
_EPILOG = f"""\b
Examples:
  ringward sync install postgres://app@db/app --tables sync.yaml   # after each migration
  ringward sync run postgres://app@db/app --tables sync.yaml       # loads what exists, then follows
  ringward sync status postgres://app@db/app

The database may also be in ${SYNC_DATABASE_VARIABLE}, and its password in $PGPASSWORD or ~/.pgpass.

{_CODES}"""


def _database_argument[F: Callable[..., Any]](command: F) -> F:
    # It takes any number, since click would quote a surplus argument, which may hold a password.
    return click.argument("places", nargs=-1, envvar=SYNC_DATABASE_VARIABLE, metavar="postgres://…")(command)


_checked_tables = click.option(
    "--tables", type=DOCUMENT_PATH, metavar="FILE", help="Fail unless this is the installed file."
)
_shard = click.option("--shard", is_flag=True, help="Compare only the entities that have a row in this database.")


@click.group(epilog=_EPILOG, short_help="Follow an application's tables.")
def sync() -> None:
    """Keep Ringward equal to the tables of an application's PostgreSQL database, in any language."""


@sync.command(epilog=_DONE_CODES, short_help="Create or renew the triggers.")
@_database_argument
@click.option("--tables", type=DOCUMENT_PATH, required=True, metavar="FILE", help="What the rows of the tables mean.")
@click.option("--abandon", is_flag=True, help="Accept a file that no longer covers a relation or attribute.")
def install(places: Sequence[str], tables: str, abandon: bool) -> None:
    """Create the schema ringward_sync, and the triggers that record changes of the tables.

    Run it as the owner of the tables, after each migration and each change of the file. It calls no node.
    """
    with _connected(places) as connections:
        mapping = installation.install(connections, read_sync_file(read_document(tables)), abandons=abandon)
    for warning in mapping.warnings:
        warn(warning)
    say_line(f"recording the changes of {', '.join(sorted({each.key.table for each in mapping.watches}))}")


@sync.command(cls=ClientCommand, changes=True, epilog=_CODES, short_help="Load the tables, and deliver their changes.")
@_database_argument
@_checked_tables
@click.option("--once", is_flag=True, help="End when everything is compared and delivered.")
@click.option(
    "--compare-every",
    default="10m",
    callback=read_duration,
    show_default=True,
    metavar="DURATION",
    help="The pause between the comparisons that find and repair drift.",
)
@_shard
@click.option("--metrics-port", type=click.IntRange(1, 65535), help="Serve /metrics, /healthz and /livez here.")
@click.option("--metrics-host", default="127.0.0.1", show_default=True, help="The address of that port.")
def run(node: NodeClient, places: Sequence[str], tables: str | None, once: bool, **given: Any) -> None:
    """Load what the tables have, and then deliver each committed change until stopped. Several workers may run."""
    if once:
        warn_of_ignored("compare_every", "metrics_port", reason="with --once")
    if once or not given["metrics_port"]:
        warn_of_ignored("metrics_host", reason="without a port for metrics")
    collect_garbage_rarely()
    state = WorkerState()
    with _connected(places) as connections, opened_target(_installed(connections, tables), node) as target:
        worker = SyncWorker(target, state, compare_every_s=given["compare_every"], shard=given["shard"])
        if once:
            worker.run_once()
            status = read_status(connections)
            _conclude(status, [*trigger_problems(target.database), *status.failed_repairs], max_lag_s=None)
            return
        with ExitStack() as stack:
            if given["metrics_port"]:
                try:
                    stack.enter_context(serving(state, host=given["metrics_host"], port=given["metrics_port"]))
                except OSError as error:
                    give_up(f"cannot serve metrics on port {given['metrics_port']}: {error.strerror}", code=FAILED)
            stack.enter_context(worker.running())
            say(f"delivering to {node.address} until stopped", style="dim", is_error=True)
            _wait_for_signal()


@sync.command(epilog=_CODES, short_help="Show the lag, refused rows and problems.")
@_database_argument
@_checked_tables
@click.option(
    "--max-lag",
    default="1m",
    callback=read_duration,
    show_default=True,
    metavar="DURATION",
    help="Exit with 1 if an undelivered change is older.",
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def status(places: Sequence[str], tables: str | None, max_lag: float, as_json: bool) -> None:
    """Show what is undelivered, what was refused, and what is wrong. It calls no node."""
    with _connected(places) as connections:
        found = read_status(connections)
        try:
            problems = trigger_problems(_installed(connections, tables))
        except InvalidRequest as error:
            problems = [str(error)]
    seen_at = found.installation.seen_at
    if seen_at is None or time.time() > seen_at + _SILENT_WORKER_S:
        problems.append("no worker is running; start `ringward sync run`")
    else:
        problems += found.installation.problems
    _conclude(found, [*dict.fromkeys([*problems, *found.failed_repairs])], max_lag_s=max_lag, as_json=as_json)


@sync.command(
    cls=ClientCommand, changes="repair", epilog=_CODES, short_help="Compare now, and repair beyond the limits."
)
@_database_argument
@_checked_tables
@click.option("--repair", is_flag=True, help="Make Ringward equal to the tables.")
@click.option(
    "--max-deletions",
    type=click.IntRange(0),
    default=MAX_DELETIONS,
    show_default=True,
    metavar="N",
    help="Leave a tenant alone if the repair would delete more.",
)
@click.option("--allow-mass-deletion", is_flag=True, help="Delete even much or all of a relation or attribute.")
@_shard
def reconcile(node: NodeClient, places: Sequence[str], tables: str | None, repair: bool, **given: Any) -> None:
    """Print what is missing, extra or different in Ringward. The worker and the application may keep running."""
    if not repair:
        warn_of_ignored("max_deletions", "allow_mass_deletion", reason="without --repair")
    limits = {name: given[name] for name in ("max_deletions", "allow_mass_deletion")}
    collect_garbage_rarely()
    with _connected(places) as connections, opened_target(_installed(connections, tables), node) as target:
        outcome = compare_tables(
            target,
            repair=WORKER_REPAIR._replace(writes_bans_anyway=False, **limits) if repair else None,
            shard=given["shard"],
            on_finding=lambda text: None if repair else click.echo(printable(one_line(text))),
        )
    report = outcome.report
    counts = f"{report.missing} missing, {report.extra} extra, {report.differing} differing"
    say(f"compared {report.compared}, {'repaired' if repair else 'found'} {counts}")
    if report.refused or report.undelivered:
        say(f"{report.refused} entities were refused, {report.undelivered} are undelivered; see `ringward sync status`")
    if outcome.failures:
        give_up(*map(one_line, outcome.failures), code=FAILED)
    if report.refused or report.undelivered or (report.differences and not repair):
        raise click.exceptions.Exit(DIFFERENT)


@sync.command(epilog=_DONE_CODES, short_help="Remove the triggers and the schema.")
@_database_argument
@click.option("--tables", type=DOCUMENT_PATH, hidden=True, expose_value=False)
@click.option("--drop-undelivered", is_flag=True, help="Go on even if changes are undelivered.")
def uninstall(places: Sequence[str], drop_undelivered: bool) -> None:
    """Remove what `install` has created. The relationships and attributes stay in Ringward."""
    with _connected(places) as connections:
        was_installed = installation.uninstall(connections, drops_changes=drop_undelivered)
    say("removed the triggers and tables of sync" if was_installed else "sync is not installed in this database")


@contextmanager
def _connected(places: Sequence[str]) -> Iterator[Connections]:
    """Yield the connections to the database, and end the command after an expected error."""
    if len(places) != 1:
        raise click.UsageError(f"expected one database, got {len(places)} arguments; the file is --tables")
    print_library_logs()
    # The outbox logs under the name of the client.
    logging.getLogger("ringward_client").parent = logging.getLogger("ringward.tools")
    try:
        with closing(Connections(places[0])) as connections:
            yield connections
    except (AuthzError, InvalidDeclaration, SyncFailed) as error:
        give_up(one_line(str(error)), code=FAILED)


def _installed(connections: Connections, tables: str | None) -> SyncDatabase:
    database = installation.open_installed(connections)
    if tables and read_document(tables).text != database.mapping.file.document.text:
        raise InvalidRequest(f"{tables} is not the file that is installed; {INSTALL_STEP}")
    return database


def _wait_for_signal() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        while True:
            time.sleep(3600)
    except KeyboardInterrupt:
        say("stopping", style="dim", is_error=True)


def _conclude(found: SyncStatus, problems: Sequence[str], *, max_lag_s: float | None, as_json: bool = False) -> None:
    """Print the status, and end the command with a code unless all is well."""
    if as_json:
        say_json(
            {
                "lag_seconds": found.lag_s,
                "undelivered": found.undelivered,
                "refused_count": found.refused_count,
                "refused": [each._asdict() for each in found.refused],
                "comparing": found.is_comparing,
                "compared_at": found.installation.compared_at,
                "drift": found.installation.drift,
                "problems": problems,
            }
        )
    else:
        _print_status(found, problems)
    is_late = max_lag_s is not None and found.lag_s > max_lag_s
    is_unloaded = found.installation.compared_at is None
    if problems or found.refused_count or is_late or is_unloaded:
        raise click.exceptions.Exit(DIFFERENT)


def _print_status(found: SyncStatus, problems: Sequence[str]) -> None:
    say(f"lag {found.lag_s:.1f} s, {found.undelivered} entities undelivered, {found.refused_count} refused")
    compared_at = found.installation.compared_at
    if compared_at is None:
        say("the tables are not loaded yet")
    else:
        age_s = max(0, time.time() - compared_at)
        say(f"compared {age_s:.0f} s ago{'; another comparison is due' * found.is_comparing}")
    for each in found.installation.drift:
        say_line(f"repaired: {each}")
    for tenant, entity, reason in found.refused:
        say_line(f"refused: {entity}{f' in {tenant}' * bool(tenant)}: {reason}", style="yellow")
    for problem in problems:
        say_line(f"problem: {problem}", style="red")
