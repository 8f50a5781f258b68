"""Decides which node answers a request.

Routing affects only cost: any node can answer any request, so a wrong choice loses cache hits but never an answer.
Start at router.py.

    router.py          chooses between this node and the owner, and keeps hot questions here
    placement.py       places tenants on the ring, and finds the owner of a question
    subject_spread.py  divides busy subjects and tenants among several owners
    recent_counts.py   counts keys among the most recent requests
    handover.py        finds a substitute for an owner that is still loading a tenant
    holders.py         finds a node that can answer for a tenant while the writer is lost
"""
