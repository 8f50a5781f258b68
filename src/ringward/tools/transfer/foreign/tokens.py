"""Splits a model of SpiceDB or OpenFGA into words and signs, each with its line."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from ringward.schema.tokens import BODY_PIECE
from ringward.tools.documents.documents import UnusableFile

Token = tuple[str, int]

_MAX_NESTING = 250  # the parsers are recursive


class Tokens:
    """A cursor over tokens, of which a shallow copy moves independently.

    Attributes:
        place: The file that the tokens come from.
    """

    def __init__(self, tokens: Iterable[Token], place: str) -> None:
        self.place = place
        self._found = list(tokens)
        self._next = 0
        self._nesting = 0

    def __iter__(self) -> Iterator[str]:
        """Yield all words and signs, taken or not."""
        return (text for text, _ in self._found)

    @property
    def next(self) -> str:
        """The next word or sign, without taking it; empty at the end."""
        return self._found[self._next][0] if self._next < len(self._found) else ""

    @property
    def line(self) -> int:
        """The line of the next word or sign; at the end the last."""
        return self._found[min(self._next, len(self._found) - 1)][1] if self._found else 1

    @property
    def where(self) -> str:
        """The place of the next word or sign, as ``file:line``."""
        return f"{self.place}:{self.line}"

    def taken_since(self, earlier: Tokens) -> list[str]:
        """Return the words and signs from an earlier copy of this cursor up to here."""
        return [text for text, _ in self._found[earlier._next : self._next]]

    def take(self, *expected: str) -> str:
        """Take the next word or sign, or raise UnusableFile if there is none or it is not among the expected ones."""
        token = self.next
        if not token or (expected and token not in expected):
            wanted = " or ".join(map(repr, expected)) or "more"
            raise UnusableFile(f"{self.where}: expected {wanted}, got {token or 'the end'!r}")
        self._nesting += {"(": 1, ")": -1}.get(token, 0)
        if self._nesting > _MAX_NESTING:
            raise UnusableFile(f"{self.where}: parentheses nest deeper than {_MAX_NESTING} levels")
        self._next += 1
        return token

    def skip(self, token: str) -> bool:
        """Take the next word or sign if it is this one; return whether it was."""
        if self.next != token:
            return False
        self.take()
        return True


def tokenize(text: str, line: int, *, word: str) -> Iterator[Token]:
    """Yield the tokens of a text that begins in a line, without blanks and comments.

    What follows ``) {`` is the CEL expression of a condition, and is one token up to its closing brace.
    """
    match = re.compile(rf"(?P<blank>\s+|//[^\n]*|/\*.*?\*/)|{word}|->|.", re.DOTALL).match
    start = 0
    last = ("", "")  # the two previous tokens
    while found := match(text, start):
        is_body = last == (")", "{")
        piece = text[start : _end_of_body(text, start)] if is_body else found[0]
        if is_body or not found["blank"]:
            yield piece or " ", line  # an empty body must not look like the end of the tokens
            last = (last[1], piece)
        start = start + len(piece)
        line = line + piece.count("\n")


def _end_of_body(text: str, start: int) -> int:
    depth = 0
    for piece in BODY_PIECE.finditer(text, start):
        depth += (piece[0] == "{") - (piece[0] == "}")
        if depth < 0:
            return piece.start()
    return len(text)
