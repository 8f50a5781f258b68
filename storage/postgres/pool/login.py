"""Logs a new connection in with the current password, and names the cause if the server refuses.

No message contains a password. PostgreSQL tells a wrong password from an unknown user only in its own log, so a
message names both.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Awaitable, Callable
from functools import lru_cache

import asyncpg

from ringward.storage.postgres.errors import WRONG_LOGIN, LoginFailed, cause_of, is_temporary_refusal
from ringward.storage.postgres.pool.connection import PooledConnection
from ringward.storage.postgres.pool.password_source import FixedPassword, password_sources
from ringward.storage.postgres.pool.passwords import Password, read_passwords
from ringward.storage.postgres.settings import PostgresSettings, place_of

_log = logging.getLogger(__name__)  # commands use this module too, and structlog would print among their results

Connect = Callable[[str], Awaitable[PooledConnection]]
"""Connects to one host with a password."""

# PAM, as RDS uses for IAM tokens, and LDAP have the SQLSTATE of any refused login. Proxies have one for all errors.
_WRONG_PASSWORD = re.compile(f"{WRONG_LOGIN}|empty password")
_NEEDS_NO_PASSWORD = re.compile(r"(certificate|gssapi|ident|peer|sspi|trust\"?) authentication", re.IGNORECASE)


class _WrongPassword(LoginFailed):
    """The server refused the password, or needs one."""


async def log_in(uri: str, settings: PostgresSettings, connect: Connect, *, host_number: int) -> PooledConnection:
    """Connect to one of the hosts of a URI with the password that is current now.

    Raises LoginFailed, what ``password_sources`` raises, and the driver's errors for anything but a refused login.
    """
    source, *unused = password_sources(uri, settings.password_file)
    for each in unused:
        # PGPASSWORD may be meant for another address, such as that of the replica.
        if not (isinstance(source, FixedPassword) and isinstance(each, FixedPassword)):
            _warn_once(f"the database {place_of(uri)} takes its password from {source.name}, so {each.name} is ignored")
    by_host = await read_passwords(source, timeout_s=settings.connect_timeout_s)
    password = by_host[host_number] if len(by_host) > 1 else by_host[0]
    return await _connect_with(password, connect)


async def _connect_with(sent: Password, connect: Connect) -> PooledConnection:
    try:
        connection = await connect(sent.text)
    except asyncpg.PostgresError as error:
        refusal = _refusal_of(error, sent)
        # With sslmode=prefer the driver tries again without TLS. A proxy that demands TLS refuses that for good, which
        # must not hide that its first refusal was temporary.
        first = error.__cause__
        if first and is_temporary_refusal(first) and not isinstance(refusal, _WrongPassword):
            raise type(first)(cause_of(first)) from error
        if refusal:
            raise refusal from error
        raise
    connection.has_rotating_password = sent.can_rotate and bool(sent.text)
    if sent.warning:
        _warn_once(sent.warning)
    return connection


def _refusal_of(error: asyncpg.PostgresError, sent: Password) -> LoginFailed | None:
    """Return the refused login that an error of the server means, or None for any other error."""
    # With sslmode=prefer the driver tries again without TLS. If the server refuses that too, the first error says why.
    for each in (error, error.__cause__):
        if isinstance(each, asyncpg.PostgresError) and _is_wrong_password(each):
            if sent.text:
                predicate = f"refuses the user or the password in {sent.origin}"
            else:
                predicate = f"refuses the user, since no password is given and {sent.origin}"
            return _WrongPassword(f"{predicate} ({cause_of(each)})", can_rotate=sent.can_rotate)
    if not isinstance(error, asyncpg.InvalidAuthorizationSpecificationError):
        return None
    cause = cause_of(error)
    if "pg_hba.conf" in cause:
        return LoginFailed(f"refuses the user by its pg_hba.conf; add a rule there, or change sslmode ({cause})")
    if _function_of(error) == "InitializeSessionUserId":
        return LoginFailed(f"refuses the user; create it as a role with LOGIN ({cause})")
    return LoginFailed(f"refuses the user ({cause})")


def _is_wrong_password(error: asyncpg.PostgresError) -> bool:
    if isinstance(error, asyncpg.InvalidPasswordError):
        return True
    cause = cause_of(error)
    has_failed = _function_of(error) == "auth_failed" or _WRONG_PASSWORD.search(cause) is not None
    return has_failed and not _NEEDS_NO_PASSWORD.search(cause)


def _function_of(error: asyncpg.PostgresError) -> str | None:
    """Return the server's function that raised an error, which unlike the message is the same in each language."""
    return getattr(error, "server_source_function", None)


@lru_cache(64)
def _warn_once(text: str) -> None:
    _log.warning(text)
