"""Decides how far to trust the database's clock, which starts and ends all timed relationships.

Say a grant ends at 12:00, during an outage, and the standby that is promoted at 12:01 shows 11:59. The grant would
return. So a node never lets its time go back with a new primary: it adds a *lead* to that primary's clock. The lead
rests on what the node knows to have come: the time of the former primary, and the time of the last write.

A node that starts later knows only the last write. Its own clock is not trusted for answers, since then nodes could
disagree. But a difference between the two clocks is reported, as *skew*.
"""

from __future__ import annotations

import structlog

from ringward.cluster.tenants.heads.tenant_head import HeadReading
from ringward.storage.versions import StoreUpdate

log = structlog.get_logger(__name__)

_MAX_LEAD_S = 600.0  # a new primary that is further behind has probably corrected a wrong clock


def lead_of(update: StoreUpdate, last: HeadReading | None, now: float, *, is_continued: bool) -> float:
    """Return the lead for a head read: how many seconds the database's clock is behind that of a former primary.

    The former clock counts at its slowest rate, so the new one catches up.

    Args:
        last: The reading before this one.
        now: When the read ended, by this node's clock.
        is_continued: Whether both are of one timeline.
    """
    if is_continued and not (last and last.lead_s):
        return 0.0
    reached = [last.earliest_time(now)] if last else []
    if not is_continued:
        reached.append(update.head.last_write_time)
    leads_s = [max(0.0, time - update.time) for time in reached]
    if max(leads_s) > 1 and not is_continued:
        log.warning("the clock of the database is behind that of the former primary", behind_s=round(max(leads_s)))
    return max((lead_s for lead_s in leads_s if lead_s <= _MAX_LEAD_S), default=0.0)


def skew_of(reading: HeadReading, *, now: float, wall_time: float) -> float:
    """Return how many seconds the database's clock was ahead at a head read; negative if it was behind.

    It is compared with this node's clock and with the former primary's, and the greater difference counts.

    Args:
        now: The present by the clock of head reads.
        wall_time: The present as this node's Unix time.
    """
    database_time = reading.time - reading.lead_s
    began = wall_time - (now - reading.read_at)
    # The database has read its clock at an unknown moment of the statement, so a slow one is no skew.
    nearest = min(max(database_time, began), began + reading.took_s)
    return max(database_time - nearest, -reading.lead_s, key=abs)
