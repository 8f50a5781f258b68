"""Reads all rows of many entities or subjects, in steps of a limited size.

A step takes a list of ids, and reads their rows from an index in the order of that list. If the step is full, its last
id may have more rows, so the next step begins with that id again. An id that fills a whole step gets steps of its own.

Unlike ``paging.py``, this never scans the tenant. Unlike ``key_scans.py``, it needs no statement for each id.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from typing import Any, NamedTuple

from ringward.model.turns import give_way
from ringward.storage.tables import Index, Table

ROWS_PER_STEP = 400  # about a millisecond of the event loop
_IDS_PER_STEP = 400
_NEXT = "\x01"  # no stored text contains NUL, so nothing lies between a text and the text with this appended

Rows = Sequence[Any]
"""Rows of the driver, each beginning with the table's columns."""


class IdScan(NamedTuple):
    """Selects the rows that have one of some ids in the second column of an index.

    Attributes:
        type: The value of the index's first column.
        ids: In a step they are in ascending order.
        further: The values of the columns that follow the id, if any. At least one column must be left open.
    """

    table: Table
    order: Index
    type: str
    ids: Collection[str]
    further: tuple[str, ...] = ()

    @property
    def open_columns(self) -> tuple[str, ...]:
        """The columns of the index that may have any value."""
        return self.order.columns[2 + len(self.further) :]


ReadIdStep = Callable[[IdScan, tuple[str, ...]], Awaitable[Rows]]
"""Returns the first ``ROWS_PER_STEP`` rows in the order of the index.

Its second argument is the lowest values of the open columns to read.
"""


async def scan_ids(read_step: ReadIdStep, scan: IdScan) -> AsyncIterator[Rows]:
    """Yield the rows of a scan, some at a time."""
    id_place = scan.table.columns.index(scan.order.columns[1])
    ids = sorted(scan.ids)
    done = 0
    while done < len(ids):
        some = ids[done : done + _IDS_PER_STEP]
        rows = await read_step(scan._replace(ids=some), ("",) * len(scan.open_columns))
        if len(rows) < ROWS_PER_STEP:
            done += len(some)
            yield rows
        elif (last_id := rows[-1][id_place]) != rows[0][id_place]:
            done += some.index(last_id)
            yield [row for row in rows if row[id_place] != last_id]
        else:
            done += some.index(last_id) + 1
            yield rows
            async for more in _after(read_step, scan._replace(ids=[last_id]), rows[-1]):
                yield more
        await give_way()


async def _after(read_step: ReadIdStep, scan: IdScan, row: Sequence[Any]) -> AsyncIterator[Rows]:
    """Yield the rows of one id that follow a row."""
    places = [scan.table.columns.index(column) for column in scan.open_columns]
    while True:
        await give_way()
        *leading, last = (row[place] for place in places)
        rows = await read_step(scan, (*leading, last + _NEXT))
        yield rows
        if len(rows) < ROWS_PER_STEP:
            return
        row = rows[-1]
