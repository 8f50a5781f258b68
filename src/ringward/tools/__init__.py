"""Holds what the commands need and a node does not. No package of the server imports anything from here.

A tool reaches a running node through its API, or starts a node of its own. It never prints: ``cli/`` does that.

    client/       calls a running node, and parses and prints its data
    documents/    reads files, URLs and standard input
    schemas/      joins and formats the files of a schema, and generates types from it
    transfer/     import, export, backup, reconciliation, and copies between nodes
    sync/         keeps Ringward equal to the tables of any application, through the Python client's outbox
    validation/   validation files and coverage; the playground runs them in a child process of the node
    replay/       replays a decision log under another schema, and reports the checks that change
    shadow/       compares two systems on real calls
    lsp/          the language server
    local/        processes, ports and PostgreSQL servers on this machine
    demo/         the servers and nodes of ``ringward local-cluster``

Start at client/.
"""
