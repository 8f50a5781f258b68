"""Hides the rows that Ringward stores under the other name of a rename.

While the latest schema has ``relation banned @user renamed from blocked``, each row is stored under both names, and
deleting one deletes both. The application has only one of them. So the other, its *twin*, must never count as extra.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping

from ..declarations import Declaration
from ..rows import Row, StoredRows
from .tables import batches

_Names = Mapping[tuple[str, str], str]  # the other name of a member, by entity type and name

# Comments, and the string literals of rules.
_IGNORED = re.compile(
    r"""//[^\n]* | /\*.*?\*/
      | \b[bB]?[rR] (?: \"{3}.*?\"{3} | '{3}.*?'{3} | "[^"\n]*" | '[^'\n]*' )
      | \"{3}(?:\\.|[^\\])*?\"{3} | '{3}(?:\\.|[^\\])*?'{3} | "(?:\\.|[^"\\\n])*" | '(?:\\.|[^'\\\n])*'""",
    re.VERBOSE | re.DOTALL,
)
_STATEMENT = re.compile(r"\b(entity|relation|attribute|renamed[ \t]+from)\s+(\w+)")


def without_twins(rows: Iterable[Row], declarations: Mapping[str, Declaration], stored: StoredRows) -> Iterator[Row]:
    """Yield the stored rows, except for those that the application declares under other names.

    The schema is read only for rows of an undeclared kind, and after them, so that it has the clause that made them.
    """
    declared = {
        (each.type, source.name, source.subject_type, source.subject_relation)
        for each in declarations.values()
        for source in each.sources
    }
    is_twin = dict.fromkeys(declared, False)
    for batch in batches(rows):
        kinds = [(row[0], row[2], row[3], row[5]) for row in batch]
        if unknown := {*kinds} - is_twin.keys():
            names = twin_names(stored.schema_text())
            is_twin |= {kind: _is_twin(kind, declared, names) for kind in unknown}
        yield from (row for row, kind in zip(batch, kinds, strict=True) if not is_twin[kind])


def twin_names(text: str) -> _Names:
    """Return the other name for both names of each ``renamed from`` in a valid schema, by entity type and name.

    The compiled form of a schema has no field for the clause.
    """
    names: dict[tuple[str, str], str] = {}
    kind = member = ""
    for keyword, name in _STATEMENT.findall(_IGNORED.sub(" ", text)) if "renamed" in text else ():
        if keyword == "entity":
            kind = name
        elif keyword in ("relation", "attribute"):
            member = name
        else:
            names |= {(kind, name): member, (kind, member): name}
    return names


def _is_twin(kind: tuple[str, str, str, str], declared: set[tuple[str, str, str, str]], names: _Names) -> bool:
    """Return whether the application declares an undeclared kind of row, or at least its relation, by another name."""
    entity_type, name, subject_type, userset = kind
    members = {each[:2] for each in declared}
    if (entity_type, name) not in members:
        return (entity_type, names.get((entity_type, name))) in members
    return (entity_type, name, subject_type, names.get((subject_type, userset))) in declared
