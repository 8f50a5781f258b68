"""Runs the checks of one subject for a list of grants, and finds the rows without which it would lose access."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from functools import partial

from ringward.engine.check.check import CheckRun
from ringward.engine.check.reads import Place
from ringward.engine.decisions import ALLOWED, FAILED, CheckMemory, Decision, Outcome
from ringward.engine.grants.values import GrantsRequest
from ringward.engine.plan import Plan
from ringward.engine.records import EntityKey, Peek, PeekHolders, Record
from ringward.model.check import CheckRequest, Question
from ringward.model.errors import AuthzError, DepthExhausted, ExclusionCycle, LimitExceeded
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.model.turns import in_slices
from ringward.storage.reads import EntityRead, Facts, GraphReader, IdRange, Listing, Wanted

_QUESTIONS_PER_CHECK = 200


class SubjectChecks:
    """The checks of a request's subject.

    Attributes:
        outcomes: The outcome of each place that was decided.
    """

    def __init__(
        self, reader: GraphReader, plan: Plan, snapshot: Snapshot, request: GrantsRequest, memory: CheckMemory | None
    ) -> None:
        assert request.subject is not None, "only a subject can be checked"
        self.subject = request.subject
        self.outcomes: dict[Place, Outcome] = {}
        self._reader = reader
        self._plan = plan
        self._snapshot = snapshot
        self._memory = memory
        question = Question(request.entity, request.permission, request.subject)
        self._request = CheckRequest(request.tenant, (question,), request.depth, context=request.context)

    async def is_allowed(self) -> bool:
        """Return the verdict of the request's own check, or raise its error."""
        (result,) = await CheckRun(self._reader, self._plan, self._snapshot, self._request, self._memory).finish()
        if isinstance(result, AuthzError):
            raise result.copy()
        (question,) = self._request.questions
        self.outcomes[*question.entity, question.permission] = result.outcome
        return result.outcome == ALLOWED

    async def decide(self, places: Iterable[Place]) -> None:
        """Add the outcomes of places, which must exist in the schema.

        A branch whose check fails gives no access. But if it fails for a limit, it may have grants, so that is raised.
        """
        missing = [place for place in dict.fromkeys(places) if place not in self.outcomes]
        async for some in in_slices(missing, _QUESTIONS_PER_CHECK):
            questions = [Question(EntityRef(kind, one), name, self.subject) for kind, one, name in some]
            request = self._request.with_questions(*questions)
            results = await CheckRun(self._reader, self._plan, self._snapshot, request, self._memory).finish()
            for place, result in zip(some, results, strict=True):
                if isinstance(result, DepthExhausted | LimitExceeded) and not isinstance(result, ExclusionCycle):
                    raise result.copy()
                self.outcomes[place] = result.outcome if isinstance(result, Decision) else FAILED

    async def required_among(self, rows: Iterable[RelationTuple]) -> set[RelationTuple]:
        """Return each row without which the request's check would not allow the subject.

        Counting the grants would not do: several may be needed together, or hold only through each other in a cycle.
        """
        may_deny = self._plan.restrictions.may_deny
        distinct = dict.fromkeys(rows)
        # If the subject can do without a group of rows, it can do without each of them. That fails for rows that also
        # deny: deleting one may lift the ban that deleting another one brings.
        groups = [[row] for row in distinct if may_deny((row.entity_type, row.relation))]
        if only_granting := [row for row in distinct if not may_deny((row.entity_type, row.relation))]:
            groups += _halves(only_granting)
        required = set()
        while groups:
            group = groups.pop()
            if await self._is_allowed_without(group):
                continue
            if len(group) == 1:
                required.update(group)
            else:
                groups += _halves(group)
        return required

    async def _is_allowed_without(self, rows: Collection[RelationTuple]) -> bool:
        request = self._request
        if tuples := request.context.tuples:
            hidden = set(rows)
            context = replace(request.context, tuples=tuple(row for row in tuples if row not in hidden))
            request = replace(request, context=context)
        reader = _ReaderWithout(self._reader, self._plan, rows)
        memory = self._memory and _MemoryWithout(self._memory, rows)
        (result,) = await CheckRun(reader, self._plan, self._snapshot, request, memory).finish()
        return isinstance(result, Decision) and result.outcome == ALLOWED


class _ReaderWithout:
    """Implements ``GraphReader`` for a check that must not see some rows."""

    def __init__(self, reader: GraphReader, plan: Plan, rows: Iterable[RelationTuple]) -> None:
        self._reader = reader
        self._plan = plan
        self._hidden: defaultdict[tuple[str, str], set[tuple[str, SubjectRef]]] = defaultdict(set)
        for row in rows:
            self._hidden[row.entity_type, row.entity_id].add((row.relation, row.subject))

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        # Only its length shows that a list was cut off, so a list that gets shorter must be read whole.
        whole = [
            read._replace(wanted=self._plan.derived(_whole, read.wanted))
            if read.wanted.is_partial and read[:2] in self._hidden
            else read
            for read in reads
        ]
        found = await self._reader.read(tenant, snapshot, whole)
        return [self._without_hidden(read, facts) for read, facts in zip(reads, found, strict=True)]

    async def list_ids(
        self, tenant: str, snapshot: Snapshot, listings: Sequence[Listing], *, beyond: str, about: int
    ) -> Sequence[IdRange]:
        # A check lists only the candidates for pruning, of which there may be too many.
        return await self._reader.list_ids(tenant, snapshot, listings, beyond=beyond, about=about)

    def _without_hidden(self, read: EntityRead, facts: Facts) -> Facts:
        hidden = self._hidden.get(read[:2])
        if hidden is None:
            return facts
        usersets, subjects = (
            {relation: [each for each in held if (relation, each) not in hidden] for relation, held in lists.items()}
            for lists in (facts.usersets, facts.subjects)
        )
        memberships = {relation for relation in facts.memberships if (relation, read.subject) not in hidden}
        return Facts(memberships, usersets, subjects, facts.attributes)


class _MemoryWithout:
    """Implements ``CheckMemory`` for such a check: the entities of the rows must be read, and nothing is cached."""

    def __init__(self, memory: CheckMemory, rows: Iterable[RelationTuple]) -> None:
        self._memory = memory
        self._entities = {f"{row.entity_type}:{row.entity_id}" for row in rows}

    def records(self) -> Peek:
        return partial(self._record, self._memory.records())

    def holders(self) -> PeekHolders | None:
        return self._memory.holders()

    def find(self, subject: SubjectRef, entity: EntityKey, name: str) -> Decision | None:  # noqa: ARG002
        return None

    def keep(self, subject: SubjectRef, entity: EntityKey, name: str, decision: Decision) -> None:
        pass

    def _record(self, peek: Peek, entity: EntityKey) -> Record | None:
        return None if entity in self._entities else peek(entity)


def _halves(rows: list[RelationTuple]) -> list[list[RelationTuple]]:
    middle = len(rows) // 2
    return [half for half in (rows[:middle], rows[middle:]) if half]


def _whole(_: Plan, wanted: Wanted) -> Wanted:
    return replace(wanted, is_partial=False)
