"""Delays an acknowledgement until no node can answer from a head that lacks the change (docs/adr/0036)."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from ringward.cluster.tenants.heads.head_tracker import HeadTracker
from ringward.model.current_call import waiting_for
from ringward.model.errors import AuthzError
from ringward.storage.lease import MAX_LEASE_MS, outlast

_MAX_WAIT_S = MAX_LEASE_MS / 1000


class CommitWait:
    """Waits out the read lease.

    Args:
        is_needed: False for a store that cannot have a lease.
    """

    def __init__(self, heads: HeadTracker, *, is_needed: bool) -> None:
        self._heads = heads
        self._is_needed = is_needed

    def is_off(self) -> bool:
        """Return whether it is known, without a read, that nothing committed so far needs a wait."""
        return not self._is_needed or self._heads.lease.wait_s(self._heads.now()) == 0

    async def wait(self) -> None:
        """Return once every exact answer, of any node, shows all that was committed before this call.

        It never fails, and returns at the latest when the longest possible lease has run out.
        """
        if not self._is_needed:
            return
        committed_by = self._heads.now()
        lease = self._heads.lease
        if lease.wait_s(committed_by) is None:
            await self._read_wait()
        wait_s = lease.wait_s(committed_by)
        with waiting_for("lease"):
            await outlast(_MAX_WAIT_S if wait_s is None else wait_s, since=committed_by, clock=self._heads.now)

    async def _read_wait(self) -> None:
        # The change is committed, so a failure here must not fail the call.
        with suppress(AuthzError, TimeoutError):
            async with asyncio.timeout(_MAX_WAIT_S):
                await self._heads.read([])
