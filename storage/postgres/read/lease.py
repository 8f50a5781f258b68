"""Provides the part of the head query that returns the read lease."""

from __future__ import annotations

from functools import lru_cache

from ringward.storage.lease import ReadLease

LEASE = "(SELECT concat_ws(' ', lease_ms, wait_ms, lease_changes) FROM ringward.horizon)"
"""SQL: the text for ``parse_lease``; null if the table has lost its row."""


@lru_cache(1)
def parse_lease(text: str) -> ReadLease:
    """Return the lease for a result of ``LEASE``."""
    return ReadLease(*map(int, text.split()))
