"""The part that the wrappers of Django and SQLAlchemy share.

While a type has no triggers, wrappers around the ORM's writes mark its changes.
They miss raw SQL and the database's own cascades.
"""

from __future__ import annotations

import re
import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from ..declarations import Declaration
from ..keys import id_text
from .tables import WRITE_LOCK, Database, Mark, Transaction, add_marks
from .triggers.installation import audit

_RECHECK_S = 60.0

is_unstable = re.compile(r"\b(?:RAND(?:OM)?\(|LIMIT\b|FETCH FIRST\b|TABLESAMPLE\b)", re.IGNORECASE).search
"""Whether a condition in SQL may select other rows when it is evaluated again."""


class WrappedTypes:
    """Caches which types of one database lack triggers.

    Attributes:
        valid_until: The monotonic time at which they are looked up again.
    """

    def __init__(self) -> None:
        self.valid_until = 0.0
        self._types: Collection[str] = ()

    def get(self, database: Database, transaction: Transaction) -> Collection[str]:
        """Return the types that lack triggers.

        Args:
            transaction: A transaction that is about to write.
        """
        if time.monotonic() >= self.valid_until:
            if transaction.is_sqlite:
                transaction.execute(WRITE_LOCK)
            self._types = audit(database, transaction).logged().types
            self.valid_until = time.monotonic() + _RECHECK_S
        return self._types


class TableWatch(NamedTuple):
    """The columns of a table that decide the relations and attributes of a type's entities.

    Attributes:
        is_own: Whether a row is the entity itself.
    """

    type: str
    table: Any
    key: Any
    columns: Sequence[Any]
    is_own: bool

    def changes(self, before: Iterable[Sequence[Any]], after: Iterable[Sequence[Any]]) -> dict[str, bool]:
        """Return each entity whose rows differ, and whether it was deleted.

        A row is the key, followed by the watched columns.
        """
        old, new = (
            {(id_text(row[0]), repr(row[1:])) for row in rows if row[0] is not None} for rows in (before, after)
        )
        kept = {key for key, _ in new}
        # Without watched columns only deletions matter.
        changed = old ^ new if self.columns else old - new
        return {f"{self.type}:{key}": self.is_own and key not in kept for key, _ in changed}


def table_watches(declarations: Iterable[Declaration]) -> list[TableWatch]:
    """Return what must be watched for changes."""
    watches: list[TableWatch] = []
    for kind, table, key, sources in declarations:
        # The watched columns by table and key. The entity's own table comes first, and is watched even without columns.
        columns: dict[tuple[Any, Any], dict[Any, None]] = defaultdict(dict, {(table, key): {}})
        for source in sources:
            read = [*(each for each, _ in source.where), *(each for each, via in source.reads if via is None)]
            columns[source.table, source.key] |= dict.fromkeys([source.value, *read])
        watches += (TableWatch(kind, *place, [*found], n == 0) for n, (place, found) in enumerate(columns.items()))
    return watches


def mark_changes(transaction: Transaction, changes: Mapping[str, bool]) -> None:
    """Record what ``TableWatch.changes`` returned."""
    now = time.time()
    add_marks(transaction, [Mark(entity, now, is_deleted) for entity, is_deleted in changes.items()])


def last_generated_key(transaction: Transaction, table: str, column: str, quoted_column: str) -> int:
    """Return a number below the keys that the next INSERT generates.

    Args:
        table: The quoted name of the table.
    """
    highest = f"coalesce((SELECT max({quoted_column}) FROM {table}), 0)"  # noqa: S608 - quoted by the ORM
    if transaction.is_sqlite:
        return int(transaction.execute(f"SELECT {highest}")[0][0])
    statement = (
        f"SELECT least({highest}, CASE WHEN has_sequence_privilege(name, 'SELECT, USAGE')"  # noqa: S608
        " THEN coalesce(pg_sequence_last_value(name), 0) END) FROM pg_get_serial_sequence(?, ?) AS name"
    )
    return int(transaction.execute(statement, [table, column])[0][0])
