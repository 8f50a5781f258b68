"""The embedded store: a multi-version database in one SQLite file or in memory, owned by one process.

Commits are numbered 1, 2, 3 … across all tenants. A row carries the commits that created and expired it, so the
snapshot of commit ``n`` always sees the rows with ``created <= n < expired``. One thread writes, and publishes each new
head after COMMIT; until then no snapshot sees the commit's rows. Reads run on the event loop, since most take less time
than a switch to a thread. Long ones run in *slices* of about a millisecond, and let the loop run in between.

Garbage collection publishes a higher horizon before it removes rows, and a read checks the horizon both before and
after it runs, so it misses nothing. With a file, reads and writes have a connection each and do not block each other.
In memory they share one, and a read may wait for the write in progress, about 10 µs per tuple written.

    the file      connection.py, layout.py (tables and triggers), free_space.py
    writes        commits.py → writer.py (the thread and the transaction) → changes.py (the statements), renames.py
    reads         versions.py, entities.py, lists.py, pages.py, key_scans.py, timed_scan.py, times.py and feed.py,
                  all through reader.py
    other tables  catalog.py (schemas, tenants, bundles), schedule.py, history.py, scans.py, undo.py

Start at store.py, which connects the parts.
"""

from ringward.storage.sqlite.connection import SqliteSettings
from ringward.storage.sqlite.store import SqliteStorage

__all__ = ["SqliteSettings", "SqliteStorage"]
