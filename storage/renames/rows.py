"""Describes where the rows of a name are, for the stores' statements that copy or delete them in a step of a rename."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from ringward.model.history import RENAME_CALLER, Author
from ringward.model.renames.names import DataName, NameUse
from ringward.storage.schedule import SCHEDULE
from ringward.storage.tables import ATTRIBUTES, TUPLES, Table


class NamePlace(NamedTuple):
    """A table with rows of a name, and the columns that have the type and the name."""

    table: Table
    type_column: str
    name_column: str

    @property
    def columns(self) -> Sequence[str]:
        """The columns that a copy takes from its original, or has the other name in."""
        return (*self.table.columns, "due_at") if self.table is SCHEDULE else self.table.columns

    def copied(self, new_name: str) -> str:
        """Return SQL for the ``columns`` of a copy, given SQL for its name."""
        return ", ".join(new_name if column == self.name_column else column for column in self.columns)

    @property
    def on_expiry(self) -> str:
        """SQL that follows the assignment of ``expired``."""
        return ", due_at = NULL" if self.table is SCHEDULE else ""


def places_of(name: DataName, *, has_times: bool) -> Sequence[NamePlace]:
    """Return where rows can have a name.

    Args:
        has_times: Whether the tenant may have rows in the schedule.
    """
    if name.use is NameUse.ATTRIBUTE:
        return [NamePlace(ATTRIBUTES, "entity_type", "name")]
    columns = ("entity_type", "relation") if name.use is NameUse.RELATION else ("subject_type", "subject_relation")
    return [NamePlace(table, *columns) for table in ((TUPLES, SCHEDULE) if has_times else (TUPLES,))]


def author_of_rows(author: Author, version: str) -> Author:
    """Return the author of the rows that a schema version copies or deletes.

    The writer of the schema has neither granted nor revoked them, and is in the version's own entry.
    """
    return Author(RENAME_CALLER, version, author.reason)
