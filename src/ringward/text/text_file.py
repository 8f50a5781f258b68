"""Reads and writes text files of any size: plain or gzip, in UTF-8, or in the encoding of their byte-order mark."""

from __future__ import annotations

import codecs
import gzip
import io
import os
import sys
import weakref
import zlib
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property, partial
from itertools import islice
from pathlib import Path
from tempfile import SpooledTemporaryFile
from typing import IO, Any, TextIO, cast

from ringward.text.documents import STANDARD_INPUT, UnusableFile
from ringward.text.encoding import encoding_of
from ringward.text.limits import MAX_CHARACTERS

_GZIP = b"\x1f\x8b"
_BUFFER_BYTES = 1 << 18
_HEAD_BYTES = 4096
_SPOOL_BYTES = 1 << 25  # how much of a stream that is read ahead stays in memory; more goes to a temporary file

Emit = Callable[[str], None]
"""Writes text."""

# The end of a message about a line or a cell for which ``is_text`` is false.
NO_TEXT = "is no text in the file's encoding; --encoding says which it has"


def is_text(characters: str) -> bool:
    """Return whether the characters are free of lone surrogates, which ``TextFile`` uses for undecodable bytes."""
    return characters.isascii() or not any("\ud800" <= character <= "\udfff" for character in characters)


def is_stream(path: Path) -> bool:
    """Return whether a path names a pipe, a device or an open descriptor, which can be read or written only once."""
    if str(path).startswith(("/dev/fd/", "/dev/std", "/proc/self/fd/")):
        return True
    with suppress(OSError):
        return path.is_fifo() or path.is_char_device()
    return False


class TextFile:
    """A file that can be read repeatedly, or a stream that can be read once.

    Args:
        place: A path, or ``-`` for standard input.
        encoding: Empty to detect it.

    Attributes:
        path: None for a stream, such as standard input or a pipe.
        place: The name for messages.
    """

    def __init__(self, place: str, encoding: str = "") -> None:
        self.path = None if place == STANDARD_INPUT or is_stream(Path(place)) else Path(place)
        self._is_standard_input = place == STANDARD_INPUT
        self.place = "standard input" if place == STANDARD_INPUT else place
        self._encoding = encoding
        self._size_bytes = 0
        self._reader: io.BufferedReader | None = None
        self._is_reading_ahead = False

    @contextmanager
    def reading_ahead(self) -> Iterator[None]:
        """Spool what the block reads of a stream, so that it can be read again."""
        was_reading_ahead = self._is_reading_ahead  # ``head`` may be called inside such a block
        self._is_reading_ahead = True
        try:
            yield
        finally:
            self._is_reading_ahead = was_reading_ahead

    def head(self) -> str:
        """Return the first characters, without consuming a stream.

        Raises:
            UnusableFile: The file cannot be read.
        """
        with self.reading_ahead(), self._bytes() as content:
            head = content.peek(_HEAD_BYTES)[:_HEAD_BYTES]
            return head.decode(self._encoding_of(head), "ignore")

    @contextmanager
    def opened(self) -> Iterator[TextIO]:
        """Open the text, with line ends unchanged and undecodable bytes as lone surrogates.

        Raises:
            UnusableFile: The file cannot be read, on opening or later inside the block.
        """
        with self._bytes() as content:
            encoding = self._encoding_of(content.peek(_HEAD_BYTES)[:_HEAD_BYTES])
            with io.TextIOWrapper(content, encoding, errors="surrogateescape", newline="") as text:
                yield text

    def lines(self, text: TextIO) -> Iterator[str]:
        """Yield the lines of the opened text.

        Raises:
            UnusableFile: A line is too long to hold in memory.
        """
        for number, line in enumerate(iter(partial(text.readline, MAX_CHARACTERS + 1), ""), 1):
            if len(line) > MAX_CHARACTERS:
                raise UnusableFile(f"{self.place}:{number}: the line is longer than {MAX_CHARACTERS >> 20} MiB")
            yield line

    def read(self) -> str:
        """Return the whole text.

        Raises:
            UnusableFile: The file cannot be read, or is too large to hold in memory.
        """
        with self.opened() as text:
            mebi_pieces = iter(partial(text.read, 1 << 20), "")
            pieces = list(islice(mebi_pieces, MAX_CHARACTERS >> 20))
            if text.read(1):
                raise UnusableFile(f"{self.place}: larger than {MAX_CHARACTERS >> 20} MiB; use CSV or JSON lines")
        return "".join(pieces)

    def share_read(self) -> float | None:
        """Return the fraction that has been read, from 0 to 1, or None if it is unknown, as for a stream."""
        if self._reader is None or not self._size_bytes:
            return None
        return 1.0 if self._reader.closed else min(self._reader.tell() / self._size_bytes, 1.0)

    @cached_property
    def _stream(self) -> tuple[Iterator[bytes], IO[bytes]]:
        """A stream's unread chunks, and the spool of those that were read ahead.

        Each chunk but the last is full, even if the writer is slow.
        """
        source = sys.stdin.buffer
        if not self._is_standard_input:
            source = Path(self.place).open("rb")  # noqa: SIM115 - closed with this object
            weakref.finalize(self, source.close)
        spool = SpooledTemporaryFile(_SPOOL_BYTES)  # noqa: SIM115 - closed with this object
        weakref.finalize(self, spool.close)
        return iter(lambda: source.read(_BUFFER_BYTES), b""), spool

    @contextmanager
    def _bytes(self) -> Iterator[io.BufferedReader]:
        """Open the content as bytes, decompressing gzip."""
        try:
            if self.path is None:
                stream = _SpooledStream(*self._stream, keeps=self._is_reading_ahead)
                yield _unpacked(io.BufferedReader(stream, _BUFFER_BYTES))
                return
            file: Any = io.FileIO(self.path)
            with io.BufferedReader(file, _BUFFER_BYTES) as reader:
                self._reader = reader
                self._size_bytes = os.fstat(reader.fileno()).st_size
                yield _unpacked(reader)
        except (OSError, EOFError, zlib.error, UnicodeDecodeError) as error:
            reason = error.strerror if isinstance(error, OSError) and error.strerror else str(error)
            raise UnusableFile(f"{self.place}: cannot read: {reason}") from error

    def _encoding_of(self, head: bytes) -> str:
        try:
            return codecs.lookup(self._encoding).name if self._encoding else encoding_of(head)
        except LookupError as error:
            raise UnusableFile(f"there is no encoding {self._encoding!r}") from error
        except ValueError as error:
            raise UnusableFile(f"{self.place}: {error}") from error


