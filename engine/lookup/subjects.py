"""Lists the subjects that have a permission on an entity, in order of id.

The rewrites of the entity become equations over sets of subjects (``equations.py``). Whether a subject is in a set
depends on that subject alone, so the equations are solved for one window of ids after the other, each with the subjects
that relations hold directly. Memory holds the equations and one window, however long the list is.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator
from functools import cached_property, partial
from typing import NamedTuple

from ringward.engine.check.check import check
from ringward.engine.decisions import CheckMemory
from ringward.engine.lookup.equations import STRANGER, DirectSubjects, Equations, Extent, Place, equations_for
from ringward.engine.lookup.solver import Solver
from ringward.engine.overlay import overlay_of
from ringward.engine.plan import Plan
from ringward.model.check import CheckAnswer, CheckRequest, Question, Verdict
from ringward.model.lookup import SubjectsRequest
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import WILDCARD, SubjectRef
from ringward.schema.compiled import RelationTarget
from ringward.storage.reads import GraphReader, IdRange, KnownEntities, KnownSubjects, Listing, SubjectsHeld

_LEAST_WINDOW = 64
_MOST_WINDOW = 1000
_DEEP = 100_000  # the contract does not limit the depth of this lookup; engine/check/walk.py limits the nodes


async def lookup_subjects(
    reader: GraphReader,
    plan: Plan,
    snapshot: Snapshot,
    request: SubjectsRequest,
    *,
    about: int,
    memory: CheckMemory | None = None,
) -> AsyncGenerator[str]:
    """Ids in byte order, without repetition, each exactly if a check of it allows; about: how many are awaited.

    Where subjects that no tuple names are allowed, the list has those that occur in tuples at the snapshot or in the
    context; for a type with ``@type.name`` in the schema, all its known entities. If the schema declares a wildcard
    for the type, ``*`` is listed exactly if every subject is allowed.

    A subject whose check fails ends the list with that error in its place, and errors that end a whole check are raised
    as in ``engine/check/check.py``; so a list that ends without error is complete. Raises NotFound for an unknown type
    or member, LimitExceeded for too many equations.
    """
    lookup = await _Lookup.of(reader, plan, snapshot, request, memory)
    async for found in lookup.allowed(request.beyond, about):
        yield found


class SubjectList(NamedTuple):
    """The subjects with the ids, or with ``is_everyone`` all subjects of the type except these.

    has_wildcard: the schema declares a wildcard for the type.
    """

    is_everyone: bool
    has_wildcard: bool
    ids: AsyncGenerator[str]


async def lookup_subject_list(
    reader: GraphReader,
    plan: Plan,
    snapshot: Snapshot,
    request: SubjectsRequest,
    *,
    about: int,
    memory: CheckMemory | None = None,
) -> SubjectList:
    """Exactly the allowed subjects, whether tuples name them or not. Order and errors are as in ``lookup_subjects``.

    The ids never have ``*`` if the schema declares a wildcard for the type. Also raises the error of a check that fails
    for subjects that no tuple names.
    """
    lookup = await _Lookup.of(reader, plan, snapshot, request, memory)
    is_everyone = await lookup.allows_strangers()
    listed = lookup.denied if is_everyone else lookup.allowed
    return SubjectList(is_everyone, lookup.has_wildcard, listed(request.beyond, about))


class _Window(NamedTuple):
    """Subjects beyond one id and up to ``through``, None for the end, in order; and which of them are allowed."""

    candidates: list[str]
    extent: Extent
    through: str | None


class _Lookup:
    def __init__(
        self,
        reader: GraphReader,
        plan: Plan,
        snapshot: Snapshot,
        request: SubjectsRequest,
        equations: Equations,
        memory: CheckMemory | None,
    ) -> None:
        self._reader = reader
        self._plan = plan
        self._snapshot = snapshot
        self._request = request
        self._direct = equations.direct
        self._solver = Solver(equations)
        self._memory = memory
        self._has_subject_arrow = equations.has_subject_arrow
        # Without either, data can only add to an answer, so if strangers are allowed, everybody is.
        self._has_exceptions = equations.has_exclusion or equations.has_subject_arrow
        self.has_wildcard = not request.subject_relation and request.subject_type in plan.schema.wildcard_types

    @classmethod
    async def of(
        cls, reader: GraphReader, plan: Plan, snapshot: Snapshot, request: SubjectsRequest, memory: CheckMemory | None
    ) -> _Lookup:
        """A lookup whose equations are built."""
        if not plan.schema.definition(request.entity.type).has_member(request.permission):
            raise plan.schema.unknown_member(request.entity.type, request.permission)
        read = partial(reader.read, request.tenant, snapshot)
        target = RelationTarget(request.subject_type, request.subject_relation)
        overlay = overlay_of(request.context, plan.schema)
        equations = await equations_for(read, plan, target, overlay, _place(request))
        return cls(reader, plan, snapshot, request, equations, memory)

    async def allowed(self, beyond: str, about: int) -> AsyncGenerator[str]:
        """The known subjects that are allowed, and the wildcard if all subjects are."""
        through: str | None = beyond
        while through is not None:
            candidates, extent, through = await self._window(through, about, lists_denied=False)
            for found in candidates:
                if found == WILDCARD and self.has_wildcard:
                    if await self._allows_all():
                        yield found
                elif extent.certain.has(found) or (extent.possible.has(found) and await self._is_allowed(found)):
                    yield found

    async def denied(self, beyond: str, about: int) -> AsyncGenerator[str]:
        """The subjects that are denied although strangers are allowed."""
        through = beyond if self._has_exceptions else None
        while through is not None:
            candidates, extent, through = await self._window(through, about, lists_denied=True)
            for found in candidates:
                if extent.certain.has(found) or (found == WILDCARD and self.has_wildcard):
                    continue
                if not extent.possible.has(found) or not await self._is_allowed(found):
                    yield found

    async def allows_strangers(self) -> bool:
        """The verdict for subjects that no tuple names; raises the error of their check if it fails."""
        extent = await self._solver.at(_place(self._request), dict.fromkeys(self._direct, frozenset()))
        return extent.certain.has(STRANGER) or (extent.possible.has(STRANGER) and await self._is_allowed(STRANGER))

    async def _allows_all(self) -> bool:
        """True if no subject is denied. One whose check fails counts as denied; the list fails where it stands."""
        if not await self.allows_strangers():
            return False
        through = "" if self._has_exceptions else None
        while through is not None:
            candidates, extent, through = await self._window(through, _MOST_WINDOW, lists_denied=True)
            for found in candidates:
                if extent.certain.has(found) or found == WILDCARD:
                    continue
                if not extent.possible.has(found) or (await self._check(found)).outcome is not Verdict.ALLOWED:
                    return False
        return True

    async def _window(self, beyond: str, about: int, *, lists_denied: bool) -> _Window:
        """The next subjects that may be allowed; with ``lists_denied``, those that may differ from strangers."""
        request = self._request
        about = min(max(about, _LEAST_WINDOW), _MOST_WINDOW)
        stored = [direct for direct in self._direct if direct.is_stored]
        target = (request.subject_type, request.subject_relation)
        ranges = await self._list_ids([SubjectsHeld(*direct.relation, *target) for direct in stored], beyond, about)
        ends = [part.through for part in ranges if part.through is not None]
        holding: dict[DirectSubjects, frozenset[str]] = {direct: direct.given for direct in self._direct}
        for direct, part in zip(stored, ranges, strict=True):
            holding[direct] |= frozenset(part.ids)
        extent = await self._solver.at(_place(request), holding)
        candidates = set(extent.possible.ids)
        if lists_denied:
            candidates |= extent.certain.ids
        needs_all_known = self._has_subject_arrow if lists_denied else extent.possible.is_complement
        if needs_all_known:
            listing, named = self._known_subjects
            (known,) = await self._list_ids([listing], beyond, about)
            ends += [] if known.through is None else [known.through]
            candidates.update(known.ids, *holding.values(), named)
            candidates.update([WILDCARD] if self.has_wildcard else [])
        through = min(ends, default=None)
        within = (found for found in candidates if beyond < found and (through is None or found <= through))
        return _Window(sorted(within), extent, through)

    async def _is_allowed(self, subject_id: str) -> bool:
        """The verdict of a check of one subject; raises the error of a check that fails."""
        return (await self._check(subject_id)).verdict() is Verdict.ALLOWED

    async def _check(self, subject_id: str) -> CheckAnswer:
        request = self._request
        subject = SubjectRef(request.subject_type, subject_id, request.subject_relation)
        question = Question(request.entity, request.permission, subject)
        alone = CheckRequest(request.tenant, (question,), _DEEP, context=request.context)
        (answer,) = await check(self._reader, self._plan, self._snapshot, alone, memory=self._memory)
        return answer

    @cached_property
    def _known_subjects(self) -> tuple[Listing, set[str]]:
        """The stored subjects that may differ from strangers, and those of the context."""
        request, schema = self._request, self._plan.schema
        kind, relation = target = (request.subject_type, request.subject_relation)
        if not relation and kind in schema.subject_arrow_types:
            return KnownEntities(kind), overlay_of(request.context, schema).entity_ids(kind)
        rows = request.context.tuples
        named = {row.subject_id for row in rows if (row.subject_type, row.subject_relation) == target}
        return KnownSubjects(*target), named

    async def _list_ids(self, listings: list[Listing], beyond: str, about: int) -> list[IdRange]:
        if not listings:
            return []
        tenant = self._request.tenant
        return list(await self._reader.list_ids(tenant, self._snapshot, listings, beyond=beyond, about=about))


def _place(request: SubjectsRequest) -> Place:
    return (*request.entity, request.permission)
