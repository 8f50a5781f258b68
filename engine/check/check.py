"""Checks whether subjects have permissions on entities.

Each question is first searched over the records in memory (``search.py``). If records are missing, they are read for
all questions in one batch, and the search is repeated. What stays undecided goes to the walk (``walk.py``), which also
finds the error of a question that fails. A result depends on the question, its depth and the data alone: never on what
is in memory or cached, or on the other questions. The exception is a wide check that would fail for depth or size:
it gets its verdict instead if pruning finds that.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import lru_cache, partial
from typing import cast

from ringward.engine.check.ancestors import Ancestors
from ringward.engine.check.pruning import STEPS_PER_ENTITY, Pruner
from ringward.engine.check.reads import FactBatcher, Tally
from ringward.engine.check.search import UnionSearch
from ringward.engine.check.walk import walk_question
from ringward.engine.decisions import ALLOWED, CheckMemory, Decision, Outcome
from ringward.engine.overlay import overlay_of
from ringward.engine.plan import Plan
from ringward.engine.records import EntityKey, Peek, Record, contextual_records
from ringward.engine.unions import Union
from ringward.model.check import NO_CONTEXT, CheckAnswer, CheckRequest, Question, Verdict
from ringward.model.errors import AuthzError, LimitExceeded
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.model.turns import give_way
from ringward.schema.compiled import RelationTarget
from ringward.storage.reads import GraphReader
from ringward.telemetry.spans import child_span, current_span

MAX_SEARCH_STEPS = 2_000
"""Unions that the search of one question may visit, in two or three milliseconds. The walk takes larger checks."""

MIN_CACHED_COST = 4
"""A sub-check that reads at least this many entities costs more to evaluate than to cache."""

_STEPS_PER_SLICE = 200  # after this many steps, other tasks run before the next question
_MAX_ROUNDS = 24  # rounds of reads; the undecided searches start over after each
_MAX_WALKED_SUB_CHECKS = 4  # per question; with more, one walk of the whole question reads in larger batches
_NO_RECORDS: Mapping[EntityKey, Record] = {}

_SubCheck = tuple[SubjectRef, Union, EntityKey]


async def check(
    reader: GraphReader,
    plan: Plan,
    snapshot: Snapshot,
    request: CheckRequest,
    *,
    memory: CheckMemory | None = None,
) -> tuple[CheckAnswer, ...]:
    """Return one answer per question, in order, all at the given snapshot and schema.

    Raises the same errors as ``CheckRun.finish``.
    """
    run = CheckRun(reader, plan, snapshot, request, memory)
    return tuple(map(answer_of, await run.finish()))


def answer_of(result: Decision | AuthzError) -> CheckAnswer:
    """Convert the decision or error of a question to its answer."""
    return CheckAnswer(result, 1) if isinstance(result, AuthzError) else _answer(result.outcome, result.count)


@lru_cache(1_000)
def _answer(outcome: Outcome, count: int) -> CheckAnswer:
    return CheckAnswer(Verdict.ALLOWED if outcome == ALLOWED else Verdict.DENIED, max(1, count))


class CheckRun:
    """The evaluation of one request.

    Call ``start`` to try it without awaiting, and ``finish`` if that does not decide it. Implements ``SearchScope``.
    """

    def __init__(
        self,
        reader: GraphReader,
        plan: Plan,
        snapshot: Snapshot,
        request: CheckRequest,
        memory: CheckMemory | None = None,
        *,
        wants_reasons: bool = False,
    ) -> None:
        context = request.context
        self.tally = Tally(rounds=1)  # the first round of searches, before any read
        self.overlay = overlay_of(context, plan.schema)
        self.contextual = _NO_RECORDS if context is NO_CONTEXT else contextual_records(context)
        self.wants_reasons = wants_reasons
        self.peek: Peek = _NO_RECORDS.get
        self.steps_left = 0
        self._reader = reader
        self._plan = plan
        self._snapshot = snapshot
        self._request = request
        self._memory = memory
        self._batcher: FactBatcher | None = None
        self._pruning: Pruner | None = None
        self._results: list[Decision | AuthzError | None] = [None] * len(request.questions)
        self._searched = 0  # the index of the next question to search in this round
        self._sub_checks: dict[_SubCheck, Decision] = {}
        self._undecided: dict[_SubCheck, int] = {}  # sub-checks of the last search, with their depth

    def start(self, max_steps: int | None = None) -> Sequence[Decision | AuthzError] | None:
        """Return the result of each question if all can be decided from memory, else None.

        Args:
            max_steps: The most steps to take. The default takes a few milliseconds.
        """
        steps = max_steps or MAX_SEARCH_STEPS
        self._search_some(steps, steps)
        return None if None in self._results else cast("Sequence[Decision]", self._results)

    async def finish(self) -> Sequence[Decision | AuthzError]:
        """Return the decision of each question, or its error for an unknown name, too little depth or a failing rule.

        Errors of the whole request are raised: SnapshotExpired, StorageFailed, Unavailable, LimitExceeded.
        """
        questions = self._request.questions
        targets = {RelationTarget(each.type, each.relation) for each in {question.subject for question in questions}}
        await self._plan.prepare(targets)
        for _ in range(_MAX_ROUNDS):
            while self._searched < len(questions):
                await give_way()
                self._search_some(_STEPS_PER_SLICE, MAX_SEARCH_STEPS)
            # If a question is undecided although there is nothing to read, only the walk can decide it.
            if None not in self._results or not await self._read_pending():
                break
            self._searched = 0
            self.tally.rounds += 1
        return [result or await self._walk(question) for result, question in zip(self._results, questions, strict=True)]

    def fetched_record(self, subject: SubjectRef, union: Union, entity: EntityKey) -> Record | None:
        """See ``SearchScope``."""
        entity_id = entity[len(union.entity_type) + 1 :]
        known = self._facts().want(subject, (union.entity_type, entity_id, union.name), union.plan, in_part=True)
        return None if known.is_being_read else known.record(subject)

    def ancestors(self, subject: SubjectRef, predicate: Union, width: int) -> Ancestors | None:
        """See ``SearchScope``."""
        pruner = self._pruner()
        before = pruner.steps
        ancestors = pruner.ancestors(subject, predicate, width, max_steps=self.steps_left)
        self.steps_left -= (pruner.steps - before) // STEPS_PER_ENTITY
        return ancestors

    def has_read(self, subject: SubjectRef, entity: EntityKey, slot: str, keys: Collection[EntityKey] | None) -> bool:
        """See ``SearchScope``."""
        return self._batcher is None or self._batcher.want_keys(subject, entity, slot, keys)

    def sub_check(self, subject: SubjectRef, union: Union, entity: EntityKey, depth: int) -> Decision | None:
        """See ``SearchScope``."""
        node = (subject, union, entity)
        decision = self._sub_checks.get(node)
        if decision is None and self._memory is not None:
            decision = self._memory.find(subject, entity, union.name)
        # Reuse a decision only if it fits into the remaining depth, or the result would depend on what is cached.
        if decision is not None and decision.levels <= depth:
            self.steps_left -= 1
            return decision
        decision = UnionSearch(self, subject, depth, delegates=False).decide(union, entity)
        if decision is None:
            self._undecided[node] = depth
        else:
            self._keep(node, decision)
        return decision

    def _keep(self, node: _SubCheck, decision: Decision) -> None:
        self._sub_checks[node] = decision
        # A sub-check over a few entities in memory is cheaper to repeat than to cache. That no longer holds once the
        # request has had to read the store.
        if self._memory is not None and (len(decision.entities) >= MIN_CACHED_COST or self.tally.reads):
            subject, union, entity = node
            self._memory.keep(subject, entity, union.name, decision)

    async def _read_pending(self) -> bool:
        """Read what the last searches were missing, and return whether there was anything to read."""
        # Read facts before ancestors, since a narrow branch may decide the check.
        if self._facts().pending:
            # Read in part only with a memory: other readers may edit the lists, whose length shows if they are cut off.
            await self._facts().read_pending(in_part=self._memory is not None)
            if self._pruning is not None:
                # The next round asks again for the ancestors that it still needs.
                self._pruning.pending.clear()
        elif self._pruner().pending:
            await self._pruner().read_pending()
        else:
            return False
        return True

    def _search_some(self, slice_steps: int, max_steps: int) -> None:
        """Search the next undecided questions, in a span if the call is traced.

        Args:
            slice_steps: Start no further question after this many steps.
            max_steps: The most steps for one question.
        """
        if current_span() is None:
            self._search_slice(slice_steps, max_steps)
            return
        with child_span("engine.round") as span:
            assert span, "the call is traced"
            span.set_attribute("ringward.round", self.tally.rounds - 1)
            span.set_attribute("ringward.nodes", self._search_slice(slice_steps, max_steps))
            span.set_attribute("ringward.entities", self._facts().pending)

    def _search_slice(self, slice_steps: int, max_steps: int) -> int:
        questions = self._request.questions
        results = self._results
        steps = 0
        while self._searched < len(questions) and steps < slice_steps:
            if results[self._searched] is None:
                results[self._searched] = self._search(questions[self._searched], max_steps)
                steps += max_steps - self.steps_left
            self._searched += 1
        return steps

    def _search(self, question: Question, max_steps: int) -> Decision | None:
        self.steps_left = max_steps
        self._undecided.clear()
        entity_type, entity_id = question.entity
        subject = question.subject
        union = self._plan.unions_for(subject).get((entity_type, question.permission))
        # The walk handles names without a union, such as unknown ones and rules, and unknown types of subject.
        if union is None:
            return None
        if self._memory is not None:
            # Ask for each search: a peek function is valid only until the next await.
            self.peek = self._memory.records()
        return UnionSearch(self, subject, self._request.depth, delegates=True).decide(
            union, f"{entity_type}:{entity_id}"
        )

    async def _walk(self, question: Question) -> Decision | AuthzError:
        """Walk the undecided sub-checks of a question, and then the question itself if it is still undecided.

        Sub-checks come first because other questions may share their decisions.
        """
        await give_way()
        walk = partial(walk_question, self._facts(), pruner=self._pruner(), wants_reason=self.wants_reasons)
        # Search again to collect this question's undecided sub-checks. The walks of earlier questions may have decided
        # some.
        decision = self._search(question, MAX_SEARCH_STEPS)
        undecided = list(self._undecided.items()) if len(self._undecided) <= _MAX_WALKED_SUB_CHECKS else []
        for (subject, union, entity), depth in undecided:
            if decision is not None:
                break
            try:
                found = await walk(Question(EntityRef._make(entity.split(":", 1)), union.name, subject), depth)
            except LimitExceeded:
                break  # another branch may decide the question
            if isinstance(found, Decision):
                self._keep((subject, union, entity), found)
                decision = self._search(question, MAX_SEARCH_STEPS)
        return decision or await walk(question, self._request.depth)

    def _pruner(self) -> Pruner:
        if self._pruning is None:
            list_ids = partial(self._reader.list_ids, self._request.tenant, self._snapshot)
            self._pruning = Pruner(list_ids, self._plan, self.contextual, self.tally, self._memory)
        return self._pruning

    def _facts(self) -> FactBatcher:
        if self._batcher is None:
            read = partial(self._reader.read, self._request.tenant, self._snapshot)
            self._batcher = FactBatcher(read, self._plan, self.overlay, self.tally)
        return self._batcher
