"""Defines ``ringward schema`` and its subcommands.

schema.py    write, read, list and diff, which call a node
rollout/     write and diff for many tenants
format.py    format, which needs no node
types.py     types, which needs no node
sources.py   reads and compiles the schema that the arguments name
findings.py  formats changed statements and affected rows

Before a schema is stored, it is compared with the stored data. Rows that it no longer admits are *orphaned*: they stay,
but checks ignore them. Rows that it admits again are *revived*. If a --fail-on option applies, nothing is stored.

Start at schema.py.
"""
