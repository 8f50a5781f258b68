"""Finds out from a schema whether the relationships of a relation grant access, deny it, or both."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from .declarations import InvalidDeclaration

# Operations of base.v1.Rewrite.
_UNION = 1
_INTERSECTION = 2
_EXCLUSION = 3

_Use = tuple[str, str, bool]  # an entity type, one of its members, and whether that is negated


def negations(schema: Any, kind: str, relation: str) -> set[bool]:
    """Return a relation's polarities in a ``base.v1.SchemaDefinition``: True if a use denies, False if one grants.

    With ``view = viewer not banned``, the result is ``{False}`` for ``viewer`` and ``{True}`` for ``banned``.

    An application may check any permission, even one that others exclude, and any relation that no permission uses.
    """
    types = dict(schema.entity_definitions)
    uses = _reachable(types, ((each, name, False) for each in types for name in types[each].permissions))
    # Each relation that no permission excludes counts as a grant, whether or not a permission uses it.
    unused = [(each, name, False) for each in types for name in types[each].relations if (each, name, True) not in uses]
    return {use[2] for use in uses | _reachable(types, unused) if use[:2] == (kind, relation)}


def _reachable(types: dict[str, Any], roots: Iterable[_Use]) -> set[_Use]:
    """Return the roots and all members that they depend on, each with its polarity."""
    found = set()
    left = [*roots]
    while left:
        kind, name, denies = use = left.pop()
        if use in found or kind not in types:
            continue
        found.add(use)
        if name in types[kind].permissions:
            left += _operands(types[kind], types[kind].permissions[name].child, denies=denies)
        elif name in types[kind].relations:
            left += ((each.type, each.relation, denies) for each in types[kind].relations[name].relation_references)
    return found


def _operands(entity: Any, child: Any, *, denies: bool) -> Iterator[_Use]:
    """Yield the members that a permission's expression names, each with its polarity."""
    operation = child.rewrite.rewrite_operation
    leaf = child.leaf
    if operation in (_UNION, _INTERSECTION, _EXCLUSION):
        for number, each in enumerate(child.rewrite.children):
            # The operands of an exclusion after the first are negated, which flips the polarity.
            yield from _operands(entity, each, denies=denies != (operation == _EXCLUSION and number > 0))
    elif leaf.HasField("computed_user_set"):
        yield entity.name, leaf.computed_user_set.relation, denies
    elif leaf.HasField("tuple_to_user_set"):
        link = leaf.tuple_to_user_set.tupleSet.relation
        name = leaf.tuple_to_user_set.computed.relation
        # For ``@user.name``, the link is ``@`` with the subject's type, and not a relation.
        kinds = [link[1:]] if link[0] == "@" else [each.type for each in entity.relations[link].relation_references]
        yield entity.name, link, denies
        yield from ((kind, name, denies) for kind in kinds)
    elif not leaf.WhichOneof("type"):
        raise InvalidDeclaration(f"a permission of {entity.name} has an unknown operator; upgrade ringward-client")
