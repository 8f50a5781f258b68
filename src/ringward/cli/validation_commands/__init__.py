"""Defines the commands that test and inspect a schema.

validate.py  validate: runs a validation file on a private node in memory
coverage.py  coverage: runs it likewise, and reports what it does not test
show_ast.py  ast: prints the compiled schema
lsp.py       lsp: starts the language server
replay.py    replay: answers recorded checks again under another schema

Only ``replay`` needs a running node. Start at validate.py.
"""
