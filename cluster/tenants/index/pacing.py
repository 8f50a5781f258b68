"""Decides how far loads and merges give way to checks."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from math import inf

from ringward.model.errors import SnapshotExpired
from ringward.model.pacer import Pacer

URGENT_SHARE = 1 / 2
"""The least share of the time while checks read the database for want of a load."""

_URGENT_S = 1.0
_PACED_LIFETIME = 1 / 10  # the part of a snapshot's lifetime in which its scan pauses


class LoadPacing:
    """Runs scans and merges as jobs of a ``Pacer``.

    Args:
        snapshot_lifetime_s: See ``Indexes``.
    """

    def __init__(self, pacer: Pacer, snapshot_lifetime_s: float) -> None:
        self._pacer = pacer
        self._paced_s = snapshot_lifetime_s * _PACED_LIFETIME
        self._urgent_until = -inf
        self._expired: set[str] = set()

    def note_demand(self) -> None:
        """Record that a call has needed a tenant whose load is queued or running.

        All jobs then hurry, since that load may wait behind any of them.
        """
        self._urgent_until = self._pacer.now() + _URGENT_S

    def merge(self, is_overdue: Callable[[], bool]) -> AbstractContextManager[None]:
        """Return the context of a merge, which stops pausing once it is overdue."""
        return self._pacer.job(min_share=lambda: 1.0 if is_overdue() else self._min_share())

    @contextmanager
    def scan(self, tenant: str) -> Iterator[None]:
        """Pace a scan, but not for so long that its snapshot expires."""
        now = self._pacer.now
        paced_until = -inf if tenant in self._expired else now() + self._paced_s
        try:
            with self._pacer.job(min_share=lambda: 1.0 if now() > paced_until else self._min_share()):
                yield
        except SnapshotExpired:
            # Another node may collect garbage with a shorter window, so the tenant's next scans don't pause.
            self._expired.add(tenant)
            raise

    def forget(self, tenant: str) -> None:
        """Forget that a scan of the tenant has expired."""
        self._expired.discard(tenant)

    def _min_share(self) -> float:
        return URGENT_SHARE if self._pacer.now() < self._urgent_until else 0.0
