"""Finds the declarations in a text that may not parse.

The parser drops a statement that has an error, but the statement being typed usually has one. This scan relies only on
keywords, which cannot be names: a declaration runs from its keyword to the next keyword. Comments and the bodies of
rules are blanked first, since they may contain such words.
"""

from __future__ import annotations

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from itertools import takewhile
from typing import NamedTuple

from ringward.schema.source import TextSpan, with_line_feeds
from ringward.schema.tokens import BODY_PIECE

# A comment, even an unclosed one; the whole word `rule`; an opening brace; or a line end.
_COMMENT_OR_RULE = re.compile(r"//[^\n]*|/\*.*?(?:\*/|\Z)|rule\b(?<!\wrule)|\{|\n", re.DOTALL)
# The groups are the keyword, which is `extend` for `extend entity`, and the name, which may still be missing.
_DECLARATION = re.compile(
    r"\b(extend(?=[ \t]+entity\b)|entity|rule|relation|attribute|permission|action)\b(?:[ \t]+entity\b)?[ \t]*(\w*)"
)
_CLOSING = re.compile(r"[\s;]*\}")
_NEXT_DEFINITION = re.compile(r"(?:entity|rule) +\w+ *[({]|extend +entity\b")


class OutlineEntry(NamedTuple):
    """The declaration of an entity, an extension, a rule or a member.

    Attributes:
        keyword: Its first word.
        owner: The entity of a member; empty for all others.
        start: The offset of the keyword.
        name_start: The offset of the name.
    """

    outline: Outline
    keyword: str
    owner: str
    name: str
    start: int
    name_start: int

    @property
    def code(self) -> str:
        """Its text as in ``Outline.code``; for an entity, only the part before the first member."""
        code = self.outline.code
        following = _DECLARATION.search(code, self.name_start + len(self.name))
        head, brace, _ = code[self.start : following.start() if following else len(code)].partition("}")
        # A "}" after a member closes the entity, so leave it out. A rule or an empty entity keeps its own.
        return (head if self.owner else head + brace).rstrip(" \t\n;")

    @property
    def name_span(self) -> TextSpan:
        """The span of its name."""
        return TextSpan(self.name_start, self.name_start + len(self.name))

    @property
    def span(self) -> TextSpan:
        """The span of the whole declaration, including an entity's members.

        An entity without its closing brace ends with its last member.
        """
        if self.keyword not in {"entity", "extend"}:
            return TextSpan(self.start, self.start + len(self.code))
        last = (self.members or [self])[-1]
        end = last.start + len(last.code)
        closing = _CLOSING.match(self.outline.code, end) if last.owner else None
        return TextSpan(self.start, closing.end() if closing else end)

    @property
    def members(self) -> list[OutlineEntry]:
        """The members that an entity or an extension declares."""
        declarations = self.outline.declarations
        first = bisect_right(declarations, self.start, key=lambda each: each.start)
        following = (declarations[number] for number in range(first, len(declarations)))
        return [] if self.owner else list(takewhile(lambda each: each.owner, following))


class Outline:
    """The declarations of a file.

    Attributes:
        original: The text as it was given.
        text: The text as in ``SchemaText.text``, without a byte-order mark and with line feeds as line ends.
        code: ``text`` with comments and rule bodies replaced by blanks, so that offsets are the same.
    """

    def __init__(self, uri: str, text: str) -> None:
        self.uri = uri
        self.original = text
        self.text = text = with_line_feeds(text.removeprefix("\ufeff"))
        self._skipped = list(_comments_and_bodies(text))
        parts: list[str] = []
        end = 0
        for span in self._skipped:
            parts += text[end : span.start], " " * (span.end - span.start)
            end = span.end
        self.code = "".join([*parts, text[end:]])
        self.declarations = list(self._scan())

    def declaration_before(self, offset: int) -> OutlineEntry | None:
        """Return the last declaration that starts before the offset."""
        number = bisect_left(self.declarations, offset, key=lambda each: each.start)
        return self.declarations[number - 1] if number else None

    def is_in_comment_or_body(self, offset: int) -> bool:
        """Return whether text typed at the offset would be part of a comment or of a rule's body."""
        if not (number := bisect_left(self._skipped, offset, key=lambda span: span.start)):
            return False
        start, end = self._skipped[number - 1]
        # Typing at the very end extends the span, unless it is a block comment that is already closed.
        return offset < end or (offset == end and not self.text.endswith("*/", start, end))

    def comment_of(self, declaration: OutlineEntry) -> str:
        """Return the comments directly above a declaration and after it on its line, without their markers."""
        top, end = declaration.span
        spans: list[TextSpan] = []
        above = self._skipped[: bisect_right(self._skipped, (top,))]
        for span in reversed(above):
            gap = self.text[span.end : top]
            before = self.code[self.code.rfind("\n", 0, span.start) + 1 : span.start]
            # Stop at code, at a blank line, and at a comment that trails the code of an earlier line.
            if gap.strip() or gap.count("\n") > 1 or before.strip():
                break
            spans.insert(0, span)
            top = span.start
        # Add the next comment if it is on the declaration's last line, with no code before it.
        following = self._skipped[bisect_left(self._skipped, (end,)) :][:1]
        spans += (span for span in following if not self.text[end : span.start].strip(" \t;"))
        lines = (line for start, stop in spans for line in self.text[start:stop].removesuffix("*/").split("\n"))
        return "\n".join(line.strip().lstrip("/*").strip() for line in lines).strip()

    def _scan(self) -> Iterator[OutlineEntry]:
        entity = ""
        for found in _DECLARATION.finditer(self.code):
            keyword, name = found.groups()
            if keyword in {"entity", "extend", "rule"}:
                entity = "" if keyword == "rule" else name
                yield OutlineEntry(self, keyword, "", name, found.start(), found.start(2))
            elif entity:
                yield OutlineEntry(self, keyword, entity, name, found.start(), found.start(2))


def _comments_and_bodies(text: str) -> Iterator[TextSpan]:
    """Yield the span of each comment, and of each rule's body without its braces."""
    position = 0
    in_rule = False
    while found := _COMMENT_OR_RULE.search(text, position):
        position = found.end()
        if found[0].startswith("/"):
            yield TextSpan(*found.span())
            continue
        if in_rule and found[0] == "{":
            position = _end_of_body(text, position)
            yield TextSpan(found.end(), position)
        # A brace opens a body only if it is the first after `rule`, and on the same line.
        in_rule = found[0] == "rule"


def _end_of_body(text: str, start: int) -> int:
    """Return the offset of the closing brace or, if that is not typed yet, of the next definition."""
    depth = 0
    for piece in BODY_PIECE.finditer(text, start):
        depth += (piece[0] == "{") - (piece[0] == "}")
        if depth < 0 or _NEXT_DEFINITION.match(text, piece.start()):
            return piece.start()
    return len(text)
