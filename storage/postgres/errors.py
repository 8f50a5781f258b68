"""Translates errors of the driver, the server and poolers into ours.

What an unknown error means depends on when it happens. In a statement it is a fault that the operator has to look at.
While a session is opened it is temporary, since each proxy has its own SQLSTATE and words for "the server is down" and
"I am full". So only the permanent refusals are listed here, such as a wrong password or a missing database.
"""

from __future__ import annotations

import re
import ssl
from itertools import chain

import asyncpg

from ringward.model.errors import (
    AuthzError,
    ErrorCode,
    InvalidRequest,
    StorageFailed,
    StorageReadOnly,
    TablesMismatch,
    Unavailable,
)
from ringward.storage.postgres.row_security import ROW_SECURITY_FAULT
from ringward.storage.postgres.sequences import sequence_behind


class LoginFailed(Exception):
    """The server refused a login, or the password for it could not be read.

    Attributes:
        predicate: Completes "the database …" with the cause and the source of the password; for operators only.
        can_rotate: Whether the password is read from a file, so that the same login may soon succeed.
    """

    def __init__(self, predicate: str, *, can_rotate: bool = False) -> None:
        super().__init__(f"the database {predicate}")
        self.predicate = predicate
        self.can_rotate = can_rotate


class SessionSilent(TimeoutError):
    """A login succeeded, but its first statements got no answer, as from a pooler that has no server for them."""


class SessionRefused(Exception):
    """The server or a proxy refused a new session for now (``is_temporary_refusal``); raised from its error."""


DRIVER_ERRORS = (
    LoginFailed,
    SessionRefused,
    asyncpg.PostgresError,
    asyncpg.InterfaceError,
    asyncpg.InternalClientError,
    OSError,  # TimeoutError is one
    UnicodeEncodeError,
)
"""The errors that opening or using a connection can raise, and that ``translated`` takes."""

_LOST_CONNECTION = (
    asyncpg.PostgresConnectionError,
    asyncpg.ConnectionDoesNotExistError,
    asyncpg.AdminShutdownError,
    asyncpg.CrashShutdownError,
    asyncpg.IdleInTransactionSessionTimeoutError,
    asyncpg.InternalClientError,  # raised if the server ends the session between two statements
    ConnectionError,
)

_REFUSALS: tuple[tuple[type[BaseException], str], ...] = (
    (asyncpg.CharacterNotInRepertoireError, "text with a NUL character cannot be stored"),
    (asyncpg.UntranslatableCharacterError, "text with a NUL character cannot be stored"),
    (asyncpg.ProgramLimitExceededError, "the names of a tuple or attribute are too long together to be stored"),
)

_KEY_WITH_SEQUENCE = re.compile(r"(tuples|attributes|schedule|moments)(_\d+)?_pkey")  # or that of a partition

WRONG_LOGIN = r"authentication failed|no such user|Wrong password|[Tt]enant(/| or )user .*not found"
"""A regular expression for the words in which a wrong user or password is refused without its own SQLSTATE."""

# The SQLSTATEs for a start-up option that is unsupported, has an invalid value, is unknown, or cannot be changed.
_INVALID_OPTION = ("0A", "22", "42", "55P02")
# The SQLSTATEs of the triggers that `migrate down` restores (migrations 12 and 14). Their messages call the node too
# old, so they are not passed on.
_FENCES = ("RW002", "RW003")
_POOLER_FULL = re.compile(r"no more connections allowed|client connections exceeded")

_REFUSED_OPTION = "refuses an option in its URI"
_REFUSED_USER = "refuses the user or its password"  # a pooler may log in only at the first statement
_NO_DATABASE = "does not have the database named in its URI"
_MIGRATE = "unless you are rolling back, run `ringward migrate up`"

_OF_OTHER_VERSION = (asyncpg.UndefinedTableError, asyncpg.UndefinedColumnError, asyncpg.UndefinedFunctionError)

