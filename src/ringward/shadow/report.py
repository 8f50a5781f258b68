"""Counts how comparisons ended."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field

_MAX_REASONS = 20


@dataclass(frozen=True, slots=True)
class AnswerDifference:
    """Another answer to a question. file: where it is saved as a scenario, if it is."""

    question: str
    primary: str
    second: str
    cause: str
    file: str = ""


@dataclass(slots=True)
class ComparisonReport:
    """What became of the calls.

    passed_on: calls of every kind. known: by the difference between Permify and Ringward. not_compared: by the reason.
    """

    passed_on: int = 0
    agree: int = 0
    known: Counter[str] = field(default_factory=Counter)
    behind: int = 0
    different: int = 0
    not_compared: Counter[str] = field(default_factory=Counter)

    @property
    def compared(self) -> int:
        """How many calls were compared."""
        return self.agree + self.known.total() + self.behind + self.different

    def skip(self, reason: str, count: int = 1) -> None:
        """Count calls that were not compared."""
        is_known = reason in self.not_compared or len(self.not_compared) < _MAX_REASONS
        self.not_compared[reason if is_known else "other reasons"] += count
