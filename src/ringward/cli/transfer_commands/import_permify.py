"""``ringward import postgres://…``: imports from the database of a Permify, and follows it until it is stopped."""

from __future__ import annotations

import signal
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from threading import Event
from types import FrameType

import click

from ringward.cli.node_commands.command import FAILED
from ringward.cli.progress import progress_shown
from ringward.cli.terminal import give_up, say, say_line, warn
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.pace import JobPace
from ringward.tools.client.retries import TRANSIENT, next_pause_s
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.comparing import SetComparison
from ringward.tools.transfer.ledger import WritesLost
from ringward.tools.transfer.permify.database import PermifyDatabase, PermifySnapshot, PermifyUnavailable
from ringward.tools.transfer.permify.mirror import Mirror
from ringward.tools.transfer.permify.tenant_mirror import MirrorOptions, TenantReport
from ringward.tools.transfer.state_files import SavedRequestId
from ringward.tools.transfer.writing import copying

__all__ = ("MirrorOptions", "import_permify")

DIFFERENT = 1
"""The exit code if rows were rejected, or if the comparison found differences."""

# With --follow, each round copies Permify's new changes. These are the shortest and the longest pause between rounds.
_ROUND_S = 1.0
_MAX_PAUSE_S = 10.0
_SHARE_OF_TIME = 0.1  # the pause is ten times as long as the last round, to limit the load on Permify's database
_PACED_ROUND_S = 60.0  # how long a paced copy runs before the changes are applied
_PRINT_EVERY_S = 10.0
_MAX_LISTED = 1000


def import_permify(
    node: NodeClient, address: str, options: MirrorOptions, *, pace: JobPace, follow: bool, from_start: bool
) -> None:
    """Import everything in Permify's database, and optionally follow its changes.

    Ends the command with an exit code unless the result is complete and equal.
    """
    if follow and options.is_dry_run:
        raise click.UsageError("--follow and --dry-run do not go together")
    if options.reconciles and options.is_dry_run:
        raise click.UsageError("--reconcile and --dry-run do not go together; an import without both lists differences")
    try:
        with closing(PermifyDatabase(address)) as database:
            # Connect outside the retry loop, so that a wrong address fails at once.
            database.connect()
            subject = (database.place, node.address, options.tenant, options.is_dry_run)
            saved_id = SavedRequestId(subject, version=1, tenant=options.tenant)
            node = copying(node).with_request_id(saved_id.choose(node.access.request_id, from_start=from_start))
            mirror = Mirror(node, database.place, options, pace=pace, progress=progress_shown)
            retrier = _Retrier(database, mirror)
            if not options.is_dry_run:
                retrier.run(lambda snapshot: mirror.resume(snapshot, from_start=from_start))
            is_resumed = mirror.is_resumed
            if is_resumed and not from_start:
                say("going on from the last run; --from-start begins anew", is_error=True)
            reports = _follow(mirror, retrier) if follow else _finish(mirror, retrier, compares_all=False)
            if not options.is_dry_run:
                node.wait_for_read_lease()
            if follow or is_resumed or options.reconciles:
                _print_changes(mirror)
    except UnusableFile as error:
        give_up(*error.problems, code=FAILED)
    except PermifyUnavailable as error:
        give_up(str(error), code=FAILED)
    if not any(report.failure for report in reports):
        saved_id.finish()
    _conclude(mirror, reports)


def _conclude(mirror: Mirror, reports: Sequence[TenantReport]) -> None:
    """Print the results, and end the command with a code unless all is complete and equal."""
    for file, count in mirror.rejected.items():
        say(f"rejected: {count} rows, see {file}", style="yellow", is_error=True)
    verdicts = [_print_report(report) for report in reports]
    if others := mirror.other_tenants():
        warn(f"tenants that Permify does not have are left as they are: {', '.join(others[:_MAX_LISTED])}")
    if failures := [f"tenant {report.tenant!r}: {report.failure}" for report in reports if report.failure]:
        give_up(*failures, code=FAILED)
    if mirror.rejected or not all(verdicts):
        raise click.exceptions.Exit(DIFFERENT)


class _Retrier:
    """Retries work on the newest snapshot while the database or the node is unavailable, and after a loss of writes.

    Attributes:
        has_seen_loss: Set when the node has lost writes.
        retries_forever: Retry without limit, instead of for about a minute.
        stopped: Ends the retries when it is set.
    """

    def __init__(self, database: PermifyDatabase, mirror: Mirror) -> None:
        self.has_seen_loss = False
        self.retries_forever = False
        self.stopped = Event()
        self._database = database
        self._mirror = mirror

    def run(self, work: Callable[[PermifySnapshot], None]) -> None:
        """Run the work on a new snapshot, and retry after transient errors.

        Raises:
            UnusableFile, PermifyUnavailable, CallFailed: The error is permanent, or the retries are used up or stopped.
        """
        failures = 0
        while True:
            position = self._mirror.position
            try:
                with self._database.snapshot() as snapshot:
                    work(snapshot)
            except (PermifyUnavailable, CallFailed) as error:
                if isinstance(error, WritesLost):
                    self.has_seen_loss = True
                    self._mirror.forget_writes()
                elif isinstance(error, CallFailed) and error.code not in TRANSIENT:
                    raise
                elif isinstance(error, PermifyUnavailable):
                    # A timeout or a replica may have ended the transaction because it was slow.
                    self._mirror.pace.stop_giving_way()
                    # At a fixed rate that recurs, so the count begins anew whenever the copy has advanced.
                    failures = 0 if self._mirror.position > position else failures
                pause_s = next_pause_s(failures, has_limit=not self.retries_forever)
                if pause_s is None:
                    raise
                if failures == 0 or isinstance(error, WritesLost):
                    say_line(f"{error}; trying again", style="yellow", is_error=True)
                if self.stopped.wait(pause_s):
                    raise
                failures += 1
            else:
                return


