"""Answers checks and lookups: resolves their state, routes them, and uses the cache or the engine.

All parts of an answer come from one snapshot. A cached answer is used only if the data behind it is unchanged at that
snapshot, and errors are never cached. Start at invoker.py, which has the steps of a check in order.

    state/                       chooses the database, snapshot and schema version
    routing/                     finds the node that owns a check
    fitted_requests.py           validates the contextual tuples and attributes of a request
    renamed_requests.py          translates the names of a request during a rename
    cache.py                     caches answers and sub-checks
    single_flight.py             lets equal requests share one evaluation
    evaluator.py                 runs the engine for what the cache lacks
    results.py                   the results of checks, and the port to other nodes
    lookups.py, lookup_cache.py  lookups, list filters and Expand
    grant_pages.py               divides a list of grants into pages
    own_writes.py                makes stale answers show the writes of this node
"""
