"""Decides where the password for an address comes from.

The first of these counts: ``database.password_file``, the address, the entry of the service file that it names,
PGPASSWORD, and a passfile. Hosts, ports, database and user are completed in the same way as the driver does it, which
has no public function for that.
"""

from __future__ import annotations

import configparser
import getpass
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import cycle
from pathlib import Path
from urllib.parse import parse_qsl, unquote, urlsplit

from ringward.model.errors import Misconfigured
from ringward.storage.postgres.pool.passfile import PassfileKey

_VARIABLES = {
    "host": "PGHOST",
    "dbname": "PGDATABASE",
    "user": "PGUSER",
    "password": "PGPASSWORD",
    "passfile": "PGPASSFILE",
}

_Options = Mapping[str, str]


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
        keys: One for each host, in the order in which the driver tries them.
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
    in_url, in_query = _options_of(uri)
    in_service = _service_options(in_query["service"]) if "service" in in_query else {}
    in_environment = {name: os.environ.get(variable, "") for name, variable in _VARIABLES.items()}
    layers = (in_url, in_query, in_service, in_environment)

    sources: list[PasswordSource] = [PasswordFile(password_file)] if password_file else []
    for options, name in zip(layers, ("its URI", "its URI", "the service file", "PGPASSWORD"), strict=True):
        if text := options.get("password"):
            sources.append(FixedPassword(text, name))
    named = _first(layers, "passfile")
    if named or not sources:
        user = _first(layers, "user") or getpass.getuser()
        database = _first(layers, "dbname") or user
        keys = tuple(PassfileKey(host, port, database, user) for host, port in _servers(layers))
        sources.append(Passfile(Path(named) if named else _in_home(".pgpass"), bool(named), keys))
    return sources


def _options_of(uri: str) -> tuple[_Options, _Options]:
    """Return the options before and after the ``?`` of an address."""
    parts = urlsplit(uri)
    credentials, _, hosts = parts.netloc.rpartition("@")
    user, _, password = credentials.partition(":")
    in_url = {"user": user, "password": password, "host": hosts, "dbname": parts.path.removeprefix("/")}
    in_query = dict(parse_qsl(parts.query))
    in_query.setdefault("dbname", in_query.get("database", ""))
    # Hosts are decoded later, since an encoded colon or comma separates nothing.
    return {name: text if name == "host" else unquote(text) for name, text in in_url.items()}, in_query


def _service_options(service: str) -> _Options:
    path = os.environ.get("PGSERVICEFILE") or _in_home(".pg_service.conf")
    services = configparser.ConfigParser()
    try:
        services.read(path)
        options = {name: services.get(service, name, fallback="") for name in (*_VARIABLES, "port", "database")}
    except configparser.Error:
        # The parser's message may quote the password.
        raise Misconfigured(
            f"the service file {path} is malformed: expected [service] and name=value, with %% for each %"
        ) from None
    return options | {"dbname": options["dbname"] or options["database"]}


def _first(layers: Sequence[_Options], name: str) -> str:
    return next((options[name] for options in layers if options.get(name)), "")


def _servers(layers: Sequence[_Options]) -> Iterator[tuple[str, str]]:
    """Yield the host and port of each server."""
    # The option ``port`` counts only if no earlier layer has the hosts.
    depth = next((index for index, options in enumerate(layers) if options.get("host")), len(layers))
    given_ports = _first(layers[: depth + 1], "port")
    ports = cycle((given_ports or os.environ.get("PGPORT") or "5432").split(","))
    for server, port in zip((_first(layers, "host") or "localhost").split(","), ports, strict=False):
        host, own_port = _split_server(server)
        yield unquote(host) if depth == 0 else host, port if given_ports else own_port or port


def _split_server(server: str) -> tuple[str, str]:
    if server.startswith("/"):
        return server, ""
    host, _, port = server[1:].partition("]") if server.startswith("[") else server.partition(":")
    return host, port.removeprefix(":")


def _in_home(name: str) -> Path:
    # Path.expanduser raises for a user without a home, as in a container. This gives a file that does not exist.
    return Path(os.path.expanduser(f"~/{name}"))
