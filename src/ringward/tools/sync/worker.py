"""Runs the worker: one thread for each activity, so that none of them delays a revocation.

deliveries   waits for marks in the database, delivers them, and catches up for those that must wait
overflow     delivers marks while a round of that thread takes long, as in a backlog, or for a very large group
comparisons  loads and repairs, when a mark asks for it and at intervals
audits       looks for missing triggers and for a file that no longer fits, and for deliveries that Ringward has lost
heartbeat    renews the leases
"""
# ruff: noqa: S608 - constants

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from math import inf

from ringward.model.errors import AuthzError
from ringward.sdk.declarations import InvalidDeclaration
from ringward.sdk.errors import CallFailed
from ringward.sdk.outbox.journal import verify_next_entries
from ringward.sdk.outbox.leases import Heartbeat, leased
from ringward.sdk.outbox.reconciliation import RepairOptions
from ringward.sdk.outbox.tables import Mark, add_marks
from ringward.tools.client.connection import NodeClient
from ringward.tools.sync.comparison import compare_tables, least_pause_s
from ringward.tools.sync.connections import StatementFailed, SyncFailed
from ringward.tools.sync.database import SyncDatabase
from ringward.tools.sync.installation import COMPARISON, IS_COMPARISON, OTHER_FILE, claim_tenant, open_installed
from ringward.tools.sync.monitoring import WorkerState
from ringward.tools.sync.rounds import SyncTarget
from ringward.tools.sync.status import read_status, storage_of, trigger_problems

_log = logging.getLogger(__name__)

WORKER_REPAIR = RepairOptions(holds_back_all=False, writes_bans_anyway=True)
AUDIT_INTERVAL_S = 5.0

_WAIT_S = 0.5
_LONG_ROUND_S = 0.05
_RETRY_S = 0.5
_STOP_S = 5.0
_EXPECTED = (AuthzError, CallFailed, InvalidDeclaration, SyncFailed)


@contextmanager
def opened_target(database: SyncDatabase, node: NodeClient) -> Iterator[SyncTarget]:
    """Yield a target whose leases are renewed during the block, or raise SyncFailed."""
    claim_tenant(database, node.tenant)
    heartbeat = Heartbeat()
    with _threads(database, heartbeat=heartbeat.run):
        yield SyncTarget(database, node, heartbeat)


