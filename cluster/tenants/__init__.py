"""Holds a node's copy of the database: the head of each tenant, and the rows of those that fit into memory.

Other packages import only the names below. The exception is ``node/``, which creates and measures the parts. Start at
tenants.py.

    tenants.py      the front: heads, outages, rows in memory, and reading writes back
    heads/          reads the newest snapshot, and finds each tenant's changes
    index/          holds the rows of tenants in memory, and reads them at a snapshot
    follower.py     keeps tenants current without calls, for outages of the writer, and renews leased heads
    preload.py      loads tenants before their first call
    commit_wait.py  delays acknowledgements until the read lease has run out
"""

from ringward.cluster.tenants.commit_wait import CommitWait
from ringward.cluster.tenants.heads.invalidation_log import InvalidationLog
from ringward.cluster.tenants.heads.outage import PATIENCE_S
from ringward.cluster.tenants.heads.tenant_head import HeadReading, TenantHead
from ringward.cluster.tenants.heads.view import ClockUncertain, TenantView, Uncertainty
from ringward.cluster.tenants.index.indexes import Residency
from ringward.cluster.tenants.index.reader import IndexReader
from ringward.cluster.tenants.index.unread import UnreadGap
from ringward.cluster.tenants.preload import PeerTenants
from ringward.cluster.tenants.tenants import HeadNeed, Tenants

__all__ = [
    "PATIENCE_S",
    "ClockUncertain",
    "CommitWait",
    "HeadNeed",
    "HeadReading",
    "IndexReader",
    "InvalidationLog",
    "PeerTenants",
    "Residency",
    "TenantHead",
    "TenantView",
    "Tenants",
    "Uncertainty",
    "UnreadGap",
]
