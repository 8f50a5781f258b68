"""Describes the columns that an import does not use and that no option names, which stop it.

Only the user knows whether such a column limits access, as ``has_access=false`` does.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Sequence
from typing import NamedTuple

MAX_UNMAPPED = 100
"""The most columns that are reported at once."""

_MAX_QUOTED = 40


class UnmappedColumn(NamedTuple):
    """An unmapped column, and the first row that has it.

    Attributes:
        name: Empty for a column of a table whose header cell is empty.
        number: Its number from 1, which stands for it where its name cannot be used in an option.
    """

    name: str
    number: int
    line: int
    cell: str

    def __str__(self) -> str:
        """Return, for example, ``'status' (line 2: 'revoked')``."""
        value = repr(self.cell[:_MAX_QUOTED]) if self.cell else "empty"
        return f"{repr(self.name) if self.name else f'number {self.number}'} (line {self.line}: {value})"


def unmapped_errors(columns: Collection[UnmappedColumn], place: str = "") -> Sequence[str]:
    """Return an error that names the columns and the options that resolve them; none if there are no columns."""
    if not columns:
        return ()
    first = next(iter(columns))
    is_usable = first.name and "=" not in first.name and not first.name.endswith("!")
    reference = first.name if is_usable else str(first.number)
    column = shlex.quote(reference)
    options = {
        f"--where {column}=VALUE": "to import only the rows with that value",
        f"--end-column {column}": "if access ends then, and empty means never",
        f"--start-column {column}": "if access starts then, and empty means at once",
        f"--where {column}!= --start-column {column}": "if access starts then, and empty means no access",
        "--row TEMPLATE": f"to store it as {{{reference}}}, which limits access only if the schema tests it",
    }
    width = max(map(len, options))
    lines = [
        f"{place and f'{place}: '}unused {'columns' if len(columns) > 1 else 'column'} {', '.join(map(str, columns))}",
        "To import the rows whatever is in there, add:",
        "  " + " ".join(f"--ignore-column {shlex.quote(each.name)}" for each in columns),
        "For a column that limits access, add an option like one of these instead:",
        *(f"  {option:{width}}  {effect}" for option, effect in options.items()),
    ]
    return ["\n".join(lines)]
