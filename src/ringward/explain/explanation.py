"""Defines explanations of checks: what decided one, and what would have to change for another answer."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum
from typing import NamedTuple

from ringward.model.attributes import Attribute
from ringward.model.check import CheckRequest, Question, Verdict
from ringward.model.history import Author, HistoryEntry
from ringward.model.periods import Forecast, Period
from ringward.model.tuples import WILDCARD, EntityRef, RelationTuple, SubjectRef

Fact = RelationTuple | Attribute

CONTEXT_DATA = "context.data"
"""How the names of the request's values begin, in ``Step.values``."""

MISSING = "missing"
"""Stands for a value that the request lacks. A string would be in quotes."""

NOT_SET = "not set"
"""How the text of an attribute without a value begins, in ``Step.values``."""


def entities_in(fact: Fact) -> Sequence[EntityRef]:
    """Return the entity of a fact, and for a relationship also that of its subject."""
    entity = EntityRef(*fact[:2])
    return [entity, EntityRef(*fact.subject[:2])] if isinstance(fact, RelationTuple) else [entity]


class Paths(Enum):
    """How much an explanation shows: the shortest path to the answer, or every path."""

    SHORTEST = "shortest"
    ALL = "all"


@dataclass(frozen=True, slots=True)
class ExplainRequest:
    """A check with one question, to be explained.

    Attributes:
        at: The moment to explain it at; None for the snapshot that the check names, or else the newest.
        without: Relationships to treat as if they were not stored.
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
        """Return the text form, such as ``add doc:1#owner@user:ann``."""
        return f"{'add' if self.adds else 'remove'} {self.fact}"

    def names(self, subject: SubjectRef) -> bool:
        """Return whether the fact is a relationship of exactly this subject, whose id is not the wildcard."""
        return isinstance(self.fact, RelationTuple) and self.fact.subject == subject and subject.id != WILDCARD


class Effect(NamedTuple):
    """A permission or relation that a proposal grants or removes, besides the one asked for.

    Attributes:
        on_others: Whether it concerns subjects other than that of the question.
        is_certain: Whether checks before and after the change confirm it.
    """

    entity: EntityRef
    name: str
    grants: bool
    on_others: bool = False
    is_certain: bool = True


class RuleChange(NamedTuple):
    """A rule call that needs another result, from other context data.

    Attributes:
        call: The call with its present result and values.
        holds: The result that it needs.
    """

    call: Step
    holds: bool


@dataclass(frozen=True, slots=True)
class Proposal:
    """Changes that together allow a denied check.

    Attributes:
        is_complete: False if there may be more effects than those listed.
        is_broad: Whether it concerns more than the subject, as a shared attribute or a userset's relationship does.
        periods: The times of the added relationships that are already stored with some. A write without their end would
            make them permanent.
        lifts: The restrictions that it lifts for other subjects too, as the schema writes them.
        missing: The added facts whose absence counts against the check now. The others only make up for another
            change, as a direct grant does for a removed link.
        rules: What the request has to change besides.
        replaced: For each added attribute that has a value now, the attribute with that value.
    """

    changes: Sequence[FactChange]
    effects: Sequence[Effect]
    is_complete: bool
    is_broad: bool
    periods: Mapping[Fact, Period] = field(default_factory=dict)
    lifts: Sequence[str] = ()
    missing: Sequence[Fact] = ()
    rules: Sequence[RuleChange] = ()
    replaced: Mapping[Fact, Attribute] = field(default_factory=dict)


class Evidence(NamedTuple):
    """A fact that counted for the answer, with its provenance.

    Attributes:
        is_contextual: Whether it came with the request.
        since: When it was stored, if that is known.
        since_at_latest: Whether it may have been stored earlier than ``since``.
        author: Who wrote it, if the history has that.
        until: When it ends, if it does.
        rescheduled: The last later write that changed its times.
        is_redundant: Whether the check is allowed without it too.
        lifts: For the witness of an allowed check, the restrictions that deleting it can lift for other subjects.
    """

    fact: Fact
    is_contextual: bool = False
    since: datetime | None = None
    since_at_latest: bool = False
    author: Author | None = None
    until: datetime | None = None
    rescheduled: HistoryEntry | None = None
    is_redundant: bool = False
    lifts: Sequence[str] = ()


class EventKind(Enum):
    """What happened to a relationship, or will happen.

    CANCELLED means that it was deleted before its start.
    """

    REVOKED = "Revoked"
    CANCELLED = "Cancelled"
    EXPIRED = "Expired"
    STARTS = "Starts"
    ENDS = "Ends"


class Event(NamedTuple):
    """The removal of a fact, or the start or end of a relationship.

    Attributes:
        author: Who removed it, or set that time.
        until: For a start, when the relationship will end.
    """

    kind: EventKind
    fact: Fact
    time: datetime
    author: Author | None = None
    until: datetime | None = None


class UnknownId(NamedTuple):
    """A subject or entity that occurs nowhere in the tenant.

    Attributes:
        similar: Stored ids of its type that may have been meant.
    """

    entity: EntityRef
    similar: Sequence[str]

    def __str__(self) -> str:
        """Return the finding as a sentence, with the similar ids."""
        similar = " or ".join(f"{self.entity.type}:{one}" for one in self.similar)
        return f"{self.entity} occurs in no relationship or attribute{similar and f'; did you mean {similar}?'}"


@dataclass(frozen=True, slots=True)
class Step:
    """One relation, permission, attribute or rule call in the tree of an explanation.

    Attributes:
        name: The member as the schema refers to it, such as ``view``, or the rule call.
        outcome: A verdict, or the message of an error.
        is_excluded: Whether it stands behind a ``not``.
        definition: The right side of a permission, or a rule's body.
        line: The line of that definition in the schema.
        evidence: The facts of this step.
        values: The names and values that a rule read, as text.
        steps: The steps that it depends on.
        left_out: How many more such steps there are.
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
        """Yield this step and all below it, in pre-order."""
        stack = [self]
        while stack:
            step = stack.pop()
            yield step
            stack += reversed(step.steps)


@dataclass(frozen=True, slots=True)
class ExplanationCost:
    """What the explained check cost, without the work of explaining it."""

    duration_s: float = 0.0
    rounds: int = 0
    entities_read: int = 0
    check_count: int = 0


@dataclass(frozen=True, slots=True)
class Explanation:
    """Why a question was answered as it was.

    Attributes:
        sentence: The reason in one sentence.
        witness: The facts that decided. For ALLOWED, they allow the check by themselves.
        tree: The members that were examined.
        proposals: Sets of changes that would each turn DENIED into ALLOWED, least privilege first.
        request_change: A proposal that needs other context data. It comes before the others.
        rules: The rule calls that block a denied check.
        obstacle: What is needed instead, if there are no proposals or only broad ones.
        latest_schema_version: Set if a past moment selected an older version.
        revoked: Deletions of relationships that together would allow a denied check.
        events: Those deletions, then the starts and ends that will change the verdict.
        has_other_paths: Whether an allowed check has a path besides the witness; None if that is unknown.
        lacks_erased_subjects: Whether rows of the explained moment were erased since.
    """

    question: Question
    verdict: Verdict
    sentence: str
    witness: Sequence[Evidence]
    tree: Step
    proposals: Sequence[Proposal] = ()
    request_change: Proposal | None = None
    rules: Sequence[Step] = ()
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
    lacks_erased_subjects: bool = False
