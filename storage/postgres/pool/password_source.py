"""Decides where the password for an address comes from.

The first of these counts: ``database.password_file``, the address, the entry of the service file that it names,
PGPASSWORD, and a passfile.
"""

from __future__ import annotations

import getpass
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from ringward.storage.postgres.pool.passfile import PassfileKey
from ringward.storage.postgres.pool.uri_options import LayeredOptions, in_home


@dataclass(frozen=True, slots=True)
class FixedPassword:
    """A password that does not change while the process runs.

    Attributes:
        name: Where it is given, for messages about the store.
    """

    text: str = field(repr=False)
    name: str


@dataclass(frozen=True, slots=True)
class PasswordFile:
    """A file that holds only the password."""

    path: Path

    @property
    def name(self) -> str:
        """The file, for messages."""
        return f"the password file {self.path}"


@dataclass(frozen=True, slots=True)
class Passfile:
    """A file with a line for each login.

    Attributes:
        is_named: False for ``~/.pgpass`` if nothing names it.
        keys: One for each host, in the order of the address.
    """

    path: Path
    is_named: bool
    keys: tuple[PassfileKey, ...]

    @property
    def name(self) -> str:
        """The file, for messages."""
        return f"the passfile {self.path}"


PasswordSource = FixedPassword | PasswordFile | Passfile


def password_sources(uri: str, password_file: Path | None) -> Sequence[PasswordSource]:
    """Return the sources that are given, or else ``~/.pgpass``; only the first counts.

    Raises:
        Misconfigured: The service file is malformed.
        ValueError: The address is.
    """
    layers = LayeredOptions.of(uri)
    sources: list[PasswordSource] = [PasswordFile(password_file)] if password_file else []
    for options, name in zip(layers, ("its URI", "its URI", "the service file", "PGPASSWORD"), strict=True):
        if text := options.get("password"):
            sources.append(FixedPassword(text, name))
    named = layers.first("passfile")
    if named or not sources:
        user = layers.first("user") or getpass.getuser()
        database = layers.first("dbname") or user
        keys = tuple(PassfileKey(host or "localhost", port, database, user) for host, port in layers.servers())
        sources.append(Passfile(Path(named) if named else in_home(".pgpass"), bool(named), keys))
    return sources
