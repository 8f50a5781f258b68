"""Records answered checks in the decision log, and searches it.

A record is one line of JSON. By default, checks put their records in a queue and do not wait for the sink. In a durable
log, a recorded check is answered only after its record is committed.

    recording    recorder.py samples checks, records.py encodes them, group_commit.py commits a durable log;
                 slow_checks.py adds the checks of slow calls; context_mask.py hides fields of their context
    sinks        file.py writes rotated files, table.py a table that all nodes share
    searching    streams.py serves clients, through the port in search.py that both sinks implement;
                 deleted_tenants.py hides the records of a former tenant with the same id
    erasing      erasing.py removes a subject from the files

Start at recorder.py.
"""
