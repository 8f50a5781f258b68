"""The commands of the outbox, for Django's manage.py and for ``python -m``."""

from __future__ import annotations

import json
import logging
import time
import traceback
from argparse import ArgumentParser, Namespace
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import count
from typing import NoReturn

from ..declarations import InvalidDeclaration, ensure_decided
from ..errors import CallFailed, TooLarge, Unavailable
from ..rows import Difference, held_back_repair
from .delivery import Delivery
from .drift import compare_next_page
from .privileges import close_outbox
from .reconciliation import MAX_DELETIONS, TooManyDeletions, reconcile
from .tables import status_of
from .triggers.installation import audit, install, uninstall, verify_triggers
from .watches import ALL, parts_of
from .worker import deliver_due

log = logging.getLogger("ringward_client")

_INTERVAL_S = 1.0
_REST_PER_ATTEMPT = 10
_ROUNDS_PER_VERIFICATION = 60

Print = Callable[[str], object]


def add_arguments(parser: ArgumentParser) -> None:
    """Add the commands and their options."""
    commands = parser.add_subparsers(dest="command", required=True)
    deliver = commands.add_parser("deliver", help="deliver the outbox until stopped")
    deliver.add_argument(
        "--once", action="store_true", help="end when nothing is due; exit with 1 if anything is left or lacks triggers"
    )
    status = commands.add_parser(
        "status", help="print what is undelivered, as JSON; exit with 1 if triggers are missing"
    )
    status.add_argument("--max-age", type=float, metavar="SECONDS", help="exit with 1 if a change is older")
    status.add_argument("--fail-on-drift", action="store_true", help="exit with 1 if the worker has found drift")
    commands.add_parser("verify", help="check the declarations against the schema; exit with 1 if triggers are missing")
    commands.add_parser("install", help="install or renew the triggers; exit with 1 if some are still missing")
    commands.add_parser("uninstall", help="remove the triggers")
    compare = commands.add_parser("reconcile", help="compare all declared rows; exit with 1 if they differ")
    compare.add_argument("--repair", action="store_true", help="make Ringward equal to the rows")
    compare.add_argument(
        "--max-deletions",
        type=int,
        default=MAX_DELETIONS,
        metavar="N",
        help=f"change nothing beyond (default {MAX_DELETIONS})",
    )
    compare.add_argument("--allow-mass-deletion", action="store_true", help="delete even much or all of a relation")
    compare.add_argument("--allow-rejected-bans", action="store_true", help="grant even if a refused row may be a ban")
    for each in (deliver, compare):
        each.add_argument("--shard", action="store_true", help="compare only entities with a row in this database")


def run(delivery: Delivery, options: Namespace, *, out: Print, err: Print) -> int:
    """Run a command and return its exit code.

    Returns:
        0 for success, 1 if something differs, is undelivered or lacks triggers, and 2 if the command failed.
    """
    try:
        if options.command == "reconcile":
            return _reconcile(delivery, options, out=out, err=err)
        if options.command in ("verify", "install", "uninstall"):
            return _triggers(delivery, options.command, out)
        if options.command == "status":
            return _status(delivery, options, out)
        # The command is ``deliver``. Without ``--once``, it never returns from here.
        if not options.once:
            _work(delivery, shard=options.shard)
        delivery.verify()
        verify_triggers(delivery.database)
        delivered = deliver_due(delivery)
        status = delivery.status()
        with _logging_failure("comparing"):
            compare_next_page(delivery, shard=options.shard)
    except (CallFailed, InvalidDeclaration, TooManyDeletions) as error:
        err(str(error))
        return 2
    except Exception:  # such as of the application's database; Python's own exit code would mean "differs"
        err(traceback.format_exc().rstrip())
        return 2
    for reason in status.unrecorded.values():
        err(reason)
    for reason in status.refused.values():
        err(f"refused: {_printable(reason)}")
    out(f"delivered {delivered} entities, {status.undelivered} left")
    return int(bool(status.undelivered or status.unrecorded))


