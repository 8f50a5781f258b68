"""Decides from the tenants' version histories which of them have a schema that a rollout may replace.

The latest versions alone cannot tell: after a rollout, only customised tenants are left to count. So a schema counts
for every tenant that ever had it. A canary or an early interruption looks the same as a few customised tenants, and is
treated like them.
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

_LEAD = 2  # a smaller ratio between two groups of tenants counts as a tie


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
        """Return why a history's latest schema must not be replaced by default, or an empty string if it may be."""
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
        """Return whether the tenant went back from a common schema to one that the other tenants had before it."""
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


def late_returns(versions: Mapping[str, Sequence[tuple[str, datetime]]]) -> set[str]:
    """Return the tenants that went back to an earlier schema after most tenants had left it.

    This needs the times: without them, a tenant that joined late looks as if it had only missed the last rollout.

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
