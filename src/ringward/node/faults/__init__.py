"""Finds the faults of a node that its calls don't show, such as a file that it failed to reload.

The findings go into the node's load report, and from there into the verdict and the metric ``ringward_finding``. They
are read from the components' own state without I/O, so each ends when its component recovers. A text continues
"<node>: ", and names no file, key or tenant: those belong in the cause, which only callers of all tenants get.

    monitor.py       collects all findings; has those about clocks, background work and lost records
    credentials.py   the findings about keys, the token issuer and certificates
    database.py      the findings about a PostgreSQL store that still works

Start at monitor.py. List a new kind in ``FINDING_KINDS``.
"""