def _work(delivery: Delivery, *, shard: bool) -> NoReturn:
    """Run the worker's loop forever.

    A failure at the start ends it, unless that is an outage of Ringward. Later failures are logged and retried.
    """
    try:
        delivery.verify()
    except Unavailable as error:
        log.warning("the declarations are not verified: %s", error)
    with delivery.database.transaction(is_snapshot=True) as transaction:
        status_of(transaction)  # fails without the tables
    rounds = count()
    rests_until = 0.0
    while True:
        began = time.monotonic()
        with _logging_failure("delivering"):
            if next(rounds) % _ROUNDS_PER_VERIFICATION == 0:
                verify_triggers(delivery.database)
            try:
                deliver_due(delivery, catches_up=began >= rests_until)
            except TooLarge:  # each attempt reads the whole backlog, and revocations wait meanwhile
                rests_until = began + _REST_PER_ATTEMPT * (time.monotonic() - began)
                raise
        next_round = time.monotonic() + _INTERVAL_S  # a comparison takes its time from the pause
        with _logging_failure("comparing"):
            compare_next_page(delivery, shard=shard)
        delivery.database.sleep(max(0.0, next_round - time.monotonic()))


@contextmanager
def _logging_failure(activity: str) -> Iterator[None]:
    try:
        yield
    except Exception as error:
        is_expected = isinstance(error, CallFailed | InvalidDeclaration)
        log.warning("%s failed, and is retried: %s", activity, error, exc_info=not is_expected)


def _status(delivery: Delivery, options: Namespace, out: Print) -> int:
    status = delivery.status()
    findings = {"drift": status.drift, "compared_at": status.compared_at, "unrecorded": status.unrecorded}
    out(json.dumps(status._asdict() | findings))
    is_late = options.max_age is not None and status.oldest_age > options.max_age
    # Such a refusal stands for changes that no trigger has recorded.
    needs_repair = any(parts_of(each)[1] == ALL for each in status.refused)
    return int(bool(is_late or status.unrecorded or needs_repair or (status.drift and options.fail_on_drift)))


def _triggers(delivery: Delivery, command: str, out: Print) -> int:
    database = delivery.database
    if command == "verify":
        delivery.verify()
        ensure_decided(database.declarations.values())
    with database.transaction(as_application=True) as transaction:
        if command == "uninstall":
            uninstall(transaction)
            out("the triggers are removed")
            return 0
        if command == "install":
            install(database, transaction)
            close_outbox(transaction)
        found = audit(database, transaction)
    out(found.text or "the triggers are up to date")
    return int(bool(found.unrecorded) or not found.has_outbox)


def _reconcile(delivery: Delivery, options: Namespace, *, out: Print, err: Print) -> int:
    def print_difference(difference: Difference) -> None:
        if not options.repair:
            out(_printable(str(difference)))

    report = reconcile(
        delivery,
        repair=options.repair,
        max_deletions=options.max_deletions,
        allow_mass_deletion=options.allow_mass_deletion,
        allow_rejected_bans=options.allow_rejected_bans,
        shard=options.shard,
        on_difference=print_difference,
    )
    counts = f"{report.missing} missing, {report.extra} extra, {report.differing} differing"
    out(f"compared {report.compared}, {'repaired' if options.repair else 'found'} {counts}")
    with delivery.database.transaction(is_snapshot=True) as transaction:
        unrecorded = audit(delivery.database, transaction).unrecorded
    for reason in unrecorded.values():
        err(reason)
    if report.skipped:
        out(f"not compared, since their rows are in another database: {', '.join(report.skipped)}")
    if report.held_back:
        for each in report.rejected_bans:
            err(f"refused: {_printable(each)}")
        err(held_back_repair(bans=len(report.rejected_bans), changes=report.held_back))
        return 2
    if report.refused or report.undelivered:
        out(f"{report.refused} entities were refused, {report.undelivered} wait in the outbox; see the status")
    return int(bool(report.refused or report.undelivered or (report.differences and not options.repair)))


def _printable(text: str) -> str:
    return text if text.isprintable() else repr(text)
