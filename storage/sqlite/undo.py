"""Reads the entries of an undo's rows, and decides about them.

Runs on the writer thread.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from sqlite3 import Connection

from ringward.model.history import ItemKind
from ringward.model.undo import RowUndo, Undo
from ringward.storage.history.entries import COLUMNS, time_of
from ringward.storage.history.erasure import MARKS
from ringward.storage.history.scans import Sql
from ringward.storage.history.undo import KeyPart, UndoDecisions
from ringward.storage.sqlite.layout import for_sqlite

_ENTRIES_OF_PART = f"""
SELECT {COLUMNS}
FROM (SELECT json_extract(value, '$[0]') AS wanted_type, json_extract(value, '$[1]') AS wanted_id FROM json_each(?2))
CROSS JOIN history INDEXED BY history_by_{{side}}
WHERE tenant = ?1 AND {{side}}_type = wanted_type AND {{side}}_id = wanted_id
    AND kind <= {ItemKind.ATTRIBUTE:d} AND {{other}}_id IN (SELECT value FROM json_each(?3))
"""  # noqa: S608 - constants


def decide_undo(
    connection: Connection, tenant: str, undo: Undo, parts: Sequence[KeyPart], time: float
) -> Sequence[RowUndo]:
    """Return what to do with each row at a Unix time."""
    marks = connection.execute(*for_sqlite(Sql(MARKS, (tenant,)))).fetchall()
    decisions = UndoDecisions(tenant, undo, marks=marks, time=time)
    for part in parts:
        statement = _ENTRIES_OF_PART.format(side=part.side, other=part.other_side)
        wanted = json.dumps(list(zip(part.types, part.ids, strict=True)))
        found = connection.execute(statement, (tenant, wanted, json.dumps(part.other_ids))).fetchall()
        decisions.add(part, [(time_of(row[0]), *row[1:]) for row in found])
    return decisions.rows()
