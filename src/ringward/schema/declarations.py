"""Finds the declarations of some names in a stored schema, a hundred times faster than compiling it.

A tenant may have hundreds of versions, and nearly all of them declare a given name in the same way. So a caller that
asks the same question of each version needs to compile only those whose declarations differ.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Set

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
_MEMBER = re.compile(
    r"""\b (relation|attribute|permission|action) \s+ (\w+) ( (?: \s*+ [@\#:] \s*+ [\w*]+ )* )
        (?: (?: \s+ \w+ )?? [\s\[\]]+ renamed \s+ from \s+ (\w+) )?""",
    re.VERBOSE,
)


Declaration = tuple[str, ...]
"""An entity type, as ``("document",)``; or a member, as ``("document", "relation", "viewer", "@user@group#member")``.

The last part is empty for an attribute or a permission. A renamed member is listed under both of its names.
"""


class DeclarationFinder:
    """Finds the entity types and the members that have one of some names, in one version after another.

    Args:
        whole_types: Entity types of which all members are found.
    """

    def __init__(self, names: Set[str], whole_types: Set[str] = frozenset()) -> None:
        self._names = names
        self._whole_types = whole_types
        self._previous: dict[str, tuple[str, Set[Declaration]]] = {}  # each entity type's text, and what it declares

    def find(self, text: str) -> frozenset[Declaration]:
        """Return the declarations in a valid schema."""
        found: set[Declaration] = set()
        for piece in _PIECE.finditer(normalized(text)):
            entity, members = piece.group("entity", "members")
            if entity is None:
                continue
            # Most entity types are as in the previous version.
            previous = self._previous.get(entity)
            if previous is None or previous[0] != members:
                previous = self._previous[entity] = members, set(self._in_entity(entity, members))
            found |= previous[1]
        return frozenset(found)

    def _in_entity(self, entity: str, members: str) -> Iterator[Declaration]:
        if entity in self._names:
            yield (entity,)
        is_whole = entity in self._whole_types
        if is_whole or any(name in members for name in self._names):
            for keyword, name, targets, old_name in _MEMBER.findall(_COMMENTS.sub(" ", members)):
                for each in filter(None, (name, old_name)):
                    if is_whole or each in self._names:
                        yield entity, keyword, each, "".join(targets.split())
