"""Lists the subjects that have a permission on an entity, in order of id.

The rewrites of the entity become equations over sets of subjects (``equations.py``). Whether a subject is in a set
depends on that subject alone, so the equations are solved for one window of ids after the other, each with the subjects
that relations hold directly. Memory holds the equations and one window, however long the list is.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing
from functools import cached_property, partial
from typing import NamedTuple

from ringward.engine.check.check import check
from ringward.engine.decisions import CheckMemory
from ringward.engine.lookup.equations import STRANGER, DirectSubjects, Equations, Place, equations_for
from ringward.engine.lookup.paging import ListKind, Window, WindowCache, candidate_parts
from ringward.engine.lookup.solver import Solver
from ringward.engine.lookup.traversal import Traversal
from ringward.engine.overlay import overlay_of
from ringward.engine.plan import Plan
from ringward.model.check import CheckAnswer, CheckRequest, Question, Verdict
from ringward.model.lookup import SubjectsRequest
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import WILDCARD, SubjectRef
from ringward.schema.compiled import RelationTarget
from ringward.storage.reads import GraphReader, IdRange, KnownEntities, KnownSubjects, Listing, SubjectsHeld

_MIN_WINDOW = 64
_MAX_WINDOW = 1000
# The contract does not limit the depth of this lookup; engine/check/walk.py limits the nodes.
_UNLIMITED_DEPTH = 100_000


def lookup_subjects(  # noqa: PLR0913 - the options are keywords
    reader: GraphReader,
    plan: Plan,
    snapshot: Snapshot,
    request: SubjectsRequest,
    *,
    about: int,
    memory: CheckMemory | None = None,
    cache: WindowCache | None = None,
    max_visits: int = 0,
) -> AsyncGenerator[str]:
    """Yield the ids of the subjects that a check would allow, in byte order and without duplicates.

    Where subjects that no tuple names are allowed, the list has those that occur in tuples at the snapshot or in the
    context; for a type with ``@type.name`` in the schema, all its known entities. If the schema declares a wildcard
    for the type, ``*`` is listed exactly if every subject is allowed.

    A subject whose check fails ends the list with that error in its place, and errors that end a whole check are raised
    as in ``engine/check/check.py``; so a list that ends without error is complete.

    Args:
        about: About how many ids the caller will take.
        max_visits: The limit on the equations; 0 for none.

    Raises:
        NotFound: For an unknown type or predicate.
        LimitExceeded: For too many equations.
    """
    return _SubjectSearch(reader, plan, snapshot, request, memory, max_visits=max_visits).ids(
        "allowed", about=about, cache=cache
    )


class SubjectList(NamedTuple):
    """The subjects with the ids, or with ``is_everyone`` all subjects of the type except these.

    Attributes:
        has_wildcard: Whether the schema declares a wildcard for the type.
    """

    is_everyone: bool
    has_wildcard: bool
    ids: AsyncGenerator[str]


async def lookup_subject_list(  # noqa: PLR0913 - the options are keywords
    reader: GraphReader,
    plan: Plan,
    snapshot: Snapshot,
    request: SubjectsRequest,
    *,
    about: int,
    memory: CheckMemory | None = None,
    cache: WindowCache | None = None,
    max_visits: int = 0,
) -> SubjectList:
    """Return exactly the allowed subjects, whether tuples name them or not.

    Order and errors are as in ``lookup_subjects``. The ids never include ``*`` if the schema declares a wildcard for
    the type. Also raises the error of a check that fails for subjects that no tuple names.
    """
    lookup = _SubjectSearch(reader, plan, snapshot, request, memory, max_visits=max_visits)
    # On a further page, a cached window shows which kind of list this is, without building the equations.
    if cache and request.beyond and cache.find("only", request.beyond):
        is_everyone = False
    elif cache and request.beyond and cache.find("except", request.beyond):
        is_everyone = True
    else:
        is_everyone = await lookup.allows_strangers()
    ids = lookup.ids("except" if is_everyone else "only", about=about, cache=cache)
    return SubjectList(is_everyone, lookup.has_wildcard, ids)


class _SubjectSearch:
    def __init__(
        self,
        reader: GraphReader,
        plan: Plan,
        snapshot: Snapshot,
        request: SubjectsRequest,
        memory: CheckMemory | None,
        *,
        max_visits: int,
    ) -> None:
        self._max_visits = max_visits
        self._reader = reader
        self._plan = plan
        self._snapshot = snapshot
        self._request = request
        self._memory = memory
        self._traversal = Traversal(reader, request.tenant, snapshot)
        self._built: tuple[Equations, Solver] | None = None
        self.has_wildcard = not request.subject_relation and request.subject_type in plan.schema.wildcard_types

    async def ids(self, kind: ListKind, *, about: int, cache: WindowCache | None) -> AsyncGenerator[str]:
        """Yield the ids of one kind of list.

        For "except" these are the denied subjects. Otherwise they are the known allowed subjects, and the wildcard if
        all subjects are allowed.
        """
        lists_denied = kind == "except"
        read = partial(self._window, lists_denied=lists_denied)
        parts = candidate_parts(
            read, self._traversal.dependencies, beyond=self._request.beyond, about=about, cache=cache, kind=kind
        )
        async with aclosing(parts):
            async for ids, unsure in parts:
                for found in ids:
                    if found == WILDCARD and self.has_wildcard:
                        if not lists_denied and await self._allows_all():
                            yield found
                    elif found not in unsure or await self._is_allowed(found) != lists_denied:
                        yield found

    async def allows_strangers(self) -> bool:
        """Return whether subjects that no tuple names are allowed; raise the error of their check if it fails."""
        equations, solver = await self._equations()
        extent = await solver.at(_place(self._request), dict.fromkeys(equations.direct, frozenset()))
        return extent.certain.has(STRANGER) or (extent.possible.has(STRANGER) and await self._is_allowed(STRANGER))

    async def _allows_all(self) -> bool:
        """Return whether no subject is denied.

        A subject whose check fails counts as denied here. The list itself fails when it reaches that subject.
        """
        if not await self.allows_strangers():
            return False
        parts = candidate_parts(
            partial(self._window, lists_denied=True), self._traversal.dependencies, beyond="", about=_MAX_WINDOW
        )
        async with aclosing(parts):
            async for ids, unsure in parts:
                for found in ids:
                    if found == WILDCARD:
                        continue
                    if found not in unsure or (await self._check(found)).outcome is not Verdict.ALLOWED:
                        return False
        return True

    async def _equations(self) -> tuple[Equations, Solver]:
        """Return the equations and their solver, which the first call builds."""
        if self._built is None:
            request = self._request
            schema = self._plan.schema
            if not schema.definition(request.entity.type).has_member(request.permission):
                raise schema.unknown_member(request.entity.type, request.permission)
            target = RelationTarget(request.subject_type, request.subject_relation)
            overlay = overlay_of(request.context, schema)
            equations = await equations_for(
                self._traversal.read, self._plan, target, overlay, _place(request), max_places=self._max_visits
            )
            self._built = equations, Solver(equations)
        return self._built

    async def _window(self, beyond: str, about: int, *, lists_denied: bool) -> Window:
        """Return the next window of subjects that may be allowed.

        Args:
            lists_denied: Return those that may be denied instead, although subjects without tuples are allowed.
        """
        request = self._request
        equations, solver = await self._equations()
        if lists_denied and not (equations.has_exclusion or equations.has_subject_arrow):
            # More data can then only grant more, so nobody is denied what strangers may do.
            return Window((), frozenset(), beyond, None)
        about = min(max(about, _MIN_WINDOW), _MAX_WINDOW)
        stored = [direct for direct in equations.direct if direct.is_stored]
        target = (request.subject_type, request.subject_relation)
        ranges = await self._list_ids([SubjectsHeld(*direct.relation, *target) for direct in stored], beyond, about)
        ends = [part.through for part in ranges if part.through is not None]
        holding: dict[DirectSubjects, frozenset[str]] = {direct: direct.given for direct in equations.direct}
        for direct, part in zip(stored, ranges, strict=True):
            holding[direct] |= frozenset(part.ids)
        extent = await solver.at(_place(request), holding)
        candidates = set(extent.possible.ids)
        if lists_denied:
            candidates |= extent.certain.ids
        # The sets name only subjects of the relations that were read. That is not enough to list "everybody except", or
        # to find who is denied by their own entity.
        needs_all_known = equations.has_subject_arrow if lists_denied else extent.possible.is_complement
        if needs_all_known:
            listing, named = self._known_subjects
            (known,) = await self._list_ids([listing], beyond, about)
            ends += [] if known.through is None else [known.through]
            candidates.update(known.ids, *holding.values(), named)
            candidates.update([WILDCARD] if self.has_wildcard else [])
        # The solution is valid only as far as every list is complete.
        through = min(ends, default=None)
        within = {found for found in candidates if beyond < found and (through is None or found <= through)}
        certain = extent.certain.among(within)
        possible = extent.possible.among(within)
        ids = within - certain if lists_denied else possible
        unsure = possible - certain
        if self.has_wildcard and WILDCARD in within:
            # The wildcard is passed on undecided: ``ids`` lists it only if all subjects are allowed.
            ids.add(WILDCARD)
        return Window(sorted(ids), unsure, beyond, through)

    async def _is_allowed(self, subject_id: str) -> bool:
        """Return whether a check allows one subject; raise its error if it fails."""
        return (await self._check(subject_id)).verdict() is Verdict.ALLOWED

    async def _check(self, subject_id: str) -> CheckAnswer:
        request = self._request
        subject = SubjectRef(request.subject_type, subject_id, request.subject_relation)
        question = Question(request.entity, request.permission, subject)
        alone = CheckRequest(request.tenant, (question,), _UNLIMITED_DEPTH, context=request.context)
        (answer,) = await check(self._reader, self._plan, self._snapshot, alone, memory=self._memory)
        return answer

    @cached_property
    def _known_subjects(self) -> tuple[Listing, set[str]]:
        """The stored subjects that may differ from strangers, and those of the context."""
        request = self._request
        schema = self._plan.schema
        target = (request.subject_type, request.subject_relation)
        kind, relation = target
        if not relation and kind in schema.subject_arrow_types:
            return KnownEntities(kind), overlay_of(request.context, schema).entity_ids(kind)
        rows = request.context.tuples
        named = {row.subject_id for row in rows if (row.subject_type, row.subject_relation) == target}
        return KnownSubjects(*target), named

    async def _list_ids(self, listings: list[Listing], beyond: str, about: int) -> list[IdRange]:
        if not listings:
            return []
        return list(await self._traversal.list_ids(listings, beyond, about))


def _place(request: SubjectsRequest) -> Place:
    return (*request.entity, request.permission)
