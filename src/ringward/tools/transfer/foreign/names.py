"""Maps the names of other systems to names that are valid here, in schemas and in rows.

The mapping of a name depends on that name alone, so rows that are imported later find their relations too.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Container, Iterable, Mapping
from hashlib import sha256

from ringward.model.errors import InvalidRequest
from ringward.model.identifiers import MAX_NAME_LENGTH
from ringward.model.tuples import RelationTuple
from ringward.schema.compiled import Arrow, CompiledSchema, ComputedUserset, SubjectArrow, leaves_of
from ringward.schema.tokens import KEYWORDS

_Shape = tuple[str, str, str, str]
_MAX_SHAPES = 10_000  # sets of names whose mapping is cached; a schema admits fewer


def local_name(name: str) -> str:
    """Return the name here: ``acme/cost-centre`` is ``acme_cost_centre``, ``2fa`` is ``_2fa``, ``rule`` is ``rule_``.

    The result is invalid if the name is too long or has other characters.
    """
    local = re.sub(r"[-./]", "_", name)
    if local in KEYWORDS:
        return f"{local}_"
    return f"_{local}" if local[:1].isdigit() else local


def rule_name(condition: str, types: Container[str]) -> str:
    """Return the name of a condition's rule, with a suffix if a type has that name: both share one namespace."""
    name = local_name(condition)
    return f"{name}_condition" if name in types else name


def unused_name(name: str, taken: Container[str]) -> str:
    """Return the name, with underscores appended if it is taken."""
    while name in taken:
        name += "_"
    return name


def generated_name(pattern: str, *parts: str, taken: Container[str]) -> str:
    """Return the pattern with the parts filled in, ending in a hash if the name is taken or too long."""
    name = pattern.format(*parts)
    if len(name) > MAX_NAME_LENGTH or name in taken:
        name = f"{name[: MAX_NAME_LENGTH - 12]}_{sha256(' '.join(parts).encode()).hexdigest()[:8]}"
    return unused_name(name, taken)


class RowNames:
    """Maps the names in rows to those of a schema, and reports each change to ``warn``.

    Args:
        renamed: The names that the translation of the file's own schema has changed. If it is None, a name is changed
            if the schema has its ``local_name``.
    """

    def __init__(self, schema: CompiledSchema, renamed: Mapping[str, str] | None, warn: Callable[[str], None]) -> None:
        self._schema = schema
        self._renamed = renamed
        self._warn = warn
        self._direct = direct_relations(schema)
        self._spellings: dict[tuple[str, str], str] = {}
        self._shapes: dict[_Shape, _Shape] = {}

    def type(self, name: str) -> str:
        """Return the mapped name of a type, or raise InvalidRequest if another name was mapped to the same."""
        return self._mapped("", name, self._schema.entities.__contains__)

    def member(self, type_: str, name: str) -> str:
        """Return the mapped name of a relation or permission of a mapped type, raising as ``type`` does."""
        entity = self._schema.entities.get(type_)
        return self._mapped(type_, name, entity.has_member) if entity else name

    def relationship(self, row: RelationTuple) -> RelationTuple:
        """Return the row with mapped names, or the same object if nothing changes, raising as ``type`` does."""
        # Entity type, relation, subject type and subject relation; the ids at 1 and 4 are never mapped.
        given = (row[0], row[2], row[3], row[5])
        shape = self._shapes.get(given) or self._shape(*given)
        return row if shape == given else RelationTuple(shape[0], row[1], shape[1], shape[2], row[4], shape[3])

    def has_kept(self, row: RelationTuple) -> bool:
        """Return whether ``relationship`` has left the names of such a row unchanged, and so will again."""
        given = (row[0], row[2], row[3], row[5])
        return self._shapes.get(given) == given

    def _shape(self, entity_type: str, relation: str, subject_type: str, userset: str) -> _Shape:
        type_ = self.type(entity_type)
        subject = self.type(subject_type)
        name = self.member(type_, relation)
        if direct := self._direct.get((type_, name)):
            self._warn(f"{type_}#{name} is a permission; its tuples are stored as {direct}")
        shape = (type_, direct or name, subject, self.member(subject, userset))
        if len(self._shapes) < _MAX_SHAPES:
            self._shapes[entity_type, relation, subject_type, userset] = shape
        return shape

    def _mapped(self, scope: str, name: str, is_defined: Callable[[str], bool]) -> str:
        if self._renamed is not None:
            return self._renamed.get(name, name)
        local = local_name(name)
        if not is_defined(local):
            return name
        first = self._spellings.setdefault((scope, local), name)
        if first != name:
            raise InvalidRequest(f"{name!r} and {first!r} would both be stored as {local!r}; use one spelling")
        if local != name:
            self._warn(f"{name!r} is not a valid name here, and is stored as {local!r}")
        return local


def direct_relations(schema: CompiledSchema) -> Mapping[tuple[str, str], str]:
    """Return the relation that stores the tuples of a permission, by type and permission.

    A relation qualifies only if nothing but that permission uses it, so a tuple never grants more than it names.
    """
    # The (type, member) pairs that have another use: as a target, on either side of an arrow, or in another permission.
    shared: set[tuple[str, str]] = set()
    found = {}
    for type_, entity in schema.entities.items():
        shared.update(target for targets in entity.relations.values() for target in targets)
        for name, rewrite in entity.permissions.items():
            direct = longest_direct_name(name, entity.relations)
            for leaf in leaves_of(rewrite):
                if isinstance(leaf, Arrow):
                    shared.add((type_, leaf.relation))
                    shared.update((target.type, leaf.name) for target in entity.relations[leaf.relation])
                elif isinstance(leaf, SubjectArrow):
                    shared.add((leaf.type, leaf.name))
                elif leaf == ComputedUserset(direct):
                    found[type_, name] = direct
                elif isinstance(leaf, ComputedUserset):
                    shared.add((type_, leaf.name))
    return {key: direct for key, direct in found.items() if (key[0], direct) not in shared}


def longest_direct_name(name: str, names: Iterable[str]) -> str:
    """Return the longest of the names that is ``NAME_direct`` with any underscores after it; empty if none is."""
    return max((each for each in names if each.rstrip("_") == f"{name}_direct"), default="")
