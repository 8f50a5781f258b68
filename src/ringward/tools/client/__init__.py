"""Provides the client with which the CLI's commands read and change a running node, and the text forms of its data.

Everything goes through the node's API, never through its database. A failed call raises ``CallFailed``. Where a service
of Ringward is missing, as in Permify, most reads fall back to ``base.v1``.

An *item* is a relationship or an attribute. A *pattern* is an item with parts left out, such as ``document:1#owner``.

    calls    connection.py (the client), retries.py (retries calls while a node restarts), pace.py (makes
             bulk calls give way to checks)
    reads    pages.py (schemas and paged lists), feed.py (follows a tenant's changes), past.py (a client that
             reads a past moment), asker.py (checks and lookups)
    writes   change_request.py (builds requests of the Changes service), undo.py (plans and applies an undo),
             plans.py (reads the answer of an undo or a cascade)
    text     data_text.py (parses items and patterns), schema_text.py and cel_text.py (print a compiled schema),
             schema_diff.py (compares two versions)

Start at connection.py.
"""
