"""Reads and writes the marks of the outbox, on PostgreSQL and SQLite, and declares what it needs of an ORM.

``ringward_outbox`` has *marks*: entities whose rows have changed. Applications only insert them, so their transactions
never wait for each other here. Times are Unix seconds.

The column ``due_at`` is 0 in a new mark. A negative value is the next stage of a change that waits; see order.py. In
both, ``error`` holds the mark's scope, which says what part of the entity to deliver; a mark without one stands for the
whole entity. If ``due_at`` is a time, ``error`` holds the reason of a refusal, if any.

In an outbox that serves several tenants, marks and leases name an entity as ``document:acme/7``. A transaction for the
tenant ``acme`` sees that entity as ``document:7``, and sees no other tenant's.
"""

from __future__ import annotations

import json
import re
import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from itertools import islice
from typing import Any, NamedTuple, Protocol

from ..declarations import Declaration, InvalidDeclaration, Source
from .receipts import Receipt
from .watches import ALL, UNPLACED, Watch, parts_of

DIALECTS = ("postgresql", "sqlite")

BATCH_SIZE = 500
"""How many entities one statement names, and one delivery takes."""

MAX_EXAMPLES = 100

MARK_COLUMNS = "entity, changed_at, is_deleted, due_at, error"

IS_OF_ENTITY = f"replace(entity, '/{ALL}:', '') = entity"
"""Leaves out the marks that ask for the comparison of a type."""

HAS_START = "entity LIKE ? ESCAPE '!'"
"""Takes one of the values that ``of_types`` returns."""

WRITE_LOCK = "UPDATE ringward_leases SET holder = holder WHERE 0"
"""Takes SQLite's write lock, since a transaction that reads first fails if another one writes before it does."""

_PROGRESS = "/drift"  # its row in ringward_leases


class Transaction(Protocol):
    """A transaction in the application's database.

    Attributes:
        schema: The database schema of the outbox; empty for the search path.
        tenant: Whose marks, leases and rows it reads, if the outbox serves several tenants; else empty.
    """

    is_sqlite: bool
    schema: str
    tenant: str

    def execute(self, statement: str, values: Sequence[object] = ()) -> Sequence[Any]:
        """Run SQL in which ``?`` stands for each value; return its rows, if it has any."""

    def select(
        self, source: Source, ids: Collection[str] | None, subjects: Collection[str] | None = None
    ) -> Iterable[Sequence[Any]]:
        """Yield the key and the value of a source's rows that count.

        A third element, if there is one, is the text of the row's ``RowPeriod``, or a ``RowFault``.

        The result includes at least the rows with these ids and subjects; None stands for all. Raises the database's
        error if row-level security could hide a row.
        """

    def loaded(self, column: Any, stored: Sequence[object]) -> Sequence[object]:
        """Return what the ORM reads from a column that holds these values, which on PostgreSQL are given as text."""


class Database(Protocol):
    """The application's database, as its ORM reaches it.

    Attributes:
        install_step: How the user installs the triggers, for error messages.
        bypass_step: How the user lets deliveries bypass row-level security, for error messages.
    """

    install_step: str
    bypass_step: str

    @property
    def declarations(self) -> Mapping[str, Declaration]:
        """The declarations by entity type.

        Raises InvalidDeclaration.
        """

    @property
    def watches(self) -> Sequence[Watch]:
        """The watches of the declarations."""

    @property
    def table_names(self) -> Collection[str]:
        """All tables of the application, declared or not."""

    def stores(self, declaration: Declaration) -> bool:
        """Return whether the rows of a type belong in this database, and not in another of the application."""

    def transaction(
        self, *, is_snapshot: bool = False, as_application: bool = False
    ) -> AbstractContextManager[Transaction]:
        """Begin a transaction.

        Args:
            is_snapshot: Whether all its statements must see the same state.
            as_application: Use the application's connection, and not the one that was configured for deliveries.
        """

    def sleep(self, seconds: float) -> None:
        """Wait."""


