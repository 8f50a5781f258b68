"""Holds what both stores share for renames; ``model/renames/log.py`` explains the terms.

    twins.py   makes each write change both names of a live rename
    rows.py    describes the rows that a step copies or deletes

Start at twins.py.
"""
