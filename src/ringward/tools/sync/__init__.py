"""Keeps Ringward equal to the PostgreSQL tables of any application: ``ringward sync`` (docs/adr/0044).

It is the Python client's outbox (``ringward.sdk.outbox``) with a file in place of declared models. That package has
the triggers, the marks, the leases, the deliveries and the comparison. This one describes the tables to it.

    the file     file.py reads it, catalog.py describes the tables, and mapping.py joins the two into declarations
    the tables   connections.py reaches the database, database.py implements the outbox's interface, selects.py reads
                 rows, and installation.py creates the schema ``ringward_sync``
    delivering   delivery.py (what the file covers), rounds.py (the marks that are due), comparison.py (load and repair)
    running      worker.py (its threads), status.py, monitoring.py (metrics and probes)

Start at worker.py.
"""
