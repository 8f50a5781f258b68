"""Reads the passwords for one new connection from their source.

A file is opened anew each time, through any symbolic links, since Kubernetes replaces a link to update a Secret. It is
read in a thread, so a file system that hangs delays only new connections.
"""

from __future__ import annotations

import asyncio
import stat
from collections.abc import Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field
from threading import Thread
from time import monotonic
from typing import NamedTuple

from ringward.storage.postgres.errors import LoginFailed, cause_of
from ringward.storage.postgres.pool.passfile import PassfileKey, find_password
from ringward.storage.postgres.pool.password_source import FixedPassword, Passfile, PasswordFile, PasswordSource
from ringward.text.encoding import decode_text
from ringward.text.limits import read_limited


@dataclass(frozen=True, slots=True)
class Password:
    """What to send to one host.

    Attributes:
        text: Empty if there is no password, which a server may not need.
        origin: Where it is from, or else why there is none.
        can_rotate: Whether a change of a file is expected to change it.
        warning: What to log if the login succeeds.
    """

    text: str = field(repr=False)
    origin: str
    can_rotate: bool = False
    warning: str = ""


class _FileRead(NamedTuple):
    result: Future[Sequence[Password]]
    began_at: float


_latest_reads: dict[PasswordFile | Passfile, _FileRead] = {}
"""A thread that hangs cannot be ended. So all connections of the process share a read that is still running."""


async def read_passwords(source: PasswordSource, *, timeout_s: float) -> Sequence[Password]:
    """Return the current passwords of a source in the order of its hosts; a single one is for all hosts.

    Raises:
        LoginFailed: Reading takes too long, or a ``PasswordFile`` has no password.
    """
    if isinstance(source, FixedPassword):
        return [Password(source.text, source.name)]
    read = _latest_reads.get(source)
    if read is None or read.result.done():
        read = _FileRead(_read_in_thread(source), monotonic())
        _latest_reads[source] = read
    too_slow = _without_password(source, f"reading it takes more than {timeout_s:g} s")
    left_s = read.began_at + timeout_s - monotonic()
    # Each wait leaves a callback on the read, so don't wait for one that is overdue already.
    if left_s <= 0:
        raise too_slow
    try:
        return await asyncio.wait_for(asyncio.wrap_future(read.result), left_s)
    except TimeoutError:
        raise too_slow from None


def _read_in_thread(source: PasswordFile | Passfile) -> Future[Sequence[Password]]:
    result: Future[Sequence[Password]] = Future()
    # A future that is running cannot be cancelled, so a caller that gives up does not affect the others.
    result.set_running_or_notify_cancel()

    def run() -> None:
        try:
            result.set_result(_from_passfile(source) if isinstance(source, Passfile) else _from_password_file(source))
        except Exception as error:
            result.set_exception(error)

    # Not the loop's executor, which also resolves host names, and whose threads the process waits for at its exit.
    Thread(target=run, name="password", daemon=True).start()
    return result


def _from_password_file(source: PasswordFile) -> Sequence[Password]:
    try:
        mode = source.path.stat().st_mode
        content = _text_of(source, mode)
    except (OSError, ValueError) as error:
        raise _without_password(source, cause_of(error)) from error
    text = content[:-2] if content.endswith("\r\n") else content.removesuffix("\n")
    if not text:
        raise _without_password(source, "it is empty")
    origin = source.name
    if text != text.strip() or "\n" in text:
        origin += ", whose blanks and further line breaks count as part of the password"
    return [Password(text, origin, can_rotate=True, warning=_mode_warning(source, mode))]


def _from_passfile(source: Passfile) -> Sequence[Password]:
    """Return the passwords in a passfile; one that is unusable gives none, since the server may not ask for any."""
    is_there = False
    try:
        mode = source.path.stat().st_mode
        is_there = True
        text = _text_of(source, mode)
    except (OSError, ValueError) as error:
        reason = f"{source.name} cannot be used: {cause_of(error)}"
        # Most users have no ~/.pgpass, and need no warning about that.
        warning = reason if source.is_named or is_there else ""
        return [Password("", reason, source.is_named, warning)]
    return [_password_for(key, source, text=text, mode=mode) for key in source.keys]


def _password_for(key: PassfileKey, source: Passfile, *, text: str, mode: int) -> Password:
    found = find_password(text, key)
    if found:
        return Password(found, f"{source.name} for {key}", can_rotate=True, warning=_mode_warning(source, mode))
    reason = f"{source.name} has {'no line' if found is None else 'an empty password'} for {key}"
    return Password("", reason, source.is_named, reason if source.is_named else "")


def _text_of(source: PasswordFile | Passfile, mode: int) -> str:
    """Return the text of a file, or raise OSError or ValueError with a message that quotes none of it."""
    if not stat.S_ISREG(mode):
        raise ValueError("it is not a regular file")
    # libpq demands this of every passfile. But Kubernetes mounts files that belong to root, with mode 0644 or with
    # access for the pod's group, so a file that the operator has named is used whatever its mode.
    if isinstance(source, Passfile) and not source.is_named and mode & (stat.S_IRWXG | stat.S_IRWXO):
        raise ValueError(f"its mode is {stat.S_IMODE(mode):04o}; change that to 0600, or name the file in PGPASSFILE")
    return decode_text(read_limited(source.path))


def _mode_warning(source: PasswordFile | Passfile, mode: int) -> str:
    if not mode & (stat.S_IROTH | stat.S_IWOTH):
        return ""
    return f"{source.name} is open to all users, with mode {stat.S_IMODE(mode):04o}; 0440 or 0400 is enough"


def _without_password(source: PasswordFile | Passfile, reason: str) -> LoginFailed:
    return LoginFailed(f"needs {source.name}, which cannot be used: {reason}", can_rotate=True)
