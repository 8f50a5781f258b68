"""Adds passes of the retention and changes by SQL to a random history."""

import asyncpg
import pytest

from ringward.model.errors import FailedPrecondition
from ringward.model.periods import ALWAYS
from ringward.model.tuples import RelationTuple
from ringward.storage.tables import TUPLES
from tests.history.clocked_node import TICK_S
from tests.history.model import Grant
from tests.history.random_history import REFUSED, RandomHistory

_COLUMNS = f"(tenant, {', '.join(TUPLES.columns)})"
_KEY = "($1, $2, $3, $4, $5, $6, $7)"


class IncompleteHistory(RandomHistory):
    """A history whose model still knows what the node's history has lost."""

    def __init__(self, node, random, seen):
        super().__init__(node, random, seen)
        resets = random.choice([0, 3]) if node.uri else 0
        self.weights = self.weights | {"ask": 0, "collect_garbage": 4, "remove_entries": 8, "reset": resets}
        self._retention_s = random.choice([0.25, 3])
        self._complete_since = node.now
        self._has_reset = False

    async def remove_entries(self, _tenant):
        self._seen["entries are removed"] += await self._node.storage.history.remove(self._retention_s)
        if watermark := await self._node.storage.history.complete_since():
            self._complete_since = max(self._complete_since, watermark.timestamp())

    async def reset(self, tenant):
        """Delete some relationships by SQL, and make others permanent."""
        connection = await asyncpg.connect(self._node.uri)
        try:
            async with connection.transaction():
                for key in self._grants(tenant, 8):
                    await self._change_by_sql(connection, tenant, key)
                await connection.execute("INSERT INTO ringward.transactions (tenant) VALUES ('')")
        finally:
            await connection.close()
        tenant.change(self._node.now, None, {})
        self._complete_since = self._node.now
        self._has_reset = True

    async def _change_by_sql(self, connection, tenant, key):
        for table in ("tuples", "schedule"):
            await connection.execute(f"DELETE FROM ringward.{table} WHERE {_COLUMNS} = {_KEY}", tenant.name, *key)
        tenant.rows.pop(key, None)
        if self._random.random() < 0.4:
            await connection.execute(f"INSERT INTO ringward.tuples {_COLUMNS} VALUES {_KEY}", tenant.name, *key)
            tenant.rows[key] = Grant(ALWAYS)
        self._log("   ", key, tenant.rows.get(key))

    async def undo(self, tenant, selection=None):
        selection = selection or self._selection(tenant)
        if selection.since is None:
            selection = selection._replace(since=self._complete_since, until=self._node.now)
        if self._start < selection.since < self._complete_since:
            with pytest.raises(FailedPrecondition):
                await self._node.call("Undo/Plan", selection.request(tenant.name))
            self._seen["refused as incomplete"] += 1
        if selection.until >= self._complete_since:
            await super().undo(tenant, selection._replace(since=max(selection.since, self._complete_since)))

    async def _apply_undo(self, tenant, selection, request):
        plan = await self._node.call("Undo/Plan", selection.request(tenant.name))
        if "cannot be applied" not in "".join(plan[-1].summary.warnings):
            return await super()._apply_undo(tenant, selection, request)
        with pytest.raises(FailedPrecondition, match="may be a ban"):
            await self._node.call("Undo/Apply", request, self._actor())
        return REFUSED

    def _rows_to_undo(self, tenant, selection):
        rows = super()._rows_to_undo(tenant, selection)
        since = min(row.first.time for row in rows.values())
        is_state_gone = since <= max(self._collected_until, tenant.erased_until) + TICK_S
        for row in rows.values():
            is_write = isinstance(row.key, RelationTuple) and row.first.after is not None
            was_removed = tenant.removals.get(row.key, 0) >= row.first.time
            row.may_be_unknown = is_state_gone and is_write and (self._has_reset or was_removed)
        return rows
