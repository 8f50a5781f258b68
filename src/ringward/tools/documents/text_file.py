"""Reads and writes text files of any size: plain or gzip, and also from a pipe."""

from __future__ import annotations

import codecs
import gzip
import io
import os
import re
import sys
import weakref
import zlib
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property, partial
from itertools import chain, islice
from pathlib import Path
from tempfile import SpooledTemporaryFile
from typing import IO, Any, TextIO, cast

import webencodings

from ringward.text.encoding import SAVE_AS_UTF8, decoding_problem, nul_problem
from ringward.text.limits import MAX_CHARACTERS
from ringward.tools.documents.documents import STANDARD_INPUT, UnusableFile

_GZIP = b"\x1f\x8b"
_BUFFER_BYTES = 1 << 18
_HEAD_CHARACTERS = 4096
_FIRST_LINE = re.compile(r"\s*\S[^\r\n]*")  # with the blank lines above it
_SPOOL_BYTES = 1 << 25  # how much of a stream that is read ahead stays in memory; more goes to a temporary file

Emit = Callable[[str], None]
"""Writes text."""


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
        encoding: The value of ``--encoding``: a codec of Python, or empty for UTF-8. None if the command has no such
            option. A byte-order mark overrides it.

    Attributes:
        path: None for a stream, such as standard input or a pipe.
        place: The name for messages.
    """

    def __init__(self, place: str, encoding: str | None = None) -> None:
        self.path = None if place == STANDARD_INPUT or is_stream(Path(place)) else Path(place)
        self._is_standard_input = place == STANDARD_INPUT
        self.place = "standard input" if place == STANDARD_INPUT else place
        self._encoding = encoding or "utf-8"
        self._advice = SAVE_AS_UTF8 if encoding is None else f"{SAVE_AS_UTF8}, or name its encoding with --encoding"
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
        with self.reading_ahead(), self.opened() as text:
            return text.read(_HEAD_CHARACTERS)

    def ensure_decodable(self) -> None:
        """Raise UnusableFile unless the whole file can be read and decoded. A stream is spooled, not consumed."""
        with self.reading_ahead(), self._bytes() as content:
            for _ in self._decoded(content):
                pass

    @contextmanager
    def opened(self) -> Iterator[TextIO]:
        """Open the text, with line ends unchanged.

        Raises:
            UnusableFile: The file cannot be read or decoded, on opening or later inside the block.
        """
        with self._bytes() as content:
            # The text is encoded again, since TextIOWrapper splits lines much faster than Python code can.
            in_utf8 = io.BufferedReader(_ChunkReader(map(str.encode, self._decoded(content))))
            with io.TextIOWrapper(in_utf8, "utf-8", newline="") as text:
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
            UnusableFile: The file cannot be read, has a NUL, or is too large to hold in memory.
        """
        with self.opened() as text:
            mebi_pieces = iter(partial(text.read, 1 << 20), "")
            pieces = list(islice(mebi_pieces, MAX_CHARACTERS >> 20))
            if text.read(1):
                raise UnusableFile(f"{self.place}: larger than {MAX_CHARACTERS >> 20} MiB; use CSV or JSON lines")
        whole = "".join(pieces)
        self._refuse_nul(whole)
        return whole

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

    def _stream_chunks(self, *, keeps: bool) -> Iterator[bytes]:
        """Yield the spooled part of a stream, and then the rest.

        Args:
            keeps: Append the rest to the spool, so that it can be read again.
        """
        unread, spool = self._stream
        offset = 0
        while True:
            spool.seek(offset)  # another reader may have moved it
            if not (chunk := spool.read(_BUFFER_BYTES)):
                if not (keeps and (chunk := next(unread, b""))):
                    break
                try:
                    spool.write(chunk)
                except OSError as error:
                    raise OSError(f"no room for a temporary copy ({error.strerror}); set TMPDIR") from error
            offset += len(chunk)
            yield chunk
        yield from unread

    @contextmanager
    def _bytes(self) -> Iterator[io.BufferedReader]:
        """Open the content as bytes, decompressing gzip."""
        try:
            if self.path is None:
                stream = _ChunkReader(self._stream_chunks(keeps=self._is_reading_ahead))
                yield _unpacked(io.BufferedReader(stream, _BUFFER_BYTES))
                return
            file: Any = io.FileIO(self.path)
            with io.BufferedReader(file, _BUFFER_BYTES) as reader:
                self._reader = reader
                self._size_bytes = os.fstat(reader.fileno()).st_size
                yield _unpacked(reader)
        except (OSError, EOFError, zlib.error, UnicodeError) as error:
            reason = error.strerror if isinstance(error, OSError) and error.strerror else str(error)
            raise UnusableFile(f"{self.place}: cannot read: {reason}") from error

    def _decoded(self, content: io.BufferedReader) -> Iterator[str]:
        """Yield the text in pieces that are not empty.

        A NUL in the first line shows that the file is no text. A later one may be damage that spoils only its row.
        """
        decoder = webencodings.IncrementalDecoder(_encoding_named(self._encoding), errors="strict")
        lines = 0
        is_at_start = True
        # The last chunk is empty, and makes the decoder refuse an unfinished character.
        for chunk in chain(iter(partial(content.read1, io.DEFAULT_BUFFER_SIZE), b""), [b""]):
            try:
                text = decoder.decode(chunk, final=not chunk)
            except UnicodeDecodeError as error:
                assert decoder.encoding is not None
                problem = decoding_problem(error, decoder.encoding.name, lines_before=lines)
                raise UnusableFile(f"{self.place}: {problem}; {self._advice}") from error
            if is_at_start and (first_line := _FIRST_LINE.match(text)):
                self._refuse_nul(first_line[0])
                is_at_start = False
            lines += text.count("\n")
            if text:
                yield text

    def _refuse_nul(self, text: str) -> None:
        if problem := nul_problem(text):
            raise UnusableFile(f"{self.place}: {problem}; {self._advice}")


def _encoding_named(name: str) -> webencodings.Encoding:
    """Look up an encoding among Python's codecs: the web's labels lack some, such as ``latin-1`` and ``cp850``."""
    try:
        "".encode(name)  # unlike the lookup, this refuses codecs that are not for text, such as "hex"
    except (LookupError, ValueError) as error:
        raise UnusableFile(f"--encoding: unknown encoding {name!r}; use a name such as cp1252 or utf-16-le") from error
    return webencodings.Encoding(name, codecs.lookup(name))


class _ChunkReader(io.RawIOBase):
    """Reads chunks, none of which is empty, as one file."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = chunks
        self._rest = memoryview(b"")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        rest = self._rest or memoryview(next(self._chunks, b""))
        size = min(len(rest), len(buffer))
        buffer[:size] = rest[:size]
        self._rest = rest[size:]
        return size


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
