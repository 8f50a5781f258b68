"""Decides whether the tenants plainly share one schema, so that a rollout may replace it without --previous.

It never picks one of several schemas: most tenants may share a customisation, so their numbers prove nothing.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import groupby, pairwise

SchemaHistory = tuple[str, ...]
"""The fingerprints of a tenant's versions, oldest first."""


def why_not_shared(histories: Iterable[SchemaHistory], target: str) -> str:
    """Return why the tenants that lack the target schema need --previous; empty if they don't.

    Args:
        histories: The histories of all visible tenants, including those that are not selected.
        target: The fingerprint of the new schema.
    """
    # Writing a schema again is no change.
    distinct = {tuple(schema for schema, _ in groupby(history)) for history in histories if history}
    current = {history for history in distinct if history[-1] == target}
    outdated = distinct - current
    schemas = {history[-1] for history in outdated}
    if len(schemas) > 1:
        return f"the tenants have {len(schemas)} schemas besides the new one"
    if not (current and outdated):
        return ""
    # An interrupted rollout is finished, but what a finished one has left out must not pass as the shared schema.
    if {history[-2] for history in current if len(history) > 1} != schemas:
        return "the tenants with the new schema did not change to it from this one"
    (shared,) = schemas
    if _most_moves(outdated, shared, target) >= _most_moves(current, shared, target):
        return "a tenant has gone back from the new schema to this one"
    return ""


def _most_moves(histories: Iterable[SchemaHistory], old: str, new: str) -> int:
    """Return how often a tenant has at most changed from one schema to the other."""
    return max([*pairwise(history)].count((old, new)) for history in histories)
