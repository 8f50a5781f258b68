"""Warms up a joining node: loads the busy tenants that it will hold, and evaluates its hottest questions."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from heapq import nlargest
from operator import itemgetter
from typing import NamedTuple

from ringward.cluster.invoker.cache import AnswerCache, request_of
from ringward.cluster.invoker.index.indexes import Indexes
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.results import REQUEST_ERRORS
from ringward.cluster.invoker.state.state import StateRequest
from ringward.cluster.task_group import all_results
from ringward.model.check import CheckRequest
from ringward.model.turns import give_way

_KEYS_PER_TURN = 100  # some 10 µs each
_CHECKS_AT_ONCE = 50


class HotEntries(NamedTuple):
    """The tenants and questions that a joining node should expect.

    Attributes:
        tenants: The busy tenants that it will hold.
        all_tenants: See ``Preloader.to_hand_over``.
    """

    tenants: list[str]
    questions: list[CheckRequest]
    all_tenants: list[str]


class WarmUp:
    """Gives hot questions to a joining node, or takes them over as that node.

    Args:
        invoker: One that answers on this node, without forwarding.

    Attributes:
        given: The number of questions given to other nodes.
        taken: The number of questions taken over and evaluated.
    """

    def __init__(self, cache: AnswerCache, indexes: Indexes, invoker: Invoker) -> None:
        self.given = self.taken = 0
        self._cache = cache
        self._indexes = indexes
        self._invoker = invoker

    async def hottest(self, is_wanted: Callable[[CheckRequest], bool], limit: int) -> list[CheckRequest]:
        """Return the wanted questions with the most cache hits, each as a request of its own.

        Ties go to the most recently used. Replayed responses don't count as hits. But only a hit is ever replayed, so
        their questions still rank above those that were asked once.
        """
        found: list[tuple[int, CheckRequest]] = []
        # Iterate over a copy of the keys, since the cache changes whenever this loop yields.
        for number, key in enumerate(list(reversed(self._cache.answers))):
            entry = self._cache.answers.get(key)
            if entry:
                request = request_of(key, entry.decision.levels)
                if request and is_wanted(request):
                    found.append((entry.hits, request))
            if number % _KEYS_PER_TURN == 0:
                await give_way()
        hottest = [request for _, request in nlargest(limit, found, key=itemgetter(0))]
        self.given += len(hottest)
        return hottest

    async def load(self, tenants: Iterable[str]) -> None:
        """Load tenants into the index, as far as they fit, and compile their schemas.

        Raises the errors of the store.
        """
        for name in tenants:
            with suppress(*REQUEST_ERRORS):  # the tenant may have been deleted
                if (tenant := (await self._invoker.resolver.resolve(StateRequest(name))).tenant) is not None:
                    self._indexes.find(tenant)  # starts the load
        await self._indexes.settled()

    async def take_over(self, requests: Sequence[CheckRequest]) -> None:
        """Evaluate and cache the questions of another node.

        Raises the errors of the store.
        """
        for start in range(0, len(requests), _CHECKS_AT_ONCE):
            await all_results(map(self._evaluate, requests[start : start + _CHECKS_AT_ONCE]))
            # These questions had their hits on the other node, so they must not be dropped here as unused.
            self._cache.answers.probation.clear()

    async def _evaluate(self, request: CheckRequest) -> None:
        with suppress(*REQUEST_ERRORS):  # its schema version may be gone
            await self._invoker.check(request)
            self.taken += 1
