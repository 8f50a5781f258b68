"""Parses the address of a PostgreSQL server, and converts it to the form that the driver takes.

In a URL, user and password need not be percent-encoded: they end at the last ``@`` before the host. An ambiguous URL is
refused, so that no part of a password is taken for a host. The ``host=… user=…`` form of libpq is read too.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Self
from urllib.parse import parse_qsl, quote, urlencode, urlsplit

from ringward.config.postgres_protection import UNSUPPORTED, protecting_options
from ringward.model.errors import Misconfigured
from ringward.storage.postgres.pool.uri_options import LayeredOptions


@dataclass(frozen=True, slots=True)
class PostgresUri:
    """An address for the driver, and the meaning of the options that the driver does not get.

    Attributes:
        keeps_statements: Whether prepared statements last. False behind a pooler such as pgbouncer in transaction mode;
            None if the address does not say.
        settings: The texts of the settings that the options imply, by key. They count where no source gives the
            setting.
        ignored: The options that have no effect.
        repeated: The options that are given with several different values.
    """

    uri: str = field(repr=False)
    keeps_statements: bool | None = None
    settings: Mapping[str, str] = field(default_factory=dict)
    ignored: Sequence[str] = ()
    repeated: Sequence[str] = ()

    @classmethod
    def parse(cls, text: str, *, is_foreign: bool = False) -> Self:
        """Parse an address.

        Args:
            is_foreign: Whether the database is another program's, whose tables may need a search path.

        Raises:
            ValueError: The address is invalid. The message says what is accepted, and quotes no value.
        """
        parts = _parts_of_keywords(text) if _KEYWORDS.match(text) else _parts_of_url(text)
        options = _read_options([*map(_with_search_path, parts.options)] if is_foreign else parts.options)
        layers = _layers_of(parts.options)
        replaced = dict(protecting_options(layers))
        if not is_foreign:
            _refuse_search_path(layers)
        elif server_options := layers.first("options"):  # the driver reads them only from the address
            replaced["options"] = server_options
        for_driver = [*(option for option in options.for_driver if option[0] not in replaced), *replaced.items()]
        uri = f"{parts.scheme}://{f'{parts.user}@' if parts.user else ''}{parts.hosts}{parts.path}"
        if for_driver:
            uri += f"?{urlencode(for_driver, quote_via=quote, safe='/,')}"
        return cls(uri, options.keeps_statements, options.settings, options.ignored, parts.repeated)

    @property
    def password_option(self) -> str:
        """``password`` or ``passfile`` if the address has one; else empty."""
        parts = urlsplit(self.uri)
        options = dict(parse_qsl(parts.query))
        if parts.password or "password" in options:
            return "password"
        return "passfile" if "passfile" in options else ""


def is_postgres_address(text: str) -> bool:
    """Return whether a text is meant as the address of a PostgreSQL server, even if it is invalid."""
    return _SCHEME.match(text) is not None or _KEYWORDS.match(text) is not None


def server_settings_in(options: str) -> set[str]:
    """Return the names of the settings in a value of the option ``options``, as the server reads them."""
    names = _SETTING_IN_OPTIONS.findall(options.replace("\\", ""))
    return {name.lower().replace("-", "_") for name in names}


class _UriParts(NamedTuple):
    """The parts of an address, percent-encoded except for the options.

    Attributes:
        user: The user, followed by a colon and the password if there is one.
        repeated: The names of the options that have several different values.
    """

    scheme: str
    user: str
    hosts: str
    path: str
    options: Sequence[tuple[str, str]]
    repeated: Sequence[str]
    has_fragment: bool = False


_SCHEME = re.compile(r"(postgres|postgresql)://", re.IGNORECASE)
_HOST = re.compile(r"(?:\[[0-9A-Fa-f:.]+(?:%\w+)?\]|[\w.~%-]*)(?::(?P<port>[0-9]*))?")
_ESCAPE = re.compile(r"(%[0-9A-Fa-f]{2})")
_SETTING_IN_OPTIONS = re.compile(r"(?:^|\s)(?:-c\s*|--)([\w.-]+)=")
_KEYWORD = re.compile(r"\s*(\w+)\s*=\s*('(?:[^'\\]|\\.)*'|(?:[^\s'\\]|\\.)*)(?=\s|$)", re.ASCII | re.DOTALL)


def _parts_of_url(text: str) -> _UriParts:
    scheme = _SCHEME.match(text)
    if scheme is None or scheme.end() == len(text):
        raise ValueError("expected postgres://user:password@host:port/database for the engine postgres")
    rest = text[scheme.end() :]
    authority = re.split(r"[/?#]", rest, maxsplit=1)[0]
    behind = rest[len(authority) :]
    # The usual reading: the credentials end at the last @ before the first /, ? or #.
    found = _split_url(scheme[1].lower(), rest, authority.rfind("@"))
    # A later @ most likely ends a password that has a /, ? or # in it.
    if "@" in behind and ":" in authority and not _is_in_option(behind):
        # If the usual reading is valid too, refuse rather than guess. A # rules it out: addresses have no fragment.
        is_ambiguous = found is not None and "#" not in behind
        found = None if is_ambiguous else _split_url(scheme[1].lower(), rest, rest.rfind("@"))
    if found is None:
        raise ValueError(
            "expected a host, with a port from 1 to 65535 if it has a colon, behind user and password, in which "
            "/, ?, #, @ and % must be percent-encoded: %2F, %3F, %23, %40, %25"
        )
    if found.has_fragment:  # options such as sslmode would be lost in it
        raise ValueError("expected no # behind the host; in a value, write it as %23")
    return found


def _is_in_option(behind: str) -> bool:
    """Return whether each ``@`` after the hosts is in the value of a known option, and does not precede a host."""
    path, _, query = behind.partition("?")
    options = [option.partition("=") for option in query.split("&")]
    return (
        "@" not in path
        and "#" not in behind
        and all(name in _KNOWN_OPTIONS and not re.search("@.*/", value) for name, _, value in options)
    )


def _split_url(scheme: str, rest: str, at: int) -> _UriParts | None:
    """Split a URL into its parts, or return None if no valid hosts follow the credentials.

    Args:
        rest: The URL after ``://``.
        at: The index of the ``@`` that ends the credentials; -1 if there are none.
    """
    user, colon, password = rest[: max(at, 0)].partition(":")
    place, number_sign, _ = rest[at + 1 :].partition("#")
    place, _, query = place.partition("?")
    hosts, slash, database = place.partition("/")
    if not all(map(_is_host, hosts.split(","))):
        return None
    credentials = f"{_encoded(user)}{colon}{_encoded(password)}"
    path = _encoded(slash + database, also="/")
    options = parse_qsl(query, keep_blank_values=True)
    return _UriParts(scheme, credentials, hosts, path, options, _repeated(options), bool(number_sign))


def _repeated(options: Sequence[tuple[str, str]]) -> Sequence[str]:
    """Return the names of the options that have several different values."""
    last = dict(options)
    return tuple(dict.fromkeys(name for name, value in options if value != last[name]))


def _is_host(text: str) -> bool:
    match = _HOST.fullmatch(text)
    return match is not None and (not match["port"] or 1 <= int(match["port"]) <= 65_535)


def _encoded(text: str, *, also: str = "") -> str:
    """Percent-encode a text, leaving existing escapes as they are.

    Args:
        also: Further characters that need no encoding.
    """
    pieces = _ESCAPE.split(text)
    # The pattern has a group, so the escapes are the pieces with odd indexes.
    pieces[::2] = [quote(piece, safe=f"!$&'()*+,:={also}", errors="surrogateescape") for piece in pieces[::2]]
    return "".join(pieces)


def _parts_of_keywords(text: str) -> _UriParts:
    given: list[tuple[str, str]] = []
    position = 0
    end = len(text.rstrip())
    while position < end:
        match = _KEYWORD.match(text, position)
        if match is None:
            raise ValueError(
                "expected host=… user=… password=… dbname=…, a value with blanks or quotes in single quotes"
            )
        value = match[2][1:-1] if match[2].startswith("'") else match[2]
        given.append((match[1], re.sub(r"\\(.)", r"\1", value, flags=re.DOTALL)))
        position = match.end()
    options = dict(given)
    user, password, database = (quote(options.pop(name, ""), safe="") for name in ("user", "password", "dbname"))
    return _UriParts(
        "postgres",
        f"{user}:{password}" if password else user,
        _hosts_of_keywords(options),
        f"/{database}" if database else "",
        tuple(options.items()),
        _repeated(given),
    )


def _hosts_of_keywords(options: dict[str, str]) -> str:
    """Remove hosts and ports from the options, and return them as in a URL; socket folders stay in the options."""
    if not options.get("host") or "/" in options["host"]:
        return ""
    hosts = options.pop("host").split(",")
    ports = options.pop("port", "").split(",")
    ports = ports * len(hosts) if len(ports) == 1 else ports
    bracketed = (f"[{host}]" if ":" in host else host for host in hosts)  # IPv6
    places = [f"{host}:{port}" if port else host for host, port in zip(bracketed, ports, strict=False)]
    if len(ports) != len(hosts) or not all(map(_is_host, places)):
        raise ValueError("expected names of hosts, and a port from 1 to 65535 for all of them or for each")
    return ",".join(places)


_STATEMENT_MODES = ("cache_statement", "cache_describe", "describe_exec", "mode_exec", "simple_protocol")
_PLAN_MODES = ("auto", "force_custom_plan", "disable")

_SECONDS = {
    "connect_timeout": "database.connect_timeout",
    "keepalives_idle": "database.health_check_period",
}
_SETTINGS = {
    "pool_max_conns": "database.max_open_connections",
    "pool_min_conns": "database.max_idle_connections",
    "pool_min_idle_conns": "database.min_idle_connections",
    "pool_max_conn_lifetime": "database.max_connection_lifetime",
    "pool_max_conn_lifetime_jitter": "database.max_connection_lifetime_jitter",
    "pool_max_conn_idle_time": "database.max_connection_idle_time",
    "pool_health_check_period": "database.health_check_period",
}
"""The setting that each option implies. Of a setting's two names it is the older, so that a given newer one wins."""

