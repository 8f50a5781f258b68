"""Runs the engine for checks on this node, over the tenant index and the cache of sub-checks."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from time import monotonic

from ringward.cluster.invoker.cache import AnswerCache, cache_key
from ringward.cluster.invoker.results import Checked, CheckResults, PendingResult
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.tenants import IndexReader, Tenants, UnreadGap
from ringward.engine.check.check import CheckRun, answer_of
from ringward.engine.check.reads import Tally
from ringward.engine.decisions import Decision
from ringward.engine.records import EntityKey
from ringward.model.check import CheckRequest
from ringward.model.current_call import current_call
from ringward.model.errors import AuthzError
from ringward.model.tuples import SubjectRef
from ringward.model.turns import give_way
from ringward.telemetry.histogram import Histogram

GAP_WAIT_S = 0.05
"""How long after a gap was noticed checks wait for the index to learn what it touches, before they read the store.

Within that time, a batch of an import is read, and a larger gap is counted. Without the wait, the checks that read the
store would take the CPU from reading the gap, and at a high rate the index would never catch up.
"""

# The bounds of the histograms' buckets.
_ROUND_BUCKETS = (0, 1, 2, 3, 4, 6, 8, 12, 16, 24, 50)
_ENTITY_BUCKETS = (0, 1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 5_000, 20_000, 100_000)


class Evaluator:
    """Evaluates checks with the engine, and records what each evaluation costs.

    Attributes:
        rounds: The rounds of each evaluation.
        reads: The batches of reads in each evaluation.
        entities_read: The entities read in each evaluation.
    """

    def __init__(self, tenants: Tenants, cache: AnswerCache) -> None:
        self.rounds = Histogram(_ROUND_BUCKETS)
        self.reads = Histogram(_ROUND_BUCKETS)
        self.entities_read = Histogram(_ENTITY_BUCKETS)
        self._tenants = tenants
        self._cache = cache

    def memory(self, at: ResolvedRequest, scope: str) -> RequestMemory:
        """Return the source of facts and cached sub-checks for one request.

        Args:
            scope: The prefix of the request's cache keys; see ``cache.scope_of``.
        """
        return RequestMemory(self._tenants.reader(at), at, self._cache, scope)

    def evaluate(self, request: CheckRequest, at: ResolvedRequest, scope: str, max_steps: int | None) -> Checked:
        """Evaluate a request; the result is pending if that needs a read or more than one slice.

        Args:
            max_steps: See ``CheckRun.start``.
        """
        memory = self.memory(at, scope)
        run = CheckRun(memory.reader, at.plan, at.snapshot, request, memory, wants_reasons=current_call().wants_reasons)
        # Waiting briefly for the index costs less than reading the store; see GAP_WAIT_S.
        gap = at.tenant and self._tenants.newest_gap(at.tenant)
        if gap and gap.left_s(GAP_WAIT_S):
            return PendingResult(partial(self._after_gap, gap, run, at))
        decisions = run.start(max_steps)
        if decisions is None:
            return PendingResult(partial(self._finish, run, at))
        self._count(run.tally)
        return results_of(decisions, at, run.tally)

    async def _after_gap(self, gap: UnreadGap, run: CheckRun, at: ResolvedRequest) -> CheckResults:
        await gap.wait(GAP_WAIT_S)
        # All checks that waited for the gap resume at once. Yield, so that they don't block the event loop together.
        await give_way()
        self._tenants.pacer.note_wait(monotonic() - gap.noticed_at)
        run.start()
        return await self._finish(run, at)

    async def _finish(self, run: CheckRun, at: ResolvedRequest) -> CheckResults:
        try:
            return results_of(await run.finish(), at, run.tally)
        finally:
            self._count(run.tally)

    def _count(self, tally: Tally) -> None:
        self.rounds.observe(tally.rounds)
        self.reads.observe(tally.reads)
        self.entities_read.observe(tally.entities_read)


class RequestMemory:
    """Implements ``engine.decisions.CheckMemory`` with the index and the cache.

    Attributes:
        reader: Reads the facts that ``records`` lacks.
    """

    __slots__ = ("_at", "_cache", "_scope", "holders", "reader", "records")

    def __init__(self, reader: IndexReader, at: ResolvedRequest, cache: AnswerCache, scope: str) -> None:
        self.reader = reader
        self.records = reader.records
        self.holders = reader.holders
        self._at = at
        self._cache = cache
        self._scope = scope

    def find(self, subject: SubjectRef, entity: EntityKey, name: str) -> Decision | None:
        """See ``CheckMemory``."""
        cache = self._cache
        return cache.find(cache.sub_checks, cache_key(self._scope, subject, entity, name), self._at, subject)

    def keep(self, subject: SubjectRef, entity: EntityKey, name: str, decision: Decision) -> None:
        """See ``CheckMemory``."""
        self._cache.keep(self._cache.sub_checks, cache_key(self._scope, subject, entity, name), self._at, decision)


def results_of(
    decisions: Sequence[Decision | AuthzError], at: ResolvedRequest, tally: Tally | None, cached: Sequence[bool] = ()
) -> CheckResults:
    """Build the results from one decision or error for each question."""
    reasons = (
        [one.reason if isinstance(one, Decision) else None for one in decisions] if current_call().wants_reasons else ()
    )
    answers = tuple(map(answer_of, decisions))
    return CheckResults(answers, at.state, reasons, cached, tally, decisions)