class SyncWorker:
    """Keeps Ringward equal to the tables.

    Args:
        compare_every_s: The pause between comparisons that no mark asks for.
        shard: As in ``reconcile``.
    """

    def __init__(self, target: SyncTarget, state: WorkerState, *, compare_every_s: float, shard: bool) -> None:
        self._target = target
        self._state = state
        self._compare_every_s = compare_every_s
        self._shard = shard
        self._round_began = inf
        self._comparison_s = 0.0
        self._audited_at = -inf
        self._lacks_triggers = False
        self._storage = storage_of(target.database)

    @contextmanager
    def running(self) -> Iterator[None]:
        """Work during the block. Failures are logged and retried."""
        # The node may not be the one that earlier workers delivered to.
        self._ask_for_comparison(due_at=0)
        steps = {
            "deliveries": self._deliver,
            "overflow": self._deliver_overflow,
            "comparisons": self._compare,
            "audits": self._audit,
        }
        with _threads(self._target.database, **{name: partial(self._repeat, name, steps[name]) for name in steps}):
            yield

    def run_once(self) -> None:
        """Deliver what is due, compare, and return. Raises CallFailed and SyncFailed."""
        self._deliver_due()
        self._run_comparison(is_first=self._is_comparison_due()[1])
        self._verify_deliveries()
        self._deliver_due()

    def _deliver_due(self) -> None:
        target = self._target
        target.find_waiting()
        while (names := target.due_marks(wait_s=0)) or not target.next_catch_up_s():
            target.deliver(names)
            target.catch_up()
            if reasons := [*target.unreadable_types(), *target.stalled_tenants()]:
                raise SyncFailed("; ".join(reasons))

    def _repeat(self, name: str, step: Callable[[], float], stop: threading.Event) -> None:
        """Run a step again and again, with the pause that it returns."""
        pause_s = 0.0
        while not stop.wait(pause_s):
            try:
                pause_s = step()
                self._state.report(name, [])
            except Exception as error:
                if stop.is_set():
                    return
                pause_s = _RETRY_S
                if isinstance(error, StatementFailed) and error.sqlstate == OTHER_FILE:
                    self._audited_at = -inf
                    continue
                self._state.failures.inc()
                if self._state.report(name, [f"a step has failed, and is retried: {error}"]) and not isinstance(
                    error, _EXPECTED
                ):
                    _log.error(f"{name}: unexpected {error!r}", exc_info=error)

    def _deliver(self) -> float:
        self._state.record_round()
        names = self._target.due_marks(wait_s=min(_WAIT_S, self._target.next_catch_up_s()))
        self._round_began = time.monotonic()
        try:
            self._state.changes.inc(self._target.deliver(names))
            self._state.changes.inc(self._target.catch_up())
        finally:
            self._round_began = inf
        return 0.0

    def _deliver_overflow(self) -> float:
        if time.monotonic() - self._round_began < _LONG_ROUND_S:
            return _LONG_ROUND_S / 2
        self._state.record_round()
        self._state.changes.inc(self._target.deliver(self._target.due_marks(wait_s=_LONG_ROUND_S)))
        return 0.0

    def _ask_for_comparison(self, *, due_at: float) -> None:
        with self._target.database.transaction() as transaction:
            add_marks(transaction, [Mark(COMPARISON, None, due_at=due_at)])

    def _compare(self) -> float:
        target = self._target
        if self._is_comparison_due()[0]:
            with leased(target.database, [COMPARISON], timeout_s=inf, heartbeat=target.heartbeat) as lease:
                # Ask again: another worker may just have finished.
                is_due, is_first = self._is_comparison_due()
                if lease.entities and is_due:
                    self._run_comparison(is_first=is_first)
        return _WAIT_S

    def _is_comparison_due(self) -> tuple[bool, bool]:
        """Return whether a comparison is due, and whether it would be the first."""
        pause_s = least_pause_s(self._comparison_s)
        # Without triggers, only comparisons deliver a revocation.
        interval_s = pause_s if self._lacks_triggers else max(self._compare_every_s, pause_s)
        with self._target.database.transaction(is_snapshot=True) as transaction:
            ((compared_at, due_at),) = transaction.execute(
                f"SELECT compared_at, (SELECT min(due_at) FROM ringward_outbox WHERE {IS_COMPARISON})"
                " FROM ringward_installation"
            )
        now = time.time()
        # After a failure, the mark that it has left decides.
        is_due = now >= (compared_at or -inf) + interval_s if due_at is None else now >= due_at
        return is_due, compared_at is None

    def _run_comparison(self, *, is_first: bool) -> None:
        began = time.monotonic()
        outcome = compare_tables(self._target, repair=WORKER_REPAIR, shard=self._shard, gives_way=not is_first)
        self._comparison_s = time.monotonic() - began
        report = outcome.report
        self._state.changes.inc(report.differences)
        if is_first and report.compared:
            _log.info(f"loaded the tables, which produce {report.compared} relationships and attributes")
        elif outcome.drift:
            self._state.drift.inc(outcome.drift)
            _log.warning(f"repaired {outcome.drift} differences that no change explains, such as {outcome.examples[0]}")

    def _audit(self) -> float:
        began = time.monotonic()
        if began >= self._audited_at + AUDIT_INTERVAL_S:
            self._audit_installation()
            self._audited_at = began
        status = read_status(self._target.database.connections)
        self._state.status = status
        self._state.report("repairs", status.failed_repairs)
        self._state.report("types", self._target.unreadable_types())
        self._state.report("catch-ups", self._target.stalled_tenants())
        if status.undelivered:
            self._target.find_waiting()
        # Counting a large backlog takes long.
        pause_s = max(_WAIT_S, min(time.monotonic() - began, AUDIT_INTERVAL_S))
        self._verify_deliveries()
        return pause_s

    def _audit_installation(self) -> None:
        target = self._target
        problems = []
        try:
            database = open_installed(target.database.connections)
            claim_tenant(database, target.node.tenant)
            if database.mapping.file.document.text != target.database.mapping.file.document.text:
                _log.info("following the file that has been installed")
            target.database = database
            problems = trigger_problems(database)
            self._lacks_triggers = bool(problems)
            if (storage := storage_of(database)) != self._storage:
                self._ask_for_comparison(due_at=time.time() + self._comparison_s)
                self._storage = storage
            # With many tenants, comparisons and refused rows show the schemas that don't fit.
            if not database.mapping.file.has_tenants:
                target.delivery("").verify()
        except (AuthzError, CallFailed, InvalidDeclaration) as error:
            problems.append(str(error))
        self._state.report("installation", problems)
        with target.database.transaction() as transaction:
            statement = "UPDATE ringward_installation SET seen_at = ?, problems = ?"
            transaction.execute(statement, [time.time(), self._state.problems(besides="repairs")])

    def _verify_deliveries(self) -> None:
        # A snap token is of the whole database, so any tenant that the key may read will do.
        tenant = self._target.reached if self._target.database.mapping.file.has_tenants else ""
        deadline = time.monotonic() + AUDIT_INTERVAL_S
        while tenant is not None and time.monotonic() < deadline:
            if not verify_next_entries(self._target.database, self._target.delivery(tenant).stored):
                return


@contextmanager
def _threads(database: SyncDatabase, **activities: Callable[[threading.Event], None]) -> Iterator[None]:
    """Run each activity on a thread during the block. One that doesn't end soon after it ends with the process."""
    stop = threading.Event()

    def run(activity: Callable[[threading.Event], None]) -> None:
        try:
            activity(stop)
        finally:
            database.connections.close()

    threads = [threading.Thread(target=run, args=[each], name=name, daemon=True) for name, each in activities.items()]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        deadline = time.monotonic() + _STOP_S
        for thread in threads:
            thread.join(max(0.0, deadline - time.monotonic()))