class _SpooledStream(io.RawIOBase):
    """Reads a spool from its start, and then further chunks.

    Args:
        keeps: Append those chunks to the spool, so that they can be read again.
    """

    def __init__(self, chunks: Iterator[bytes], spool: IO[bytes], *, keeps: bool) -> None:
        self._chunks = chunks
        self._spool = spool
        self._keeps = keeps
        self._current = spool
        spool.seek(0)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if not (content := self._current.read(len(buffer))):
            chunk = next(self._chunks, b"")
            self._current = io.BytesIO(chunk)
            if self._keeps:
                try:
                    self._spool.write(chunk)
                except OSError as error:
                    raise OSError(f"no room for a temporary copy ({error.strerror}); set TMPDIR") from error
            content = self._current.read(len(buffer))
        buffer[: len(content)] = content
        return len(content)


def _unpacked(content: io.BufferedReader) -> io.BufferedReader:
    if content.peek(2)[:2] != _GZIP:
        return content
    unpacked: Any = gzip.GzipFile(fileobj=content)
    return io.BufferedReader(unpacked, _BUFFER_BYTES)


@contextmanager
def open_text_writer(place: str) -> Iterator[Emit]:
    """Yield a function that writes text to a file, or to standard output for ``-``.

    A regular file is written as ``NAME.part``, and renamed only if the block succeeds. A name in ``.gz`` is compressed.
    """
    if place == STANDARD_INPUT:
        yield lambda line: cast("None", sys.stdout.buffer.write(line.encode()))
        return
    file = Path(place)
    is_device = file.exists() and not file.is_file()  # such as /dev/stderr, or a folder, which is refused
    part = file if is_device else file.with_name(f"{file.name}.part")
    file.parent.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        if not is_device:
            stack.callback(part.unlink, missing_ok=True)
        out: IO[str] = (gzip.open if place.endswith(".gz") else open)(part, "wt", encoding="utf-8", newline="\n")
        with out:
            yield lambda line: cast("None", out.write(line))
        if not is_device:
            part.replace(file)
