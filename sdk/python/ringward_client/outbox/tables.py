"""Reads and writes the two tables of the outbox, and the application's rows, on PostgreSQL and SQLite.

``ringward_outbox`` has *marks*: entities whose rows have changed. Applications only insert them, so their transactions
never wait for each other here. ``ringward_leases`` has the entities that are being delivered. Times are Unix seconds.
"""

from __future__ import annotations

import json
import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from datetime import date
from decimal import Decimal
from enum import Enum
from itertools import islice
from typing import Any, NamedTuple, Protocol, TypeVar
from uuid import UUID

from ..declarations import Declaration, Source
from ..keys import id_text
from ..rows import Row

T = TypeVar("T")

BATCH_SIZE = 500
"""How many entities one statement names, and one delivery takes."""

WRITE_LOCK = "UPDATE ringward_leases SET holder = holder WHERE 0"
"""SQL for SQLite, which fails a transaction that reads before it writes if another one wrote in between."""


class Transaction(Protocol):
    """A transaction in the application's database."""

    is_sqlite: bool

    def execute(self, statement: str, values: Sequence[object] = ()) -> Sequence[Any]:
        """Run SQL in which ``?`` stands for each value; return its rows, if it has any."""

    def select(self, source: Source, ids: Collection[str] | None) -> Iterable[Sequence[Any]]:
        """Yield key and value of the rows that count. ids: of which the key must be one; None for any."""


class Database(Protocol):
    """The application's database, as its ORM reaches it."""

    @property
    def declarations(self) -> Mapping[str, Declaration]:
        """By entity type. Raises InvalidDeclaration."""

    def transaction(self, *, is_snapshot: bool = False) -> AbstractContextManager[Transaction]:
        """Begin a transaction. is_snapshot: all its statements see one state."""

    def sleep(self, seconds: float) -> None:
        """Wait."""


class Mark(NamedTuple):
    """An entity to deliver. changed_at: None if nothing has changed, but a request may have been applied late.

    is_deleted: its row was deleted, though another may have the id by now. error: why Ringward refused it.
    """

    entity: str
    changed_at: float | None
    is_deleted: bool = False
    due_at: float = 0.0
    error: str = ""


class OutboxStatus(NamedTuple):
    """undelivered: how many entities. oldest_age: of their changes, in seconds. refused: up to 100, and why."""

    undelivered: int
    oldest_age: float
    refused: Mapping[str, str]


class TableWatch(NamedTuple):
    """The columns of a table that decide what entities of a type have. is_own: a row is the entity itself."""

    type: str
    table: Any
    key: Any
    columns: Sequence[Any]
    is_own: bool

    def changes(self, before: Iterable[Sequence[Any]], after: Iterable[Sequence[Any]]) -> dict[str, bool]:
        """Return each entity that differs between rows of key and columns, and whether it was deleted."""
        old, new = (
            {(id_text(row[0]), repr(row[1:])) for row in rows if row[0] is not None} for rows in (before, after)
        )
        kept = {key for key, _ in new}
        changed = old ^ new if self.columns else old - new
        return {f"{self.type}:{key}": self.is_own and key not in kept for key, _ in changed}


def watches_of(declarations: Iterable[Declaration]) -> list[TableWatch]:
    """Return what must be watched for changes."""
    watches: list[TableWatch] = []
    for kind, table, key, sources in declarations:
        columns: dict[tuple[Any, Any], dict[Any, None]] = defaultdict(dict, {(table, key): {}})
        for source in sources:
            columns[source.table, source.key] |= dict.fromkeys([source.value, *(each for each, _ in source.where)])
        watches += (TableWatch(kind, *place, [*found], n == 0) for n, (place, found) in enumerate(columns.items()))
    return watches


def mark_changes(transaction: Transaction, changes: Mapping[str, bool]) -> None:
    """Record what ``TableWatch.changes`` returned."""
    now = time.time()
    add_marks(transaction, [Mark(entity, now, is_deleted) for entity, is_deleted in changes.items()])


def add_marks(transaction: Transaction, marks: Iterable[Mark]) -> None:
    """Insert marks."""
    for part in batches(marks):
        values = ", ".join(["(?, ?, ?, ?, ?)"] * len(part))
        statement = f"INSERT INTO ringward_outbox ({', '.join(Mark._fields)}) VALUES {values}"  # noqa: S608 - constants
        transaction.execute(statement, [value for mark in part for value in mark])


def marks_of(transaction: Transaction, entities: Collection[str]) -> dict[int, Mark]:
    """Return the marks of up to ``BATCH_SIZE`` entities by id, except for repetitions that are not due."""
    rows = transaction.execute(
        f"SELECT id, {', '.join(Mark._fields)} FROM ringward_outbox"  # noqa: S608 - constants
        f" WHERE (changed_at IS NOT NULL OR due_at <= ?) AND entity IN ({_places(entities)})",
        [time.time(), *entities],
    )
    return {row[0]: Mark(*row[1:]) for row in rows}


