"""Runs write transactions.

A transaction is applied once or not at all, and is retried only if it is known not to be applied. Advisory locks order
conflicting writes, so that the later one always has the higher transaction id.

    groups.py               turns a group of writes from ``storage/write_queue.py`` into one transaction
    changes.py, authors.py  reduce its changes and authors to the arguments of the function ``ringward.write``
    transaction_record.py   calls that function, which gives it its id, its row and its snapshot
    writer.py, outcomes.py  retry conflicts, and resolve a commit whose answer was lost
    permits.py, locks.py    get the transaction a connection and its locks
    server_clock.py         translates deadlines to the server's clock
    filters.py, schedule.py                test preconditions, delete by broad filters, and read times
    catalog.py, history.py, decisions.py   the other tables, which are also read here
    row_entries.py                         searches the entries of the history that live rows hold
    collection.py, scans.py                garbage collection, and the statements of erasure and retention
    lease.py                               changes of the read lease

Start at groups.py.
"""
