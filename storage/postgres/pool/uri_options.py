"""Reads the options of a database's URI, completed by the service file and the environment.

They are completed in the same way as the driver does it, which has no public function for that.
"""

from __future__ import annotations

import configparser
import os
from collections.abc import Iterator, Mapping, Sequence
from itertools import cycle
from pathlib import Path
from typing import NamedTuple
from urllib.parse import parse_qsl, unquote, urlsplit

from ringward.model.errors import Misconfigured

_VARIABLES = {
    "host": "PGHOST",
    "dbname": "PGDATABASE",
    "user": "PGUSER",
    "password": "PGPASSWORD",
    "passfile": "PGPASSFILE",
    "sslmode": "PGSSLMODE",
    "sslrootcert": "PGSSLROOTCERT",
    "target_session_attrs": "PGTARGETSESSIONATTRS",
    "sslcrl": "PGSSLCRL",
    # The driver does not read these.
    "channel_binding": "PGCHANNELBINDING",
    "gssencmode": "PGGSSENCMODE",
    "options": "PGOPTIONS",
    "require_auth": "PGREQUIREAUTH",
    "requirepeer": "PGREQUIREPEER",
    "requiressl": "PGREQUIRESSL",
    "sslcertmode": "PGSSLCERTMODE",
    "sslcrldir": "PGSSLCRLDIR",
}

_Options = Mapping[str, str]


class LayeredOptions(NamedTuple):
    """The options from each place, in order of precedence."""

    in_url: _Options
    in_query: _Options
    in_service: _Options
    in_environment: _Options

    @classmethod
    def of(cls, uri: str) -> LayeredOptions:
        """Read the options that apply to a URI.

        Raises:
            Misconfigured: The service file is malformed, or lacks the service.
            ValueError: The URI is.
        """
        in_url, in_query = _options_of(uri)
        in_service = _service_options(in_query["service"]) if "service" in in_query else {}
        in_environment = {name: os.environ.get(variable, "") for name, variable in _VARIABLES.items()}
        return cls(in_url, in_query, in_service, in_environment)

    def first(self, name: str) -> str:
        """Return the value of an option that counts; empty if none is given."""
        return _first(self, name)

    def source_of(self, name: str) -> str:
        """Name the place that gives the value of ``first``, for messages."""
        if self.in_url.get(name) or self.in_query.get(name):
            return f"the option {name}"
        return f"{name} in the service file" if self.in_service.get(name) else _VARIABLES[name]

    def servers(self) -> Iterator[tuple[str, str]]:
        """Yield the host and port of each server; one with an empty host if none is given.

        Raises Misconfigured if the ports don't match the hosts.
        """
        # The option ``port`` counts only if no earlier place has the hosts.
        depth = next((index for index, options in enumerate(self) if options.get("host")), len(self))
        given_ports = _first(self[: depth + 1], "port")
        ports = (given_ports or os.environ.get("PGPORT") or "5432").split(",")
        servers = self.first("host").split(",")
        if len(ports) not in (1, len(servers)):
            raise Misconfigured(
                "the address of the database cannot be read:"
                f" could not match {len(ports)} port numbers to {len(servers)} hosts"
            )
        for server, port in zip(servers, cycle(ports), strict=False):
            host, own_port = _split_server(server)
            yield unquote(host) if depth == 0 else host, port if given_ports else unquote(own_port) or port


def in_home(name: str) -> Path:
    """Return the path of a file in the user's home."""
    # Path.expanduser raises for a user without a home, as in a container. This gives a file that does not exist.
    return Path(os.path.expanduser(f"~/{name}"))


def _first(layers: Sequence[_Options], name: str) -> str:
    return next((options[name] for options in layers if options.get(name)), "")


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
    path = os.environ.get("PGSERVICEFILE") or in_home(".pg_service.conf")
    services = configparser.ConfigParser()
    try:
        services.read(path)
        options = {name: services.get(service, name, fallback="") for name in (*_VARIABLES, "port", "database")}
    except configparser.Error:
        # The parser's message may quote the password.
        raise Misconfigured(
            f"the service file {path} is malformed: expected [service] and name=value, with %% for each %"
        ) from None
    # The driver would connect without the service's options, such as its sslmode.
    if not services.has_section(service):
        raise Misconfigured(f"the service file {path} cannot be read, or has no such service as the address names")
    return options | {"dbname": options["dbname"] or options["database"]}


def _split_server(server: str) -> tuple[str, str]:
    if server.startswith("/"):
        return server, ""
    host, _, port = server[1:].partition("]") if server.startswith("[") else server.partition(":")
    return host, port.removeprefix(":")
