"""Generates and inspects the triggers on SQLite.

``REPLACE`` deletes conflicting rows without firing a trigger, so these are marked before an INSERT or UPDATE.
"""
# ruff: noqa: S608, D102 - names and texts are quoted

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping

from ..receipts import SQLITE_NOW
from ..tables import MARK_COLUMNS, WRITE_LOCK, Transaction, literal, quoted
from ..watches import REPLACED, WHOLE, Column, Watch
from .unique_keys import UniqueKey, unique_keys

_watch_of = re.compile(r"ringward_([0-9a-f]{12})_\w+").fullmatch


class SqliteTriggers:
    """The triggers of a SQLite database, with the methods of ``PostgresTriggers``.

    A trigger cannot reach from an attached database into the main one, so only tables of the main database get any.
    """

    def __init__(self, transaction: Transaction) -> None:
        self._transaction = transaction
        self._execute = transaction.execute
        self._definitions: dict[str, dict[str, str]] = {}
        self.installed: dict[str, str] = {}
        found = self._execute("SELECT type, name, tbl_name, sql FROM sqlite_master")
        self._kinds = {name.lower(): kind for kind, name, *_ in found}
        self.has_outbox = {"ringward_outbox", "ringward_leases"} <= {*self._kinds} and not transaction.schema
        for kind, name, table, sql in found:
            match = _watch_of(name) if kind == "trigger" else None
            if match:
                self.installed[match[1]] = table
                self._definitions.setdefault(match[1], {})[name] = sql

    def may_change(self) -> bool:
        return self.has_outbox

    def lock(self) -> None:
        self._execute(WRITE_LOCK)

    def exists(self, watch: Watch) -> bool:
        return bool(watch.key.schema) or watch.key.table.lower() in self._kinds

    def columns(self, watch: Watch) -> Collection[str]:
        if watch.key.schema not in ("", "main") or self._kinds.get(watch.key.table.lower()) != "table":
            return ()
        found = {name for (name,) in self._execute("SELECT name FROM pragma_table_xinfo(?)", [watch.key.table])}
        # SQLite's names ignore case, so accept the declaration's spelling too.
        return found | {each for each in watch.columns if each.lower() in map(str.lower, found)}

    def may_have_rows(self, watch: Watch) -> bool:
        return self.exists(watch) and bool(self._execute(f"SELECT 1 FROM {quoted(*watch.key[:2])} LIMIT 1"))

    def records(self, watch: Watch) -> bool:
        """Return whether the triggers watch all columns of a watch, perhaps among others, and all unique keys."""
        if not self.columns(watch) or self.installed.get(watch.name, "").lower() != watch.key.table.lower():
            return False
        present = self._definitions[watch.name]
        on_update = present.get(f"ringward_{watch.name}_after_update", "")

        def are_watched(columns: Iterable[str]) -> bool:
            return all(_differ([each]) in on_update for each in columns)

        # Triggers that watch further columns may cover a key without a BEFORE trigger.
        keys = [each for each in self._keys(watch) if not (_has_same_mark(each, watch) and are_watched(each.reads))]
        return (
            {*self._wanted(watch, keys)} <= {*present}
            and are_watched(watch.columns)
            and all(each.conflict in present[f"ringward_{watch.name}_before_insert"] for each in keys)
        )

    def missed_statements(self, _watch: Watch) -> list[str]:
        return []

    def removal(self, name: str) -> list[str]:
        return [f"DROP TRIGGER {each}" for each in self._definitions.get(name, ())]

    def renewal(self, watch: Watch) -> list[str]:
        wanted = self._wanted(watch, self._keys(watch))
        return [] if wanted == self._definitions.get(watch.name) else [*self.removal(watch.name), *wanted.values()]

    def _wanted(self, watch: Watch, keys: Collection[UniqueKey]) -> Mapping[str, str]:
        """Return the definition of each trigger by its name."""
        own = str(int(watch.is_own))
        table = quoted(watch.key.table)
        # An SQL condition: an entity's own row has changed its key, so the entity with the old key is deleted.
        moved = f"{own} AND {_differ([watch.key.name])}"
        update = [_mark(watch, "OLD", is_whole=moved, is_deleted=moved), _mark(watch, "NEW", is_whole=moved)]
        # For each event, the trigger's WHEN condition and the SELECTs of its marks.
        events = {
            "AFTER DELETE": ("1", [_mark(watch, "OLD", is_whole=own, is_deleted=own)]),
            "AFTER UPDATE": (_differ(watch.columns), update),
        }
        if watch.sources:
            events["AFTER INSERT"] = ("1", [_mark(watch, "NEW", is_whole=own)])
        if keys:
            prefix = f"{watch.type}/{REPLACED}:" if watch.is_own else ""
            replaced = [f"{_mark(watch, table, is_whole=own, prefix=prefix)} AND {key.conflict}" for key in keys]
            events["BEFORE INSERT"] = ("1", replaced)
            events["BEFORE UPDATE"] = (_differ(name for key in keys for name in key.reads), replaced)
        definitions = {}
        for event, (condition, marks) in events.items():
            name = f"ringward_{watch.name}_{event.lower().replace(' ', '_')}"
            definitions[name] = (
                f"CREATE TRIGGER {name} {event} ON {table} WHEN {condition} BEGIN\n"
                f"  INSERT INTO ringward_outbox ({MARK_COLUMNS}) {' UNION '.join(marks)};\nEND"
            )
        return definitions

    def _keys(self, watch: Watch) -> list[UniqueKey]:
        """Return the keys whose conflicts the AFTER triggers do not cover."""
        keys = sorted(unique_keys(self._transaction, watch.key.table))
        return [each for each in keys if not (_has_same_mark(each, watch) and {*each.reads} <= {*watch.columns})]


def _has_same_mark(key: UniqueKey, watch: Watch) -> bool:
    """Return whether rows that conflict on a key have the same entity and subject."""
    return all((each.name, "BINARY") in key.parts for each in (watch.key, watch.subject) if each)


def _mark(watch: Watch, row: str, *, is_whole: str, is_deleted: str = "0", prefix: str = "") -> str:
    """Return a SELECT of the mark for OLD, NEW or each row of a table.

    It ends with a WHERE clause, to which the caller may add conditions.

    Args:
        is_whole: An SQL condition for delivering the whole entity.
        is_deleted: An SQL condition for marking the entity as deleted.
    """
    scope = literal(watch.version) + (f" || ':' || {_text(row, watch.subject)}" if watch.subject else "")
    source = "" if row in ("OLD", "NEW") else f" FROM {row}"
    present = " AND ".join(f"{row}.{quoted(each.name)} IS NOT NULL" for each in (watch.key, watch.subject) if each)
    return (
        f"SELECT {literal(prefix or watch.prefix)} || {_text(row, watch.key)}, {SQLITE_NOW}, {is_deleted}, 0,"
        f" CASE WHEN {is_whole} THEN '{WHOLE}' ELSE {scope} END{source} WHERE {present}"
    )


def _text(row: str, column: Column) -> str:
    return f"{row}.{quoted(column.name)}" if column.is_id else f"quote({row}.{quoted(column.name)})"


def _differ(columns: Iterable[str]) -> str:
    return " OR ".join(f"OLD.{quoted(each)} IS NOT NEW.{quoted(each)} COLLATE BINARY" for each in columns)
