"""Splits JSON lines, JSON lists and indented JSON into values, one at a time."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import TextIO

from ringward.text.documents import UnusableFile
from ringward.text.limits import TOO_DEEP, parse_json
from ringward.text.text_file import TextFile

_CHUNK = 1 << 16
_MAX_VALUE = 1 << 26  # characters
_MAX_TOKEN = 16  # an error this close to the end of the buffer may be a literal or an escape that continues
_SEPARATORS = re.compile(r"[\s,]*")
_LINE_BREAK = re.compile(r"[\r\n]\s*")
_SPANS_LINES = re.compile(r"\s*(\[|[^\n]*[{\[][ \t\r]*\n|[^\n]*[^}\s],\r?\n[ \t]+\")")
_WRITE_CALL = re.compile(r'"(writes|deletes)"\s*:\s*[{\[]')


def json_texts(file: TextFile) -> Iterator[tuple[int, str]]:
    """Yield the first line and the text of each value; the items of an outermost list count as values.

    A malformed line of JSON lines is yielded as it is. Other malformed JSON raises UnusableFile, because the start of
    the next value is unknown. That includes a Write call of OpenFGA: line by line, its deletions would read as writes.
    """
    spans_lines = _SPANS_LINES.match(head := file.head()) or _WRITE_CALL.search(head)
    with file.opened() as text:
        if spans_lines:
            yield from _Scanner(text, file.place).values()
            return
        for number, line in enumerate(file.lines(text), 1):
            if value := line.strip().removesuffix(","):
                if '"deletes"' in value and not _is_json(value):
                    raise UnusableFile(
                        f"{file.place}:{number}: invalid JSON with 'deletes'; put each value on one line"
                    )
                yield number, value


def _is_json(text: str) -> bool:
    try:
        parse_json(text)
    except ValueError:
        return False
    return True


class _Scanner:
    """Finds the ends of values in a buffer that is refilled on demand."""

    def __init__(self, text: TextIO, place: str) -> None:
        self._text = text
        self._place = place
        self._decode = json.JSONDecoder().raw_decode
        self._buffer = ""
        self._start = 0
        self._line = 1

    def values(self) -> Iterator[tuple[int, str]]:
        in_list = False
        while self._skip_separators():
            if self._buffer[self._start] == ("]" if in_list else "["):
                in_list = not in_list
                self._start += 1
            else:
                yield self._line, _LINE_BREAK.sub(" ", self._take(self._value_end()))
        if in_list:
            raise UnusableFile(f"{self._place}:{self._line}: the JSON list has no closing ']'; is the file whole?")

    def _skip_separators(self) -> bool:
        """Move to the next token; return False at the end of the file."""
        while True:
            if found := _SEPARATORS.match(self._buffer, self._start):
                self._take(found.end())
            if self._start < len(self._buffer):
                return True
            if not self._refill():
                return False

    def _value_end(self) -> int:
        while True:
            try:
                _, end = self._decode(self._buffer, self._start)
            except json.JSONDecodeError as error:
                may_continue = error.msg.startswith("Unterminated") or error.pos > len(self._buffer) - _MAX_TOKEN
                if not (may_continue and self._refill()):
                    self._take(error.pos)
                    hint = "; is the file whole?" if may_continue else ""
                    raise UnusableFile(f"{self._place}:{self._line}: invalid JSON: {error.msg}{hint}") from error
            except (ValueError, RecursionError) as error:
                reason = TOO_DEEP if isinstance(error, RecursionError) else error
                raise UnusableFile(f"{self._place}:{self._line}: invalid JSON: {reason}") from error
            else:
                if end < len(self._buffer) - _MAX_TOKEN or not self._refill():  # a number may continue
                    return end

    def _take(self, end: int) -> str:
        taken = self._buffer[self._start : end]
        self._start = end
        self._line += taken.count("\n")
        return taken

    def _refill(self) -> bool:
        unread = len(self._buffer) - self._start
        if unread > _MAX_VALUE:
            raise UnusableFile(f"{self._place}:{self._line}: a JSON value exceeds 64 MiB; use a list or JSON lines")
        if more := self._text.read(max(_CHUNK, unread)):
            self._buffer, self._start = self._buffer[self._start :] + more, 0
        return bool(more)
