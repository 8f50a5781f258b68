"""Chooses the expired rows that a load includes, so that its cost follows the tenant's size and not its age.

Only requests at older snapshots need expired rows: those with a snap token, and questions about the past. If the index
can keep all of them, all are loaded. Otherwise only the newest are, and requests that need others read the store.

The choice is made before the scan, from the expiries alone. A wrong choice can cost time or memory, but never an
answer: the part records what its scan has left out (``Part.loaded_since``).
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import aclosing

from ringward.cluster.tenants.index.tenant_index import max_expired_rows, max_former_rows
from ringward.model.pacer import paced_step
from ringward.model.snapshot import Snapshot

_SAMPLED_ROWS = 200  # of those that are loaded; the number of loaded rows is then within about a fifth of the aim


async def first_loaded_expiry(scans: Iterable[AsyncGenerator[Sequence[int]]], *, live_rows: int) -> int:
    """Return the lowest transaction id whose expired rows should be loaded; 0 for all.

    Args:
        scans: The results of ``VersionReader.scan_expiries`` for the types of the part.
    """
    # Lookups have the lower limit. Half of it stays free for the rows that expire after the load.
    wanted_rows = max_former_rows(live_rows) // 2
    stride = max(1, wanted_rows // _SAMPLED_ROWS)
    sampled_rows = wanted_rows // stride
    rows = 0
    newest: list[int] = []
    for scan in scans:
        async with aclosing(scan):
            while (page := await _next_page(scan)) is not None:
                # The sample has every ``stride``-th row of all pages together.
                newest = sorted([*newest, *page[-rows % stride :: stride]], reverse=True)[: sampled_rows + 1]
                rows += len(page)
    return newest[-1] + 1 if rows > max_expired_rows(live_rows) else 0


def cut_at(snapshot: Snapshot, xid: int) -> Snapshot:
    """Return the snapshot that sees what another sees below a transaction id."""
    in_progress = frozenset(each for each in snapshot.in_progress if each < xid)
    return Snapshot(min(snapshot.xmin, xid), min(snapshot.xmax, xid), in_progress)


async def _next_page(scan: AsyncGenerator[Sequence[int]]) -> Sequence[int] | None:
    async with paced_step():
        return await anext(scan, None)
