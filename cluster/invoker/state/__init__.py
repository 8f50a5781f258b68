"""Chooses the database, snapshot and schema version at which a request is answered.

By default, that state shows every write that was acknowledged before the call arrived. A call gets an older one only
through a snap token or a staleness bound (docs/reference/consistency.md). Start at state.py.

    state.py              the rules, as functions without I/O
    offers.py             the terms on which a request is forwarded
    snapshot_resolver.py  does the reads that the rules ask for, and retries work at another state
"""
