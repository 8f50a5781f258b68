"""Implements the language server for schema files, ``ringward lsp``.

Diagnostics come from the compiler that nodes use. Completion and navigation come from an *outline* of each file: the
declarations that a separate, tolerant scan finds. So they work in a text that does not parse.

server.py       the protocol; the only module that needs the extra ``lsp``
workspace.py    decides which files form one schema, and reads them
diagnostics.py  compiles schemas into errors and warnings
outline.py      scans a file for declarations
symbols.py      resolves names for completion, definitions and references

Start at server.py.
"""
