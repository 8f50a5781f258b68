"""Defines the errors that Ringward raises, with the contract's code for each.

    AuthzError
    ├── InvalidRequest        the caller must change the request
    │   ├── InvalidSchema     … the schema text, at a line and column
    │   ├── DepthExhausted    … or allow a deeper walk
    │   │   └── ExclusionCycle  … or break the cycle
    │   ├── RuleFailed        … or the data a rule was evaluated over
    │   └── SnapshotExpired   … the token: it is older than the horizon, or of a lost history
    ├── Unauthenticated       the caller must authenticate
    ├── PermissionDenied      the caller needs another role or tenant
    ├── NotFound              what the request names does not exist
    │   └── OutsideSchema     … in the schema: the type or permission of a query
    ├── Conflict              what the request creates exists already
    ├── FailedPrecondition    the data is not as the request requires: the caller must read it again
    ├── LimitExceeded         the caller must send less, or later
    ├── DeadlineExceeded      the caller's time ran out
    ├── OutcomeUnknown        the caller must find out whether its write was applied before it writes again
    ├── NotServed             the caller must ask another server, or the operator switch it on
    ├── Unavailable           the caller may retry the same request
    │   └── StorageReadOnly   … the server that should take writes refuses them
    ├── StorageFailed         the operator must act: disk full, file corrupt
    │   └── TablesMismatch    … migrate the database, or finish a rollback
    └── Misconfigured         the operator must change the node's configuration
        └── RulesUnavailable  … or install the CEL library

The class says who can fix the error, and the message quotes the offending value. The code, where the contract has one,
is sent to clients. ``api/errors.py`` maps each error to a gRPC and an HTTP status.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, IntEnum
from typing import Self


class ErrorCode(IntEnum):
    """The contract's error codes that Ringward raises."""

    MISSING_BEARER_TOKEN = 1001
    INVALID_AUDIENCE = 1004
    INVALID_CLAIMS = 1005
    INVALID_ISSUER = 1006
    INVALID_BEARER_TOKEN = 1007
    VALIDATION = 2000
    UNDEFINED_RELATION_REFERENCE = 2006
    NOT_SUPPORTED_RELATION_WALK = 2007
    ENTITY_AND_SUBJECT_CANNOT_BE_EQUAL = 2008
    DEPTH_NOT_ENOUGH = 2009
    RELATION_REFERENCE_NOT_FOUND_IN_ENTITY_REFERENCES = 2010
    SCHEMA_PARSE = 2015
    SCHEMA_COMPILE = 2016
    UNIQUE_CONSTRAINT = 2020
    INVALID_CONTINUOUS_TOKEN = 2021
    INVALID_KEY = 2022
    NO_ENTITY_REFERENCES_FOUND_IN_SCHEMA = 2024
    INVALID_ARGUMENT = 2025
    INVALID_RULE_REFERENCE = 2026
    NOT_SUPPORTED_WALK = 2027
    MISSING_ARGUMENT = 2028
    ALREADY_EXIST = 2029
    MAX_DATA_PER_WRITE_EXCEEDED = 2030
    MAX_TRAVERSAL_NODES_EXCEEDED = 2031
    MAX_EXPAND_TREE_SIZE_EXCEEDED = 2032
    NOT_FOUND = 4000
    SCHEMA_NOT_FOUND = 4003
    SUBJECT_TYPE_NOT_FOUND = 4004
    ENTITY_DEFINITION_NOT_FOUND = 4005
    RELATION_DEFINITION_NOT_FOUND = 4007
    ATTRIBUTE_DEFINITION_NOT_FOUND = 4010
    ATTRIBUTE_TYPE_MISMATCH = 4011
    BUNDLE_NOT_FOUND = 4012
    RULE_DEFINITION_NOT_FOUND = 4013
    ENTITY_STATEMENT_NOT_FOUND = 4014
    REFERENCE_NOT_FOUND = 4015
    INTERNAL = 5000
    EXECUTION = 5005
    ERROR_MAX_RETRIES = 5009
    NOT_IMPLEMENTED = 5012
    DATASTORE = 5013
    CANNOT_CONVERT_TO_ENTITY_STATEMENT = 5016

    @property
    def wire_name(self) -> str:
        """The name clients see, ``ERROR_CODE_…``."""
        return f"ERROR_CODE_{self.name}"


