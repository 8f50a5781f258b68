"""Defines the types that all layers share: requests, tuples, snapshots and errors.

This package imports no other layer.

    tuples.py, attributes.py, periods.py, identifiers.py   the data, its text forms, and valid ids and names
    times.py                                               the forms in which a time may be written
    check.py, lookup.py, expand.py, conditions.py          the requests and answers of queries
    snapshot.py                                            snapshots and snap tokens
    errors.py                                              the tree of errors
    caller.py, current_call.py                             the caller and the state of the current call
    history.py, decision_log.py                            entries and queries of the two audit trails
    erasure.py, undo.py                                    erasing a subject, and what an undo does with a row
    renames/                                               renamed relations and attributes
    turns.py                                               sharing the event loop among tenants
    waiting.py                                             waiting for a future without cancelling it
    pacer.py                                               pacing background work by how long checks wait
    client_tls/                                            the TLS context of outgoing connections
    backoff.py, suggestions.py                             retry pauses, and "did you mean"

Start at tuples.py, then read check.py.
"""
