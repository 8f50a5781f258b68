"""Finds the declarations of some names in a stored schema, a hundred times faster than compiling it.

A tenant may have hundreds of versions, and nearly all of them declare a given name in the same way. So a caller that
asks the same question of each version needs to compile only those whose declarations differ.
"""

from __future__ import annotations

import re
from collections.abc import Set

from ringward.schema.source import normalized
from ringward.schema.tokens import BODY_PIECE

_COMMENT = r"//[^\n]*+|/\*.*?\*/"
_BLANK = rf"(?>[ \t]|{_COMMENT})"

# The pieces of a rule's body skip its strings and comments. In its code, only "entity in {" looks like an entity.
_PIECE = re.compile(
    rf"""entity {_BLANK}++ (?!in\b) (?P<entity> \w++ ) {_BLANK}*+ \{{ (?P<members> (?> [^}}/]+ | {_COMMENT} )*+ ) \}}
       | {BODY_PIECE.pattern}""",
    re.VERBOSE | re.DOTALL,
)
_COMMENTS = re.compile(_COMMENT, re.DOTALL)
_MEMBER = re.compile(r"\b(relation|attribute|permission|action)\s+(\w+)((?:\s*+[@#:]\s*+[\w*]+)*)")


def declarations_of(text: str, names: Set[str]) -> frozenset[tuple[str, ...]]:
    """Return the entity types and the members of a valid schema that have one of the names.

    An entity type is ``("document",)``. A member is ``("document", "relation", "viewer", "@user@group#member")``; the
    last part is empty for an attribute or a permission.
    """
    found: set[tuple[str, ...]] = set()
    for piece in _PIECE.finditer(normalized(text)):
        entity, members = piece.group("entity", "members")
        if entity in names:
            found.add((entity,))
        if entity and any(name in members for name in names):
            for keyword, name, targets in _MEMBER.findall(_COMMENTS.sub(" ", members)):
                if name in names:
                    found.add((entity, keyword, name, "".join(targets.split())))
    return frozenset(found)
