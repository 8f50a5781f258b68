"""Finds the options in a PostgreSQL address that don't do what they seem to.

No warning quotes an option's value.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from urllib.parse import parse_qsl, urlsplit

from ringward.config.postgres_uri import PostgresUri, server_settings_in

_log = logging.getLogger(__name__)

OVERRIDDEN = frozenset(
    {
        "application_name",
        "array_nulls",
        "default_transaction_isolation",
        "enable_bitmapscan",
        "extra_float_digits",
        "jit",
        "max_parallel_workers_per_gather",
        "plan_cache_mode",
        "row_security",
        "tcp_keepalives_count",
        "tcp_keepalives_idle",
        "tcp_keepalives_interval",
        "tcp_user_timeout",
    }
)
"""The server settings that a node sets itself in each session."""


def store_warnings(address: PostgresUri) -> Iterator[str]:
    """Yield the warnings for the address of a node's own database."""
    yield from _common_warnings(address)
    options = dict(parse_qsl(urlsplit(address.uri).query))
    settings = {*map(str.lower, options), *server_settings_in(options.get("options", ""))}
    if overridden := settings & OVERRIDDEN:
        yield f"ignored options, which a node sets itself: {', '.join(sorted(overridden))}"


def foreign_uri(text: str) -> str:
    """Return the driver's address of another program's database, and log its warnings.

    Raises:
        ValueError: The address is invalid.
    """
    address = PostgresUri.parse(text, is_foreign=True)
    warnings = [*_common_warnings(address)]
    if address.settings:
        warnings.append("ignored options, which apply only to a node: connect_timeout, keepalives_idle and pool_…")
    for warning in warnings:
        _log.warning(f"the address of the database: {warning}")
    return address.uri


def _common_warnings(address: PostgresUri) -> Iterator[str]:
    if address.ignored:
        yield f"ignored options, which have no effect here: {', '.join(address.ignored)}"
    if address.repeated:
        yield f"options with several values, of which only one counts; give each once: {', '.join(address.repeated)}"
    if names := _given_twice(address.uri):
        yield f"ignored options, since the part before the ? decides them; write their values there: {', '.join(names)}"


def _given_twice(uri: str) -> list[str]:
    """Return the options that the driver drops in favour of a part of the URL, although libpq would prefer them."""
    parts = urlsplit(uri)
    credentials, _, hosts = parts.netloc.rpartition("@")
    user, _, password = credentials.partition(":")
    options = dict(parse_qsl(parts.query))
    in_url = {"host": hosts, "port": hosts, "user": user, "password": password, "dbname": parts.path}
    in_url["database"] = parts.path or options.get("dbname", "")
    return [name for name in options if in_url.get(name)]