class Mark(NamedTuple):
    """A record that an entity must be delivered.

    Attributes:
        changed_at: None for a repeat delivery: nothing has changed, but a request without a reply may be applied late.
        is_deleted: Whether the entity's row was deleted. Another row may have its id by now.
        due_at: The time from which the worker delivers it; 0 for at once, or the negated stage that waits.
        error: Why Ringward refused it.
        scope: What to deliver; see watches.py. Only a trigger sets it.
    """

    entity: str
    changed_at: float | None
    is_deleted: bool = False
    due_at: float = 0.0
    error: str = ""
    scope: str = ""


class Progress(NamedTuple):
    """The state of the background comparison in drift.py.

    Attributes:
        compared_at: When the last complete pass ended.
        earlier: The differences that the last pass found.
        found: The differences that the current pass has found.
        scan: The name of the current scan.
        token: The position within that scan.
        has_failed: Whether a page of the current pass has failed.
    """

    compared_at: float | None = None
    earlier: Sequence[str] = ()
    found: Sequence[str] = ()
    scan: str = ""
    token: str = ""
    has_failed: bool = False

    @property
    def drift(self) -> list[str]:
        """The differences of both passes."""
        return [*dict.fromkeys([*self.found, *self.earlier])][:MAX_EXAMPLES]


class _Backlog(NamedTuple):
    undelivered: int
    oldest_age: float
    refused: Mapping[str, str]


class OutboxStatus(_Backlog):
    """The state of the outbox.

    ``drift``, ``compared_at`` and ``unrecorded`` are not part of the tuple.

    Attributes:
        undelivered: The number of entities with undelivered changes.
        oldest_age: The age of the oldest such change, in seconds.
        refused: Up to 100 refused entities, each with the reason. The types that await a repair come first.
        drift: Up to 100 differences that the worker has found.
        compared_at: The Unix time at which the worker's last complete comparison ended.
        unrecorded: The types that lack triggers, each with the reason and the remedy. ``undelivered`` does not count
            the changes that are missed.
    """

    drift: Sequence[str] = ()
    compared_at: float | None = None
    unrecorded: Mapping[str, str] = {}


@contextmanager
def naming_hidden_rows(database: Database) -> Iterator[None]:
    """Turn an error about privileges or row-level security into InvalidDeclaration, with the remedy."""
    try:
        yield
    except Exception as error:
        cause = error.__cause__  # the driver's
        # 42501 is insufficient_privilege.
        if "42501" not in (getattr(cause, "sqlstate", ""), getattr(cause, "pgcode", "")):
            raise
        reason = str(cause).splitlines()[0]
        remedy = f"{database.bypass_step} for a role that may read the tables and has BYPASSRLS"
        if re.search("ringward_(outbox|leases)", reason):
            remedy = (
                "GRANT SELECT, INSERT, UPDATE, DELETE ON ringward_outbox, ringward_leases, and USAGE ON SEQUENCE"
                f" ringward_outbox_id_seq, to the role that delivers, or {remedy}"
            )
        raise InvalidDeclaration(f"the outbox must see all rows: {reason}; {remedy}") from error


def qualified(entity: str, tenant: str) -> str:
    """Return the name of an entity in the outbox's tables."""
    return entity.replace(":", f":{tenant}/", 1) if tenant else entity


def unqualified(name: str, tenant: str) -> str:
    """Return the entity of a tenant that has a name in the outbox's tables."""
    return name.replace(f":{tenant}/", ":", 1) if tenant else name


def add_marks(transaction: Transaction, marks: Iterable[Mark]) -> None:
    """Insert marks."""
    for part in batches(marks):
        values = ", ".join(["(?, ?, ?, ?, ?)"] * len(part))
        statement = f"INSERT INTO ringward_outbox ({MARK_COLUMNS}) VALUES {values}"  # noqa: S608 - constants
        rows = ((qualified(mark.entity, transaction.tenant), *mark[1:4], mark.error or mark.scope) for mark in part)
        transaction.execute(statement, [value for row in rows for value in row])


def marks_where(transaction: Transaction, condition: str, values: Sequence[object]) -> dict[int, Mark]:
    """Return the marks that meet a condition, by id. It may end with an order and a limit."""
    rows = transaction.execute(f"SELECT id, {MARK_COLUMNS} FROM ringward_outbox WHERE {condition}", values)  # noqa: S608 - constants
    return {row[0]: _mark(row[1:], transaction.tenant) for row in rows}