_WITHOUT_EFFECT = frozenset(
    {
        *UNSUPPORTED,  # refused, unless the value demands nothing
        "connection_limit",
        "description_cache_capacity",
        "fallback_application_name",
        "gssdelegation",
        "keepalives",
        "keepalives_count",
        "keepalives_interval",
        "load_balance_hosts",
        "pool_timeout",
        "schema",
        "socket_timeout",
        "sslcompression",
        "sslsni",
        "statement_cache_capacity",
        "tcp_user_timeout",
        "uselibpqcompat",
    }
)
_REFUSED = {
    "hostaddr": "write the address as the host",
    "replication": "it is for replicas",
    "ssl": "write sslmode=require, or sslmode=disable",
}
_FOR_DRIVER = frozenset(
    {
        "database",
        "dbname",
        "gsslib",
        "host",
        "krbsrvname",
        "passfile",
        "password",
        "port",
        "service",
        "ssl_max_protocol_version",
        "ssl_min_protocol_version",
        "sslcert",
        "sslcrl",
        "sslkey",
        "sslmode",
        "sslnegotiation",
        "sslpassword",
        "sslrootcert",
        "target_session_attrs",
        "user",
    }
)
# The driver passes any option that it does not know on to the server. These are only the usual ones.
_FOR_SERVER = frozenset({"application_name", "options", "role", "search_path"})

