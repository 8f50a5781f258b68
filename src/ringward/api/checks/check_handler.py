"""Handles Check, BulkCheck and Decide: submits a request, logs the decisions and encodes the response."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from time import perf_counter
from typing import Any, ClassVar, Protocol

from google.protobuf.message import Message

from ringward.api.checks.batches import CheckBatches
from ringward.api.errors import explanation_of, reason_of, shorten, status_of
from ringward.api.headers import note_reason, note_state
from ringward.api.observation.slow_calls import SlowCheckKeeper
from ringward.cluster.invoker.results import Checked, CheckResults, PendingResult, completed
from ringward.cluster.invoker.state.state import PeerTerms
from ringward.convert import RESULTS
from ringward.model.caller import Caller
from ringward.model.check import CheckRequest, Verdict
from ringward.model.current_call import CallHeaders, StalenessBound, current_call
from ringward.model.decision_log import AskedChecks
from ringward.model.errors import AuthzError
from ringward.proto.base.v1.service_pb2 import (
    PermissionBulkCheckResponse,
    PermissionCheckResponse,
    PermissionCheckResponseMetadata,
)
from ringward.proto.ringward.v1.checks_pb2 import DecideResponse, ItemError, ItemResult
from ringward.telemetry.call_metrics import BulkCounts

# Members of an enum are slow to look up.
_ALLOWED = Verdict.ALLOWED
_DENIED = Verdict.DENIED
# The serialized response of Decide for one item, by its verdict.
_VERDICTS = {each: DecideResponse(results=[ItemResult(can=can)]).SerializeToString() for each, can in RESULTS.items()}


class CheckPipeline(Protocol):
    """The part of ``Invoker`` that answers checks."""

    def submit(
        self, request: CheckRequest, arrived: float | None, bound: StalenessBound, terms: PeerTerms | None
    ) -> Checked:
        """Return the results, or a ``PendingResult`` if they need I/O.

        Raises AuthzError.
        """

    def revision(self, tenant: str, arrived: float, /) -> object | None:
        """Return an object that is replaced whenever an answer of the tenant may change.

        Returns None if no head is exact for a call that arrived then.
        """

    def count_resent(self, requests: Sequence[CheckRequest], arrived: float) -> None:
        """Count requests whose responses were resent."""


class CheckRecorder(Protocol):
    """Writes checks to the decision log.

    In all methods, ``began_s`` is the start of the call by ``perf_counter``.

    Attributes:
        samples: Whether the methods can record anything. If not, they need not be called.
        slow: Records slow checks, if that is on. It finds them in ``CurrentCall.checks``.
    """

    samples: bool
    slow: SlowCheckKeeper | None

    def has_room_for(self, checks: int) -> bool:
        """Return whether this many checks can be recorded without waiting."""

    async def record(
        self, method: str, request: CheckRequest, outcome: CheckResults | AuthzError, began_s: float
    ) -> None:
        """Record a request of the current call.

        Raises Unavailable if a durable log cannot commit it.
        """

    def try_record(self, method: str, request: CheckRequest, results: CheckResults, began_s: float) -> bool:
        """Record a request if that needs no waiting, and return whether it was recorded."""

    def record_cached(
        self, request: CheckRequest, results: CheckResults, *, call: CallHeaders, caller: Caller, began_s: float
    ) -> bool:
        """Record a Check whose response is resent, like ``try_record``."""


class CheckHandler:
    """The handler of Check.

    A call that has a task awaits the handler like any other. A ``BatchedCall`` takes the same steps without one.

    Args:
        form: Converts the message to a request; see ``services.takes``.
        recorder: The decision log, if there is one.
        bulks: Counts the items of bulk calls, if calls are measured.

    Attributes:
        sampler: The decision log, if it records any checks other than slow ones.
        slow: See ``CheckRecorder``.
    """

    method: ClassVar[str] = "Check"
    response_type: ClassVar[type[Message]] = PermissionCheckResponse
    can_be_resent: ClassVar[bool] = True

    def __init__(
        self,
        form: Callable[[Any], CheckRequest],
        *,
        batches: CheckBatches,
        pipeline: CheckPipeline,
        recorder: CheckRecorder | None = None,
        bulks: BulkCounts | None = None,
    ) -> None:
        self.form = form
        self.batches = batches
        self.pipeline = pipeline
        self.recorder = recorder
        self.sampler = recorder if recorder and recorder.samples else None
        self.slow = recorder.slow if recorder else None
        self._bulks = bulks

    async def __call__(self, request: CheckRequest) -> Message:
        """Wait in a batch, then return the response.

        Raises AuthzError.
        """
        return self.response_type.FromString(self.encode(await self.results(request, perf_counter())))

    async def results(self, request: CheckRequest, began_s: float, arrived: float | None = None) -> CheckResults:
        """Submit a request and return its logged results, for a call that has a task.

        Args:
            began_s: When the call began, by ``perf_counter``.
            arrived: Given if the call has already waited in a batch; see ``BatchEntry.run``.
        """
        asked = self.note_asked(request) if self.slow else None
        submit = partial(self.submit, request, bound=current_call().bound)
        outcome = await self.batches.run(request.tenant, submit) if arrived is None else submit(arrived)
        results = await completed(self.recorded(request, outcome, began_s))
        if asked is not None:
            asked.results = results
        note_state(results.state)
        return results

    def note_asked(self, request: CheckRequest) -> AskedChecks:
        """Note a request on the current call, so that it can be recorded if the call is slow."""
        call = current_call()
        if call.checks is None:
            call.checks = {}
        asked = call.checks[id(request)] = AskedChecks(self.method, request)
        return asked

    def submit(
        self, request: CheckRequest, arrived: float | None, bound: StalenessBound, terms: PeerTerms | None = None
    ) -> Checked:
        """Submit a request to the pipeline; see ``CheckPipeline.submit``.

        With sampling, an error is returned as a pending result, so that ``recorded`` logs it before it is raised.
        """
        if self.sampler is None:
            return self.pipeline.submit(request, arrived, bound, terms)
        current_call().wants_reasons = True
        try:
            return self.pipeline.submit(request, arrived, bound, terms)
        except AuthzError as error:
            return PendingResult(partial(_raise, [error]))

    def recorded(self, request: CheckRequest, outcome: Checked, began_s: float) -> Checked:
        """Write the outcome to the decision log, if it is sampled.

        Returns the results, or a pending result if they or the log need waiting for.
        """
        if self.sampler is None or (
            isinstance(outcome, CheckResults) and self.sampler.try_record(self.method, request, outcome, began_s)
        ):
            return outcome
        return PendingResult(partial(self._record_later, request, outcome, began_s))

    def can_forward_unchanged(self, request: CheckRequest) -> bool:
        """Return whether a request is forwarded to its owner as a message of this RPC.

        One question is forwarded as a Check, and several as a BulkCheck.
        """
        return (len(request.questions) > 1) is isinstance(self, BulkCheckHandler)

    def encode(self, results: CheckResults) -> bytes:
        """Return the serialized response.

        Raises the error that kept the question from being decided, if there is one.
        """
        (answer,) = results.answers
        if results.reasons:
            note_reason(results.reasons[0])
        return _encoded(answer.verdict() is _ALLOWED, answer.check_count)

    def count_items(self, results: CheckResults) -> None:
        """Count the items of a bulk call, whose status is OK even if some of them failed."""
        if (bulks := self._bulks) is None:
            return
        bulks.calls += 1
        bulks.items += len(results.answers)
        for answer in results.answers:
            if isinstance(answer.outcome, AuthzError):
                bulks.add_failure(status_of(answer.outcome).grpc.name, answer.outcome)

    def count_invalid_item(self, error: AuthzError) -> None:
        """Count an item of a bulk call that could not be read, and so was not submitted."""
        if (bulks := self._bulks) is not None:
            bulks.items += 1
            bulks.add_failure(status_of(error).grpc.name, error)

    async def _record_later(self, request: CheckRequest, outcome: Checked, began_s: float) -> CheckResults:
        """Wait for the results and for the decision log."""
        assert self.sampler is not None
        try:
            results = await completed(outcome)
        except AuthzError as error:
            await self.sampler.record(self.method, request, error, began_s)
            raise
        await self.sampler.record(self.method, request, results, began_s)
        return results


class BulkCheckHandler(CheckHandler):
    """The handler of BulkCheck: up to a hundred questions at one snapshot, answered in order."""

    method = "BulkCheck"
    response_type: ClassVar[type[Message]] = PermissionBulkCheckResponse
    can_be_resent = False

    def encode(self, results: CheckResults) -> bytes:
        """Return the serialized response.

        It has no field for an item's error, so an item that cannot be decided is DENIED with a count of 1. An error
        that affects all items (storage, an unknown schema) fails the call.
        """
        self.count_items(results)
        items = []
        for answer in results.answers:
            is_allowed = answer.outcome is _ALLOWED
            items.append(
                _encoded_item(is_allowed, answer.check_count if is_allowed or answer.outcome is _DENIED else 1)
            )
        return b"".join(items)  # protobuf appends the repeated fields of concatenated messages


class DecideHandler(BulkCheckHandler):
    """The handler of Checks.Decide, which takes the request of BulkCheck, and is logged as that."""

    response_type = DecideResponse

    def encode(self, results: CheckResults) -> bytes:
        """Return the serialized response, with the error of each item that cannot be decided."""
        self.count_items(results)
        outcomes = (answer.outcome for answer in results.answers)
        return b"".join(_encoded_error(each) if isinstance(each, AuthzError) else _VERDICTS[each] for each in outcomes)


def _encoded_error(error: AuthzError) -> bytes:
    code = status_of(error).grpc.value[0]
    item = ItemError(code=code, reason=reason_of(error), explanation=shorten(explanation_of(error)))
    return DecideResponse(results=[ItemResult(error=item)]).SerializeToString()


async def _raise(errors: list[AuthzError]) -> CheckResults:
    # Pop it, so that no frame of its traceback refers to the error: that would be a reference cycle.
    raise errors.pop()


@lru_cache(1_000)
def _encoded(is_allowed: bool, check_count: int) -> bytes:
    metadata = PermissionCheckResponseMetadata(check_count=check_count)
    can = RESULTS[_ALLOWED if is_allowed else _DENIED]
    return PermissionCheckResponse(can=can, metadata=metadata).SerializeToString()


@lru_cache(1_000)
def _encoded_item(is_allowed: bool, check_count: int) -> bytes:
    item = PermissionCheckResponse.FromString(_encoded(is_allowed, check_count))
    return PermissionBulkCheckResponse(results=[item]).SerializeToString()