def marks_of(transaction: Transaction, entities: Collection[str]) -> dict[int, Mark]:
    """Return the marks of up to ``BATCH_SIZE`` entities by id, except for repeat deliveries that are not due yet."""
    names = [qualified(each, transaction.tenant) for each in entities]
    condition = f"(changed_at IS NOT NULL OR due_at <= ?) AND entity IN ({places(names)})"
    return marks_where(transaction, condition, [time.time(), *names]) if names else {}


def of_types(transaction: Transaction, kinds: Collection[str]) -> tuple[str, list[str]]:
    """Return a condition for the marks of some types that may be of the transaction's tenant, and its values."""
    starts = [each for kind in sorted(kinds) for each in (qualified(f"{kind}:", transaction.tenant), f"{kind}/")]
    condition = " OR ".join([HAS_START] * len(starts))
    return f"({condition}) AND {IS_OF_ENTITY}", [re.sub("[!%_]", r"!\g<0>", each) + "%" for each in starts]


def undelivered_marks(transaction: Transaction, entities: Iterable[str]) -> list[Mark]:
    """Return the marks of the changes of any number of entities, also those that don't name their tenant yet."""
    names = {
        name: each
        for each in entities
        for name in (qualified(each, transaction.tenant), each.replace(":", f"/{UNPLACED}:", 1))
    }
    start = f"SELECT DISTINCT {MARK_COLUMNS} FROM ringward_outbox WHERE changed_at IS NOT NULL"  # noqa: S608 - constants
    rows = (
        row for part in batches(names) for row in transaction.execute(f"{start} AND entity IN ({places(part)})", part)
    )
    return [_mark(row, "")._replace(entity=names[row[0]]) for row in rows]


def take_marks(transaction: Transaction, entities: Collection[str]) -> list[Mark]:
    """Delete and return the marks of up to ``BATCH_SIZE`` entities."""
    statement = f"DELETE FROM ringward_outbox WHERE entity IN ({places(entities)}) RETURNING {MARK_COLUMNS}"  # noqa: S608
    names = [qualified(each, transaction.tenant) for each in entities]
    return [_mark(row, transaction.tenant) for row in transaction.execute(statement, names)]


def remove_marks(transaction: Transaction, ids: Iterable[int]) -> None:
    """Delete marks."""
    for part in batches(ids):
        transaction.execute(f"DELETE FROM ringward_outbox WHERE id IN ({places(part)})", part)  # noqa: S608 - constants


def due_entities(transaction: Transaction, *, except_types: Collection[str]) -> list[str]:
    """Return the entities of the oldest marks that are due, neither wait nor are being delivered."""
    # The marks of a type begin with ``type:``, or with ``type/`` if they are unresolved.
    others = " AND substr(entity, 1, ?) NOT IN (?, ?)" * len(except_types)
    # NOT EXISTS would become a join, which reads all leases for each mark if the statistics are of empty tables.
    rows = transaction.execute(
        "SELECT entity FROM ringward_outbox AS mark WHERE due_at BETWEEN 0 AND ?"  # noqa: S608 - constants
        f" AND coalesce((SELECT ends_at FROM ringward_leases WHERE entity = mark.entity), 0) <= ?{others}"
        f" ORDER BY id LIMIT {BATCH_SIZE}",
        [time.time()] * 2 + [each for kind in except_types for each in (len(kind) + 1, f"{kind}:", f"{kind}/")],
    )
    return [*dict.fromkeys(entity for (entity,) in rows)]


def unresolved_marks(transaction: Transaction) -> dict[int, str]:
    """Return the entity of each unresolved mark, by id."""
    rows = transaction.execute("SELECT id, entity FROM ringward_outbox WHERE entity LIKE '%/%:%'")
    return {number: entity for number, entity in rows if parts_of(entity)[1]}


def has_unresolved_marks(transaction: Transaction, kind: str) -> bool:
    """Return whether a type has unresolved marks that were not refused."""
    statement = "SELECT 1 FROM ringward_outbox WHERE substr(entity, 1, ?) = ? AND (due_at = 0 OR error = '') LIMIT 1"
    return bool(transaction.execute(statement, [len(kind) + 1, f"{kind}/"]))


