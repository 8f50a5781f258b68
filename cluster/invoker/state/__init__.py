"""Chooses the database, snapshot and schema version at which a request is answered.

By default, that state shows every write that was acknowledged before the call arrived. A call gets an older one only
through a snap token or a staleness bound (docs/design/consistency.md). The *head* is the newest snapshot of the
database, and the *writer* is the database server that takes writes, unlike a replica. Start at state.py.

    state.py              the rules, as functions without I/O
    offers.py             the terms on which a request is forwarded
    snapshot_resolver.py  does the reads that the rules ask for, and retries work at another state
    head_tracker.py       reads the head, once for all waiting calls, and follows each tenant's changes
    tenant_head.py        what the tracker knows about one tenant
    view.py               a tenant at the snapshot of one request
    schedule_window.py    its next starts and ends, which requests see as applied
    database_clock.py     keeps time from going back in a failover, and measures how wrong the database's clock is
    events.py             what it publishes to the index and other listeners
    lease.py              how long a head stays exact under the read lease
    resumption.py         decides which tenants have survived a failover
    invalidation_log.py   records which entities those changes touched, for the caches
    outage.py             detects a lost writer, and probes it until it is back
    transitions.py        applies the starts and ends of timed relationships in the background
"""
