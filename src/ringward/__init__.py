"""Ringward, a distributed authorization check service.

By default, a check sees every acknowledged write, on any node, even if its answer is cached. Start at
cluster/invoker/invoker.py, which has the steps of a check in order; docs/architecture.md follows a check and a write
from the socket to the row. A package imports only those that are listed after it:

    cli/                               the command ``ringward``
    tools/demo/, bench/, tools/local/              the demo cluster, benchmarks, and the processes that both run
    tools/lsp/, tools/shadow/, tools/transfer/           the language server; comparing two systems; import and export
    config/, tools/validation/               settings; validation files
    node/                              creates the objects of a node and connects them
    insight/                           explanations, replay, the impact of a schema, the decision log, erasure
    tools/client/                       what commands use to call a node
    api/                               the gRPC and REST services
    cluster/                           the invoker, the hash ring, membership, and calls between nodes
    engine/, convert.py                evaluates permissions; converts messages to the model and back
    schema/, storage/, transport/      the schema language; SQLite and PostgreSQL; gRPC
    telemetry/, text/                  logs, metrics and traces; reading text files
    model/, proto/, sdk/               the shared types; the wire contract; the Python client

In a checkout, bench/, cluster/, engine/, examples/, proto/ and storage/ are links to the folders at its root, and sdk/
to sdk/python/ringward_client. This package is a program, not a library: applications import ``ringward_client``.
"""
