"""Finds who gains and who loses access under a draft of the schema, or by a change of data.

It compares two *sides*, each a schema with data, at one snapshot, and stores nothing. What it cannot decide, because of
a limit or a rule that reads context data, is reported as unknown and never as unchanged. The draft reads renamed rows
through replay/draft_rows.py.

    for a draft      comparer.py handles CompareSchema, name_pairs.py pairs the names of each renamed member,
                     affected.py finds the members whose meaning may differ, draft_times.py compares them now and later
    for a change     previewer.py handles Preview, edited_rows.py shows the rows after the change,
                     reach.py finds the entities and subjects that it can affect,
                     timed_inputs.py the timed rows that they depend on
    timeline.py      lists the later starts and ends; timed_results.py joins the results of all times
    comparison.py    compares the sides entity by entity, and counts the changes
    lookup.py        finds the subjects of many entities on both sides, as the bit sets of bitsets.py
    data.py          defines the sides, reads their data, and groups entities that must have the same subjects
    limits.py        concurrency and the time limit
    summary.py       words the result

Start at comparer.py or previewer.py, then read comparison.py.
"""