class TokenFault(Enum):
    """Why a snapshot cannot be read. Clients get the value as ``code`` in the metadata of the ErrorInfo."""

    LOST = "TOKEN_LOST"  # it includes writes that the database lacks, as after a failover or a restore
    FOREIGN = "TOKEN_FOREIGN"  # it is of another database
    EXPIRED = "TOKEN_EXPIRED"  # it is behind the horizon, so it is unknown whether its writes were lost
    ERASED = "TOKEN_ERASED"  # its tenant was deleted since, or a subject was erased


class AuthzError(Exception):
    """The base class of all errors.

    ``str(error)`` explains the error and quotes the offending value. ``code`` may be None.
    """

    def __init__(self, message: str, code: ErrorCode | None = None) -> None:
        super().__init__(message)
        self.code = code

    def copy(self) -> Self:
        """Return a copy without traceback or cause.

        Code that stores an error raises copies of it, since the traceback would lead back to where it is stored.
        """
        copy = type(self).__new__(type(self), *self.args)
        vars(copy).update(vars(self))
        return copy


class InvalidRequest(AuthzError):
    """The request cannot be served as it is, whatever the state of the data.

    Attributes:
        token_fault: Set if the fault is in the request's snapshot.
    """

    def __init__(self, message: str, code: ErrorCode | None = None, *, token_fault: TokenFault | None = None) -> None:
        super().__init__(message, code)
        self.token_fault = token_fault


class InvalidSchema(InvalidRequest):
    """Schema text that does not parse or compile.

    ``str(error)`` is the contract's one-line form ``line:col: message``. ``explain()`` adds the source line, a caret
    and what would have been accepted there.

    Attributes:
        line: The line of the offending character, from 1.
        column: Its column, from 1.
        message: The wording for clients of the API, which rely on it and on ``hint``.
        summary: The wording for people. Defaults to ``message``.
        advice: The hint for people. Defaults to ``hint``.
        file: The user's file that contains the text, if known.
        place: The position in that file, as ``file:line``. The text may be only a part of the file.
    """

    file = place = ""

    def __init__(  # noqa: PLR0913 - two wordings
        self,
        message: str,
        *,
        line: int,
        column: int,
        code: ErrorCode,
        source_line: str = "",
        hint: str = "",
        summary: str = "",
        advice: str | None = None,
    ) -> None:
        super().__init__(f"{line}:{column}: {message}", code)
        self.message = message
        self.line = line
        self.column = column
        self.source_line = source_line
        self.hint = hint
        self.summary = summary or message
        self.advice = hint if advice is None else advice
        self._faults: Sequence[InvalidSchema] = ()

    @property
    def faults(self) -> Sequence[InvalidSchema]:
        """All errors that were found, including the one that this reports."""
        return self._faults or [self]

    def with_faults(self, faults: Sequence[InvalidSchema]) -> InvalidSchema:
        """Return a copy that has these ``faults``; an error that listed itself would be a reference cycle."""
        copy = self.copy()
        copy._faults = faults  # noqa: SLF001 - of this class
        return copy

    def explain(self, *, plainly: bool = False) -> str:
        """Return several lines: the message, the source line with a caret, and the hint.

        Args:
            plainly: Use ``summary`` and ``advice`` instead of ``message`` and ``hint``.
        """
        message, hint = (self.summary, self.advice) if plainly else (self.message, self.hint)
        caret = "".join("\t" if c == "\t" else " " for c in self.source_line[: self.column - 1]) + "^"
        lines = [
            f"{self.line}:{self.column}: {message}",
            f"  | {self.source_line}",
            f"  | {caret}",
            hint and f"  {hint}",
        ]
        return "\n".join(line for line in lines if line)


