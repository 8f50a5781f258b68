"""Answers a check: resolves its state, finds its owner, forwards it or tries the cache, and evaluates it.

    submit       resolve the snapshot and the schema version      state/state.py, state/snapshot_resolver.py
    _route       find the owner on the ring, and forward to it    routing/router.py, ../peers/forwarding.py
    _answer      take what the cache has, and evaluate the rest   cache.py, evaluator.py

If the owner gives no answer, this node does. So a failed owner, or nodes that disagree about the owner, cost cache hits
but never an answer. A forwarded check also enters ``submit`` on its owner, on an invoker without a router.
A node that has lost the writer takes these steps only if no peer answers exactly (routing/connected_peers.py).

A batch reads the head once for the calls that have arrived, and then calls ``submit`` for each. Every step returns its
results at once if it needs no I/O, so that most checks need no task. Otherwise it returns a ``PendingResult``.

Throughout this package, ``wanted`` is the state that a call asks for, and ``at`` is the state that it was given.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Hashable, Sequence
from dataclasses import replace
from functools import partial

from ringward.cluster.invoker.cache import AnswerCache, CacheKey, question_key, scope_of
from ringward.cluster.invoker.evaluator import Evaluator, results_of
from ringward.cluster.invoker.fitted_requests import RequestFitter
from ringward.cluster.invoker.lookups import Lookups
from ringward.cluster.invoker.own_writes import OwnWrites
from ringward.cluster.invoker.results import (
    Checked,
    CheckResults,
    PeerCall,
    PendingResult,
    completed,
)
from ringward.cluster.invoker.routing.route import Route, forward
from ringward.cluster.invoker.routing.router import RoutedRequest, Router
from ringward.cluster.invoker.single_flight import SingleFlight
from ringward.cluster.invoker.state.offers import Offer, exact_offer
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest, SnapshotResolver
from ringward.cluster.invoker.state.state import PeerTerms, State, StateRequest, TokenUse
from ringward.engine.decisions import Decision
from ringward.model.check import NO_CONTEXT, CheckRequest, PermissionsRequest, Question
from ringward.model.current_call import EXACT, StalenessBound, current_call
from ringward.model.errors import REQUEST_ERRORS, Unavailable
from ringward.model.lookup import TraversalLimits
from ringward.model.turns import as_check, give_way
from ringward.telemetry.spans import current_span, set_attribute

CHEAP_STEPS = 100
"""The number of search steps that cost about as much as forwarding a check to an owner that has it cached."""

_CHEAP = Route("cheap")

_RUSHED_S = 0.02
"""An owner gets half of a caller's time. If less than this is left after that, even a healthy owner may be too late."""

CACHE = "ringward.cache"
"""The span attribute that says where a check's answer came from.

It is "hit" or "miss" for the cache, "joined" for a shared evaluation, or "near" if this node answered in place of the
owner.
"""

Flights = SingleFlight[Hashable, CheckResults]
_Cached = Sequence[Decision | None]  # for each question of a request


