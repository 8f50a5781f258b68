"""Tracks the head of the database, and which tenants have changed.

The *head* is the newest snapshot of the database, and the *writer* is the database server that takes writes, unlike a
replica. Start at head_tracker.py.

    head_tracker.py      reads the head, once for all waiting calls, and follows each tenant's changes
    tenant_head.py       what the tracker knows about one tenant
    view.py              a tenant at the snapshot of one request
    schedule_window.py   its next starts and ends, which requests see as applied
    database_clock.py    keeps time from going back in a failover, and measures how wrong the database's clock is
    events.py            what the tracker publishes to the index and other listeners
    lease.py             how long a head stays exact under the read lease
    resumption.py        decides which tenants have survived a failover
    invalidation_log.py  records which entities a tenant's changes touched, for the caches
    outage.py            detects a lost writer, and probes it until it is back
    transitions.py       applies the starts and ends of timed relationships in the background
"""
