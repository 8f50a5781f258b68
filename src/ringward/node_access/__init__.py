"""Reads and changes a running node's schemas and data for the commands, in the server's types and as text.

Everything goes through the node's API, never through its database. A failed call raises ``CallFailed``.

    calls    connection.py (the client), retries.py (outlasts a restart)
    reads    pages.py (schemas and paged lists), feed.py (follows a tenant's changes)
    writes   change_request.py (builds requests of the Changes service)
    text     data_text.py (parses items and patterns), schema_text.py and cel_text.py (print a compiled schema),
             schema_diff.py (compares two versions)

Start at connection.py.
"""
