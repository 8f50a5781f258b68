"""Explanations of checks: what decided, and what would have to change for another answer."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum
from typing import NamedTuple

from ringward.model.attributes import Attribute
from ringward.model.check import CheckRequest, Question, Verdict
from ringward.model.history import Author, HistoryEntry
from ringward.model.periods import Period
from ringward.model.tuples import WILDCARD, EntityRef, RelationTuple, SubjectRef

Fact = RelationTuple | Attribute


def entities_in(fact: Fact) -> Sequence[EntityRef]:
    """Return the entity of a fact, and for a relationship also that of its subject."""
    entity = EntityRef(*fact[:2])
    return [entity, EntityRef(*fact.subject[:2])] if isinstance(fact, RelationTuple) else [entity]


class Paths(Enum):
    """How much an explanation tells: the shortest way to the answer, or every way."""

    SHORTEST = "shortest"
    ALL = "all"


@dataclass(frozen=True, slots=True)
class ExplainRequest:
    """A check with one question, to be explained.

    at: the moment to explain it at; None for the snapshot that the check names, or the newest. without: relationships
    to leave out, as if they were not stored.
    """

    check: CheckRequest
    paths: Paths = Paths.SHORTEST
    at: datetime | None = None
    without: Sequence[RelationTuple] = ()

    @property
    def question(self) -> Question:
        """The question to explain."""
        (question,) = self.check.questions
        return question


class FactChange(NamedTuple):
    """One change of the stored data: a relationship or an attribute's value is added, or removed."""

    adds: bool
    fact: Fact

    def __str__(self) -> str:
        """The text form, ``add doc:1#owner@user:ann``."""
        return f"{'add' if self.adds else 'remove'} {self.fact}"

    def names(self, subject: SubjectRef) -> bool:
        """True if the fact is a relationship of exactly this subject, and cannot be a wildcard."""
        return isinstance(self.fact, RelationTuple) and self.fact.subject == subject and subject.id != WILDCARD


class Effect(NamedTuple):
    """A permission or relation that a proposal grants or removes, besides the one asked for.

    on_others: it concerns other subjects. is_certain: checks before and after the change confirm it.
    """

    entity: EntityRef
    name: str
    grants: bool
    on_others: bool = False
    is_certain: bool = True


@dataclass(frozen=True, slots=True)
class Proposal:
    """Changes that together allow a denied check.

    is_complete: False if there may be more effects than those listed. is_broad: it changes an attribute, or a
    relationship that does not name the subject. periods: of the added relationships that are stored with times. A write
    without their end would make them permanent.
    """

    changes: Sequence[FactChange]
    effects: Sequence[Effect]
    is_complete: bool
    is_broad: bool
    periods: Mapping[Fact, Period] = field(default_factory=dict)


class Evidence(NamedTuple):
    """A fact that counted. is_contextual: the request brought it. since: when it was stored, if that is known.

    since_at_latest: True if it may have been stored earlier than ``since``. author: who wrote it, if the history tells.
    until: when it ends, if it does. rescheduled: the last later write that changed its times. is_redundant: the check
    is allowed without it too.
    """

    fact: Fact
    is_contextual: bool = False
    since: datetime | None = None
    since_at_latest: bool = False
    author: Author | None = None
    until: datetime | None = None
    rescheduled: HistoryEntry | None = None
    is_redundant: bool = False


class EventKind(Enum):
    """What happened to a relationship, or will happen. CANCELLED: it was deleted before its start."""

    REVOKED = "Revoked"
    CANCELLED = "Cancelled"
    EXPIRED = "Expired"
    STARTS = "Starts"
    ENDS = "Ends"


class Event(NamedTuple):
    """The removal, start or end of a relationship. author: who removed it, or set that time. until: a start's end."""

    kind: EventKind
    relationship: RelationTuple
    time: datetime
    author: Author | None = None
    until: datetime | None = None


class Forecast(NamedTuple):
    """How long an answer holds if nothing is written. until: None if no start or end changes it.

    is_complete: False if it is only known to hold that long, or without ``until`` only now.
    """

    until: datetime | None = None
    is_complete: bool = True


class UnknownId(NamedTuple):
    """A subject or entity that occurs nowhere. similar: stored ids of its type that may have been meant."""

    entity: EntityRef
    similar: Sequence[str]


@dataclass(frozen=True, slots=True)
class Step:
    """One relation, permission, attribute or rule that was looked at, and what it led to.

    entity, name: as ``document:plan`` and ``view``, or a rule call. outcome: a verdict, or the message of an error.
    is_excluded: it stands behind a ``not``. definition: the right side of a permission, or a rule's body. line: where
    that stands in the schema. evidence: the facts of this step. values: what a rule saw, as text. steps: what it rests
    on. left_out: how many more there are.
    """

    entity: EntityRef
    name: str
    outcome: Verdict | str
    is_excluded: bool = False
    definition: str = ""
    line: int = 0
    evidence: Sequence[Evidence] = ()
    values: Sequence[tuple[str, str]] = ()
    steps: Sequence[Step] = ()
    left_out: int = 0

    def walk(self) -> Iterator[Step]:
        """Give the step and all below it, each before its own steps."""
        stack = [self]
        while stack:
            step = stack.pop()
            yield step
            stack += reversed(step.steps)


@dataclass(frozen=True, slots=True)
class ExplanationCost:
    """What the explained check cost. duration_s: without the explanation itself."""

    duration_s: float = 0.0
    rounds: int = 0
    entities_read: int = 0
    check_count: int = 0


@dataclass(frozen=True, slots=True)
class Explanation:
    """Why a question was answered as it was.

    sentence: the reason in one sentence. witness: the facts that decided; for ALLOWED they alone allow it. proposals:
    each would turn DENIED into ALLOWED, the least privilege first. obstacle: what is needed instead, if there are none
    or only broad ones. tree: what was looked at. latest_schema_version: set if a past moment selected an older one.
    revoked: deletions of relationships that together would allow a denied check. events: the same, then the starts and
    ends that will change the verdict. has_other_paths: whether an allowed check has a path besides the witness; None if
    that is unknown.
    """

    question: Question
    verdict: Verdict
    sentence: str
    witness: Sequence[Evidence]
    tree: Step
    proposals: Sequence[Proposal] = ()
    obstacle: str = ""
    schema_version: str = ""
    latest_schema_version: str = ""
    snap_token: str = ""
    at: datetime | None = None
    cost: ExplanationCost = ExplanationCost()
    revoked: Sequence[HistoryEntry] = ()
    events: Sequence[Event] = ()
    forecast: Forecast = field(default_factory=Forecast)
    has_other_paths: bool | None = None
    unknown_ids: Sequence[UnknownId] = ()
