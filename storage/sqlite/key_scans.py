"""Runs the steps of ``storage/scans/key_scans.py`` and ``storage/scans/id_scans.py``, each in about a millisecond."""

from __future__ import annotations

import json
from itertools import chain

from ringward.model.snapshot import Snapshot
from ringward.model.turns import give_way
from ringward.storage.scans.id_scans import ROWS_PER_STEP, IdScan, Rows
from ringward.storage.scans.key_scans import Key, KeyStep, KeyStepResult, prefix_end
from ringward.storage.sqlite.feed import SqliteChangeReader
from ringward.storage.sqlite.layout import ROWS_PER_COMMIT
from ringward.storage.sqlite.pages import condition_of, parameters_of
from ringward.storage.sqlite.reader import CommitRange, Reader, Row

_MAX_ROWS = 500  # about a millisecond
_MAX_COUNTED = 2000  # the same


class SqliteKeyScanner:
    """Implements ``KeyScanner``."""

    def __init__(self, reader: Reader, commit_range: CommitRange, feed: SqliteChangeReader) -> None:
        self._reader = reader
        self._commit_range = commit_range
        self._feed = feed

    def max_step(self, *, only_counts: bool) -> int:
        """See KeyScanner."""
        return _MAX_COUNTED if only_counts else _MAX_ROWS

    async def step(self, tenant: str, snapshot: Snapshot, step: KeyStep) -> KeyStepResult:
        """See KeyScanner."""
        number = self._commit_range.number_of(snapshot)
        columns = step.order.columns
        key = ", ".join(columns[step.fixed :])
        places = ", ".join("?" * (len(columns) - step.fixed))
        equal = "".join(f" AND {column} = ?" for column in columns[: step.fixed])
        entries = (
            f"FROM {step.table.name} INDEXED BY {step.order.name} WHERE tenant = ?{equal} AND ({key}) >= ({places})"
        )
        values = (tenant, *step.start)
        # Find the step's last key first. As a bound, it includes all versions of that key, which a LIMIT would split.
        last = self._reader.rows(f"SELECT {key} {entries} ORDER BY {key} LIMIT 1 OFFSET ?", (*values, step.size - 1))

        # A unary plus keeps the planner from searching by that column instead of the key.
        conditions: dict[str, Row] = {"+id < ? AND +expired > ?": ((number + 1) * ROWS_PER_COMMIT, number)}
        if last:
            conditions[f"({key}) <= ({places})"] = last[0]
        if step.prefix:
            conditions["+entity_id >= ? AND +entity_id < ?"] = (step.prefix, prefix_end(step.prefix))
        rest = {f"+{column}": allowed for column, allowed in step.rest.items()}
        wanted = "count(*)" if step.only_counts else ", ".join((*step.table.columns, "id"))
        statement = f"SELECT {wanted} {entries} AND {' AND '.join(conditions)}{condition_of(rest)}"
        rows = self._reader.rows(statement, (*values, *chain(*conditions.values()), *parameters_of(rest)))

        self._commit_range.ensure_readable(number)
        await self._feed.ensure_kept(tenant, snapshot)
        await give_way()
        last_key = last[0] if last else None
        return KeyStepResult((), rows[0][0], last_key) if step.only_counts else KeyStepResult(rows, len(rows), last_key)

    async def id_step(self, tenant: str, snapshot: Snapshot, scan: IdScan, start: Key) -> Rows:
        """See KeyScanner."""
        number = self._commit_range.number_of(snapshot)
        type_column, id_column, *others = scan.order.columns
        equal = "".join(f" AND {column} = ?" for column in (type_column, *others[: len(scan.further)]))
        key = ", ".join(scan.open_columns)
        statement = (
            f"SELECT {', '.join(scan.table.columns)} FROM {scan.table.name} INDEXED BY {scan.order.name}"  # noqa: S608 - names are constants
            f" WHERE tenant = ?{equal} AND {id_column} IN (SELECT value FROM json_each(?))"
            f" AND ({key}) >= ({', '.join('?' * len(start))}) AND +id < ? AND +expired > ?"
            f" ORDER BY {id_column}, {key} LIMIT {ROWS_PER_STEP}"
        )
        ids = json.dumps(scan.ids, ensure_ascii=False)
        visible = ((number + 1) * ROWS_PER_COMMIT, number)
        rows = self._reader.rows(statement, (tenant, scan.type, *scan.further, ids, *start, *visible))

        self._commit_range.ensure_readable(number)
        await self._feed.ensure_kept(tenant, snapshot)
        return rows
