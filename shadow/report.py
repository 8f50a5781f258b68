"""Counts how comparisons ended, and prints differences and summaries."""

from __future__ import annotations

import json
from collections import Counter
from dataclasses import asdict, dataclass, field, fields

from ringward.cli.terminal import printable_json, say, say_line

_MOST_REASONS = 20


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
        is_known = reason in self.not_compared or len(self.not_compared) < _MOST_REASONS
        self.not_compared[reason if is_known else "other reasons"] += count

    def print_summary(self, *, is_json: bool) -> None:
        """Print all counts: as a few lines, or as JSON on one."""
        if is_json:
            _print_json({"summary": {each.name: getattr(self, each.name) for each in fields(self)}})
            return
        say(f"{self.passed_on} calls passed on, {self.compared} compared:")
        for what, count, reasons in (
            ("agree", self.agree, Counter[str]()),
            ("differ as documented", self.known.total(), self.known),
            ("the second was behind", self.behind, Counter[str]()),
            ("different", self.different, Counter[str]()),
            ("not compared", self.not_compared.total(), self.not_compared),
        ):
            say_line(f"  {what:<22}{count:>9}", style="red" if what == "different" and count else "")
            for reason, number in reasons.most_common():
                say_line(f"  {'':<22}{number:>9} {reason}", style="dim")


def print_difference(found: AnswerDifference, *, names: tuple[str, str], is_json: bool) -> None:
    """Print one line. names: of the primary and of the second system."""
    if is_json:
        _print_json({"difference": asdict(found)})
        return
    file = f"; saved as {found.file}" if found.file else ""
    text = f"{found.question}: {found.primary} by {names[0]}, {found.second} by {names[1]}; {found.cause}{file}"
    say_line(f"different: {text}", style="red")


def _print_json(value: object) -> None:
    print(printable_json(json.dumps(value, ensure_ascii=False)), flush=True)  # noqa: T201
