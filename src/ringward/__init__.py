"""Ringward, a distributed authorization check service.

By default, a check sees every acknowledged write, on any node, even if its answer is cached. Start at
cluster/invoker/invoker.py, which has the steps of a check in order; docs/architecture.md follows a check and a write
from the socket to the row. A package imports only those that are listed after it:

    cli/                            the command ``ringward``
    bench/                          benchmarks
    tools/                          what the commands need and a node does not: import, export, validation files, …

The server, which imports none of the above:

    config/                         settings
    node/                           creates the objects of a node and connects them
    insight/                        the handlers of the services Insight and Past
    corrections/, explain/          undo, erasure and cascades; why a check was decided, and what a schema would change
    decision_log/, history/         records of checks; past writes and past moments
    api/                            the gRPC and REST services
    auth/, cluster/                 keys, tokens and roles; the invoker, the hash ring, membership, calls between nodes
    engine/, convert.py             evaluates permissions; converts messages to the model and back
    schema/, storage/, transport/   the schema language; SQLite and PostgreSQL; gRPC and HTTP
    telemetry/, text/               logs, metrics and traces; parsing and escaping text
    model/, proto/                  the shared types; the wire contract

sdk/ is the Python client. It imports nothing else, and only the first three packages import it.

In a checkout, bench/, cluster/, engine/, examples/, proto/ and storage/ are links to the folders at its root, and sdk/
to sdk/python/ringward_client. This package is a program, not a library: applications import ``ringward_client``.
"""
