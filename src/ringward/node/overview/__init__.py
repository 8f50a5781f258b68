"""Sums up the reports of all nodes for operators: whether the cluster is well, and which tenants load it.

The called node does this for both the console and ``ringward cluster status``, so they always agree. Each node also
judges its own report for the metric ``ringward_finding``. Nothing here does I/O or reads a clock.

    description.py      turns the reports into one description, with its verdict and its busiest tenants
    verdict.py          judges the cluster; has the findings about nodes, their load and what is unknown
    call_findings.py    the findings about failed, refused and invalid calls
    bottlenecks.py      whether checks lack CPU or wait for the database
    lockout_findings.py the findings about callers whose keys are rejected
    lease_findings.py   the findings about the read lease
    member_findings.py  the findings about missing nodes
    kinds.py            all kinds of findings, with their severities
    wording.py          lists of nodes, shares and durations as text

Start at description.py.
"""