def receipted_entities(transaction: Transaction, receipts: Collection[Receipt]) -> list[str]:
    """Return the entities of the remaining marks that some receipts identify."""
    start = "SELECT entity FROM ringward_outbox WHERE due_at <= 0"
    if not transaction.is_sqlite:
        # For each time, the lowest id comes last and wins.
        first_ids = dict(sorted(receipts, reverse=True))
        statement = f"{start} AND changed_at = ? AND id >= ?"
        rows = [row for receipt in first_ids.items() for row in transaction.execute(statement, receipt)]
    elif transaction.execute("SELECT 1 FROM sqlite_master WHERE name = 'ringward_outbox'"):
        rows = [*transaction.execute(f"{start} AND changed_at >= ?", [min(receipts).changed_at])]
    else:
        rows = []
    return [*dict.fromkeys(entity for (entity,) in rows)]


def status_of(transaction: Transaction) -> OutboxStatus:
    """Return the status of the outbox."""
    ((count, oldest),) = transaction.execute(
        "SELECT count(DISTINCT entity), min(changed_at) FROM ringward_outbox WHERE changed_at IS NOT NULL"
    )
    # The marks for whole types come first. The id of an entity may look like one, but follows a colon of its own.
    refused = transaction.execute(
        "SELECT entity, error FROM ringward_outbox WHERE error <> '' AND due_at > 0"
        " ORDER BY (entity LIKE ? AND entity NOT LIKE ?) DESC, id LIMIT ?",
        [f"%/{ALL}:%", "%:%:%", MAX_EXAMPLES],
    )
    status = OutboxStatus(count, max(0.0, time.time() - oldest) if count else 0.0, {row[0]: row[1] for row in refused})
    progress, _ = progress_of(transaction)
    status.drift = progress.drift
    status.compared_at = progress.compared_at
    return status


def progress_of(transaction: Transaction) -> tuple[Progress, float]:
    """Return the state of the background comparison, and when its next step is due."""
    rows = transaction.execute("SELECT holder, ends_at FROM ringward_leases WHERE entity = ?", [_PROGRESS])
    return (Progress(*json.loads(rows[0][0])), rows[0][1]) if rows else (Progress(), 0.0)


def save_progress(
    transaction: Transaction, progress: Progress, *, due_at: float, if_due_at: float | None = None
) -> bool:
    """Store the progress, and return whether it was stored.

    Args:
        due_at: When the next step is due.
        if_due_at: Store only if this is still the due time, which means that no other process has changed it.
    """
    # Compare with a tolerance: with extra_float_digits = 0, PostgreSQL rounds the times that it returns.
    statement = (
        "INSERT INTO ringward_leases (entity, holder, ends_at) VALUES (?, ?, ?)"
        " ON CONFLICT (entity) DO UPDATE SET holder = excluded.holder, ends_at = excluded.ends_at"
        " WHERE abs(ringward_leases.ends_at - coalesce(?, ringward_leases.ends_at)) < 0.001 RETURNING 1"
    )
    return bool(transaction.execute(statement, [_PROGRESS, json.dumps(progress), due_at, if_due_at]))


def by_type(entities: Iterable[str]) -> Mapping[str, set[str]]:
    """Return the ids of each type."""
    ids = defaultdict(set)
    for entity in entities:
        kind, _, name = entity.partition(":")
        ids[kind].add(name)
    return ids


def batches[T](items: Iterable[T]) -> Iterator[list[T]]:
    """Yield lists of ``BATCH_SIZE`` items."""
    rest = iter(items)
    while part := list(islice(rest, BATCH_SIZE)):
        yield part


def places(values: Collection[object]) -> str:
    """Return a ``?`` for each value."""
    return ", ".join("?" * len(values))


def quoted(*names: str) -> str:
    """Return a qualified SQL identifier, leaving out empty parts."""
    return ".".join('"' + name.replace('"', '""') + '"' for name in names if name)


def literal(text: str) -> str:
    """Return an SQL string literal."""
    return "'" + text.replace("'", "''") + "'"


def _mark(row: Sequence[Any], tenant: str) -> Mark:
    name, changed_at, is_deleted, due_at, text = row
    error, scope = (text, "") if due_at > 0 else ("", text)
    return Mark(unqualified(name, tenant), changed_at, is_deleted, due_at, error, scope)
