"""The Python client of Ringward: ``Client``, ``AsyncClient``, and the values and errors of their methods."""

from .clients import AsyncClient, Client, Tls
from .declarations import Entity, InvalidDeclaration, Related
from .errors import CallFailed, Denied, InvalidReference, PreconditionFailed, TooLarge, TooMany, Unavailable
from .outbox.reconciliation import TooManyDeletions
from .values import (
    Attribute,
    Ban,
    Commit,
    Condition,
    EntityPage,
    ErasureResult,
    Everyone,
    Expansion,
    Explanation,
    Match,
    Relationship,
    SnapToken,
    SubjectPage,
    Subjects,
    SubjectSet,
    Tenant,
)

__all__ = [
    "AsyncClient",
    "Attribute",
    "Ban",
    "CallFailed",
    "Client",
    "Commit",
    "Condition",
    "Denied",
    "Entity",
    "EntityPage",
    "ErasureResult",
    "Everyone",
    "Expansion",
    "Explanation",
    "InvalidDeclaration",
    "InvalidReference",
    "Match",
    "PreconditionFailed",
    "Related",
    "Relationship",
    "SnapToken",
    "SubjectPage",
    "SubjectSet",
    "Subjects",
    "Tenant",
    "Tls",
    "TooLarge",
    "TooMany",
    "TooManyDeletions",
    "Unavailable",
]
