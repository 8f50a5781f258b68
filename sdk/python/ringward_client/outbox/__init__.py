"""Keeps Ringward equal to an application's rows, for an ORM or for ``ringward sync`` (docs/adr/0022).

The application's transaction inserts a *mark* for each entity that it changes, so a rollback leaves no grant and an
outage stops no commit. A *delivery* then reads the entity's rows on both sides and writes the difference. It holds a
lease, so an older state never follows a newer one.

The *wanted* rows are the relationships and attributes that the application's tables produce. The *stored* rows are
those that Ringward has. A *watch* is a group of columns that a trigger observes; it is unrelated to ``Client.watch``.

    storage      tables.py (marks, and the interface that an ORM implements), leases.py,
                 journal.py (recent deliveries, which a failover may lose), privileges.py (who may change them)
    marking      watches.py (which columns), triggers/
    delivering   delivery.py, findings.py with selections.py (the rows for a mark), resolution.py (marks that name no
                 entity yet), wanted.py (one value for each row), missing_rows.py (deleted rows), remaining_marks.py
    safety       order.py (what must wait), catch_up.py (delivers that), withholding.py (writes, but no new grants while
                 a ban may be missing), links.py (inherited bans), denials.py (what may deny) with groups.py
    when         committed.py with receipts.py (right after a commit), worker.py (the rest), commands.py
    comparing    reconciliation.py (everything, and repairs), drift.py (in the background, and only reports),
                 twins.py (leaves out the other name of a renamed relation)

Start at delivery.py.
"""
