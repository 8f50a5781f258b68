"""Reads the entries of an undo's rows, for a plan on the event loop and for the undo itself on the writer thread."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from sqlite3 import Connection

from ringward.model.turns import give_way
from ringward.model.undo import RowUndo, Undo
from ringward.storage.history.entries import COLUMNS, microseconds_of, time_of
from ringward.storage.history.erasure import MARKS
from ringward.storage.history.retention import WATERMARK, watermark_of
from ringward.storage.history.scans import Sql
from ringward.storage.history.undo import OTHER_SIDE, KeyPart, UndoDecisions, parts_of
from ringward.storage.sqlite.layout import for_sqlite
from ringward.storage.sqlite.reader import Reader, Row

# Parameters: the tenant, then a window's type, id, position, size and other ids.
_BACKWARDS = """
FROM history INDEXED BY history_by_{side}
WHERE tenant = ?1 AND {side}_type = ?2 AND {side}_id = ?3 AND (changed_at, id) < (?4, ?5)
ORDER BY changed_at DESC, id DESC
"""
_WINDOW = f"""
SELECT {COLUMNS}, is_oldest
FROM (SELECT *, rowid IS (SELECT rowid {_BACKWARDS} LIMIT 1 OFFSET ?6 - 1) AS is_oldest {_BACKWARDS} LIMIT ?6)
WHERE is_oldest OR {{other}}_id IN (SELECT value FROM json_each(?7))
"""  # noqa: S608 - constants
_WINDOWS = {side: _WINDOW.format(side=side, other=other) for side, other in OTHER_SIDE.items()}


async def plan_undo(reader: Reader, tenant: str, undo: Undo, time: float) -> Sequence[RowUndo]:
    """Return what to do with each row at a Unix time, while writes and checks go on."""
    decisions = UndoDecisions(tenant, undo, marks=reader.rows(*for_sqlite(Sql(MARKS, (tenant,)))), time=time)
    for _ in _steps(reader.rows, tenant, decisions, await parts_of(undo)):
        await give_way()
    return decisions.rows()


def decide_undo(
    connection: Connection, tenant: str, undo: Undo, parts: Sequence[KeyPart], time: float
) -> Sequence[RowUndo]:
    """Return what to do with each row at a Unix time, within the writer's transaction."""

    def fetch(statement: str, parameters: Sequence[object]) -> list[Row]:
        return connection.execute(statement, parameters).fetchall()

    decisions = UndoDecisions(tenant, undo, marks=fetch(*for_sqlite(Sql(MARKS, (tenant,)))), time=time)
    for _ in _steps(fetch, tenant, decisions, parts):
        pass
    return decisions.rows()


def _steps(
    fetch: Callable[[str, Sequence[object]], list[Row]], tenant: str, decisions: UndoDecisions, parts: Sequence[KeyPart]
) -> Iterator[None]:
    """Make the decisions, and yield after each window."""
    for part in parts:
        decisions.begin(part)
        for windows in decisions.reads(part):
            for window in windows:
                before = (microseconds_of(window.before.time), window.before.id)
                parameters = (tenant, window.type, window.id, *before, window.size, json.dumps(window.other_ids))
                decisions.add(window, [(time_of(row[0]), *row[1:]) for row in fetch(_WINDOWS[window.side], parameters)])
                yield
        ((watermark,),) = fetch(*for_sqlite(Sql(WATERMARK)))
        decisions.decide(watermark_of(watermark))
