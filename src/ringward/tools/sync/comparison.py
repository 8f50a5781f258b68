"""Compares all tables with Ringward, one tenant after another. That loads what exists, and repairs what was missed."""
# ruff: noqa: S608 - constants

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial

from ringward.sdk.declarations import InvalidDeclaration
from ringward.sdk.errors import CallFailed
from ringward.sdk.outbox import tables
from ringward.sdk.outbox.reconciliation import Reconciliation, RepairOptions, TooManyDeletions, compare
from ringward.sdk.outbox.tables import MAX_EXAMPLES, Mark
from ringward.tools.client.pace import JobPace
from ringward.tools.sync.database import SyncDatabase
from ringward.tools.sync.delivery import rows_of_tenant
from ringward.tools.sync.installation import COMPARISON, IS_COMPARISON, IS_LOADED
from ringward.tools.sync.placement import named_tenants, recorded_tenants
from ringward.tools.sync.rounds import SyncTarget, is_of_tenant

_REMEDY = (
    "review that with `ringward sync reconcile`, and then add --repair with --allow-mass-deletion or a higher"
    " --max-deletions"
)
_MIN_RETRY_S = 5.0
_MAX_RETRY_S = 600.0
_PAUSE_PER_SECOND = 10  # the least pause after a comparison, as a multiple of its duration


@dataclass(slots=True)
class SyncComparison:
    """The result of a comparison of all tenants.

    Attributes:
        report: The sums.
        drift: The number of differences that no undelivered change accounts for, and ``examples`` the first of them.
        failures: Why a tenant was not compared, or not repaired.
    """

    report: Reconciliation = field(default_factory=Reconciliation)
    drift: int = 0
    examples: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)


def compare_tables(
    target: SyncTarget,
    *,
    repair: RepairOptions | None,
    shard: bool,
    gives_way: bool = False,
    on_finding: Callable[[str], object] = lambda _: None,
) -> SyncComparison:
    """Compare the tables, and perhaps repair Ringward. A repair settles the marks that have asked for one.

    Raises CallFailed and SyncFailed.

    Args:
        gives_way: Mark the read of all stored rows as background work.
        on_finding: Called with each difference, and with the reason for each entity that is refused.
    """
    database = target.database
    began = time.time()
    with database.transaction(is_snapshot=True) as transaction:
        marks = dict(transaction.execute(f"SELECT id, changed_at FROM ringward_outbox WHERE {IS_COMPARISON}"))
        if repair and not transaction.execute(f"SELECT 1 WHERE {IS_LOADED}"):
            repair = repair._replace(is_first_load=True)
    outcome = SyncComparison()
    pace = JobPace(is_marked=gives_way, is_quiet=True)
    scanning = target.node.paced(pace)

    def compare_tenant(tenant: str) -> None:
        delivery = target.delivery(tenant)
        delivery.verify()
        target.record_tenant(tenant, is_forced=True)
        declarations = [each for each in delivery.database.declarations.values() if each.sources]
        scanned = rows_of_tenant(scanning, tenant)
        for result in compare(delivery, declarations, outcome.report, repair=repair, shard=shard, scanned=scanned):
            found = [_about(tenant, each) for each in result.unmarked_differences()]
            outcome.drift += len(found)
            outcome.examples += found[: MAX_EXAMPLES - len(outcome.examples)]
            for text in [*found, *(_about(tenant, f"refused {name}: {why}") for name, why in result.refused.items())]:
                on_finding(text)

    tenants = _tenants(target)
    for tenant in tenants:
        with _recording_failure(tenant, outcome):
            pace.repeat_if_expired(partial(compare_tenant, tenant))
    has_compared = len(outcome.failures) < len(tenants) or not tenants
    if outcome.report.held_back:
        ban = outcome.report.rejected_bans[0]
        outcome.failures.append(f"the repair would lift a ban, so it only took access away: {ban}")
    if repair:
        _settle(database, marks, outcome, began=began, has_compared=has_compared)
    return outcome


def least_pause_s(duration_s: float) -> float:
    """Return how long to rest after a comparison, however soon the next one is wanted."""
    return max(_MIN_RETRY_S, _PAUSE_PER_SECOND * duration_s)


def _tenants(target: SyncTarget) -> list[str]:
    """Return the tenants that the tables name, and the earlier ones that have not been deleted from Ringward."""
    database = target.database
    if not database.mapping.file.has_tenants:
        return [""]
    with database.transaction(is_snapshot=True) as transaction:
        named = named_tenants(transaction, database)
        earlier = {*recorded_tenants(transaction)} - named
    deleted = {each for each in earlier if _is_deleted(target, each)}
    if deleted:
        with database.transaction() as transaction:
            transaction.execute("DELETE FROM ringward_tenants WHERE tenant = ANY (?)", [[*deleted]])
    return sorted(named | earlier - deleted)


def _is_deleted(target: SyncTarget, tenant: str) -> bool:
    try:
        return not target.delivery(tenant).stored.schema_text()
    except CallFailed as error:
        if not is_of_tenant(error):
            raise
        return False


@contextmanager
def _recording_failure(tenant: str, outcome: SyncComparison) -> Iterator[None]:
    """Record an error that concerns only one tenant."""
    try:
        yield
    except InvalidDeclaration as error:
        outcome.failures.append(str(error))
    except TooManyDeletions as error:
        outcome.failures.append(_about(tenant, f"{str(error).partition(';')[0]}; {_REMEDY}"))
    except CallFailed as error:
        if not (tenant and is_of_tenant(error)):
            raise
        outcome.failures.append(_about(tenant, error))


def _about(tenant: str, text: object) -> str:
    return f"{tenant}: {text}" if tenant else str(text)


def _settle(
    database: SyncDatabase, marks: dict[int, float | None], outcome: SyncComparison, *, began: float, has_compared: bool
) -> None:
    """Remove the marks of a repair, or postpone them if it is incomplete."""
    now = time.time()
    rest = []
    if outcome.failures or outcome.report.undelivered:
        times = {*filter(None, marks.values())} or {now}
        # The longer a failure has lasted, the less often it is tried again.
        backoff_s = min(now - max(times), _MAX_RETRY_S) if outcome.failures else 0
        more = f" (and {len(outcome.failures) - 1} more failures)" * (len(outcome.failures) > 1)
        error = outcome.failures[0][:1000] + more if outcome.failures else ""
        due_at = now + max(least_pause_s(now - began), backoff_s)
        rest = [Mark(COMPARISON, each, due_at=due_at, error=error) for each in times]
    with database.transaction() as transaction:
        tables.remove_marks(transaction, marks)
        tables.add_marks(transaction, rest)
        if has_compared:
            # What the first comparison writes is the initial load, and no drift.
            drift = "CASE WHEN compared_at IS NULL THEN '{}' ELSE ?::text[] END"
            statement = f"UPDATE ringward_installation SET drift = {drift}, compared_at = ?"
            transaction.execute(statement, [outcome.examples, now])
