"""Serves Check, BulkCheck and Decide in batches that share one head read.

The *head* is the newest snapshot of the database. It is read after the calls of a batch have arrived, so an *exact*
call, one that accepts no staleness, sees every write that was acknowledged before it. Over REST and the native gRPC
transport, a check that is answered from memory or by a peer normally needs no asyncio task. Every check passes here, so
the code avoids function calls and allocations.

    batches.py        gathers calls, reads the head once, and runs them; tenants take turns under load
    batched_call.py   the steps of one call without a task, from admission to the reply
    check_handler.py  submits a request to the invoker, logs the decisions and encodes the response
    grpc_checks.py    connects the native gRPC transport, and *resends* the response to an identical request
    turnstiles.py     has that transport refuse the excess calls of an overload

``api/rest/checks.py`` and ``api/rpc/peer_calls.py`` connect REST and forwarded checks. Start at batches.py.
"""
