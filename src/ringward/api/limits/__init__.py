"""Admits calls, and bounds their rate, time and memory.

A call is admitted or refused before its request is parsed. The rate and concurrency limits refuse instead of queueing,
and say when to retry. Large messages wait for memory. Overload is judged for each *flow*, the calls of one tenant to
one RPC, so that other tenants are not refused.

    admission.py       authentication, roles, and the node's rate and concurrency limits
    overload.py        refuses the checks and lookups of tenants whose calls queue for too long
    queue_limit.py     recognizes the overload of one flow, and decides how many of its calls may be in progress
    background.py      paces the calls that are marked as background work
    cluster_limit.py   the rate limit that all nodes share through Redis
    request_memory.py  the memory of large requests
    send_budget.py     the memory of large streamed responses
    time_limits.py     deadlines, and cancellation when the node stops

Start at admission.py.
"""
