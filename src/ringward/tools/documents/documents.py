"""Reads a document from a path, standard input (``-``), a ``file://`` or an ``http(s)://`` address."""

from __future__ import annotations

import os
import ssl
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from urllib.parse import unquote, urljoin, urlsplit

from ringward.model.errors import InvalidRequest
from ringward.text.encoding import decode_text
from ringward.text.limits import MAX_DOCUMENT_BYTES, read_limited
from ringward.text.secret_files import secret_problem

STANDARD_INPUT = "-"


_FETCH_TIMEOUT_S = 20.0
_PIECE_BYTES = 64 * 1024


class UnusableFile(InvalidRequest):
    """A file cannot be read or has invalid content.

    Attributes:
        problems: One line for each problem.
    """

    def __init__(self, *problems: str) -> None:
        super().__init__("\n".join(problems))
        self.problems: Sequence[str] = problems


@dataclass(frozen=True, slots=True)
class SourceDocument:
    """A text with the path or web address it came from; ``-`` for standard input."""

    place: str
    text: str


def read_document(source: str) -> SourceDocument:
    """Read the document at a path or URL, or on standard input.

    Pages of gist.github.com are read in their raw form.

    Raises:
        UnusableFile: It cannot be read, is not text, holds keys, or is larger than 64 MiB. For a web address also if
            the download takes over 20 seconds, or is redirected to another scheme than http(s).
    """
    if is_web_address(source):
        return SourceDocument(source, _decode(_fetch(source), source))
    if source == STANDARD_INPUT:
        return SourceDocument(source, _decode(_read_standard_input(), "standard input"))
    path = _path_of(source)
    try:
        content = read_limited(path)
    except OSError as error:
        raise UnusableFile(f"{source}: cannot read: {error.strerror}") from error
    return SourceDocument(str(path), _decode(content, source))


def read_beside(document: SourceDocument, relative: str) -> SourceDocument:
    """Read a file that a document names, relative to the document's folder or else to the working folder.

    Raises:
        UnusableFile: The file cannot be read, or the path leaves these folders.
    """
    return read_document(place_beside(document, relative))


def place_beside(document: SourceDocument, relative: str) -> str:
    """Return the path or address that ``read_beside`` reads.

    Every file that a document names is resolved here. The document may be untrusted, and the named file's content may
    be sent to a node. So a path must stay below the document's folder or the working folder, and a web document cannot
    name a local file.

    Raises:
        UnusableFile: The path is not allowed.
    """
    path = PurePosixPath(relative)
    if path.is_absolute() or "://" in relative or "\0" in relative:
        raise UnusableFile(f"{document.place}: {relative!r} must be a relative path")
    if is_web_address(document.place):
        # Refuse a scheme too: urljoin takes `file:/x` for a whole address.
        if ".." in path.parts or ":" in relative.partition("/")[0]:
            raise UnusableFile(f"{document.place}: {relative!r} must be a relative path without '..'")
        return urljoin(_raw_address(document.place), relative)
    folder = Path(document.place).parent
    found = folder / relative
    if ".." in path.parts:
        real = Path(os.path.realpath(found))
        if not (real.is_relative_to(folder.resolve()) or real.is_relative_to(Path.cwd())):
            above = os.path.commonpath([real, folder.resolve()])
            problem = f"{relative!r} is outside the working folder; run the command in {above} to allow it"
            raise UnusableFile(f"{document.place}: {problem}")
    elif not os.path.exists(found) and os.path.exists(relative):
        found = Path(relative)
    # A file named "-" must not be taken for standard input.
    return str(found.absolute() if str(found) == STANDARD_INPUT else found)


def refuse_secrets(text: str, *, place: str) -> None:
    """Raise UnusableFile, without quoting the text, if it is the beginning of a file of keys."""
    if problem := secret_problem(text):
        raise UnusableFile(f"{place}: {problem}") from None


def _read_standard_input() -> bytes:
    return sys.stdin.buffer.read(MAX_DOCUMENT_BYTES + 1) if sys.stdin is not None else b""


def is_web_address(source: str) -> bool:
    """Return whether a source is an http:// or https:// address."""
    return source.lower().startswith(("http://", "https://"))


def _path_of(source: str) -> Path:
    """Return the path for a plain path or a ``file://`` address."""
    if not source.lower().startswith("file://"):
        return Path(source)
    parts = urlsplit(source)
    if parts.netloc not in ("", "localhost") or not parts.path:
        raise UnusableFile(f"{source}: expected file:///path, with three slashes")
    return Path(unquote(parts.path))


def _raw_address(address: str) -> str:
    """Return the address of the raw text for the page of a gist, and any other address unchanged.

    A gist's page stands for its first file. Its files are below ``/owner/id/raw/``, or for an older revision below
    ``/owner/id/raw/revision/``.
    """
    parts = urlsplit(address)
    if parts.hostname != "gist.github.com":
        return address
    owner_and_id = parts.path.strip("/").split("/")[:2]
    rest = parts.path.strip("/").split("/")[2:]
    if rest[:1] == ["raw"]:
        return parts._replace(netloc="gist.githubusercontent.com", fragment="").geturl()
    return "/".join(["https://gist.githubusercontent.com", *owner_and_id, "raw", *rest, ""])


def _fetch(address: str) -> bytes:
    """Download a text within the time limit, stopping once it exceeds the size limit."""
    # These take long to import, and few commands download anything.
    from requests.utils import get_environ_proxies  # noqa: PLC0415
    from urllib3.exceptions import HTTPError  # noqa: PLC0415

    from ringward.model.client_tls.session import HttpsSession  # noqa: PLC0415

    system = ssl.get_default_verify_paths()
    end = time.monotonic() + _FETCH_TIMEOUT_S
    content = bytearray()
    try:
        url = _raw_address(address)
        with HttpsSession() as session:
            session.trust_env = False  # or it would send the passwords in ~/.netrc
            session.proxies = get_environ_proxies(url)
            session.verify = system.cafile or system.capath or True
            with session.get(url, timeout=_FETCH_TIMEOUT_S, stream=True) as response:
                if not 200 <= response.status_code < 300:
                    raise UnusableFile(f"{address}: cannot read: {response.status_code} {response.reason}")
                # The timeout applies to each read, so a slow server could hold ``iter_content`` for ever.
                while piece := response.raw.read1(_PIECE_BYTES, decode_content=True):
                    content += piece
                    if len(content) > MAX_DOCUMENT_BYTES:
                        break
                    if time.monotonic() > end:
                        raise TimeoutError
    except (OSError, HTTPError, ValueError) as error:
        raise UnusableFile(f"{address}: cannot read: {_root_cause(error)}") from error
    return bytes(content)


def _root_cause(error: BaseException) -> str:
    """Describe the innermost error, since ``requests`` wraps it in several others."""
    while inner := error.__cause__ or error.__context__:
        error = inner
    return f"no whole answer within {_FETCH_TIMEOUT_S:g} s" if isinstance(error, TimeoutError) else str(error)


def _decode(content: bytes, source: str) -> str:
    if len(content) > MAX_DOCUMENT_BYTES:
        raise UnusableFile(f"{source}: larger than {MAX_DOCUMENT_BYTES // 2**20} MiB")
    try:
        text = decode_text(content)
    except ValueError as error:
        raise UnusableFile(f"{source}: {error}") from error
    refuse_secrets(text, place=source)
    return text
