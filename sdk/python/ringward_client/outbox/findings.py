"""Reads the application's rows for some marks, and holds what their comparison with Ringward has found."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, fields
from typing import NamedTuple

from ..rows import Difference, Row
from .missing_rows import deleted_entities
from .selections import Selection, read_wanted, whole_entities
from .tables import Database, Mark, Transaction


class ApplicationRows(NamedTuple):
    """The application's side of up to ``BATCH_SIZE`` entities. ``Findings`` explains most attributes."""

    marks: Mapping[int, Mark]
    entities: set[str]
    selections: Collection[Selection]
    rows: list[Row]
    gone: set[str]
    whole: set[str]
    unreadable: dict[str, str]
    hidden: dict[Row, str]


@dataclass(slots=True)
class Findings:
    """The result of reading some entities on both sides.

    Attributes:
        marks: Those that the delivery replaces, by id.
        gone: The entities that count as deleted, and ``emptied`` those for which the tables produce no row.
        whole: The entities of which not just a part was read.
        unreadable: Why the application's rows of an entity could not be read.
        hidden: The stored rows that are left as they are, each with the reason.
        differences: In order of entity.
        links: The stored rows of declared relations whose subject is gone.
        faults: As in ``WantedRows``, and so is ``due``.
        refused: The bans and revocations that Ringward has refused already, each with the reason.
    """

    marks: dict[int, Mark] = field(default_factory=dict)
    entities: set[str] = field(default_factory=set)
    gone: set[str] = field(default_factory=set)
    emptied: set[str] = field(default_factory=set)
    whole: set[str] = field(default_factory=set)
    unreadable: dict[str, str] = field(default_factory=dict)
    hidden: dict[Row, str] = field(default_factory=dict)
    stored: list[Row] = field(default_factory=list)
    differences: list[Difference] = field(default_factory=list)
    links: list[Row] = field(default_factory=list)
    faults: list[Row] = field(default_factory=list)
    due: dict[str, float] = field(default_factory=dict)
    refused: dict[Difference, str] = field(default_factory=dict)

    def owner_of(self, row: Difference) -> str:
        """Return the entity on whose behalf a row is delivered: the row's own entity, or else its deleted subject."""
        return row.entity if row.entity in self.entities else row.subject


def joined(parts: Iterable[Findings]) -> Findings:
    """Return the findings for the entities of all parts."""
    whole = Findings()
    for part in parts:
        for each in fields(Findings):
            collected = getattr(whole, each.name)
            (collected.extend if isinstance(collected, list) else collected.update)(getattr(part, each.name))
    # Two parts find a row if one has its entity, and the other its deleted subject.
    whole.differences = sorted(dict.fromkeys(whole.differences), key=lambda each: each[:2])
    return whole


def read_tables(
    database: Database, transaction: Transaction, marks: Mapping[int, Mark], further: Iterable[Mark] = ()
) -> ApplicationRows:
    """Read the rows for some marks.

    Args:
        further: Marks that the outbox lacks, or that the delivery must not remove.
    """
    every = [*marks.values(), *further]
    selections, rows, unreadable = read_wanted(database, transaction, every)
    hidden = dict(pair for each in selections for pair in each.undecided(transaction))
    for row in rows if hidden else ():
        hidden.pop(row, None)
    gone = deleted_entities(database, transaction, [mark for mark in every if mark.entity not in unreadable])
    entities = {mark.entity for mark in every}
    return ApplicationRows(marks, entities, selections, rows, gone, whole_entities(database, every), unreadable, hidden)
