"""Finds the best answer among a tenant's holders, for a node that has lost the writer and lacks the tenant.

A holder may be far behind: it was cut off earlier, or is not set to follow the database. Its answer is within the
call's bound, but could bring back access that this node has just denied. So it is used only if no other is newer.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from math import inf
from typing import TypeVar

from ringward.cluster.invoker.results import PeerCall, peer_answer
from ringward.cluster.invoker.state.head_tracker import HeadTracker
from ringward.cluster.invoker.state.state import State

T = TypeVar("T")

_MAX_LAG_S = 2.0  # of a holder that follows the database, behind this node's last head read


async def newest_answer(
    calls: Iterable[PeerCall[T]], heads: HeadTracker, *, state_of: Callable[[T], State]
) -> T | None:
    """Send one call after another until an answer is recent; return the newest answer, or None if there is none."""
    newest = None
    newest_at = -inf
    for call in calls:
        answer = await peer_answer(call)
        if answer is None:
            continue
        read_at = heads.now() - (state_of(answer).age_s or 0.0)
        if read_at >= heads.read_at - _MAX_LAG_S:
            return answer
        if read_at > newest_at:
            newest = answer
            newest_at = read_at
    return newest