_FAILURES: tuple[tuple[type[BaseException], str], ...] = (
    (asyncpg.DiskFullError, "has no space left on its disk; free some, nothing was written"),
    (asyncpg.UndefinedTableError, f"lacks tables of this version; {_MIGRATE}"),
    (asyncpg.UndefinedColumnError, f"has tables of another version; {_MIGRATE}"),
    (asyncpg.UndefinedFunctionError, f"lacks functions of this version; {_MIGRATE}"),
    (asyncpg.InvalidSchemaNameError, "has no tables; run `ringward migrate up`"),
    (asyncpg.InsufficientPrivilegeError, "refuses its user; grant it what docs/guides/postgres.md lists"),
    (asyncpg.InvalidAuthorizationSpecificationError, _REFUSED_USER),
    (asyncpg.InvalidCatalogNameError, _NO_DATABASE),
    (ssl.SSLCertVerificationError, "shows a certificate that its URI does not let us trust"),
    (asyncpg.DataCorruptedError, "is damaged; restore it from a backup"),
    (asyncpg.IndexCorruptedError, "is damaged; rebuild its indexes or restore it from a backup"),
)

_FAILURES_BY_TEXT: tuple[tuple[str, str], ...] = (
    (r"rejected SSL upgrade", "does not encrypt connections, although sslmode or sslrootcert=system demands it"),
    (r"connection is insecure|SSL (connection is )?required", "accepts only encrypted connections; set sslmode"),
    (r"unrecognized configuration parameter|unsupported startup parameter", _REFUSED_OPTION),
    (WRONG_LOGIN, _REFUSED_USER),
    (r"no such database|database \".*\" does not exist", _NO_DATABASE),
)
"""Failures that only the message identifies.

Proxies use one SQLSTATE for nearly all errors, and the driver reports a rejected SSL upgrade as a ConnectionError.
"""

_OUTAGES: tuple[tuple[type[BaseException], str], ...] = (
    (asyncpg.TooManyConnectionsError, "has no connection left"),
    (asyncpg.CannotConnectNowError, "is starting or stopping"),
    (SessionRefused, "accepts no new connection now"),
    (asyncpg.ReadOnlySQLTransactionError, "is read-only: a standby, or a primary told to be"),
    (asyncpg.QueryCanceledError, "ended the statement before it was done"),
    (asyncpg.InsufficientResourcesError, "lacks memory or another resource"),
    (asyncpg.OperatorInterventionError, "was interrupted by its operator"),
    (asyncpg.TransactionRollbackError, "is changing the same data for others"),
    (asyncpg.LockNotAvailableError, "is changing the same data for others"),
    (TimeoutError, "does not answer in time"),
    (asyncpg.IdleInTransactionSessionTimeoutError, "broke the connection"),
    (asyncpg.PostgresConnectionError, "broke the connection"),
    (asyncpg.InterfaceError, "broke the connection"),
    (asyncpg.InternalClientError, "broke the connection"),
    (OSError, "cannot be reached"),
)


def is_lost_connection(error: BaseException | None) -> bool:
    """Return whether a statement failed because its connection was lost, so that another connection may work."""
    if type(error) is asyncpg.InterfaceError:  # the driver has no type for an end that it noticed earlier
        return "connection is closed" in str(error)
    return isinstance(error, _LOST_CONNECTION)


def is_temporary_refusal(error: BaseException | None) -> bool:
    """Return whether an error from opening a session is an answer that names no fault of the address or the login."""
    # The driver raises ConnectionDoesNotExistError itself, if the connection ends without an answer.
    if not isinstance(error, asyncpg.PostgresError) or isinstance(error, asyncpg.ConnectionDoesNotExistError):
        return False
    sqlstate: str = getattr(error, "sqlstate", None) or ""
    return not sqlstate.startswith(_INVALID_OPTION) and not _failure(error, cause_of(error))


def is_server_full(error: BaseException) -> bool:
    """Return whether the server or pgbouncer refused a connection because it has too many."""
    return isinstance(error, asyncpg.TooManyConnectionsError) or is_pooler_full(error)


