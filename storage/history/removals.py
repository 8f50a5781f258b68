"""Tells a node whether the store may have lost records of the past, of which the node has copies in memory.

A head read cannot tell. Its ``deleted_by`` stays the same if an erasure finds only history entries, or finishes after
one that began later.
"""

from __future__ import annotations

from datetime import datetime
from typing import NamedTuple

from ringward.model.history import HistoryFilter, ItemKind
from ringward.model.snapshot import Snapshot
from ringward.storage.base import Storage, newest_entry

_ERASURES = HistoryFilter(kinds=frozenset({ItemKind.ERASURE}))


class Removals(NamedTuple):
    """The last removals from a tenant's past.

    Attributes:
        erasure: The id of the history entry of the newest erasure; empty if there is none.
        retained_since: See ``HistoryStore.complete_since``. An erasure finds nothing of what the retention has
            removed, and then leaves no entry.
        shown_at: A read at this snapshot shows these removals, also on a replica.
    """

    erasure: str = ""
    retained_since: datetime | None = None
    shown_at: Snapshot = Snapshot.at_commit(0)


async def read_removals(storage: Storage, tenant: str, known: Removals, *, is_collected: bool) -> Removals:
    """Return the last removals, or ``known`` itself if there has been none since.

    Args:
        is_collected: Whether garbage has been collected. Until then the tables have what the retention removes.
    """
    entry = await newest_entry(storage.history, tenant, _ERASURES)
    found = Removals(entry.id if entry else "", await storage.history.complete_since() if is_collected else None)
    if (found.erasure, found.retained_since) == (known.erasure, known.retained_since):
        return known
    return found._replace(shown_at=(await storage.head(tenant)).snapshot)
