"""Counts how comparisons and the validation of writes ended."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field

_MAX_REASONS = 20
_MAX_REASON_LENGTH = 500


@dataclass(frozen=True, slots=True)
class AnswerDifference:
    """A question that the two systems answered differently.

    Attributes:
        primary: The primary's answer, in words.
        second: The second system's answer, in words.
        file: The path of the saved scenario; empty if none was saved.
    """

    question: str
    primary: str
    second: str
    cause: str
    file: str = ""


@dataclass(slots=True)
class WriteReport:
    """The number of the primary's writes that Ringward would accept and refuse.

    Attributes:
        refused: By the RPC and the reason, as in ``Data.Delete: a delete needs a filter…``.
        not_validated: Writes that were too large, too many at once or unreadable, or that are still waiting.
    """

    accepted: int = 0
    refused: Counter[str] = field(default_factory=Counter)
    not_validated: int = 0

    def refuse(self, rpc: str, reason: str) -> str:
        """Count a refusal, and return its key."""
        key = f"{rpc}: {reason[:_MAX_REASON_LENGTH]}"
        # Reasons quote the request. Each RPC has its own bound, so that the refusals of one cannot hide another's.
        if key not in self.refused and sum(each.startswith(f"{rpc}:") for each in self.refused) >= _MAX_REASONS:
            key = f"{rpc}: other reasons"
        self.refused[key] += 1
        return key


@dataclass(slots=True)
class ComparisonReport:
    """The number of calls with each outcome.

    Attributes:
        passed_on: Relayed calls of every kind.
        known: Calls that show a known difference between Permify and Ringward, by that difference.
        behind: Calls on which the systems agreed only when asked again.
        different: Calls with any other difference.
        not_compared: Skipped calls, by reason.
    """

    passed_on: int = 0
    agree: int = 0
    known: Counter[str] = field(default_factory=Counter)
    behind: int = 0
    different: int = 0
    not_compared: Counter[str] = field(default_factory=Counter)
    writes: WriteReport = field(default_factory=WriteReport)

    @property
    def compared(self) -> int:
        """How many calls were compared."""
        return self.agree + self.known.total() + self.behind + self.different

    def skip(self, reason: str, count: int = 1) -> None:
        """Count calls that were not compared."""
        # A reason may quote a server's error message, so the number of distinct reasons needs a bound.
        has_room = reason in self.not_compared or len(self.not_compared) < _MAX_REASONS
        self.not_compared[reason if has_room else "other reasons"] += count
