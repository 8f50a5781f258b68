"""Runs the checks of one subject for a list of grants, and finds the rows without which it would lose access."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from dataclasses import replace
from functools import partial

from ringward.engine.check.check import CheckRun
from ringward.engine.check.reads import Place
from ringward.engine.decisions import ALLOWED, DENIED, FAILED, CheckMemory, Decision, Outcome
from ringward.engine.grants.values import GrantsRequest
from ringward.engine.plan import Plan
from ringward.engine.records import EntityKey, Peek, PeekHolders, Record
from ringward.model.check import CheckRequest, Question, Verdict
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

        async def is_allowed_without(group: Sequence[RelationTuple]) -> bool:
            memory = self._memory and _MemoryWithout(self._memory, group)
            return await self.verdict_without(group, self._reader, memory) is Verdict.ALLOWED

        return {*await failing_among(self.removable_groups(rows), is_allowed_without)}

    def removable_groups(self, rows: Iterable[RelationTuple]) -> list[list[RelationTuple]]:
        """Divide rows into groups such that, if the subject can do without a group, it can do without each row."""
        may_deny = self._plan.restrictions.may_deny
        distinct = dict.fromkeys(rows)
        # Rows that also deny stay alone: deleting one may lift the ban that deleting another one brings.
        groups = [[row] for row in distinct if may_deny((row.entity_type, row.relation))]
        return groups + _halves([row for row in distinct if not may_deny((row.entity_type, row.relation))])

    async def verdict_without(
        self, rows: Collection[RelationTuple], reader: GraphReader, memory: CheckMemory | None = None
    ) -> Verdict | None:
        """Return the verdict of the request's check on a reader's data without some rows; None if it fails."""
        request = self._request
        if tuples := request.context.tuples:
            hidden = set(rows)
            context = replace(request.context, tuples=tuple(row for row in tuples if row not in hidden))
            request = replace(request, context=context)
        return await self._verdict(request, _ReaderWithout(reader, self._plan, rows), memory)

    async def verdict_at(self, places: Iterable[Place], reader: GraphReader) -> Verdict | None:
        """Return whether all of some places allow the subject on a reader's data; None if a check fails."""
        questions = [Question(EntityRef(kind, one), name, self.subject) for kind, one, name in places]
        return await self._verdict(self._request.with_questions(*questions), reader, None)

    async def _verdict(self, request: CheckRequest, reader: GraphReader, memory: CheckMemory | None) -> Verdict | None:
        results = await CheckRun(reader, self._plan, self._snapshot, request, memory).finish()
        outcomes = {result.outcome if isinstance(result, Decision) else FAILED for result in results}
        return None if FAILED in outcomes else Verdict.DENIED if DENIED in outcomes else Verdict.ALLOWED


async def failing_among[T](groups: Iterable[list[T]], passes: Callable[[Sequence[T]], Awaitable[bool]]) -> list[T]:
    """Return the items that fail a test, by bisection. If a group passes the test, so must each of its items."""
    waiting = [group for group in groups if group]
    failing = []
    while waiting:
        group = waiting.pop()
        if await passes(group):
            continue
        if len(group) == 1:
            failing += group
        else:
            waiting += _halves(group)
    return failing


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


def _halves[T](rows: list[T]) -> list[list[T]]:
    middle = len(rows) // 2
    return [half for half in (rows[:middle], rows[middle:]) if half]


def _whole(_: Plan, wanted: Wanted) -> Wanted:
    return replace(wanted, is_partial=False)
