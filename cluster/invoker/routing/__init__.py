"""Decides which node answers a request.

Routing affects only cost: any node can answer any request, so a wrong choice loses cache hits but never an answer.
The exception is a node that has lost the writer: only a peer can answer exactly for it. Start at router.py.

    router.py          has the whole policy, in ``Router.route``
    route.py           defines a route, and sends a call along it
    placement.py       places tenants on the ring, and finds the owner of a question
    subject_spread.py  divides popular subjects and tenants among several owners
    recent_counts.py   counts keys among the most recent requests
    handover.py        finds a substitute for an owner that is still loading a tenant
    connected_peers.py finds the peers that still reach the writer while this node has lost it
"""