_KNOWN_OPTIONS = (
    _FOR_DRIVER
    | _FOR_SERVER
    | _SECONDS.keys()
    | _SETTINGS.keys()
    | _WITHOUT_EFFECT
    | _REFUSED.keys()
    | {"default_query_exec_mode", "pgbouncer", "plan_cache_mode"}
)
_KEYWORDS = re.compile(rf"\s*({'|'.join(sorted(_KNOWN_OPTIONS))})\s*=")

_SEARCH_PATHS = frozenset({"currentschema", "current_schema", "schema", "search_path", "searchpath"})
"""The names that drivers have for a search path, in lower case."""


class _UriOptions(NamedTuple):
    """The options of an address, sorted by what they apply to.

    The fields other than ``for_driver`` are those of ``PostgresUri``.

    Attributes:
        for_driver: The options for the driver, which passes those that it does not know on to the server.
    """

    for_driver: Sequence[tuple[str, str]]
    keeps_statements: bool | None
    settings: Mapping[str, str]
    ignored: Sequence[str]


def _read_options(options: Sequence[tuple[str, str]]) -> _UriOptions:
    """Sort options by what they apply to.

    Raises:
        ValueError: An option cannot be supported. The message names it.
    """
    for_driver: list[tuple[str, str]] = []
    settings: dict[str, str] = {}
    ignored: list[str] = []
    keeps_statements: bool | None = None
    for name, value in options:
        match name:
            case _ if name in _REFUSED:
                raise ValueError(f"the option {name} is not accepted: {_REFUSED[name]}")
            case "default_query_exec_mode":
                keeps_statements = _choice(name, value, _STATEMENT_MODES) == "cache_statement"
            case "pgbouncer":
                keeps_statements = False if _choice(name, value, ("true", "false")) == "true" else keeps_statements
            case "plan_cache_mode":  # no effect: our statements have the same plan for all values
                if _choice(name, value, _PLAN_MODES) != "disable":
                    ignored.append(name)
            case _ if name in _SECONDS:
                settings |= _seconds(name, value)
            case _ if name in _SETTINGS:
                settings[_SETTINGS[name]] = value
            case _ if name in _WITHOUT_EFFECT:
                ignored.append(name)
            case _:
                for_driver.append((name, value))
    return _UriOptions(for_driver, keeps_statements, settings, tuple(ignored))


