"""Holds schema text with its positions, and creates errors that point into it."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from ringward.model.errors import ErrorCode, InvalidSchema, LimitExceeded
from ringward.model.suggestions import MAX_NAME_LENGTH, closest_name

MAX_SCHEMA_BYTES = 2 * 2**20
"""The longest text that is parsed, in UTF-8. It is half of the largest request, which leaves room for JSON's escapes.
Never lower it: stored schemas must open. Nodes limit new texts further, by ``service.schema.max_size``."""

_MAX_QUOTED_LINE = 2_000
_MAX_NAMES_LISTED = 8
_SUGGESTION_BUDGET = 4_000_000  # pairs of characters; at worst about half a second


class TextSpan(NamedTuple):
    """Where something stands in the source: character offsets, end exclusive."""

    start: int
    end: int


@dataclass(frozen=True, slots=True)
class SchemaText:
    """Schema text with normalized line ends: CRLF and a lone CR each become one newline.

    Attributes:
        line_starts: The offset of each line's first character; never empty.
    """

    text: str
    line_starts: tuple[int, ...] = field(repr=False)

    @classmethod
    def of(cls, text: str) -> SchemaText:
        """Normalize a text for parsing.

        A byte-order mark is removed, and a NUL ends the text, as in Permify. Raises LimitExceeded beyond
        MAX_SCHEMA_BYTES, and InvalidSchema for text that has no UTF-8 form.
        """
        require_size(text, MAX_SCHEMA_BYTES)
        text = normalized(text)
        source = cls(text, (0, *(i + 1 for i, character in enumerate(text) if character == "\n")))
        source._require_utf8()
        return source

    def at(self, span: TextSpan) -> str:
        """Return the text of a span."""
        return self.text[span.start : span.end]

    def edited(self, edits: Iterable[tuple[TextSpan, str]]) -> str:
        """Return the text with spans replaced.

        The spans must not overlap. Insertions at one offset keep their order.
        """
        parts = []
        end = 0
        for span, replacement in sorted(edits, key=lambda edit: edit[0]):
            parts += [self.text[end : span.start], replacement]
            end = span.end
        return "".join([*parts, self.text[end:]])

    def position(self, offset: int) -> tuple[int, int]:
        """Return the line and column of an offset, both from 1; the column counts characters."""
        line = bisect_right(self.line_starts, offset)
        return line, offset - self.line_starts[line - 1] + 1

    def offset(self, line: int, column: int, *, within: TextSpan) -> int:
        """Return the offset of a 1-based position that is relative to the start of a span, clamped to the span."""
        first = bisect_right(self.line_starts, within.start) - 1
        number = first + line - 1
        if line < 1 or number >= len(self.line_starts):
            return within.start
        start = within.start if line == 1 else self.line_starts[number]
        return min(max(start + column - 1, within.start), within.end)

    def fault(
        self,
        offset: int,
        message: str,
        *,
        code: ErrorCode,
        hint: str = "",
        summary: str = "",
        advice: str | None = None,
    ) -> InvalidSchema:
        """Return an error that points at an offset."""
        line, column = self.position(offset)
        start = self.line_starts[line - 1]
        quoted = self.text[start : start + _MAX_QUOTED_LINE].partition("\n")[0]
        return InvalidSchema(
            message, line=line, column=column, code=code, source_line=quoted, hint=hint, summary=summary, advice=advice
        )

    def _require_utf8(self) -> None:
        try:
            self.text.encode()
        except UnicodeEncodeError as error:
            hint = "the schema must be valid Unicode text; a lone surrogate stands here"
            message = "expected text, got ILLEGAL instead"
            raise self.fault(
                error.start, message, code=ErrorCode.SCHEMA_PARSE, hint=hint, summary=hint, advice=""
            ) from error


def require_size(text: str, max_bytes: int) -> None:
    """Raise LimitExceeded if a schema text is longer than max_bytes."""
    # A text with too many characters is refused without being encoded.
    size_bytes = len(text) if len(text) > max_bytes else len(normalized(text).encode(errors="surrogatepass"))
    if size_bytes > max_bytes:
        raise LimitExceeded(
            f"the schema has {size_bytes} bytes or more, at most {max_bytes} are accepted; "
            f"service.schema.max_size sets a node's limit, up to {MAX_SCHEMA_BYTES // 2**20}MiB"
        )


def did_you_mean(name: str, known: Iterable[str]) -> str:
    """Return a hint with the closest known name, or else with all known names if they are few, or else nothing."""
    names = sorted({other for other in known if len(other) <= MAX_NAME_LENGTH})
    if closest := closest_name(name, names):
        return f"did you mean {closest!r}?"
    return f"known here: {', '.join(names)}" if 0 < len(names) <= _MAX_NAMES_LISTED else ""


class Suggester:
    """Runs ``did_you_mean`` for the errors of one schema, within a budget of work.

    Once the budget is spent, further errors get no hint.
    """

    def __init__(self) -> None:
        self._budget = _SUGGESTION_BUDGET

    def __call__(self, name: str, known: Iterable[str]) -> str:
        """Return the hint."""
        if self._budget <= 0:
            return ""
        names = list(known)
        self._budget -= len(name) * sum(map(len, names))
        return did_you_mean(name, names)


def with_line_feeds(text: str) -> str:
    """Return a text with LF for each line end, so that a comment ends with its line."""
    return text.replace("\r\n", "\n").replace("\r", "\n")


def normalized(text: str) -> str:
    """Return a schema's text as it is parsed; see ``SchemaText.of``."""
    return with_line_feeds(text.removeprefix("\ufeff").partition("\0")[0])