def _follow(mirror: Mirror, retrier: _Retrier) -> Sequence[TenantReport]:
    """Import, copy further changes until a signal arrives, then compare; end early if lost writes leave differences."""
    _copy_in_rounds(mirror, retrier)
    # From here on, any delay would hold back revocations, even that of a new tenant's copy or of a comparison.
    mirror.pace = JobPace()
    retrier.retries_forever = True
    with _stopped_by_signal(retrier.stopped):
        say("following: Ctrl-C ends it with a comparison", is_error=True)
        printed = (0, 0)
        printed_at_s = time.monotonic()
        pause_s = _ROUND_S
        while not retrier.stopped.wait(pause_s):
            begun_s = time.monotonic()
            retrier.run(mirror.update)
            now_s = time.monotonic()
            pause_s = min(max(_ROUND_S, (now_s - begun_s) / _SHARE_OF_TIME), _MAX_PAUSE_S)
            if mirror.needs_comparison:
                reports = _finish(mirror, retrier, compares_all=True)
                different = [each for each in reports if each.rows and not each.rows.is_equal]
                if different and retrier.has_seen_loss:
                    return reports
                # Without a known loss, the differences may be old and accepted, and revocations must go on arriving.
                for report in different:
                    _print_report(report)
                retrier.has_seen_loss = False
            if mirror.changes != printed and now_s - printed_at_s > _PRINT_EVERY_S:
                printed = mirror.changes
                printed_at_s = now_s
                _print_changes(mirror)
        # The last round may retry again, but only for a limited time.
        retrier.retries_forever = False
        retrier.stopped.clear()
        say("stopping: taking over the last changes, then comparing; Ctrl-C again leaves at once", is_error=True)
        return _finish(mirror, retrier, compares_all=True)


def _copy_in_rounds(mirror: Mirror, retrier: _Retrier) -> None:
    """Copy all rows; if that is paced, apply the changes in between, before Permify's garbage collection drops them."""
    copy_some = partial(mirror.update, max_paced_s=_PACED_ROUND_S)
    retrier.run(copy_some)
    while not mirror.is_copied:
        retrier.run(copy_some)


def _finish(mirror: Mirror, retrier: _Retrier, *, compares_all: bool) -> Sequence[TenantReport]:
    """Update and verify all tenants at one snapshot."""
    reports: list[TenantReport] = []

    def finish(snapshot: PermifySnapshot) -> None:
        mirror.update(snapshot)
        reports[:] = mirror.verify(snapshot, compares_all=compares_all)

    retrier.run(finish)
    return reports


def _print_report(report: TenantReport) -> bool:
    """Print a tenant's problems and differences; return whether there are none."""
    for problem in report.problems:
        say_line(f"{report.tenant}: {problem}", style="yellow", is_error=True)
    is_equal = report.rows is None or _print_comparison(report.tenant, report.rows)
    return is_equal and not report.problems


def _print_changes(mirror: Mirror) -> None:
    written, deleted = mirror.changes
    say(f"changes taken over: {written} written, {deleted} deleted", is_error=True)


def _print_comparison(tenant: str, found: SetComparison) -> bool:
    """Print the number of differences and the first of them, and return whether there are none."""
    if found.is_equal:
        say_line(f"{tenant}: equal, {found.count} relationships and attributes")
        return True
    for title, items in (("only in Permify", found.missing), ("only here", found.surplus)):
        for item in items[:_MAX_LISTED]:
            say_line(f"{tenant}: {title}: {item}")
    more = "" if found.is_complete else " or more"
    counts = f"{len(found.missing)}{more} only in Permify, {len(found.surplus)}{more} only here"
    say_line(f"{tenant}: different: {counts}; --reconcile makes it as in Permify", style="yellow", is_error=True)
    return False


@contextmanager
def _stopped_by_signal(stopped: Event) -> Iterator[None]:
    """Have the first SIGINT or SIGTERM set the event, and a second one interrupt."""

    def stop(_number: int, _frame: FrameType | None) -> None:
        if has_signalled:
            raise KeyboardInterrupt
        has_signalled.append(True)
        stopped.set()

    has_signalled: list[bool] = []
    former = {number: signal.signal(number, stop) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield
    finally:
        for number, handler in former.items():
            signal.signal(number, handler)