class DepthExhausted(InvalidRequest):
    """The walk needed more levels than the request allows; never a denial."""

    def __init__(self, message: str) -> None:
        super().__init__(message, ErrorCode.DEPTH_NOT_ENOUGH)


class ExclusionCycle(DepthExhausted):
    """A permission depends on its own exclusion, so that no depth is enough."""


class RuleFailed(InvalidRequest):
    """A rule could not be evaluated over the attributes and context it was given."""


class SnapshotExpired(InvalidRequest):
    """Rows of the snapshot may have been collected, or lost in a restore, so nothing is answered at it."""


class Unauthenticated(AuthzError):
    """The caller has not sent a valid token."""


class PermissionDenied(AuthzError):
    """The caller is authenticated, but not allowed to do this.

    Attributes:
        tenants: The ids and prefixes of the tenants that the caller may use.
    """

    def __init__(self, message: str, *, tenants: tuple[str, ...] = ()) -> None:
        super().__init__(message)
        self.tenants = tenants


class NotFound(AuthzError):
    """What the request names does not exist."""


class OutsideSchema(NotFound):
    """The tenant has a schema, which lacks the entity type or permission of a query."""


class Conflict(AuthzError):
    """What the request wants to create exists already."""


class FailedPrecondition(AuthzError):
    """A precondition of an atomic change does not hold, so nothing was written."""


class LimitExceeded(AuthzError):
    """The request is larger, or comes faster, than the node accepts.

    Attributes:
        retry_after_s: The delay after which the same request may be accepted; None if waiting does not help.
    """

    def __init__(self, message: str, code: ErrorCode | None = None, *, retry_after_s: float | None = None) -> None:
        super().__init__(message, code)
        self.retry_after_s = retry_after_s


class DeadlineExceeded(AuthzError):
    """The caller's time ran out before the answer was known."""


class OutcomeUnknown(AuthzError):
    """A write was sent to be committed, and the store did not acknowledge it.

    It may have been applied, may be applied later, or may be lost. Writing it again could undo what was written since.
    """


class NotServed(AuthzError):
    """The requested feature is switched off on this node."""

    def __init__(self, message: str) -> None:
        super().__init__(message, ErrorCode.NOT_IMPLEMENTED)


class Unavailable(AuthzError):
    """A part needed for the answer cannot be reached now; the same request may succeed later."""


class StorageReadOnly(Unavailable):
    """The server that should take writes refuses them, so it may not have the newest state."""


class StorageFailed(AuthzError):
    """The store cannot do its work until somebody acts: a full disk, a corrupt file, a missing permission."""


class TablesMismatch(StorageFailed):
    """The database lacks the tables of this release, as after ``migrate down``.

    It is not Unavailable, because a balancer would then drop a node that still answers checks.
    """


class Misconfigured(AuthzError):
    """The node's configuration cannot work, for example because a key does not match its certificate."""


class RulesUnavailable(Misconfigured):
    """A schema has rules, and the CEL library is not installed.

    It is not NotServed, because clients take UNIMPLEMENTED for a call that the server lacks, and skip or replace it.
    """


REQUEST_ERRORS = (InvalidRequest, NotFound)
"""The errors that any node would raise for a request.

All other errors mean that this node could not answer, and another one may.
"""


def drop_tracebacks(error: BaseException) -> None:
    """Remove the tracebacks of an error that has been handled, and those of its causes.

    A traceback keeps the variables of all its frames. If one of them leads to the error, as a future or a list of
    results does, that is a reference cycle, and only a full garbage collection would free the call's memory.
    """
    chain = [error]
    for each in chain:
        each.__traceback__ = None
        members = each.exceptions if isinstance(each, BaseExceptionGroup) else ()
        for cause in (each.__cause__, each.__context__, *members):
            if cause is not None and cause not in chain:
                chain.append(cause)
