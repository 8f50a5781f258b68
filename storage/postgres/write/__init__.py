"""Runs write transactions.

A transaction is applied once or not at all, and is retried only if it is known not to be applied. Advisory locks order
conflicting writes, so that the later one always has the higher transaction id.

    groups.py               turns a group of writes from ``storage/write_queue.py`` into one transaction
    writer.py               retries conflicts, and resolves a COMMIT whose answer was lost
    permits.py, locks.py    get the transaction a connection and its locks
    transaction_record.py   gives it its id, its row and its snapshot
    changes.py, filters.py, schedule.py    the statements that change data and test preconditions
    catalog.py, history.py, decisions.py   the other tables, which are also read here
    collection.py, scans.py                garbage collection, and the statements of erasure and retention
    fence.py                               retries the first timed write once its table is free
    lease.py                               changes of the read lease

Start at groups.py.
"""
