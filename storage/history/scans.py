"""Scans a tenant's rows in windows, with SQL that both stores accept.

Erasure and the history's retention use it.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, NamedTuple, Protocol

from ringward.model.history import Author

_KEYS: Mapping[str, Sequence[str]] = {  # what follows the tenant in a unique index
    "tuples": ("id",),
    "schedule": ("id",),
    "attributes": ("id",),
    "history": ("changed_at", "id"),
    "decisions": ("decided_at", "id"),
    "schemas": ("version",),
    "bundles": ("name",),
}


class Sql(NamedTuple):
    """A statement or a condition, with its arguments.

    The text names tables as ``ringward.TABLE``, and its arguments as ``$1``, ``$2`` …
    """

    text: str
    arguments: Sequence[object] = ()

    def then(self, text: str, *arguments: object) -> Sql:
        """Return this followed by more text, in which ``{0}``, ``{1}`` … stand for further arguments."""
        names = (f"${len(self.arguments) + place}" for place in range(1, len(arguments) + 1))
        return Sql(f"{self.text} {text.format(*names)}", (*self.arguments, *arguments))

    def after(self, text: str, *arguments: object) -> Sql:
        """Return this with more text in front, whose arguments are written as for ``then``."""
        added = Sql("", self.arguments).then(text, *arguments)
        return Sql(f"{added.text} {self.text}", added.arguments)


Windows = AsyncIterator[tuple[Sql, Sequence[object]]]


class SqlRunner(Protocol):
    """Runs statements on the database of a store.

    Values keep the types of its driver.

    Attributes:
        window_rows: How many rows one statement may scan.
        deletion_column: The name that the table ``history`` has for the column ``is_deletion`` of ``entries``.
        release_entry: The assignments with which a row of ``tuples`` hands its entry over to ``history``; empty if rows
            hold no entries.
    """

    window_rows: int
    deletion_column: str
    release_entry: str

    def contains(self, column: str) -> str:
        """Return the condition that a column contains the lower-case ASCII text ``{0}``, in any case."""

    async def fetch(self, statement: Sql) -> Sequence[Sequence[Any]]:
        """Return the rows of a query."""

    async def execute(self, *statements: Sql, locking: str = "") -> int:
        """Run statements in a transaction of their own; return how many rows they changed.

        Args:
            locking: A tenant whose writes must not run meanwhile.
        """

    async def commit(self, tenant: str, statements: Sequence[Sql], author: Author) -> Sequence[int]:
        """Run statements as one commit that excludes the tenant's other writes; return the rows changed by each."""


async def windows(
    runner: SqlRunner,
    table: str,
    tenant: str,
    *,
    by: Sequence[str] = (),
    after: Sequence[object] = (),
    until: Sequence[object] = (),
) -> Windows:
    """Yield conditions that divide a tenant's rows into windows, in the order of an index, each with its last key.

    Args:
        by: The columns of another index than the table's unique one. A window has all rows with its last key.
        after: The key after which the scan begins, if given.
        until: The last key of the scan, if given.
    """
    key = ", ".join(by or _KEYS[table])

    # Each condition has at most one bound on each side: given two, an index scan may use the wider one.
    def between(*bounds: Sequence[object]) -> Sql:
        condition = Sql("tenant = $1", (tenant,))
        for operator, bound in zip((">", "<="), bounds, strict=True):
            if values := ", ".join(f"{{{place}}}" for place in range(len(bound))):
                condition = condition.then(f"AND ({key}) {operator} ({values})", *bound)
        return condition

    select = f"SELECT {key} FROM ringward.{table} WHERE"  # noqa: S608 - names are constants
    last = f"ORDER BY {key} LIMIT 1 OFFSET {runner.window_rows - 1:d}"
    while ends := await runner.fetch(between(after, until).after(select).then(last)):
        yield between(after, ends[0]), ends[0]
        after = ends[0]
    yield between(after, until), until
