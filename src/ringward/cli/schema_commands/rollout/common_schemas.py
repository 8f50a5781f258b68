"""Infers from the tenants' version histories which schemas are common, so that a rollout may replace them.

In the examples, a history is written oldest first: ``1 2`` had the schema 1 and now has 2, and ``c`` is a customised
schema. A tenant's latest schema is replaced only if all of these hold:

1. More than half of the tenants have it, or once had it.
2. These are at least twice as many as the tenants that never had it and now share any one other schema.
3. If some tenants already have the new schema, at least one of them had this one too.
4. The tenant was not rolled back: among ``1 2``, ``1 2`` and ``1 2 1``, the last is left out.

Past versions count because the latest ones mislead. After a rollout of 2, the tenants ``1 2``, ``1 2`` and ``1 c``
leave only ``c`` to replace, and it must not pass as common. The price is that the few tenants of an abandoned canary,
or of a rollout that stopped early, look customised too.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from itertools import groupby, pairwise
from operator import itemgetter

SchemaHistory = tuple[str, ...]
"""The fingerprints of a tenant's versions, oldest first."""

ROLLED_BACK = "rolled back to an earlier schema, unlike the others"

_LEAD = 2  # the factor in condition 2; a smaller lead counts as a tie


class CommonSchemas:
    """Tells common schemas from customised ones.

    Args:
        histories: The histories of all visible tenants, including those that are not selected.
        target: The fingerprint of the new schema.
    """

    def __init__(self, histories: Iterable[SchemaHistory], target: str) -> None:
        self._target = target
        self._histories = Counter(filter(None, histories))
        self._total = self._histories.total()
        # For each schema, the number of tenants that ever had it.
        self._had = Counter(schema for history in self._histories.elements() for schema in set(history))
        # The schemas that the tenants now on the target ever had.
        self._had_by_current = {schema for history in self._histories if history[-1] == target for schema in history}

    def difference(self, history: SchemaHistory) -> str:
        """Return why a history's latest schema counts as different, or an empty string if it may be replaced."""
        latest = history[-1]
        if not self._has_majority(latest) or self._had[latest] < _LEAD * self._largest_group_without(latest):
            return f"only {self._had[latest]} of {self._total} tenants with a schema ever had this one"
        if self._had_by_current and latest not in self._had_by_current:
            return "no current tenant ever had this schema"
        if self._was_rolled_back(history):
            return ROLLED_BACK
        return ""

    def _has_majority(self, schema: str) -> bool:
        return 2 * self._had[schema] > self._total

    def _largest_group_without(self, schema: str) -> int:
        """Return the size of the largest group of tenants that share their latest schema and never had this one."""
        groups = Counter(history[-1] for history in self._histories.elements() if schema not in history)
        return max(groups.values(), default=0)

    def _was_rolled_back(self, history: SchemaHistory) -> bool:
        """Return whether the tenant went back to its latest schema from one that most others kept."""
        latest = history[-1]
        # The newest other schema of this tenant that is the target, or that most tenants have had.
        common = (one for one in reversed(history) if one == self._target or self._has_majority(one))
        abandoned = next((one for one in common if one != latest), None)
        if abandoned is None:
            return False
        # Count the moves, since all tenants may have been rolled back once before. Among `1 2 1 2`, `1 2 1 2` and
        # `1 2 1 2 1`, each went from 2 to 1, but only the last did so twice.
        own_moves = _count_moves(history, abandoned, latest)
        moved_too = 0
        stayed = 0
        for other, count in self._histories.items():
            if _count_moves(other, abandoned, latest) >= own_moves:
                moved_too += count
            elif _count_moves(other, latest, abandoned):
                stayed += count
        return stayed >= moved_too


def late_rollbacks(versions: Mapping[str, Sequence[tuple[str, datetime]]]) -> set[str]:
    """Return the tenants that went back to an earlier schema after most tenants had left it.

    This finds rollbacks that the histories alone hide. If most tenants have ``1 2 1 2``, then ``1 2 1`` may only have
    missed the last rollout. But it may also have been created later, and gone back to 1 after that rollout.

    Args:
        versions: Each tenant's versions as fingerprint and time of writing, oldest first.
    """
    # Merge consecutive versions with the same fingerprint: writing a schema again is no change.
    changes = {name: [next(run) for _, run in groupby(own, itemgetter(0))] for name, own in versions.items() if own}
    # For each schema, the sorted times at which tenants left it for good.
    left_at: defaultdict[str, list[datetime]] = defaultdict(list)
    # For each tenant that had its latest schema before: that schema, and the time at which it went back.
    returns = {}
    for tenant, own in changes.items():
        # A schema is left when the next one is written. If it was left twice, the later time overwrites the earlier.
        last_left_at = {schema: next_time for (schema, _), (_, next_time) in pairwise(own)}
        for schema, time in last_left_at.items():
            if schema == own[-1][0]:
                returns[tenant] = own[-1]
            else:
                insort(left_at[schema], time)
    # bisect_left counts the tenants that had left the schema before this one went back to it.
    return {name for name, (schema, time) in returns.items() if 2 * bisect_left(left_at[schema], time) > len(changes)}


def _count_moves(history: SchemaHistory, first: str, later: str) -> int:
    """Return how often the history moves from one schema to the other, ignoring any schemas between them."""
    return [*pairwise(one for one in history if one in (first, later))].count((first, later))
