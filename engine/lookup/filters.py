"""Turns a permission into a condition on an application's rows, without listing the rows (docs/adr/0023).

The intermediate sets are found as for a lookup. Each leaf of the remaining expression then becomes a test of a column,
if the caller has its relation or attribute as one, and otherwise a set of ids. A leaf that can't be decided fails the
call, unless its neighbours decide alone.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Collection, Iterable, Mapping, Sequence, Set
from contextlib import aclosing, suppress
from functools import lru_cache
from itertools import islice
from typing import NamedTuple

from ringward.engine.decisions import CheckMemory
from ringward.engine.lookup.candidates import CandidateSources, KnownIds
from ringward.engine.lookup.closure import list_whole
from ringward.engine.lookup.columns import ColumnCandidates, ensure_column
from ringward.engine.lookup.entities import EntitySearch, lookup_entities
from ringward.engine.lookup.reverse_expand import (
    DifferenceOfSets,
    Expression,
    IntermediateSet,
    IntersectionOfSets,
    Predicate,
    SetLeaf,
    SubjectItself,
    ThroughTuples,
    TupleEdge,
    UnionOfSets,
    WhereRule,
    WhereSubjectHas,
    WhereTrue,
    all_leaves,
)
from ringward.engine.plan import Plan
from ringward.engine.rewrites import RuleLeaf
from ringward.model.attributes import EntityAttribute
from ringward.model.check import Verdict
from ringward.model.conditions import FALSE, ID, TRUE, Condition, all_of, any_of, is_true, negated, one_of
from ringward.model.errors import AuthzError, ErrorCode, InvalidRequest, LimitExceeded, NotFound
from ringward.model.lookup import FilterRequest
from ringward.model.renames.names import NO_TRANSLATION, NameTranslation
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef
from ringward.model.turns import give_way
from ringward.schema.compiled import CompiledSchema, RelationTarget, RuleCall
from ringward.schema.grants import is_grant
from ringward.storage.reads import (
    EntityRead,
    Facts,
    GraphReader,
    KnownEntities,
    Listing,
    TimedPair,
    TypedRelation,
    Wanted,
    WithAttribute,
)

MAX_VALUES = 250_000
MAX_LEVELS = 30  # protobuf reads 100 levels, and JSON has two for each of ours

ADVICE = "name more relations and boolean attributes as columns, or list the entities in pages"

_FEW_RESULTS = 10_000  # a plain lookup may replace the filter if it has at most this many ids
_IDS_INSTEAD_OF_SCAN = 50_000  # the most holders that are listed to save a scan; as UUIDs, half of the largest response
_READS_AT_ONCE = 500
_PAIRS_PER_SLICE = 5_000
_UNKNOWN = ""  # the id of an entity that occurs in no tuple or attribute
_NO_FACTS = Facts(frozenset(), {}, {}, {})


class _Columns(NamedTuple):
    """The caller's columns.

    Attributes:
        relations: The name of the column for each relation and type of subject.
        attributes: The name of the column for each attribute.
    """

    relations: Mapping[tuple[str, RelationTarget], str]
    attributes: Mapping[str, str]


async def filter_of(
    reader: GraphReader,
    plan: Plan,
    snapshot: Snapshot,
    request: FilterRequest,
    *,
    candidates: ColumnCandidates,
    memory: CheckMemory | None = None,
    names: NameTranslation = NO_TRANSLATION,
) -> Condition:
    """Return a condition that holds for a row exactly if a check of it allows.

    This assumes that the row's columns match the stored data. A column may also hold a subject whose relationship has
    not started or has ended.

    Raises NotFound and InvalidRequest for an unknown predicate or column, LimitExceeded for a condition that is too
    large, and the error of a check that fails for some row.

    Args:
        names: Translates the names in the request's columns. The condition has the columns as the request spells them.
    """
    if not plan.schema.definition(request.entity_type).has_member(request.permission):
        raise plan.schema.unknown_member(request.entity_type, request.permission)
    columns = _columns_of(plan.schema, request, names)
    search = EntitySearch(reader, plan, snapshot, request, memory)
    expansion = await search.expansion()
    # The entities with an attribute may far outnumber those that the subject reaches, so try a plain lookup first.
    if any(_lists_attribute(leaf, columns) for leaf in all_leaves(expansion.goal)):
        found = lookup_entities(reader, plan, snapshot, request, about=_FEW_RESULTS, memory=memory)
        async with aclosing(found):
            # A lookup lists only known entities, so it is not enough if unknown ones are allowed too.
            if not await _allows_unknown(search, request.permission):
                ids = await _collect_if_few(found)
                if ids is not None:
                    return one_of(ID, ids)
    sources, intermediate = await search.sets(expansion)
    condition = await _FilterTranslation(search, columns, sources, intermediate, candidates).of(expansion.goal)
    if isinstance(condition, AuthzError):
        raise condition
    if condition.size > MAX_VALUES or condition.levels > MAX_LEVELS:
        raise LimitExceeded(f"the filter has more than {MAX_VALUES} values or {MAX_LEVELS} levels; {ADVICE}")
    return condition


class _FilterTranslation:
    """Translates the expressions of one request."""

    def __init__(
        self,
        search: EntitySearch,
        columns: _Columns,
        sources: CandidateSources,
        intermediate: Mapping[Predicate, KnownIds],
        candidates: ColumnCandidates,
    ) -> None:
        self._search = search
        self._type = search.request.entity_type
        self._columns = columns
        self._sources = sources
        self._intermediate = intermediate
        self._candidates = candidates
        self._done: dict[Expression, Condition | AuthzError] = {}

    async def of(self, expression: Expression) -> Condition | AuthzError:
        """Return the condition for an expression, or the error that prevents one."""
        if expression not in self._done:
            match expression:
                case UnionOfSets(parts):
                    found = await self._combined(any_of, TRUE, parts)
                case IntersectionOfSets(parts):
                    found = await self._combined(all_of, FALSE, parts)
                case DifferenceOfSets(base, excluded):
                    found = await self._combined(all_of, FALSE, (base,), excluded)
                case _:
                    try:
                        found = await self._leaf(expression)
                    except (InvalidRequest, LimitExceeded, NotFound) as error:
                        found = error.copy()
            self._done[expression] = found
        return self._done[expression]

    async def _combined(
        self,
        combine: Callable[[Iterable[Condition]], Condition],
        decisive: Condition,
        parts: Sequence[Expression],
        *excluded: Expression,
    ) -> Condition | AuthzError:
        conditions = []
        errors = []
        for place, part in enumerate((*parts, *excluded)):
            found = await self.of(part)
            if isinstance(found, AuthzError):
                # Keep going: a later operand may decide alone, and then the error does not matter.
                errors.append(found)
                continue
            conditions.append(found if place < len(parts) else negated(found))
            if conditions[-1] is decisive:
                return decisive
        return errors[0] if errors else combine(conditions)

    async def _leaf(self, leaf: SetLeaf) -> Condition:
        subject = self._search.request.subject
        match leaf:
            case ThroughTuples(edges):
                return any_of([await self._edge(edge) for edge in edges])
            case IntermediateSet(predicate):
                allowed = await self._decided(predicate)
                if not await _allows_unknown(self._search, predicate[1]):
                    return one_of(ID, allowed)
                # Entities without any data are allowed and cannot be listed, so name the denied ones instead.
                known = await self._listed([KnownEntities(self._type)]) | self._sources.known_by_request(self._type)
                return negated(one_of(ID, known - allowed))
            case SubjectItself():
                return one_of(ID, {subject.id})
            case WhereTrue(_, attribute):
                return await self._attribute(attribute)
            case WhereRule(_, call):
                return await self._rule(call)
            case WhereSubjectHas(_, name):
                answers = await self._search.check(subject.type, name, [subject.id])
                return TRUE if answers[subject.id].verdict() is Verdict.ALLOWED else FALSE

    async def _edge(self, edge: TupleEdge) -> Condition:
        if edge.source is not None:
            await self._decided(edge.source)
        subjects = self._sources.subjects_of(edge, self._intermediate)
        source = self._sources.of_edge(edge, subjects)
        column = self._columns.relations.get((edge.relation, edge.subject))
        if column is not None and not edge.is_wildcard and source.sure:
            relation = TypedRelation(self._type, edge.relation, *edge.subject)
            test = _ColumnTest(self._search, self._candidates, relation=relation, subjects=subjects.sure)
            # If the column has too many exceptions, fall back to listing the entities, which may be fewer.
            with suppress(LimitExceeded):
                return any_of([await test.condition(column, *source.sure), one_of(ID, source.given_sure)])
        return one_of(ID, await self._listed(source.sure) | source.given_sure)

    async def _decided(self, predicate: Predicate) -> Set[str]:
        """Return the ids of an intermediate set, after checking the unsure ones.

        Raises the error of a check that fails.
        """
        known = self._intermediate[predicate]
        while known.unsure:
            part = [*islice(known.unsure, _READS_AT_ONCE)]
            answers = await self._search.check(*predicate, part)
            known.sure |= {each for each in part if answers[each].verdict() is Verdict.ALLOWED}
            known.unsure.difference_update(part)
        return known.sure

    async def _attribute(self, name: str) -> Condition:
        overlay = self._search.overlay
        replaced = self._sources.with_contextual(self._type, (name,))
        given = {each for each in replaced if overlay.is_true(EntityAttribute(self._type, each, name), _NO_FACTS)}
        # Contextual values override stored ones: ``replaced`` has all entities with one, and ``given`` the true ones.
        if column := self._columns.attributes.get(name):
            by_column = all_of([is_true(column), negated(one_of(ID, replaced - given))])
            return any_of([by_column, one_of(ID, given)])
        stored = await self._listed([WithAttribute(self._type, name, is_true=True)])
        return one_of(ID, (stored - replaced) | given)

    async def _rule(self, call: RuleCall) -> Condition:
        """Return the condition for a rule call.

        Entities without the attributes share one result, so the condition names the entities whose result differs from
        it.
        """
        search = self._search
        leaf = RuleLeaf.of(self._search.plan.schema.rules[call.rule], call.arguments)
        at_zero = search.overlay.rule_holds(leaf, EntityRef(self._type, _UNKNOWN), {})
        ids = await self._listed([WithAttribute(self._type, name) for name in call.arguments])
        ids |= self._sources.with_contextual(self._type, call.arguments)
        others = set()
        async for each, facts in _facts_of(search, ids, leaf.wanted):
            if search.overlay.rule_holds(leaf, EntityRef(self._type, each), facts.attributes) != at_zero:
                others.add(each)
            if search.overlay.rules.is_slice_over:
                await give_way()
        return negated(one_of(ID, others)) if at_zero else one_of(ID, others)

    async def _listed(self, listings: Sequence[Listing]) -> set[str]:
        return set().union(*await list_whole(self._search.list_ids, listings, _ensure_within_limit))


class _ColumnTest:
    """Tests a column for some subjects, and decides by id the rows whose column may differ from the stored relation."""

    def __init__(
        self, search: EntitySearch, candidates: ColumnCandidates, *, relation: TypedRelation, subjects: Set[str]
    ) -> None:
        self._search = search
        self._candidates = candidates
        self._relation = relation
        self._subjects = subjects
        self._several: Mapping[str, Set[str]] = {}
        self._included: set[str] = set()
        self._excluded: set[str] = set()

    async def condition(self, column: str, listing: Listing) -> Condition:
        """Return the test of a column, with its exceptions by id.

        Args:
            listing: Lists the entities that hold one of the subjects. It is used if that takes fewer reads.
        """
        candidates = self._candidates
        relation = self._relation
        several = await candidates.several(relation)
        timed = await candidates.timed(relation)
        # Listing the holders pays off if they are fewer than the timed relationships, or if it can save a scan.
        limit = _IDS_INSTEAD_OF_SCAN if several is None or timed is None else len(timed)
        holders = await self._list_up_to(listing, limit) if limit else None

        # A column shows only one of several subjects, so such a row is included by id if any of them matches.
        if several is not None:
            await self._decide_several(several)
        elif holders is not None:
            self._included |= holders
        else:
            await self._decide_several(await candidates.scan_several(relation))

        # A column may show a subject whose relationship has not started or has ended.
        if timed is not None:
            named = len(self._included)
            await (self._decide_timed([*timed]) if holders is None else self._decide_by_holders([*timed], holders))
            if (self._excluded or len(self._included) > named) and not await candidates.confirm_timed():
                self._included.clear()
                self._excluded.clear()
                return await self.condition(column, listing)
        elif holders is not None:
            # There are too many timed relationships to correct the column, and the holders are the exact answer.
            return one_of(ID, holders)
        else:
            async with aclosing(candidates.scan_timed(relation)) as pages:
                async for page in pages:
                    await self._decide_timed(page)

        by_column = all_of([one_of(column, self._subjects), negated(one_of(ID, self._excluded))])
        return any_of([by_column, one_of(ID, self._included)])

    async def _list_up_to(self, listing: Listing, limit: int) -> set[str] | None:
        found: set[str] = set()
        beyond: str | None = ""
        while beyond is not None and len(found) <= limit:
            ((ids, beyond),) = await self._search.list_ids([listing], beyond, min(limit + 1, _FEW_RESULTS))
            found.update(ids)
        return found if len(found) <= limit else None

    async def _decide_several(self, ids: Set[str]) -> None:
        self._several = several = {entity: held async for entity, held in self._held(ids) if len(held) > 1}
        ensure_column(self._relation, len(several))
        self._candidates.clear(self._relation, ids - several.keys())
        self._included.update(entity for entity, held in several.items() if not self._subjects.isdisjoint(held))

    async def _decide_timed(self, pairs: Sequence[TimedPair]) -> None:
        for start in range(0, len(pairs), _READS_AT_ONCE):
            part = pairs[start : start + _READS_AT_ONCE]
            # Entities with several subjects have been read already, and may be large.
            unread = {entity for entity, _ in part if entity not in self._several}
            read = {entity: ids async for entity, ids in self._held(unread)}
            for entity, subject in part:
                held = self._several.get(entity) or read[entity]
                if self._subjects.isdisjoint(held):
                    # The row is denied, but its column may still show the timed subject and match.
                    if subject in self._subjects:
                        self._excluded.add(entity)
                elif held != {subject}:
                    # The row is allowed, but its column may show the timed subject instead of the one that matches.
                    self._included.add(entity)
            _ensure_within_limit(len(self._included) + len(self._excluded))

    async def _decide_by_holders(self, pairs: Sequence[TimedPair], holders: Set[str]) -> None:
        for start in range(0, len(pairs), _PAIRS_PER_SLICE):
            for entity, subject in pairs[start : start + _PAIRS_PER_SLICE]:
                if entity in holders:
                    self._included.add(entity)
                elif subject in self._subjects:
                    self._excluded.add(entity)
            await give_way()

    async def _held(self, ids: Collection[str]) -> AsyncIterator[tuple[str, Set[str]]]:
        """Yield each id with the ids of the subjects that its entity holds."""
        name = self._relation.name
        kind = (self._relation.subject_type, self._relation.subject_relation)
        async for entity, facts in _facts_of(self._search, ids, _subjects_of(name)):
            yield entity, {one.id for one in facts.subjects.get(name, ()) if (one.type, one.relation) == kind}


async def _facts_of(search: EntitySearch, ids: Collection[str], wanted: Wanted) -> AsyncIterator[tuple[str, Facts]]:
    """Yield each id with the stored facts of its entity."""
    listed = [*ids]
    request = search.request
    for start in range(0, len(listed), _READS_AT_ONCE):
        part = listed[start : start + _READS_AT_ONCE]
        reads = [EntityRead(request.entity_type, each, request.subject, wanted) for each in part]
        for found in zip(part, await search.reader.read(request.tenant, search.snapshot, reads), strict=True):
            yield found
        await give_way()


@lru_cache(1_000)  # stores compare selections by identity
def _subjects_of(relation: str) -> Wanted:
    return Wanted(subjects=(relation,))


def _ensure_within_limit(entities: int) -> None:
    if entities > MAX_VALUES:
        raise LimitExceeded(f"the filter would have to name more than {MAX_VALUES} entities; {ADVICE}")


def _columns_of(schema: CompiledSchema, request: FilterRequest, names: NameTranslation) -> _Columns:
    entity = schema.definition(request.entity_type)
    relations = {}
    attributes = {}
    for column in request.columns:
        own = _own_spelling(column, entity.name, names)
        name, has_subject, _ = own.partition("@")
        if any(is_grant(schema, target) for target in entity.relations.get(name, ())):
            message = (
                f"the relation {name!r} has conditions, which a column would skip; leave out the column {column!r}"
            )
            raise InvalidRequest(message, ErrorCode.VALIDATION)
        if name in entity.relations:
            choices = {
                f"{name}@{kind}#{relation}".rstrip("#"): RelationTarget(kind, relation)
                for kind, relation in entity.relations[name]
            }
            if own not in choices and (has_subject or len(choices) != 1):
                message = (
                    f"a column holds subjects of one type: expected {' or '.join(choices) or 'none'}, got {column!r}"
                )
                raise InvalidRequest(message, ErrorCode.VALIDATION)
            relations[name, choices.get(own) or next(iter(choices.values()))] = column
        elif own in entity.attributes:
            attributes[own] = column
        else:
            message = f"the column {column!r} is no relation or attribute of {request.entity_type}"
            raise InvalidRequest(message, ErrorCode.VALIDATION)
    return _Columns(relations, attributes)


def _own_spelling(column: str, entity_type: str, names: NameTranslation) -> str:
    """Return a column, such as ``viewer@team#member``, with the names that the schema declares."""
    name, at_sign, target = column.partition("@")
    kind, hash_sign, relation = target.partition("#")
    return f"{names.name(entity_type, name)}{at_sign}{kind}{hash_sign}{names.name(kind, relation)}"


def _lists_attribute(leaf: SetLeaf, columns: _Columns) -> bool:
    if isinstance(leaf, WhereRule):
        return bool(leaf.call.arguments)
    return isinstance(leaf, WhereTrue) and leaf.attribute not in columns.attributes


async def _allows_unknown(search: EntitySearch, name: str) -> bool:
    return (await search.check(search.request.entity_type, name, [_UNKNOWN]))[_UNKNOWN].verdict() is Verdict.ALLOWED


async def _collect_if_few(found: AsyncIterator[str]) -> set[str] | None:
    ids = set()
    async for each in found:
        ids.add(each)
        if len(ids) > _FEW_RESULTS:
            return None
    return ids