def remove_marks(transaction: Transaction, ids: Iterable[int]) -> None:
    """Delete marks."""
    for part in batches(ids):
        transaction.execute(f"DELETE FROM ringward_outbox WHERE id IN ({_places(part)})", part)  # noqa: S608 - constants


def due_entities(transaction: Transaction) -> list[str]:
    """Return the entities of the oldest marks that are due and not being delivered."""
    rows = transaction.execute(
        "SELECT entity FROM ringward_outbox AS mark WHERE due_at <= ? AND NOT EXISTS"  # noqa: S608 - a number
        f" (SELECT 1 FROM ringward_leases WHERE entity = mark.entity AND ends_at > ?) ORDER BY id LIMIT {BATCH_SIZE}",
        [time.time()] * 2,
    )
    return [*dict.fromkeys(entity for (entity,) in rows)]


def status_of(transaction: Transaction) -> OutboxStatus:
    """Return what is waiting."""
    ((count, oldest),) = transaction.execute(
        "SELECT count(DISTINCT entity), min(changed_at) FROM ringward_outbox WHERE changed_at IS NOT NULL"
    )
    refused = transaction.execute("SELECT entity, error FROM ringward_outbox WHERE error <> '' ORDER BY id LIMIT 100")
    return OutboxStatus(count, max(0.0, time.time() - oldest) if count else 0.0, {row[0]: row[1] for row in refused})


def take_leases(transaction: Transaction, entities: Collection[str], holder: str, ends_at: float) -> set[str]:
    """Lease those of the entities that are free, and return them. The order keeps two takers from a deadlock."""
    rows = transaction.execute(
        f"INSERT INTO ringward_leases (entity, holder, ends_at) VALUES {', '.join(['(?, ?, ?)'] * len(entities))}"  # noqa: S608
        " ON CONFLICT (entity) DO UPDATE SET holder = excluded.holder, ends_at = excluded.ends_at"
        " WHERE ringward_leases.ends_at <= ? RETURNING entity",
        [*(value for entity in sorted(entities) for value in (entity, holder, ends_at)), time.time()],
    )
    return {entity for (entity,) in rows}


def change_leases(transaction: Transaction, entities: Collection[str], holder: str, ends_at: float | None) -> int:
    """Move the end of the leases that a holder still has, or with None release them; return how many there were."""
    start = "DELETE FROM ringward_leases" if ends_at is None else "UPDATE ringward_leases SET ends_at = ?"
    held = f"SELECT entity FROM ringward_leases WHERE holder = ? AND entity IN ({_places(entities)})"  # noqa: S608
    if not transaction.is_sqlite:
        held += ' ORDER BY entity COLLATE "C" FOR UPDATE'  # as in take_leases
    values = [*(() if ends_at is None else (ends_at,)), holder, *entities]
    return len(transaction.execute(f"{start} WHERE entity IN ({held}) RETURNING entity", values))


def last_generated_key(transaction: Transaction, table: str, column: str, quoted_column: str) -> int:
    """Return a number below the keys that the next INSERT generates. table: quoted."""
    highest = f"coalesce((SELECT max({quoted_column}) FROM {table}), 0)"  # noqa: S608 - quoted by the ORM
    if transaction.is_sqlite:
        return int(transaction.execute(f"SELECT {highest}")[0][0])
    statement = (
        f"SELECT least({highest}, CASE WHEN has_sequence_privilege(name, 'SELECT, USAGE')"  # noqa: S608
        " THEN coalesce(pg_sequence_last_value(name), 0) END) FROM pg_get_serial_sequence(?, ?) AS name"
    )
    return int(transaction.execute(statement, [table, column])[0][0])


def rows_of(transaction: Transaction, declaration: Declaration, ids: Collection[str] | None = None) -> Iterator[Row]:
    """Yield what the application's rows say about some entities of a type, or about all."""
    kind = declaration.type
    for source in declaration.sources:
        name, subject_type, subject_relation = source.name, source.subject_type, source.subject_relation
        for entity, value in transaction.select(source, ids):
            if entity is None or value is None or (ids is not None and id_text(entity) not in ids):
                continue
            if not subject_type:
                if value != []:  # which is what a missing attribute means, and has no kind
                    yield kind, id_text(entity), name, "", "", "", json.dumps(_plain(value), default=str)
            elif subject := id_text(value):
                yield kind, id_text(entity), name, subject_type, subject, subject_relation, ""


def by_type(entities: Iterable[str]) -> Mapping[str, set[str]]:
    """Return the ids of each type."""
    ids = defaultdict(set)
    for entity in entities:
        kind, _, name = entity.partition(":")
        ids[kind].add(name)
    return ids


def batches(items: Iterable[T]) -> Iterator[list[T]]:
    """Yield lists of ``BATCH_SIZE`` items."""
    rest = iter(items)
    while part := list(islice(rest, BATCH_SIZE)):
        yield part


def _places(values: Collection[object]) -> str:
    return ", ".join("?" * len(values))


def _plain(value: object) -> object:
    match value:
        case Enum():
            return _plain(value.value)
        case Decimal():
            return float(value)
        case date():
            return value.isoformat()
        case UUID():
            return str(value)
        case list() | tuple():
            return [*map(_plain, value)]
    return value
