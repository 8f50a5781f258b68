"""Shrinks the file after many rows were removed.

SQLite keeps the pages of removed rows for later writes. In a file with *incremental vacuum*, a transaction can move the
last pages into free ones and cut them off, so writes wait for only one short step. Files that 0.8.0 or earlier created
lack that mode. They get it by being rewritten once, and writes wait for that. Reads go on in both cases.
"""

from __future__ import annotations

import sqlite3

from ringward.model.pacer import paced_step
from ringward.storage.sqlite.reader import Reader
from ringward.storage.sqlite.writer import SqliteWriter

# Less free space is kept, since the next writes will need it.
_MIN_FREE_BYTES = 2**20
_MIN_FREE_SHARE = 1 / 4

_PAGES_PER_STEP = 500  # about 20 ms
_INCREMENTAL = 2
_STATE = "SELECT * FROM pragma_page_size, pragma_page_count, pragma_freelist_count"


async def release_space(reader: Reader, writer: SqliteWriter) -> int:
    """See ``Storage.release_space``; raises as ``SqliteWriter.run``."""
    ((page_bytes, pages, free_pages),) = reader.rows(_STATE)
    if free_pages * page_bytes < _MIN_FREE_BYTES or free_pages < pages * _MIN_FREE_SHARE:
        return 0
    if await writer.run(_has_incremental_vacuum):
        # A fixed number of steps, since garbage collection may be freeing further pages meanwhile.
        for _ in range(0, free_pages, _PAGES_PER_STEP):
            async with paced_step():
                await writer.run(_cut_off_pages)
        await writer.empty_log()
    else:
        await writer.rewrite_file()
    ((_, pages_left, _),) = reader.rows(_STATE)
    return max(0, int((pages - pages_left) * page_bytes))


def _has_incremental_vacuum(connection: sqlite3.Connection) -> bool:
    return connection.execute("PRAGMA auto_vacuum").fetchall() == [(_INCREMENTAL,)]


def _cut_off_pages(connection: sqlite3.Connection) -> None:
    # The driver ends this statement after its first page, whatever number is given.
    for _ in range(_PAGES_PER_STEP):
        connection.execute("PRAGMA incremental_vacuum(1)").fetchall()
