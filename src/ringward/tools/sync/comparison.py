"""Compares all tables with Ringward, one tenant after another. That loads what exists, and repairs what was missed."""
# ruff: noqa: S608 - constants

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, field

from ringward.sdk.declarations import InvalidDeclaration
from ringward.sdk.errors import CallFailed
from ringward.sdk.outbox import tables
from ringward.sdk.outbox.reconciliation import Reconciliation, RepairOptions, TooManyDeletions, compare
from ringward.sdk.outbox.tables import MAX_EXAMPLES, Mark
from ringward.tools.sync.database import SyncDatabase
from ringward.tools.sync.installation import COMPARISON, IS_COMPARISON
from ringward.tools.sync.rounds import SyncTarget, is_of_tenant, recorded_tenants
from ringward.tools.sync.selects import tenants_of

_MIN_RETRY_S = 5.0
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
    on_finding: Callable[[str], object] = lambda _: None,
) -> SyncComparison:
    """Compare the tables, and perhaps repair Ringward. A repair settles the marks that have asked for one.

    Raises CallFailed and SyncFailed.

    Args:
        on_finding: Called with each difference, and with the reason for each entity that is refused.
    """
    database = target.database
    began = time.time()
    with database.transaction(is_snapshot=True) as transaction:
        marks = dict(transaction.execute(f"SELECT id, changed_at FROM ringward_outbox WHERE {IS_COMPARISON}"))
    outcome = SyncComparison()
    for tenant in _tenants(database):
        delivery = target.delivery(tenant)
        declarations = [each for each in delivery.database.declarations.values() if each.sources]
        start = f"{tenant}: " if tenant else ""
        try:
            delivery.verify()
            target.record_tenant(tenant)
            for result in compare(delivery, declarations, outcome.report, repair=repair, shard=shard):
                found = [f"{start}{each}" for each in result.unmarked_differences()]
                outcome.drift += len(found)
                outcome.examples += found[: MAX_EXAMPLES - len(outcome.examples)]
                for text in [*found, *(f"{start}refused {name}: {why}" for name, why in result.refused.items())]:
                    on_finding(text)
        except InvalidDeclaration as error:
            outcome.failures.append(str(error))
        except TooManyDeletions as error:
            outcome.failures.append(start + _with_remedy(error))
        except CallFailed as error:
            if not (tenant and is_of_tenant(error)):
                raise
            outcome.failures.append(f"{start}{error}")
    if outcome.report.held_back:
        outcome.failures.append(
            f"the repair would lift a ban, so it only took access away: {outcome.report.rejected_bans[0]}"
        )
    if repair:
        _settle(database, marks, outcome, began=began)
    return outcome


def least_pause_s(duration_s: float) -> float:
    """Return how long to rest after a comparison, however soon the next one is wanted."""
    return max(_MIN_RETRY_S, _PAUSE_PER_SECOND * duration_s)


def _tenants(database: SyncDatabase) -> list[str]:
    if not database.mapping.file.has_tenants:
        return [""]
    rows = (source.table for each in database.declarations.values() for source in each.sources)
    named = {each.table.id: each for each in (own.entities[0] if own.entities else own for own in rows)}
    with database.transaction(is_snapshot=True) as transaction:
        found = {tenant for each in named.values() for tenant in tenants_of(transaction.connection, each)}
        return sorted({*found, *recorded_tenants(transaction)})


def _with_remedy(error: TooManyDeletions) -> str:
    return (
        f"{str(error).partition(';')[0]}; review that with `ringward sync reconcile`, and then add --repair with"
        " --allow-mass-deletion or a higher --max-deletions"
    )


def _settle(database: SyncDatabase, marks: dict[int, float | None], outcome: SyncComparison, *, began: float) -> None:
    """Remove the marks of a repair, or postpone them if it is incomplete."""
    now = time.time()
    rest = []
    if outcome.failures or outcome.report.undelivered:
        times = {*filter(None, marks.values())} or {now}
        # The longer a failure has lasted, the less often it is tried again.
        due_at = now + max(least_pause_s(now - began), now - max(times) if outcome.failures else 0)
        more = f" (and {len(outcome.failures) - 1} more tenants)" * (len(outcome.failures) > 1)
        error = outcome.failures[0][:1000] + more if outcome.failures else ""
        rest = [Mark(COMPARISON, each, due_at=due_at, error=error) for each in times]
    with database.transaction() as transaction:
        tables.remove_marks(transaction, marks)
        tables.add_marks(transaction, rest)
        # What the first comparison writes is the initial load.
        statement = (
            "UPDATE ringward_installation SET drift = CASE WHEN compared_at IS NULL THEN '{}' ELSE ?::text[] END"
        )
        transaction.execute(
            f"{statement}, compared_at = coalesce(?, compared_at)", [outcome.examples, None if rest else now]
        )
