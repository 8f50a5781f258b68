"""Decides which questions about the past can still be answered without the rows that an erasure has removed.

A question is answered if the answer is unchanged for all other subjects, and allows the erased one nothing new. The
erasure has recorded only the shapes of its rows, so the decision holds for any data and any id. With the removed shapes
``doc#viewer@user`` and ``doc#blocked@user``:

    viewer not blocked              answered: the erased user has no rows left that could grant it
    (viewer or public) not blocked  refused: the erased user would appear as allowed
    viewer.manager                  refused: the user's manager would appear as denied

The second case concerns only the erased user. ``past_subject.py`` can often rule out that a question is about them.

The schema is evaluated over two abstract entities, the erased one and any other. Each of their members gets an
``_ErasureEffect``, which says what may have changed. Effects only grow, so recursive permissions reach a fixed point.

Several erasures are judged one by one: if no single one changes an answer, all of them together don't either.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import product
from typing import NamedTuple, Protocol

from ringward.model.check import NO_CONTEXT, CheckRequest, Context
from ringward.model.erasure import ErasedRows, RowShape
from ringward.model.renames.names import NameTranslation
from ringward.model.tuples import SubjectRef
from ringward.model.turns import give_way
from ringward.schema.compiled import (
    Arrow,
    CompiledSchema,
    Rewrite,
    RewriteOperator,
    RuleCall,
    SetOperation,
    SubjectArrow,
)
from ringward.storage.reads import AttributeFilter, TupleFilter

_ANY_SUBJECT = SubjectRef("", "")


class Loss(NamedTuple):
    """Why a question cannot be answered for the moments before an erasure.

    Attributes:
        member: The permission, relation or attribute that was asked about.
        checks_remain: Whether a check of it is still answered.
        known_subjects_remain: Whether a check is still answered if its subject had a row that was not erased.
    """

    member: str
    reason: str
    checks_remain: bool = False
    known_subjects_remain: bool = False

    @property
    def extent(self) -> int:
        """A number that is larger if more questions are refused."""
        if self.checks_remain:
            return 0
        return 1 if self.known_subjects_remain else 2


class PastScope(Protocol):
    """What a question about the past depends on."""

    def loss(self, schema: CompiledSchema, names: NameTranslation, erased: ErasedRows, /) -> Loss | None:
        """Return why the question cannot be answered without some erased rows; None if it can.

        Args:
            names: Translates the question's names to those of the schema.
        """


@dataclass(frozen=True, slots=True)
class PermissionScope:
    """The scope of a check, a lookup or an explanation.

    Attributes:
        members: The permissions, relations or attributes asked about; None for all permissions of the type.
        entity_id: Empty in a lookup of entities.
        subject: Its id is empty in a lookup of subjects. By default it may be any subject.
        subject_rows: The shapes of some rows that the subject has at the moment, as if it were the erased one.
        denies_strangers: Whether the entity is known to deny all members to a subject of that type without rows.
        arguments: The attributes to call a rule with, if a check names one.
        with_relations: Whether all relations of the type are asked about too.
        lists_entities: Whether the question is a lookup of entities.
        listed_subjects: The subject type of a lookup that lists all known subjects if everyone is allowed.
        shows_steps: Whether the answer also has the outcomes of the members that these depend on.
    """

    entity_type: str
    members: Sequence[str] | None
    context: Context = NO_CONTEXT
    arguments: Sequence[str] = ()
    with_relations: bool = False
    lists_entities: bool = False
    listed_subjects: str = ""
    shows_steps: bool = False
    entity_id: str = ""
    subject: SubjectRef = _ANY_SUBJECT
    subject_rows: frozenset[RowShape] = frozenset()
    denies_strangers: bool = False

    @classmethod
    def of_check(cls, check: CheckRequest, *, shows_steps: bool = False) -> PermissionScope:
        """Return the scope of a check with one question."""
        (question,) = check.questions
        return cls(
            question.entity.type,
            (question.permission,),
            check.context,
            question.arguments,
            shows_steps=shows_steps,
            entity_id=question.entity.id,
            subject=question.subject,
        )

    def names_in(self, schema: CompiledSchema, names: NameTranslation) -> Sequence[str]:
        """Return the members that are asked about, under the names of a schema that has the entity type."""
        definition = schema.entities[self.entity_type]
        members = [*(definition.permissions if self.members is None else self.members)]
        members += definition.relations if self.with_relations else ()
        return [names.name(self.entity_type, member) for member in members]

    def is_about_others(self, erased: ErasedRows) -> bool:
        """Return whether the subject is certainly not that of an erasure."""
        if self.subject.relation or self.subject.type not in ("", erased.subject_type):
            return True
        return bool(self.subject_rows - erased.left)

    def loss(self, schema: CompiledSchema, names: NameTranslation, erased: ErasedRows) -> Loss | None:
        """See ``PastScope``."""
        if self.entity_type not in schema.entities:
            return None
        arguments = {(self.entity_type, names.name(self.entity_type, name)) for name in self.arguments}
        if shape := min((each for each in erased.removed if each[:2] in arguments), default=None):
            return Loss(str(shape), "a rule is called with it, and the erased rows include values of it")
        judge = _Judge(schema, erased, [*_shapes_in(self.context, names)])
        losses = (judge.loss(self, name) for name in self.names_in(schema, names))
        return next(filter(None, losses), None)


class RowScope(NamedTuple):
    """The scope of a read or a count.

    It may lack the erased subject's attributes, and the relationships that have just that subject.

    Attributes:
        relations: Narrows a filter of relationships, unless it is empty.
    """

    where: TupleFilter | AttributeFilter
    relations: Sequence[str] = ()

    def loss(self, _schema: CompiledSchema, _names: NameTranslation, erased: ErasedRows, /) -> Loss | None:
        """See ``PastScope``; a filter has the names under which rows are stored."""
        for shape in sorted(erased.removed):
            is_own = _is_direct(shape) if shape.subject_type else shape.is_entity_erased
            if not is_own and self._matches(shape):
                whose = "relationships of other subjects" if shape.subject_type else "values of other entities"
                return Loss(str(shape), f"the erased rows include {whose}")
        return None

    def _matches(self, shape: RowShape) -> bool:
        where = self.where
        if where.entity_type not in ("", shape.entity_type):
            return False
        if isinstance(where, AttributeFilter):
            return not shape.subject_type and (not where.names or shape.name in where.names)
        return (
            bool(shape.subject_type)
            and where.relation in ("", shape.name)
            and (not self.relations or shape.name in self.relations)
            and where.subject_type in ("", shape.subject_type)
            and where.subject_relation in ("", shape.subject_relation)
        )


async def lost_permissions(schema: CompiledSchema, erased: ErasedRows) -> AsyncIterator[Loss]:
    """Yield a loss for each permission of which some question without contextual rows is refused."""
    judge = _Judge(schema, erased, ())
    subject_types = sorted({name for shape in erased.removed for name in _other_subject_types(shape, schema)})
    for entity in schema.entities.values():
        scopes = [PermissionScope(entity.name, None, lists_entities=True, shows_steps=True)]
        scopes += (PermissionScope(entity.name, None, listed_subjects=each) for each in subject_types)
        for permission in entity.permissions:
            await give_way()
            if loss := next(filter(None, (judge.loss(scope, permission) for scope in scopes)), None):
                yield loss


class _ErasureEffect(NamedTuple):
    """What an erasure may have done to the outcome of a member. A text is the shape of removed rows that can cause it.

    Attributes:
        changes_others: It may differ for another subject.
        allows: It may allow the erased subject now, although it did not then.
        denies: It may deny the erased subject now, although it did not then.
        allows_in_step: As ``allows``, for any member that it depends on.
        can_hold: Whether it may allow the erased subject at all, with the rows that are left.
        needs_no_rows: Whether it may hold on an entity that no row names.
    """

    changes_others: str = ""
    allows: str = ""
    denies: str = ""
    allows_in_step: str = ""
    can_hold: bool = False
    needs_no_rows: bool = False


class _AbstractPlace(NamedTuple):
    """A member of the erased entity, or of any other."""

    entity_type: str
    name: str
    is_erased: bool


class _Judge:
    """Finds the losses of one erasure under one schema.

    Args:
        contextual: The shapes of the request's contextual rows, with ids that are not the erased one.
    """

    def __init__(self, schema: CompiledSchema, erased: ErasedRows, contextual: Sequence[RowShape]) -> None:
        self._schema = schema
        self._erased = erased
        self._contextual = contextual
        self._effects = _EffectSolver(schema, erased, contextual)
        # A subject that no row names is like one of which an erasure has left nothing.
        self._of_strangers: dict[str, _EffectSolver] = {}

    def loss(self, scope: PermissionScope, name: str) -> Loss | None:
        member = f"{scope.entity_type}.{name}"
        effect = self._effects.of_any_entity(scope.entity_type, name)
        if effect.changes_others:
            return Loss(member, f"the erased rows of {effect.changes_others} may have mattered to other subjects")
        may_be_erased = not scope.is_about_others(self._erased)
        is_erased_denied = scope.denies_strangers and not self._erased.left
        if effect.allows and may_be_erased and not is_erased_denied:
            reason = f"without the erased rows of {effect.allows}, their subject could appear as allowed"
            return Loss(member, reason, known_subjects_remain=True)
        # If ids need no rows to be allowed, a lookup lists those that occur in any row.
        for shape in sorted(self._erased.removed):
            misses_entity = scope.lists_entities and effect.needs_no_rows and scope.entity_type in _other_types(shape)
            names_subject = scope.listed_subjects in _other_subject_types(shape, self._schema)
            if misses_entity or (names_subject and self._allows_strangers(scope, name)):
                reason = f"a lookup could miss an id that occurred only in the erased rows of {shape}"
                return Loss(member, reason, checks_remain=True)
        if scope.shows_steps and may_be_erased and (cause := effect.allows_in_step):
            reason = f"without the erased rows of {cause}, an explanation could show their subject as allowed in a step"
            return Loss(member, reason, checks_remain=True)
        return None

    def _allows_strangers(self, scope: PermissionScope, name: str) -> bool:
        if scope.denies_strangers:
            return False
        subject_type = scope.listed_subjects
        if subject_type not in self._of_strangers:
            self._of_strangers[subject_type] = _EffectSolver(self._schema, ErasedRows(subject_type), self._contextual)
        return self._of_strangers[subject_type].of_any_entity(scope.entity_type, name).can_hold


class _EffectSolver:
    """Computes the effect of one erasure on members, and on all that they depend on."""

    def __init__(self, schema: CompiledSchema, erased: ErasedRows, contextual: Iterable[RowShape]) -> None:
        self._schema = schema
        self._erased = erased
        self._removed = _by_place(erased.removed)
        # Any id in a context may be the erased one.
        self._present = _by_place({*erased.left, *_with_any_ids(contextual, erased.subject_type)})
        self._found: dict[_AbstractPlace, _ErasureEffect] = {}
        self._dependents: dict[_AbstractPlace, dict[_AbstractPlace, None]] = defaultdict(dict)
        self._outdated: dict[_AbstractPlace, None] = {}

    def of_any_entity(self, entity_type: str, name: str) -> _ErasureEffect:
        """Return the effect on a member of an entity, which may be the erased one if it has that type."""
        may_be_erased = entity_type == self._erased.subject_type
        places = [_AbstractPlace(entity_type, name, is_erased) for is_erased in sorted({False, may_be_erased})]
        for place in places:
            self._so_far(place)
        while self._outdated:
            place, _ = self._outdated.popitem()
            effect = _any_of([self._found[place], self._evaluate(place)])
            effect = effect._replace(allows_in_step=effect.allows_in_step or effect.allows)
            if effect != self._found[place]:
                self._found[place] = effect
                self._outdated |= self._dependents[place]
        return _any_of(self._found[place] for place in places)

    def _so_far(self, place: _AbstractPlace, dependent: _AbstractPlace | None = None) -> _ErasureEffect:
        """Return what is known of a place, and have the dependent one evaluated again whenever that grows."""
        if dependent:
            self._dependents[place][dependent] = None
        if place not in self._found:
            self._found[place] = _ErasureEffect()
            self._outdated[place] = None
        return self._found[place]

    def _evaluate(self, place: _AbstractPlace) -> _ErasureEffect:
        definition = self._schema.entities.get(place.entity_type)
        if definition is None or not definition.has_member(place.name):
            return _ErasureEffect()
        if place.name in definition.permissions:
            return self._rewrite(definition.permissions[place.name], place)
        if place.name in definition.relations:
            return self._relation(place)
        shape = self._first_removed(place)
        return _ErasureEffect(
            changes_others=shape, denies=shape, can_hold=not place.is_erased or place in self._present
        )

    def _rewrite(self, rewrite: Rewrite, place: _AbstractPlace) -> _ErasureEffect:
        match rewrite:
            case SetOperation(operator, operands):
                return _combined(operator, [self._rewrite(operand, place) for operand in operands])
            case Arrow(relation, name):
                links = place._replace(name=relation)
                # A removed link may have led to anyone, even if its subject was the erased one.
                removed = [self._of_removed(shape, changes_others=True) for shape in self._removed.get(links, ())]
                return _any_of([*removed, *(self._across(link, name, place) for link in self._links(links))])
            case SubjectArrow(kind, name):
                # Each subject reads its own entity, so only the erased subject reads the erased one.
                others = self._so_far(_AbstractPlace(kind, name, is_erased=False), place).changes_others
                is_erased_type = kind == self._erased.subject_type
                own = (
                    self._so_far(_AbstractPlace(kind, name, is_erased=True), place)
                    if is_erased_type
                    else _ErasureEffect()
                )
                return own._replace(changes_others=others, needs_no_rows=True)
            case RuleCall(_, arguments):
                # Without its value, an attribute is zero, which can turn a rule either way.
                shape = max((self._first_removed(place._replace(name=name)) for name in arguments), default="")
                return _ErasureEffect(shape, allows=shape, denies=shape, can_hold=True, needs_no_rows=True)
            case _:
                return self._so_far(place._replace(name=rewrite.name), place)

    def _relation(self, place: _AbstractPlace) -> _ErasureEffect:
        subject_type = self._erased.subject_type
        has_wildcard = subject_type in self._schema.entities[place.entity_type].wildcards.get(place.name, ())
        effects = [self._of_removed(each, changes_others=not _is_direct(each)) for each in self._removed.get(place, ())]
        for link in self._links(place):
            if link.subject_relation:
                effects.append(self._across(link, link.subject_relation, place))
            elif link.is_subject_erased or (has_wildcard and link.subject_type == subject_type):
                effects.append(_ErasureEffect(can_hold=True))
        return _any_of(effects)

    def _of_removed(self, shape: RowShape, *, changes_others: bool) -> _ErasureEffect:
        text = str(shape)
        # If a relationship is left, its earlier times may be among the removed rows. It then seems to have had no end.
        allows = text if shape in self._erased.left else ""
        return _ErasureEffect(text if changes_others else "", allows=allows, denies=text)

    def _links(self, place: _AbstractPlace) -> Iterator[RowShape]:
        """Yield the shapes that the rows of a relation can still have."""
        yield from self._present.get(place, ())
        if not place.is_erased:
            definition = self._schema.entities[place.entity_type]
            yield from (RowShape(*place[:2], *target) for target in definition.relations.get(place.name, ()))
            yield from (RowShape(*place[:2], kind) for kind in definition.wildcards.get(place.name, ()))

    def _across(self, link: RowShape, name: str, dependent: _AbstractPlace) -> _ErasureEffect:
        effect = self._so_far(_AbstractPlace(link.subject_type, name, link.is_subject_erased), dependent)
        return effect._replace(needs_no_rows=False)

    def _first_removed(self, place: _AbstractPlace) -> str:
        return next(map(str, self._removed.get(place, ())), "")


def _any_of(effects: Iterable[_ErasureEffect]) -> _ErasureEffect:
    """Return the effect on a union. Each field is the first that is set."""
    union = _ErasureEffect()
    for effect in effects:
        union = _ErasureEffect._make(earlier or later for earlier, later in zip(union, effect, strict=True))
    return union


def _combined(operator: RewriteOperator, operands: Sequence[_ErasureEffect]) -> _ErasureEffect:
    if operator is RewriteOperator.UNION:
        return _any_of(operands)
    required = operands
    if operator is RewriteOperator.EXCLUSION:
        required = operands[:1]
        operands = [*required, *(each._replace(allows=each.denies, denies=each.allows) for each in operands[1:])]
    effect = _any_of(operands)
    can_hold = all(each.can_hold for each in required)
    return effect._replace(
        allows=effect.allows if can_hold else "",
        can_hold=can_hold,
        needs_no_rows=all(each.needs_no_rows for each in required),
    )


def _is_direct(shape: RowShape) -> bool:
    """Return whether the subject of a relationship is the erased entity itself."""
    return shape.is_subject_erased and not shape.subject_relation


def _other_types(shape: RowShape) -> Iterator[str]:
    """Yield the types of the entities that a row names besides the erased one."""
    if not shape.is_entity_erased:
        yield shape.entity_type
    if shape.subject_type and not shape.is_subject_erased:
        yield shape.subject_type


def _other_subject_types(shape: RowShape, schema: CompiledSchema) -> Iterator[str]:
    """Yield the types of the other subjects that a row makes known to a lookup of subjects."""
    if not shape.is_entity_erased and shape.entity_type in schema.subject_arrow_types:
        yield shape.entity_type
    if shape.subject_type and not shape.is_subject_erased:
        yield shape.subject_type


def _by_place(shapes: Iterable[RowShape]) -> dict[_AbstractPlace, list[RowShape]]:
    found: dict[_AbstractPlace, list[RowShape]] = {}
    for shape in sorted(shapes):
        found.setdefault(_AbstractPlace(shape.entity_type, shape.name, shape.is_entity_erased), []).append(shape)
    return found


def _shapes_in(context: Context, names: NameTranslation) -> set[RowShape]:
    tuples = map(names.relation_tuple, context.tuples)
    shapes = {RowShape(row.entity_type, row.relation, row.subject_type, row.subject_relation) for row in tuples}
    return shapes | {RowShape(each.entity_type, each.name) for each in map(names.attribute, context.attributes)}


def _with_any_ids(shapes: Iterable[RowShape], erased_type: str) -> Iterator[RowShape]:
    """Yield each shape with and without the erased id, on each side that has its type."""
    for shape in shapes:
        sides = product({False, shape.entity_type == erased_type}, {False, shape.subject_type == erased_type})
        yield from (shape._replace(is_entity_erased=entity, is_subject_erased=subject) for entity, subject in sides)
