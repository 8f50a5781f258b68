"""Provides the part of the head query that returns the read lease."""
# ruff: noqa: S608 - names are constants

from __future__ import annotations

from functools import lru_cache
from typing import NamedTuple

from ringward.storage.lease import ReadLease
from ringward.storage.postgres.lease_fence import HAS_FENCE

# A running node meets a table without the columns if the dump of an earlier release is restored. Their names then
# resolve to the outer zeros.
LEASE = f"""(
    SELECT stored.* FROM (SELECT 0 AS lease_ms, 0 AS wait_ms, 0 AS lease_changes) AS unmigrated, LATERAL (
        SELECT concat_ws(' ', lease_ms, wait_ms, lease_changes, lease_ms > 0 AND NOT {HAS_FENCE}) FROM ringward.horizon
    ) AS stored
)"""
"""SQL: the text for ``parse_lease``; null if the table has lost its row."""


class LeaseReading(NamedTuple):
    """The lease as nodes must use it.

    Attributes:
        is_suspended: Whether the stored lease counts as 0, since earlier releases could write without waiting.
    """

    lease: ReadLease
    is_suspended: bool


@lru_cache(1)
def parse_lease(text: str) -> LeaseReading:
    """Return the reading for a result of ``LEASE``."""
    lease_ms, wait_ms, changes, lacks_fence = text.split()
    is_suspended = lacks_fence == "t"
    return LeaseReading(ReadLease(0 if is_suspended else int(lease_ms), int(wait_ms), int(changes)), is_suspended)