def _choice(name: str, value: str, choices: Sequence[str]) -> str:
    if value not in choices:
        raise ValueError(f"expected {name} to be {' or '.join(choices)}")
    return value


def _seconds(name: str, value: str) -> Mapping[str, str]:
    """Return the setting for an option in whole seconds, or none for 0 or less, which means unset as in libpq."""
    if not re.fullmatch(r"-?[0-9]{1,9}", value):
        raise ValueError(f"expected {name} to be a whole number of seconds")
    return {_SECONDS[name]: f"{value}s"} if int(value) > 0 else {}


def _layers_of(options: Sequence[tuple[str, str]]) -> LayeredOptions:
    try:
        return LayeredOptions.of(f"postgres://?{urlencode(options)}")
    except Misconfigured as error:
        raise ValueError(str(error)) from error


def _with_search_path(option: tuple[str, str]) -> tuple[str, str]:
    """Return the search path for Prisma's option ``schema``, and any other option as it is.

    Its usual value ``public`` needs none, and a pooler would refuse one.
    """
    name, value = option
    if name != "schema" or value == "public":
        return option
    return "search_path", '"{}"'.format(value.replace('"', '""'))


def _refuse_search_path(layers: LayeredOptions) -> None:
    """Raise ValueError for a search path, with which users believe that they keep deployments apart."""
    sources = [f"the option {name}" for name in layers.in_query if name.lower() in _SEARCH_PATHS]
    if "search_path" in server_settings_in(layers.first("options")):
        sources.append(f"search_path in {layers.source_of('options').removeprefix('options in ')}")
    if sources:
        raise ValueError(
            f"{sources[0]} separates nothing, since the tables are always in the schema ringward;"
            " remove it, and the node keeps the data that it has. Deployments that use one database share all their"
            " grants, so give each a database of its own: see docs/guides/postgres.md"
        )
