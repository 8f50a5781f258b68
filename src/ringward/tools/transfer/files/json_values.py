"""Splits JSON lines, JSON lists and indented JSON into values, one at a time."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import TextIO

from ringward.schema.source import with_line_feeds
from ringward.text.limits import TOO_DEEP, parse_json
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.documents.not_json import why_not_json
from ringward.tools.documents.text_file import TextFile

_CHUNK = 1 << 16
_MAX_VALUE = 1 << 26  # characters
_MAX_TOKEN = 16  # an error this close to the end of the buffer may be a literal or an escape that continues
_SEPARATORS = re.compile(r"[\s,]*")
_LINE_BREAK = re.compile(r"[\r\n]\s*")
# A file that begins with a list, or whose first line ends in an opening bracket, or in a comma before an indented key.
_SPANS_LINES = re.compile(r"\s*(\[|[^\n]*[{\[][ \t\r]*\n|[^\n]*[^}\s],\r?\n[ \t]+\")")
_TRAILING_COMMA = re.compile(r",\s*([}\]])")
_WRITE_CALL = re.compile(r'"(writes|deletes)"\s*:\s*[{\[]')
_BROKEN_SCHEMA = re.compile(r'\s*\{\s*"schema"\s*:\s*"(?>[^"\\\n]|\\.)*+\n')
_DELETION = re.compile(
    r'"(deletes|(?:tuple|attribute)(?:_f|F)ilter|(?:relationships|attributes)_delete)"|^\{?\s*"(filter)"\s*:'
)


def json_texts(file: TextFile) -> Iterator[tuple[int, str]]:
    """Yield the first line and the text of each value; the items of an outermost list count as values.

    A malformed line of JSON lines is yielded as it is. Other malformed JSON raises UnusableFile, because the start of
    the next value is unknown. That includes a body that deletes: line by line, its deletions would read as writes.
    """
    spans_lines = _spans_lines(with_line_feeds(file.head()))
    with file.opened() as text:
        if spans_lines:
            yield from _Scanner(text, file.place).values()
            return
        for number, line in enumerate(file.lines(text), 1):
            if value := line.strip().removesuffix(","):
                # The substring tests spare most lines the slower search.
                if 'ilter"' in value or "delete" in value:
                    key = _DELETION.search(value)
                    if key and not _is_json(value):
                        problem = f"invalid JSON with {key[1] or key[2]!r}; put each value on one line"
                        raise UnusableFile(f"{file.place}:{number}: {problem}")
                yield number, value


def _spans_lines(head: str) -> bool:
    """Return whether a file with this head has values that span lines, unlike JSON lines."""
    if _SPANS_LINES.match(head) or _WRITE_CALL.search(head) or _BROKEN_SCHEMA.match(head):
        return True
    head = head.lstrip()
    try:
        _, end = json.JSONDecoder().raw_decode(head)
    except json.JSONDecodeError as error:
        if not _may_continue(error):
            return False
        end = error.pos
    except ValueError, RecursionError:
        return False
    # In JSON lines, a first line that lacks its end makes the decoder fail in the second line. So an unfinished value
    # shows that values span lines only if it reaches a third.
    is_whole = _is_json(head[:end])
    return head[:end].rstrip().count("\n") >= (1 if is_whole else 2)


def _may_continue(error: json.JSONDecodeError) -> bool:
    """Return whether more text could make the document valid."""
    return error.msg.startswith("Unterminated") or error.pos > len(error.doc) - _MAX_TOKEN


def _described(error: json.JSONDecodeError) -> str:
    rest = error.doc[error.pos : error.pos + _MAX_TOKEN]
    if advice := why_not_json(rest):
        return f"{error.msg}; {advice}"
    if comma := _TRAILING_COMMA.match(error.doc, error.pos):
        return f"{error.msg}; remove the comma before {comma[1]!r}"
    if error.msg.startswith("Invalid control") and rest.startswith(("\r", "\n")):
        return "a string does not end in its line; write each line break in it as \\n"
    return f"{error.msg}; is the file whole?" if _may_continue(error) else error.msg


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
                if not (_may_continue(error) and self._refill()):
                    self._take(error.pos)
                    raise UnusableFile(f"{self._place}:{self._line}: invalid JSON: {_described(error)}") from error
            except (ValueError, RecursionError) as error:
                reason = TOO_DEEP if isinstance(error, RecursionError) else error
                raise UnusableFile(f"{self._place}:{self._line}: invalid JSON: {reason}") from error
            else:
                # Near the end of the buffer, a number may continue in the next chunk.
                if end < len(self._buffer) - _MAX_TOKEN or not self._refill():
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
        # Double the unread text: each refill decodes the value from its start, which would otherwise be quadratic.
        if more := self._text.read(max(_CHUNK, unread)):
            self._buffer = self._buffer[self._start :] + more
            self._start = 0
        return bool(more)
