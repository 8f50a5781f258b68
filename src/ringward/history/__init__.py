"""Reads the past of a tenant: who changed what, and the state at an earlier moment. Nothing here changes data.

    entries.py        pages through the history of writes, and renamed.py follows its rows through renames
    moments.py        finds the state of a past moment, and runs a question at it
    lost_past.py      decides what can still be asked about a time before an erasure, with past_subject.py
    facts.py          reads all relationships and attributes of some entities at a snapshot

Start at moments.py.
"""
