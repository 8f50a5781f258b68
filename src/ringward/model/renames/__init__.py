"""Defines the renames of relations and attributes, which ``renamed from`` declares.

    names.py     one rename, the places where rows have its names, and the translation between them
    log.py       the steps that a tenant has taken, and which versions and names they still allow
    lineage.py   the names that a row of an earlier time has now

Start at log.py.
"""
