"""Answers checks through the node that owns them.

Each question has an owner (``placement.py``), whose cache has the answer if anybody asked before. If the owner gives no
answer, this node does. So owners that are gone, or about which nodes disagree, cost cache hits and never an answer.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass

from cachetools import LRUCache

from ringward.cluster.invoker.local_checker import CACHE, LocalChecker
from ringward.cluster.invoker.placement import Placement, RingSource
from ringward.cluster.invoker.recent_counts import RecentCounts
from ringward.cluster.invoker.results import OF_THE_REQUEST, CheckResults, NoAnswer, PeerChecker
from ringward.model.check import CheckRequest, Verdict
from ringward.model.current_call import CallStaleness, note_staleness, staleness_bound, time_left_s, wants_reasons
from ringward.model.errors import AuthzError
from ringward.telemetry.spans import set_attribute

PATIENCE_S = 1.0
"""How long an owner may take before this node answers itself; half of the caller's time if that is less.

Longer spares work when owners are slow under load, shorter spares callers waiting for an owner that hangs.
"""
_HOT_AT = 4
"""How often a question is recently passed on before its answer is kept here, too. Fewer means more copies."""
_MOST_TENANTS = 10_000  # whose schema versions are remembered


@dataclass(frozen=True, slots=True)
class RoutingCounts:
    """What became of requests since the node started; each is in one of the first three.

    owned: this node is the owner. near: another one is, and the answer was known here. passed_on: another one was
    asked; unanswered: how many of these it gave no answer to, so that this node did.
    """

    owned: int = 0
    near: int = 0
    passed_on: int = 0
    unanswered: int = 0


class RoutedChecker:
    """Answers checks, each by the node that owns it. Used from one event loop.

    Questions asked together go together, to the owner of the first. Mostly they are about one subject, whose sub-checks
    are there. If they are about several, dividing them would take a request to each owner, and before that a snapshot
    for all of them to answer at. me: the address of this node.
    """

    def __init__(self, local: LocalChecker, owners: PeerChecker, rings: RingSource, me: str) -> None:
        self.placement = Placement(rings)
        self._local = local
        self._owners = owners
        self._me = me
        self._passed_on_recently = RecentCounts[int]()
        self._latest_versions: LRUCache[str, str] = LRUCache(_MOST_TENANTS)
        self._owned = self._near = self._passed_on = self._unanswered = 0

    @property
    def counts(self) -> RoutingCounts:
        """The figures at this moment."""
        return RoutingCounts(self._owned, self._near, self._passed_on, self._unanswered)

    async def answer(self, request: CheckRequest) -> CheckResults:
        """Answer at the request's token and version, else at head and the latest. Raises as ``LocalChecker.answer``."""
        owner = self.placement.place(request.tenant, request.questions[0])
        if owner == self._me:
            self._owned += 1
            return await self._local.answer(request)
        if (known := await self._known_here(request)) is not None:
            self._near += 1
            set_attribute(CACHE, "near")
            return known
        self._passed_on += 1
        try:
            results = await self._ask(owner, request)
        except NoAnswer:
            self._unanswered += 1
            return await self._local.answer(request)
        if wants_reasons() and _lacks_reasons(results):  # the peer runs an older release
            return await self._local.answer(request)
        return results

    def count_known_here(self, request: CheckRequest) -> None:
        """Note a request that was answered from this node's cache without ``answer``."""
        if self.placement.place(request.tenant, request.questions[0]) == self._me:
            self._owned += 1
        else:
            self._near += 1

    async def _known_here(self, request: CheckRequest) -> CheckResults | None:
        """The answer in this node's cache; None also if the head cannot be read, since the owner may be better off."""
        version = request.schema_version or self._latest_versions.get(request.tenant, "")
        if len(request.questions) > 1 or not self._local.may_recall(request, version):
            return None
        try:
            with CallStaleness(staleness_bound()) as staleness:  # of no account unless the answer is known
                recalled = await self._local.recall(request)
        except AuthzError as error:
            if isinstance(error, OF_THE_REQUEST):
                raise
            return None
        if recalled is not None:
            note_staleness(staleness.age_s)
        return recalled

    async def _ask(self, owner: str, request: CheckRequest) -> CheckResults:
        """The owner's answer, which is kept here, too, if the question is hot. Raises NoAnswer."""
        is_hot = len(request.questions) == 1 and self._is_hot(request)
        results = await self._owners.ask(owner, request, timeout_s=_patience_s(), wants_validity=is_hot)
        if not request.schema_version:
            self._latest_versions[request.tenant] = results.schema_version
        if results.ahead:
            self._local.adopt_ahead(request, results)
        if results.validity is not None:
            # The answer is right whether or not it can be kept, and a head used for keeping it makes it no older.
            with suppress(AuthzError), CallStaleness(staleness_bound()):
                await self._local.adopt(request, results)
        return results

    def _is_hot(self, request: CheckRequest) -> bool:
        """Count a single question that is passed on. Two that share a hash count as one, and may be kept needlessly."""
        question = request.questions[0]
        hashed = hash((request.tenant, question.entity, question.permission, question.subject))
        return self._passed_on_recently.count(hashed) > _HOT_AT


def _lacks_reasons(results: CheckResults) -> bool:
    return any(
        isinstance(answer.outcome, Verdict) and results.reason(number) is None
        for number, answer in enumerate(results.answers)
    )


def _patience_s() -> float:
    left_s = time_left_s()
    return PATIENCE_S if left_s is None else min(PATIENCE_S, left_s / 2)
