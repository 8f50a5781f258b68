r"""Finds a password in the text of a passfile, such as ``~/.pgpass``.

Each line is ``host:port:database:user:password``, and the first that matches counts. A field that is ``*`` matches
anything. ``\`` escapes the next character, and a line that begins with ``#`` is a comment.
"""

from __future__ import annotations

import re
from typing import NamedTuple

# libpq calls a socket "localhost" if it is in the folder that was chosen when libpq was built: one of these.
_USUAL_SOCKET_FOLDERS = ("/var/run/postgresql", "/run/postgresql", "/tmp")  # noqa: S108 - only compared
_PASSWORD = r"((?>[^:\\]|\\.?)*+)"  # noqa: S105 - a pattern


class PassfileKey(NamedTuple):
    """What the first four fields of a line have to match; the host of a socket is its folder."""

    host: str
    port: str
    database: str
    user: str

    @property
    def is_socket(self) -> bool:
        """Whether the host is the folder of a socket."""
        return self.host.startswith("/")

    def __str__(self) -> str:
        return ":".join(self)


def find_password(text: str, key: PassfileKey) -> str | None:
    """Return the password that libpq would use, or None if no line matches.

    Unlike in libpq, a socket that has no line under one of its names, ``localhost`` and its folder, tries the other.
    """
    if not key.is_socket:
        return _first_match(text, key)
    local = key._replace(host="localhost")
    first, second = (local, key) if key.host in _USUAL_SOCKET_FOLDERS else (key, local)
    found = _first_match(text, first)
    return _first_match(text, second) if found is None else found


def _first_match(text: str, key: PassfileKey) -> str | None:
    pattern = re.compile(f"(?!#){''.join(map(_field_pattern, key))}{_PASSWORD}")
    for line in text.split("\n"):
        if found := pattern.match(line.rstrip("\r")):
            return re.sub(r"\\(.)", r"\1", found[1])
    return None


def _field_pattern(name: str) -> str:
    """Return the pattern of a field that matches a name, with the colon that ends it."""
    # Any character may be escaped, but only a backslash must be: libpq also matches the IPv6 address ::1 as it is.
    characters = "".join(r"\\\\" if each == "\\" else rf"\\?{re.escape(each)}" for each in name)
    return rf"(?>\*:|{characters}:)"
