"""Writes the report of a replay in the chosen format: a summary at the end, or each changed answer."""

from __future__ import annotations

import csv
import io
import json
from collections.abc import Callable, Iterator, Mapping
from pathlib import PurePath
from typing import Any, Protocol

from ringward.text.escapes import as_text_cell, printable, printable_json
from ringward.tools.documents.text_file import Emit
from ringward.tools.replay.comparison import AccessChange, Flip
from ringward.tools.replay.report_html import html_text
from ringward.tools.replay.report_text import notes_of, text_lines
from ringward.tools.replay.summary import ReplaySummary, answer_text

_COLUMNS = ("change", "tenant", "subject", "permission", "entity", "before", "after", "reason", "time", "id")


class ReplayReport(Protocol):
    """Receives each flip as it is found, and the summary at the end."""

    def add(self, flip: Flip) -> None:
        """Report a flip."""
        ...

    def finish(self, summary: ReplaySummary) -> None:
        """Report the summary."""
        ...


class SummaryReport:
    """Writes a report that is generated from the summary alone."""

    def __init__(self, emit: Emit, make: Callable[[ReplaySummary], Iterator[str]]) -> None:
        self._emit = emit
        self._make = make

    def add(self, flip: Flip) -> None:
        """Do nothing, since the summary has the flips."""

    def finish(self, summary: ReplaySummary) -> None:
        """Write the text."""
        for part in self._make(summary):
            self._emit(part)


class FlipLines:
    """Writes each flip as a line of JSON."""

    def __init__(self, emit: Emit) -> None:
        self._emit = emit

    def add(self, flip: Flip) -> None:
        """Write the flip."""
        self._emit(f"{printable_json(json.dumps(_flip_value(flip), ensure_ascii=False))}\n")

    def finish(self, summary: ReplaySummary) -> None:
        """Do nothing, since all flips are written."""


class FlipTable:
    """Writes each flip as a row of CSV."""

    def __init__(self, emit: Emit) -> None:
        self._emit = emit
        self._write(_COLUMNS)

    def add(self, flip: Flip) -> None:
        """Write the flip."""
        value = _flip_value(flip)
        self._write([as_text_cell(printable(str(value[column]))) for column in _COLUMNS])

    def finish(self, summary: ReplaySummary) -> None:
        """Do nothing, since all flips are written."""

    def _write(self, cells: Any) -> None:
        row = io.StringIO()
        csv.writer(row).writerow(cells)
        self._emit(row.getvalue())


def _text(summary: ReplaySummary) -> Iterator[str]:
    yield from (f"{printable(line.text)}\n" for line in text_lines(summary))


def _json(summary: ReplaySummary) -> Iterator[str]:
    yield f"{printable_json(json.dumps(_summary_value(summary), ensure_ascii=False, indent=2))}\n"


REPORTS: Mapping[str, Callable[[Emit], ReplayReport]] = {
    "text": lambda emit: SummaryReport(emit, _text),
    "json": lambda emit: SummaryReport(emit, _json),
    "html": lambda emit: SummaryReport(emit, html_text),
    "jsonl": FlipLines,
    "csv": FlipTable,
}
"""Creates the report of each format, by the format's name."""

_BY_SUFFIX = {"txt": "text", "htm": "html", "ndjson": "jsonl"}


def form_of(file: str) -> str:
    """Return the format of a report from its file name, ignoring ``.gz``.

    Raises:
        ValueError: The suffix names no format.
    """
    suffix = PurePath(file.lower().removesuffix(".gz")).suffix.removeprefix(".")
    form = _BY_SUFFIX.get(suffix, suffix)
    if form not in REPORTS:
        raise ValueError(f"expected a name that ends in .html, .json, .jsonl, .csv or .txt, got {file!r}")
    return form


def _flip_value(flip: Flip) -> Mapping[str, Any]:
    decision = flip.check.decision
    return {
        "change": str(flip.change),
        "tenant": decision.tenant_id,
        "subject": decision.subject,
        "permission": decision.permission,
        "entity": decision.entity,
        **({"arguments": list(decision.arguments)} if decision.arguments else {}),
        "before": answer_text(flip.before),
        "after": answer_text(flip.after),
        "reason": flip.reason,
        "evidence": list(decision.evidence),
        "at_present": flip.is_at_present,
        "masked": decision.masked,
        "time": flip.check.time,
        "id": decision.id,
    }


def _summary_value(summary: ReplaySummary) -> Mapping[str, Any]:
    counts = summary.counts
    return {
        "schema": summary.schema,
        "node": summary.node,
        "complete": summary.is_complete,
        "checks": counts.checks,
        **{str(change): summary.checks_that(change) for change in AccessChange},
        "at_recorded_moment": counts.checks - counts.at_present,
        "at_present": counts.at_present,
        "masked": counts.masked,
        "not_judged": counts.unjudged,
        "first_not_judged": [check._asdict() for check in summary.unjudged],
        "compared_with_record": counts.by_record,
        "notes": list(notes_of(summary)),
        "recorded": [
            {"answer": answer_text(result), "checks": sampled.checks, "estimated": round(sampled.estimated)}
            for result, sampled in summary.sampled.items()
        ],
        "damaged_lines": summary.damaged_count,
        "permissions": [
            {
                "change": str(key.change),
                "entity_type": key.entity_type,
                "permission": key.permission,
                "checks": group.checks,
                "estimated": round(group.estimated),
                "not_listed": group.checks - group.listed_checks,
                "listed": [{**_flip_value(each.flip), "checks": each.checks} for each in group.listed.values()],
            }
            for key, group in summary.in_order()
        ],
    }