def is_pooler_full(error: BaseException) -> bool:
    """Return whether pgbouncer refused a connection because it has too many clients."""
    return _POOLER_FULL.search(str(error)) is not None


def is_row_security(error: BaseException | None) -> bool:
    """Return whether a statement with ``row_security = off`` failed because a policy applies to it."""
    # The SQLSTATE is that of any missing privilege, and the message may be translated.
    return getattr(error, "server_source_function", None) == "check_enable_rls"


def writer_read_only() -> StorageReadOnly:
    """Return the error for a read that needs the newest state, and has found the writer read-only."""
    return StorageReadOnly(
        "the database that should take writes is a standby, or set to be read-only", ErrorCode.EXECUTION
    )


def is_server_down(error: BaseException) -> bool:
    """Return whether a new connection failed for lack of a server, and was not refused by the server or its pooler."""
    if isinstance(error, OSError | asyncpg.CannotConnectNowError):
        return True
    # pgbouncer has the SQLSTATE of a lost connection for its refusals too.
    return is_lost_connection(error) and not is_server_full(error) and not _failure(error, cause_of(error))


def table_with_taken_id(error: BaseException | None) -> str | None:
    """Return the table in which a new row got the id of an old one; None for any other error."""
    if not isinstance(error, asyncpg.UniqueViolationError):
        return None
    found = _KEY_WITH_SEQUENCE.fullmatch(error.constraint_name or "")
    return found[1] if found else None


def translated(error: BaseException, *, place: str, code: ErrorCode) -> AuthzError:
    """Return our error for a foreign one, to be raised from it.

    Args:
        place: Names the store in the message.

    Returns:
        InvalidRequest if the caller has to change a text, and StorageFailed if the operator has to act. Unavailable if
        the next attempt may succeed; clients read its message, so it leaves out the cause.
    """
    for text_error in (error, error.__cause__):  # the driver wraps it for most arguments
        if isinstance(text_error, UnicodeEncodeError):
            return InvalidRequest(f"{text_error.object[:200]!r} is not valid Unicode text", ErrorCode.VALIDATION)
    for kind, text in _REFUSALS:
        if isinstance(error, kind):
            return InvalidRequest(text, ErrorCode.VALIDATION)
    if table := table_with_taken_id(error):
        return sequence_behind(table)
    return _store_error(error, place=place, code=code)


def _store_error(error: BaseException, *, place: str, code: ErrorCode) -> StorageFailed | Unavailable:
    if isinstance(error, LoginFailed) and error.can_rotate:
        return Unavailable(f"the store {place} needs a valid password, which the node does not have now", code)
    if isinstance(error, LoginFailed):
        return StorageFailed(f"the store {place} {error.predicate}", code)
    if getattr(error, "sqlstate", None) in _FENCES:
        return TablesMismatch(f"the store {place} has tables of an earlier version; {_MIGRATE}", code)
    cause = cause_of(error)
    if failure := _failure(error, cause):
        failed = TablesMismatch if isinstance(error, _OF_OTHER_VERSION) else StorageFailed
        return failed(f"the store {place} {failure} ({cause})", code)
    answer = error.__cause__ if isinstance(error, SessionRefused) else None
    for kind, text in _OUTAGES:
        if isinstance(error, kind) or isinstance(answer, kind):
            return Unavailable(f"the store {place} {text}", code)
    return StorageFailed(f"the store {place} failed: {cause}", code)


def _failure(error: BaseException, cause: str) -> str:
    if is_row_security(error):
        return ROW_SECURITY_FAULT
    by_text = (text for pattern, text in _FAILURES_BY_TEXT if re.search(pattern, cause))
    by_type = (text for kind, text in _FAILURES if isinstance(error, kind))
    return next(chain(by_text, by_type), "")


def cause_of(error: BaseException) -> str:
    """Return the first line of the message of the server, the system or the driver; for operators, not for clients."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return error.verify_message.rstrip(".")
    text = (isinstance(error, OSError) and error.strerror) or (str(error.args[0]) if error.args else "")
    return text.partition("\n")[0].rstrip(".") or type(error).__name__
