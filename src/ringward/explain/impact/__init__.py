"""Finds who gains and who loses access under a draft of the schema.

It compares both schemas over all stored entities at one snapshot, and stores nothing. What it cannot decide, because of
a limit or a rule that reads context data, is reported as unknown and never as unchanged. The draft reads renamed rows
through replay/draft_rows.py.

    comparer.py      handles CompareSchema: concurrency, the time limit, progress
    name_pairs.py    pairs the old and the new name of each renamed member
    affected.py      finds the members whose meaning may differ, from the schemas alone
    comparison.py    compares those members entity by entity, and counts the changes
    lookup.py        finds the subjects of many entities under both schemas, as the bit sets of bitsets.py
    data.py          reads the data, and groups entities that must have the same subjects
    summary.py       words the result

Start at comparer.py, then read comparison.py.
"""
