"""Lists the entities on which a subject has a permission, in order of id.

The intermediate sets are found first (``closure.py``), then the permission is evaluated window by window
(``windows.py``); ids that this leaves undecided are checked. Memory holds the intermediate sets and one window, however
long the list is.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from itertools import chain

from ringward.engine.check.check import check
from ringward.engine.decisions import CheckMemory
from ringward.engine.lookup.candidates import CandidateSources, KnownIds
from ringward.engine.lookup.closure import MAX_IDS, Closure, ListIds
from ringward.engine.lookup.paging import IDS_PER_PART, Window, WindowCache, candidate_parts
from ringward.engine.lookup.reverse_expand import (
    IntermediateSet,
    Predicate,
    ReverseExpansion,
    all_leaves,
    reverse_expand,
)
from ringward.engine.lookup.traversal import Traversal
from ringward.engine.lookup.windows import GivenWindows, Windows
from ringward.engine.overlay import overlay_of
from ringward.engine.plan import Plan
from ringward.model.check import CheckAnswer, CheckRequest, Question, Verdict
from ringward.model.errors import AuthzError, ErrorCode, InvalidRequest, LimitExceeded
from ringward.model.lookup import EntitiesRequest
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import WILDCARD, EntityRef
from ringward.schema.admission import admit_scope_types
from ringward.schema.compiled import RelationTarget
from ringward.storage.reads import GraphReader

_FEW_GIVEN = 1_000  # a scope with up to this many ids is checked id by id, without a traversal


async def lookup_entities(
    reader: GraphReader,
    plan: Plan,
    snapshot: Snapshot,
    request: EntitiesRequest,
    *,
    about: int,
    memory: CheckMemory | None = None,
    cache: WindowCache | None = None,
) -> AsyncGenerator[str]:
    """Yield the ids of the entities that a check would allow, in byte order and without duplicates.

    Entities are those known at the snapshot or named by the request. One whose check fails ends the list with that
    error in its place, and errors that end a whole check are raised as in ``engine/check/check.py``; so a list that
    ends without error is complete.

    Args:
        about: About how many ids the caller will take.

    Raises:
        NotFound: For an unknown type or predicate.
        LimitExceeded: For too many intermediate ids.
    """
    if not plan.schema.definition(request.entity_type).has_member(request.permission):
        raise plan.schema.unknown_member(request.entity_type, request.permission)
    search = EntitySearch(reader, plan, snapshot, request, memory, about=about)
    # The id of the wildcard occurs in tuples, but names no entity.
    hidden = WILDCARD if request.entity_type in plan.schema.wildcard_types else None
    beyond = request.beyond
    parts = candidate_parts(search.window, search.traversal.dependencies, beyond=beyond, about=about, cache=cache)
    try:
        while part := await anext(parts, None):
            ids, unsure = part
            checked = [found for found in ids if found in unsure and found != hidden]
            answers = await search.check(request.entity_type, request.permission, checked)
            for found in ids:
                if found not in answers:
                    if found != hidden:
                        yield found
                elif isinstance(answers[found].outcome, AuthzError) and await search.list_all_leaves():
                    # A small window checks ids that a larger one decides by listing, and the size must not decide
                    # whether the list fails. So resume with all leaves listed, which may decide this id without a
                    # check.
                    await parts.aclose()
                    parts = candidate_parts(search.window, search.traversal.dependencies, beyond=beyond, about=about)
                    break
                elif answers[found].verdict() is Verdict.ALLOWED:
                    yield found
                beyond = found
    finally:
        await parts.aclose()


async def admit_scope(plan: Plan, request: EntitiesRequest) -> None:
    """Refuse a scope that a lookup would ignore, and so list more than its caller expects.

    Raises:
        NotFound: The schema lacks one of its types.
        InvalidRequest: None of its types is that of the results, or on the way to them.
    """
    admit_scope_types(plan.schema, request.scope)
    if request.entity_type in request.scope:
        return
    if not plan.schema.definition(request.entity_type).has_member(request.permission):
        return  # the lookup itself reports that
    on_the_way = (await _expansion(plan, request)).intermediate_types
    if on_the_way.isdisjoint(request.scope):
        raise InvalidRequest(
            f"the scope would restrict nothing, since {request.subject.type} cannot get {request.entity_type}"
            f"#{request.permission} through {' or '.join(sorted(request.scope))}; give ids of"
            f" {' or '.join(sorted({request.entity_type, *on_the_way}))}, or leave the scope out",
            ErrorCode.VALIDATION,
        )


async def _expansion(plan: Plan, request: EntitiesRequest) -> ReverseExpansion:
    subject = request.subject
    await plan.prepare([RelationTarget(subject.type, subject.relation)])
    return reverse_expand(plan, (request.entity_type, request.permission), subject)


class EntitySearch:
    """The listings and checks of one request at one snapshot.

    Args:
        about: About how many ids the caller will take.
    """

    def __init__(
        self,
        reader: GraphReader,
        plan: Plan,
        snapshot: Snapshot,
        request: EntitiesRequest,
        memory: CheckMemory | None,
        *,
        about: int = IDS_PER_PART,
    ) -> None:
        self.reader = reader
        self.plan = plan
        self.snapshot = snapshot
        self.request = request
        self._memory = memory
        self._about = about
        self.overlay = overlay_of(request.context, plan.schema)
        self.traversal = Traversal(reader, request.tenant, snapshot)
        self.list_ids: ListIds = self.traversal.list_ids
        self._windows: Windows | GivenWindows | None = None

    async def window(self, beyond: str, about: int) -> Window:
        """Return the next window, as ``Windows.following`` does.

        The first call finds the intermediate sets.
        """
        self._windows = self._windows or await self._traverse()
        return await self._windows.following(beyond, about)

    async def list_all_leaves(self) -> bool:
        """See ``Windows.list_all_leaves``."""
        self._windows = self._windows or await self._traverse()
        return isinstance(self._windows, Windows) and self._windows.list_all_leaves()

    async def _traverse(self) -> Windows | GivenWindows:
        """Find the intermediate sets if they are needed, and return the windows over the permission."""
        request = self.request
        goal = (request.entity_type, request.permission)
        expansion = await self.expansion()
        given = request.scope.get(request.entity_type, frozenset())
        # If the scope only restricts the results, checking each of its ids gives the same list as a traversal.
        only_goal_scoped = request.scope.keys() == {goal[0]} and goal[0] not in expansion.intermediate_types
        if only_goal_scoped and len(given) <= _FEW_GIVEN:
            return GivenWindows(given, unsure=given, size=self._about)
        named = [EntityRef(request.entity_type, one) for one in given if only_goal_scoped]
        try:
            sources, intermediate = await self.sets(expansion, named)
        except LimitExceeded:
            # The intermediate sets are too large, but the ids of the scope can still be checked one by one.
            if only_goal_scoped:
                return GivenWindows(given, unsure=given, size=self._about)
            raise
        if isinstance(expansion.goal, IntermediateSet):  # the whole list is known, so it is one window
            found = intermediate[expansion.goal.predicate]
            return GivenWindows(chain(found.sure, found.unsure), unsure=found.unsure, size=MAX_IDS)
        return Windows(
            expansion.goal,
            {leaf: sources.of(leaf, intermediate) for leaf in all_leaves(expansion.goal)},
            self.list_ids,
            scope=request.scope.get(request.entity_type),
            is_restricted=bool(request.scope) and not only_goal_scoped,
            traversed=sum(len(ids.sure) + len(ids.unsure) for ids in intermediate.values()),
        )

    async def expansion(self) -> ReverseExpansion:
        """Return the permission as expressions over sets of entities."""
        return await _expansion(self.plan, self.request)

    async def sets(
        self, expansion: ReverseExpansion, named: Sequence[EntityRef] = ()
    ) -> tuple[CandidateSources, Mapping[Predicate, KnownIds]]:
        """Return the sources of the leaves, and all intermediate sets.

        Raises the same errors as ``Closure.sets``.

        Args:
            named: See ``CandidateSources``.
        """
        subject = self.request.subject
        schema = self.plan.schema
        of_subject = {
            name: (await self.check(subject.type, name, [subject.id]))[subject.id].outcome
            for name in (expansion.subject_predicates() if schema.subject_arrow_types else ())
        }
        if of_subject:
            self.traversal.dependencies.add_checks(subject.type, self.request, self.plan)
        sources = CandidateSources(schema, subject, self.overlay, named=named, of_subject=of_subject)
        closure = Closure(expansion, sources, self.list_ids, self._decide, scope=self.request.scope, max_ids=MAX_IDS)
        return sources, await closure.sets()

    async def check(self, entity_type: str, name: str, ids: Sequence[str]) -> dict[str, CheckAnswer]:
        """Check a predicate at some entities, and return the answer for each id."""
        if not ids:
            return {}
        request = self.request
        questions = [Question(EntityRef(entity_type, found), name, request.subject) for found in ids]
        # In the contract of lookups, the question itself takes no level of depth.
        together = CheckRequest(request.tenant, questions, request.depth + 1, context=request.context)
        answers = await check(self.reader, self.plan, self.snapshot, together, memory=self._memory)
        return dict(zip(ids, answers, strict=True))

    async def _decide(self, entity_type: str, name: str, ids: Sequence[str]) -> KnownIds:
        self.traversal.dependencies.add_checks(entity_type, self.request, self.plan)
        decided = KnownIds()
        for part in _parts(ids):
            answers = await self.check(entity_type, name, part)
            decided.sure.update(found for found, answer in answers.items() if answer.outcome is Verdict.ALLOWED)
            decided.unsure.update(found for found, answer in answers.items() if isinstance(answer.outcome, AuthzError))
        return decided


def _parts(ids: Sequence[str]) -> Iterator[Sequence[str]]:
    """Split the ids into parts that are checked together."""
    for start in range(0, len(ids), IDS_PER_PART):
        yield ids[start : start + IDS_PER_PART]
