"""Formats tables as Markdown and HTML."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from html import escape

MISSING = "\N{EN DASH}"
"""The cell for a missing value."""


@dataclass(frozen=True, slots=True)
class ReportTable:
    """A table with its heading and explanation; columns of numbers are aligned to the right."""

    title: str
    columns: Sequence[str]
    rows: Sequence[Sequence[str]]
    text: str = ""

    def markdown(self) -> str:
        """Return the table as Markdown."""
        rulers = ("--:" if self._is_number(column) else "--" for column in range(len(self.columns)))
        lines = (self.columns, *self.rows) if self.rows else ()
        cells = [f"| {' | '.join(map(markdown_text, line))} |" for line in lines]
        if cells:
            cells.insert(1, f"|{'|'.join(rulers)}|")
        return "\n\n".join(filter(None, (f"## {self.title}", markdown_text(self.text), "\n".join(cells))))

    def html(self) -> str:
        """Return the table as HTML."""
        classes = [' class="number"' if self._is_number(column) else "" for column in range(len(self.columns))]
        lines = [
            "".join(f"<{tag}{kind}>{escape(cell)}</{tag}>" for kind, cell in zip(classes, line, strict=True))
            for tag, line in (("th", self.columns), *(("td", row) for row in self.rows))
        ]
        table = f"<table>{''.join(f'<tr>{line}</tr>' for line in lines)}</table>" if self.rows else ""
        return f"<h2>{escape(self.title)}</h2><p>{escape(self.text)}</p>{table}"

    def _is_number(self, column: int) -> bool:
        return bool(self.rows) and all(re.match(rf"[-+]?\d|{MISSING}$", row[column]) for row in self.rows)


def markdown_text(text: str) -> str:
    """Escape Markdown's special characters, and collapse whitespace."""
    return re.sub(r"([\\`*_<>|\[\]])", r"\\\1", " ".join(text.split()))
