"""The results of checks, the port between the stages of the pipeline, and the port to other nodes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple, Protocol

from ringward.cluster.invoker.snapshot_resolver import ResolvedRequest
from ringward.engine.check.reads import Tally
from ringward.engine.decisions import Decision, Reason
from ringward.model.check import CheckAnswer, CheckRequest
from ringward.model.errors import AuthzError, InvalidRequest, NotFound
from ringward.model.snapshot import Snapshot
from ringward.storage.versions import StoreHead


class CheckResults(NamedTuple):
    """Answers in the order of a request's questions, and the snapshot and schema version all of them are given at.

    reasons: what decided each answer, None where that is not known; empty if it was not wanted. cached: which answers
    were; empty for none. tally: what the evaluation of the others took on this node. decisions: the answers with what
    they depend on; empty for those of a peer. A peer tells the snapshot and version only with the reasons.
    """

    answers: Sequence[CheckAnswer]
    snapshot: Snapshot
    schema_version: str
    reasons: Sequence[Reason | None] = ()
    cached: Sequence[bool] = ()
    tally: Tally | None = None
    decisions: Sequence[Decision | AuthzError] = ()

    def reason(self, number: int = 0) -> Reason | None:
        """What decided the answer to a question; None if that is not known."""
        return self.reasons[number] if self.reasons else None


Pending = Callable[[], Awaitable[CheckResults]]
"""The rest of a check that has to wait for the store or a peer. Call it at most once; it holds nothing until then."""


class Checker(Protocol):
    """A stage of the pipeline."""

    def check(self, request: CheckRequest, at: ResolvedRequest) -> CheckResults | Pending:
        """Answer at the resolved snapshot and version: at once if possible, so that most checks need no task."""


async def completed(results: CheckResults | Pending) -> CheckResults:
    """Wait for the results of a stage if necessary."""
    return results if isinstance(results, CheckResults) else await results()


class NoAnswer(Exception):
    """A peer gave no answer: it is gone, refuses this node, is overloaded or too slow."""


OF_THE_REQUEST = (InvalidRequest, NotFound)
"""Errors that any node would raise. All others say that this node could not answer, and another one may."""


class SentCheck(Protocol):
    """A check that was sent to a peer."""

    def results(self) -> CheckResults | None:
        """The results of a check that has ended; None if this node must answer. Call it in the context of its call."""

    def cancel(self) -> None:
        """Tell the peer to stop, unless the check has ended."""


class PeerChecker(Protocol):
    """The other nodes, each of which answers checks about the subjects it owns."""

    def send(
        self,
        address: str,
        request: CheckRequest,
        on_end: Callable[[], object],
        *,
        left_s: float | None,
        head: StoreHead | None,
        message: bytes | None = None,
    ) -> SentCheck:
        """Have a peer answer. on_end: called in a later turn of the event loop, unless the check is cancelled.

        left_s: until the call's deadline. head: one that was read after the call arrived, which may spare the peer its
        own read. message: the request as a Check, or as a BulkCheck if it has several questions, if that is at hand.
        """
