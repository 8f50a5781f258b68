"""Expands a permission into the tree of usersets and subjects that it consists of.

The tree is in schema order. Each entity is read once, with all of its relations and attributes. A predicate that
occurs on its own path becomes an empty leaf, so cyclic data ends; a tree too large for a message is refused.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from ringward.engine.overlay import Overlay, overlay_of
from ringward.model.attributes import AttributeKind, AttributeValue, EntityAttribute
from ringward.model.errors import DepthExhausted, ErrorCode, LimitExceeded
from ringward.model.expand import Branch, Combination, ExpandRequest, Expansion, Subjects, Value, Values
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, EntityRelation, SubjectRef
from ringward.model.turns import give_way
from ringward.schema.compiled import (
    Arrow,
    CompiledSchema,
    ComputedAttribute,
    ComputedUserset,
    EntityDefinition,
    Rewrite,
    RewriteOperator,
    RuleCall,
    SetOperation,
    SubjectArrow,
    depth_of,
    text_of,
)
from ringward.storage.reads import EntityRead, Facts, GraphReader, Wanted

MAX_LEVELS = 40
"""Protobuf reads messages up to 100 deep, and a level of the tree takes two."""

NODES_PER_SLICE = 100
"""Nodes added, in a few milliseconds, before other tasks run."""

_ADVICE = (
    "list who has the permission with LookupSubject (REST: permissions/lookup-subject, or `ringward lookup`),"
    " and the direct grants with ReadRelationships"
)
_COMBINATIONS = {
    RewriteOperator.UNION: Combination.UNION,
    RewriteOperator.INTERSECTION: Combination.INTERSECTION,
    RewriteOperator.EXCLUSION: Combination.EXCLUSION,
}
_NO_SUBJECT = SubjectRef("", "")
Place = tuple[str, str, str]  # entity type, entity id, predicate
Read = Callable[[Sequence[EntityRead]], Awaitable[Sequence[Facts]]]


async def expand(
    reader: GraphReader, schema: CompiledSchema, snapshot: Snapshot, request: ExpandRequest, *, max_size: int = 0
) -> Expansion:
    """Return the tree of a permission, relation or attribute of an entity; for the name of a rule, an empty leaf.

    Args:
        max_size: The limit on the predicates and rules that are visited, plus the subjects in leaves; 0 for none. A
            group is repeated wherever it occurs, so a tree can be larger than the data.

    Raises:
        NotFound: For an unknown type or name.
        DepthExhausted: For a tree that is deeper than the request allows.
        LimitExceeded: For a tree that is too large, or too deep for a message.
    """
    entity = request.entity
    permission = request.permission
    if not schema.definition(entity.type).has_member(permission):
        if permission in schema.rules:
            return Expansion(entity, permission, Values({}))
        raise schema.unknown_member(entity.type, permission)
    expander = _Expander(
        schema,
        partial(reader.read, request.tenant, snapshot),
        overlay_of(request.context, schema),
        max_depth=request.depth,
        max_size=max_size,
    )
    return await expander.expand_place((*entity, permission), path=(), depth=0)


class _Expander:
    def __init__(self, schema: CompiledSchema, read: Read, overlay: Overlay, *, max_depth: int, max_size: int) -> None:
        self._max_depth = max_depth
        self._max_size = max_size
        self._schema = schema
        self._read = read
        self._overlay = overlay
        self._wanted: dict[str, Wanted] = {}
        self._facts: dict[EntityRef, Facts] = {}
        self._nodes = 0
        self._size = 0

    async def expand_place(self, place: Place, *, path: tuple[Place, ...], depth: int) -> Expansion:
        """Return the tree of a predicate; an empty leaf if it does not exist, or occurs on its own path."""
        entity = EntityRef(*place[:2])
        name = place[2]
        self._count(depth)
        self._grow(1)
        if self._nodes % NODES_PER_SLICE == 0:
            await give_way()
        definition = self._schema.entities.get(entity.type)
        if definition is None or place in path or not definition.has_member(name):
            return Expansion(entity, name, Subjects(()))
        self._descend(path)
        facts = await self._facts_of(entity, definition)
        if name in definition.permissions:
            return await self._rewrite(definition.permissions[name], place, facts, path=(*path, place), depth=depth)
        if name in definition.attributes:
            return Expansion(entity, name, Value(self._value(entity, name, facts)))
        return await self._relation(place, facts, path=(*path, place), depth=depth)

    async def _rewrite(
        self, rewrite: Rewrite, place: Place, facts: Facts, *, path: tuple[Place, ...], depth: int
    ) -> Expansion:
        entity_type, entity_id, permission = place
        entity = EntityRef(entity_type, entity_id)
        match rewrite:
            case SetOperation(operator):
                self._count(depth)
                # Nest the operands in pairs only if that fits into the levels that are left; else list them side by
                # side.
                is_binary = depth + depth_of(rewrite, is_binary=True) < MAX_LEVELS
                sides = rewrite.sides if is_binary else rewrite.operands
                children = [await self._rewrite(side, place, facts, path=path, depth=depth + 1) for side in sides]
                return Expansion(entity, permission, Branch(_COMBINATIONS[operator], children))
            case ComputedUserset(name) | ComputedAttribute(name):
                return await self.expand_place((entity_type, entity_id, name), path=path, depth=depth)
            case Arrow(relation, name):
                ends = self._subjects((entity_type, entity_id, relation), facts)
                children = [
                    await self.expand_place((end.type, end.id, name), path=path, depth=depth + 1) for end in ends
                ]
                return Expansion(entity, relation, Branch(Combination.UNION, children))
            case SubjectArrow():
                # A condition like a rule, but there is no subject whose values could be shown.
                self._count(depth)
                self._grow(1)
                return Expansion(entity, text_of(rewrite), Values({}))
            case RuleCall(rule, arguments):
                self._count(depth)
                self._grow(1)
                self._descend(path)
                values = {name: self._argument(entity, name, facts) for name in arguments}
                return Expansion(entity, rule, Values(values), arguments)

    async def _relation(self, place: Place, facts: Facts, *, path: tuple[Place, ...], depth: int) -> Expansion:
        """Return a leaf with the subjects of a relation, usersets last.

        If there are usersets, return the union of their trees and that leaf instead.
        """
        entity = EntityRef(*place[:2])
        relation = place[2]
        subjects = self._subjects(place, facts)
        self._grow(len(subjects))
        usersets = [subject for subject in subjects if subject.relation]
        direct = [subject for subject in subjects if not subject.relation]
        leaf = Expansion(entity, relation, Subjects((*direct, *usersets)))
        if not usersets:
            return leaf
        trees = [await self.expand_place(userset, path=path, depth=depth + 1) for userset in usersets]
        return Expansion(entity, relation, Branch(Combination.UNION, (*trees, leaf)))

    def _subjects(self, place: Place, facts: Facts) -> Sequence[SubjectRef]:
        """Return the stored subjects that the schema still admits, then the contextual ones."""
        definition = self._schema.entities[place[0]]
        stored = [subject for subject in facts.subjects.get(place[2], ()) if definition.admits(place[2], subject)]
        return tuple(dict.fromkeys((*stored, *self._overlay.subjects.get(EntityRelation(*place), ()))))

    def _value(self, entity: EntityRef, name: str, facts: Facts) -> AttributeValue:
        contextual = self._overlay.attributes.get(EntityAttribute(*entity, name))
        return contextual or facts.attributes.get(name) or AttributeValue(AttributeKind.BOOLEAN, False)

    def _argument(self, entity: EntityRef, name: str, facts: Facts) -> AttributeValue:
        contextual = self._overlay.attributes.get(EntityAttribute(*entity, name))
        kind = self._schema.entities[entity.type].attributes[name]
        return contextual or facts.attributes.get(name) or AttributeValue(kind, kind.zero)

    async def _facts_of(self, entity: EntityRef, definition: EntityDefinition) -> Facts:
        facts = self._facts.get(entity)
        if facts is None:
            wanted = self._wanted.get(entity.type)
            if wanted is None:
                wanted = Wanted(subjects=tuple(definition.relations), attributes=tuple(definition.attributes))
                self._wanted[entity.type] = wanted
            (facts,) = await self._read([EntityRead(*entity, _NO_SUBJECT, wanted)])
            self._facts[entity] = facts
        return facts

    def _count(self, depth: int) -> None:
        self._nodes += 1
        if depth > MAX_LEVELS:
            raise LimitExceeded(f"the tree is more than {MAX_LEVELS} levels deep; {_ADVICE}")

    def _grow(self, by: int) -> None:
        self._size += by
        if 0 < self._max_size < self._size:
            raise LimitExceeded(
                f"the tree has more than {self._max_size} nodes and subjects; raise"
                f" service.permission.max_expand_tree_size, or {_ADVICE}",
                ErrorCode.MAX_EXPAND_TREE_SIZE_EXCEEDED,
            )

    def _descend(self, path: tuple[Place, ...]) -> None:
        if 0 < self._max_depth < len(path):
            raise DepthExhausted(f"the tree needs a depth of more than {self._max_depth}; raise metadata.depth")
