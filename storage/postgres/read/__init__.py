"""Reads heads, data at snapshots, and the change feed.

Heads and the feed come from the writer, so they include every acknowledged write. A read at a snapshot may use the
replica. Its statement also returns the horizon and its own snapshot, which prove that the rows are complete; without
that *proof* they are not used.

    heads         heads.py (when to run which statement), head_query.py (the full statement and its rows),
                  changed_tenants.py (its search for the tenants that changed), unseen.py (new writes), lease.py
    at snapshots  reading.py (chooses the server), snapshot_query.py (the proof), replica.py
    the queries   entities.py (checks), lists.py (lookups), versions.py (the tenant index), pages.py,
                  key_scans.py, timed_scan.py, times.py
    the feed      feed.py, commit_notifier.py (wakes callers that wait for a commit)

Start at heads.py for the head read, and at reading.py for reads of data.
"""
