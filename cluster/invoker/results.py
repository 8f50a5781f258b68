"""The results of checks, with what makes them hold, and the two ports by which nodes exchange them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from ringward.engine.check.walk import Tally
from ringward.engine.decisions import Reason
from ringward.model.check import CheckAnswer, CheckRequest
from ringward.model.errors import InvalidRequest, NotFound
from ringward.model.snapshot import Snapshot


@dataclass(frozen=True, slots=True)
class Validity:
    """Where an answer holds: at every snapshot that covers ``since`` and is covered by ``until``.

    A node that knows that nothing the answer depends on was changed later may move ``until`` on. history: the one both
    snapshots belong to, see ``storage.base.HeadUpdate``. keys: what the answer depends on, see
    ``engine/dependencies.py``.
    """

    since: Snapshot
    until: Snapshot
    history: str
    keys: Sequence[int]


@dataclass(frozen=True, slots=True)
class KeptAnswer:
    """A cached answer as another node can keep it: the question's key, the depth it was found within, its validity."""

    key: str
    depth: int
    answer: CheckAnswer
    validity: Validity


class CheckResults(NamedTuple):
    """Answers in the order of a request's questions, and the snapshot and schema version all of them are given at.

    validity: of the answer to a single question, if it was asked for and is known. reasons: what decided each answer,
    None where that is not known; empty if it was not wanted. cached: which answers were; empty for none. tally: what
    the evaluation of the others took on this node. ahead: answers to the checks that will probably follow, for the peer
    that asked.
    """

    answers: Sequence[CheckAnswer]
    snapshot: Snapshot
    schema_version: str
    validity: Validity | None = None
    reasons: Sequence[Reason | None] = ()
    cached: Sequence[bool] = ()
    tally: Tally | None = None
    ahead: Sequence[KeptAnswer] = ()

    def reason(self, number: int = 0) -> Reason | None:
        """What decided the answer to a question; None if that is not known."""
        return self.reasons[number] if self.reasons else None


class OwnChecker(Protocol):
    """What a node answers itself, from its cache or by evaluation. It never passes a request on."""

    async def answer(self, request: CheckRequest, *, wants_validity: bool) -> CheckResults:
        """Answer at the request's token and version, else at head and the latest. Raises AuthzError for the whole."""


class NoAnswer(Exception):
    """A peer gave no answer: it is gone, refuses this node, is overloaded or too slow."""


OF_THE_REQUEST = (InvalidRequest, NotFound)
"""Errors that any node would raise. All others say that this node could not answer, and another one may."""


class PeerChecker(Protocol):
    """The other nodes, each of which answers checks about the subjects it owns."""

    async def ask(self, address: str, request: CheckRequest, *, timeout_s: float, wants_validity: bool) -> CheckResults:
        """Have a peer answer. Raises NoAnswer, and the AuthzError the peer raised if that is about the request.

        Such are InvalidRequest, NotFound and SnapshotExpired. NoAnswer stands for all errors that concern the peer
        alone, and for no answer within ``timeout_s``. Cancelling tells the peer to stop.
        """