class Invoker:
    """Answers requests, on this node or by forwarding them to their owners.

    Args:
        router: None on a single node, and in the invoker that answers the calls of peers.
        bound: See ``OwnWrites``.

    Attributes:
        fitter: Fits a request to its schema version.
        lookups: Answers the requests that are not checks.
    """

    def __init__(
        self,
        resolver: SnapshotResolver,
        *,
        router: Router | None,
        cache: AnswerCache,
        flights: Flights,
        evaluator: Evaluator,
        bound: StalenessBound,
        limits: TraversalLimits,
    ) -> None:
        self.resolver = resolver
        self.tenants = resolver.tenants
        self.router = router
        self.fitter = RequestFitter(self.tenants)
        self.lookups = Lookups(self.tenants, evaluator, cache, router=router, fitter=self.fitter, limits=limits)
        self.writes = OwnWrites(self.tenants, router, bound)
        self._cache = cache
        self._flights = flights
        self._evaluator = evaluator

    # --- the steps of a check ---

    def submit(
        self,
        request: CheckRequest,
        arrived: float | None,
        bound: StalenessBound = EXACT,
        terms: PeerTerms | None = None,
        has_asked_peers: bool = False,
    ) -> Checked:
        """Return one answer per question, in order, all at one state.

        Raises as ``choose_state`` and ``CheckRun.finish``.

        Args:
            arrived: When the call arrived, by ``Tenants.now``. A head whose read began later is fresh. None if no head
                read so far counts as fresh.
            bound: How stale an answer the call accepts.
            terms: What the called node has decided, if the request was forwarded.
            has_asked_peers: Whether ``exact_answer`` has returned None for the request.
        """
        if self.router and self.tenants.is_writer_lost and not has_asked_peers and self.router.connected.candidates():
            otherwise = partial(self.submit, request, arrived, bound, has_asked_peers=True)
            return PendingResult(partial(self._ask_peers_first, request, bound, otherwise))
        use = TokenUse.AT_LEAST if request.snap_token and self.resolver.advances(terms) else TokenUse.QUESTION
        wanted = StateRequest(request.tenant, request.snap_token, request.schema_version, bound, terms, use)
        at = self.resolver.resolve_now(wanted, arrived)
        if at is None:
            later = partial(self._resolve_later, request, wanted, arrived, has_asked_peers=has_asked_peers)
            return PendingResult(partial(self.rerouting, bound, later))
        results = self._route(request, wanted, at) if self.router else self._answer(request, at)
        if isinstance(results, CheckResults):
            return results
        # The state can become unusable while the check waits, so the rest runs inside the resolver's retry loop.
        return PendingResult(partial(self._resume, request, wanted, arrived, at, results.here), results.peer)

    def _route(self, request: CheckRequest, wanted: StateRequest, at: ResolvedRequest) -> Checked:
        """Answer a request where the router says."""
        router = self.router
        if router is None:
            return self._answer(request, at)
        route = router.route(request, wanted.bound, at)
        results = self._answer(request, at, CHEAP_STEPS) if route.tries_cheaply_first else None
        if isinstance(results, CheckResults):
            route = _CHEAP
        elif route.peers:
            results = self._forward(route, request, wanted, at.state, partial(self._answer, request, at))
        else:
            results = self._answer(request, at)
        router.record_check(route)
        return results

    def _answer(self, request: CheckRequest, at: ResolvedRequest, max_steps: int | None = None) -> Checked:
        """Answer on this node: take what the cache has, evaluate the rest, and cache that."""
        if at.renames.steps or request.context is not NO_CONTEXT:  # tested here too, to save each check a call
            if (fitted := self.fitter.fit_now(request, at)) is None:
                return PendingResult(partial(self._fit_later, request, at))
            request = fitted
        cache = self._cache
        scope = scope_of(request.tenant, at, "" if request.context is NO_CONTEXT else at.plan.context_digest(request))
        cached: list[Decision | None] = []
        keys = []
        missing = []
        for question in request.questions:
            key = question_key(scope, question)
            decision = cache.find(cache.answers, key, at, question.subject, request.depth)
            cached.append(decision)
            if decision is None:
                keys.append(key)
                missing.append(question)
        if (span := current_span()) is not None:
            if len(cached) == 1:
                span.set_attribute(CACHE, "miss" if missing else "hit")
            else:
                span.set_attribute("ringward.cache.hits", len(cached) - len(missing))
        if not missing:
            return results_of(tuple(filter(None, cached)), at, None, (True,) * len(cached))
        if len(missing) != len(cached):
            request = request.with_questions(*missing)
        evaluated = self._evaluator.evaluate(request, at, scope, max_steps)
        if isinstance(evaluated, PendingResult):
            return PendingResult(partial(self._await_evaluation, evaluated, keys, request.depth, cached, at))
        # An evaluation that never waits cannot overlap with another, so it skips single flight and is only counted.
        self._flights.evaluations += 1
        return self._keep(evaluated, keys, cached, at)

    def _keep(self, new: CheckResults, keys: Sequence[CacheKey], cached: _Cached, at: ResolvedRequest) -> CheckResults:
        """Cache the new decisions, and merge them with the cached ones."""
        for number, decision in enumerate(new.decisions):
            if isinstance(decision, Decision):
                self._cache.keep(self._cache.answers, keys[number], at, decision)
        if len(keys) == len(cached):
            return new
        evaluated = iter(new.decisions)
        decisions = [one or next(evaluated) for one in cached]
        return results_of(decisions, at, new.tally, [one is not None for one in cached])

    # --- checks that must wait: for their state, a peer or the store ---

    async def _ask_peers_first(
        self, request: CheckRequest, bound: StalenessBound, otherwise: Callable[[], Checked]
    ) -> CheckResults:
        """Return the exact results of a peer, or else those that a node without the writer can give."""
        if exact := await self._exact_results(request, bound):
            return exact
        return await completed(otherwise())

    async def _exact_results(self, request: CheckRequest, bound: StalenessBound) -> CheckResults | None:
        if (router := self.router) is None:
            return None
        return await self.exact_answer(request, bound, lambda peer, offer: router.peers.check(peer, request, offer))

    async def _fit_later(self, request: CheckRequest, at: ResolvedRequest) -> CheckResults:
        return await completed(self._answer(await self.fitter.fit(request, at), at))

    async def _resolve_later(
        self, request: CheckRequest, wanted: StateRequest, arrived: float | None, *, has_asked_peers: bool
    ) -> CheckResults:
        """Answer a check whose state cannot be resolved without a read."""
        if self.router and not has_asked_peers:
            arrived = await self.read_head(request.tenant, wanted.bound, arrived)
            if exact := await self._exact_results(request, wanted.bound):
                return exact
        if self.router is None or not self.tenants.is_writer_lost:
            return await self._retrying(wanted, arrived, partial(self._route, request, wanted))
        # A peer may have a stale answer. So forward without a state, and resolve one here only if none has.
        here = PendingResult(partial(self._retrying, wanted, arrived, partial(self._answer, request)))
        route = self.router.route(request, wanted.bound)
        self.router.record_check(route)
        return await (self._forward(route, request, wanted, None, lambda: here) if route.peers else here)

    def _resume(
        self,
        request: CheckRequest,
        wanted: StateRequest,
        arrived: float | None,
        first: ResolvedRequest,
        rest: Callable[[], Awaitable[CheckResults]],
    ) -> Awaitable[CheckResults]:
        """Continue the attempt that ``submit`` began.

        A retry has another state, so it is routed again. The writer may have been lost meanwhile.

        Args:
            first: The state of the attempt that was begun.
            rest: Runs the remainder of that attempt.
        """

        def attempt(at: ResolvedRequest) -> Checked:
            if at is first:
                return PendingResult(rest)
            routed = partial(self._route, request, wanted, at)
            return PendingResult(partial(self._ask_peers_first, request, wanted.bound, routed))

        return self._retrying(wanted, arrived, attempt, first)

    async def _retrying(
        self,
        wanted: StateRequest,
        arrived: float | None,
        attempt: Callable[[ResolvedRequest], Checked],
        first: ResolvedRequest | None = None,
    ) -> CheckResults:
        """Run an attempt, and retry it at another state if its snapshot expires or the writer is lost meanwhile."""
        with as_check(wanted.tenant):
            return await self.resolver.answer(wanted, lambda at: completed(attempt(at)), arrived=arrived, first=first)

    def _forward(
        self,
        route: Route,
        request: CheckRequest,
        wanted: StateRequest,
        state: State | None,
        here: Callable[[], Checked],
    ) -> PendingResult[CheckResults]:
        """Prepare the calls to a route's peers, with ``here`` as the fallback if none gives an answer."""
        router = self.router
        assert router is not None, "only a node in a ring has peers"

        async def answer_instead() -> CheckResults:
            left_s = current_call().time_left_s()
            # When a peer fails, all calls to it end at once. Yield, so that they don't block the event loop together.
            await give_way()
            results = await completed(here())
            if not _is_bad_request(results):
                router.counts.unanswered += 1
                if left_s is not None and left_s < _RUSHED_S:
                    router.unanswered_rushed += 1
            return results

        def call(peer: str, offer: Offer | None) -> PeerCall[CheckResults]:
            return router.peers.check(peer, request, offer)

        return forward(route, self.resolver, wanted=wanted, state=state, call=call, here=answer_instead)

    async def _await_evaluation(
        self,
        evaluation: PendingResult[CheckResults],
        keys: Sequence[CacheKey],
        depth: int,
        cached: _Cached,
        at: ResolvedRequest,
    ) -> CheckResults:
        """Await an evaluation, sharing it with equal requests that wait too, and cache its decisions."""
        # Without a head to confirm them, two equal snapshots may be of different timelines. And whether a call can
        # wait for an uncertain time depends on its own deadline.
        if at.tenant is None or at.state.uncertainty is not None:
            return self._keep(await evaluation, keys, cached, at)
        # The key has the snapshot, or a check that arrived after a write could join one that began before it.
        key = (tuple(keys), depth, at.tenant, at.snapshot, current_call().wants_reasons, at.state.is_writer_lost)
        if key in self._flights:
            set_attribute(CACHE, "joined")
        shared = await self._flights.join(key, evaluation.here)
        # The shared result may be another call's. Report the age and token flags of this one.
        return self._keep(shared._replace(state=at.state), keys, cached, at)

    # --- other entry points ---

    async def check(self, request: CheckRequest, bound: StalenessBound = EXACT) -> CheckResults:
        """Submit a check that is in no batch, and wait for its results."""
        return await completed(self.submit(request, self.tenants.now(), bound))

    def revision(self, tenant: str, arrived: float) -> object | None:
        """See ``SnapshotResolver.revision``."""
        return self.resolver.revision(tenant, arrived)

    def count_resent(self, requests: Sequence[CheckRequest], arrived: float) -> None:
        """Count requests whose responses were resent because ``revision`` was unchanged."""
        self.resolver.count_resent(requests, arrived)
        questions = sum([len(request.questions) for request in requests])
        self._cache.answers.asked += questions
        self._cache.answers.given += questions
        if self.router is not None:
            self.router.record_resent(requests)

    async def permissions(
        self, request: PermissionsRequest, wanted: StateRequest, at: ResolvedRequest
    ) -> tuple[CheckRequest, CheckResults]:
        """Check every permission of an entity's type, and then every relation if the request asks for them.

        Raises NotFound for an unknown type.

        Returns:
            The request that was built, with its questions in order of declaration, and its results.
        """
        together = checks_of_all(request, at)
        here = partial(self._answer, together, at)
        router = self.router
        if router is None or not together.questions:
            return together, await completed(here())
        sent = partial(replace, together, snap_token=request.snap_token, schema_version=request.schema_version)
        # The writer may have been lost since the caller looked for a peer with an exact answer.
        if self.tenants.is_writer_lost and (exact := await self._exact_results(sent(), wanted.bound)):
            if exact.state.schema_version != at.state.schema_version:
                raise Unavailable("this node cannot reach the writer, and lacks the tenant's latest schema")
            return together, exact
        route = router.route(request, wanted.bound)
        if route.peers:
            router.record_check(route)
            results = await self._forward(route, sent(), wanted, at.state, here)
            # In an outage the holder may use another schema version than the one that the questions came from.
            if results.state.schema_version == at.state.schema_version:
                return together, results
        else:
            router.record(route)
        router.placement.count_unrouted(request.tenant)
        return together, await completed(here())

    # --- a node that has lost the writer ---

    async def read_head(self, tenant: str, bound: StalenessBound, arrived: float | None = None) -> float:
        """In a ring, read the head that a call needs, so that it is known whether the writer is lost.

        Returns when the call arrived, which is now unless it is given.
        """
        arrived = self.tenants.now() if arrived is None else arrived
        known = self.tenants.head(tenant)
        if self.router and not (known and known.reading.read_at > arrived):
            await self.resolver.refresh([tenant], bound)
        return arrived

    async def exact_answer[T](
        self, request: RoutedRequest, bound: StalenessBound, call: Callable[[str, Offer], PeerCall[T]]
    ) -> T | None:
        """Return a peer's exact answer if this node has lost the writer; None if it has not, or no peer gives one.

        Raises the error that a peer has found in the request.

        Args:
            call: Creates the call to the peer at an address.
        """
        router = self.router
        if router is None or not (peers := router.exact_peers(request, bound)):
            return None
        offer = exact_offer(self.tenants, advances_tokens=self.resolver.advances())
        answer = await router.connected.first_answer(peers, lambda peer: call(peer, offer))
        if answer is not None:
            record = router.record_check if isinstance(request, CheckRequest) else router.record
            record(Route("exact_peer", peers))
        return answer

    async def require_own_answer(self, request: RoutedRequest, bound: StalenessBound) -> float:
        """Do as ``read_head`` does, for a call that is never forwarded.

        Raises Unavailable if this node has lost the writer, and a peer could answer exactly or is ahead.
        """
        arrived = await self.read_head(request.tenant, bound)
        router = self.router
        if router is None or not router.needs_peers(request, bound):
            return arrived
        if peer := await router.connected.find():
            raise Unavailable(f"this node cannot reach the writer, but {peer} can; send the call to that node")
        if ahead := router.connected.ahead():
            raise Unavailable(f"this node has lost the writer, and {ahead[0]} has newer data; send the call there")
        return arrived

    def rerouting[T](self, bound: StalenessBound, work: Callable[[], Awaitable[T]]) -> Awaitable[T]:
        """Run work that routes and answers a call, and run it again if only peers may be able to answer by now."""
        return self.tenants.retry_on_outage(work) if self.router and bound.outage_s else work()


def checks_of_all(request: PermissionsRequest, at: ResolvedRequest) -> CheckRequest:
    """Return the checks that ``Invoker.permissions`` makes, or raise NotFound for an unknown type."""
    definition = at.plan.schema.definition(request.entity.type)
    names = [*definition.permissions]
    if request.with_relations:
        names += definition.relations
        # Until a rename ends, the old release of an application looks for the old name.
        live = (each for each in at.plan.schema.renames if each.is_among(at.renames.live))
        names += (each.old for each in live if each.entity_type == definition.name and not each.is_attribute)
    questions = tuple(Question(request.entity, name, request.subject) for name in names)
    # In this RPC, the API's contract does not count the questions themselves as a level of depth.
    return CheckRequest(request.tenant, questions, request.depth + 1, context=request.context)


def _is_bad_request(results: CheckResults) -> bool:
    """Return whether a request fails on any node, so that it does not count against its owner."""
    return any(isinstance(each.outcome, REQUEST_ERRORS) for each in results.answers)
