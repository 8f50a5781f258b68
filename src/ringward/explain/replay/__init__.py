"""Evaluates recorded checks again under another schema. The command's side is in tools/replay/.

A check is replayed at its recorded snapshot while that can be read, and otherwise at the newest.

    replayer.py       evaluates the checks
    masked_rules.py   makes rules fail that need masked context data, also for impact/
    draft_rows.py     reads the rows that a draft's renames have yet to copy, also for impact/

Start at replayer.py.
"""
