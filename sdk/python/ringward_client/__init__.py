"""The Python client of Ringward: ``Client``, ``AsyncClient``, and the values and errors of their methods.

A failed call raises, and never looks like a denial. Both clients run the same operations: generators that yield steps
and do no I/O. A connection performs those steps, blocking or with asyncio. The package imports nothing from the server.

A *declared model* is a Django or SQLAlchemy model whose ``__ringward__`` says which of its columns are relations and
attributes. The *outbox* copies their changes to Ringward. A *list filter* is an SQL condition for the permitted rows.

    the interface     clients.py, values.py, errors.py, typed.py (for generated types), pending.py (a missing await)
    operations        operations.py (checks and lookups), data.py, cascade.py, administration.py, watching.py with
                      feed.py, grants.py, previews.py, read_lease.py (waits before success is reported from reads alone)
    running them      steps.py (retries and paging), connection.py (gRPC channels), tokens.py (bearer tokens),
                      idle_timer.py (silent streams)
    tracing           instrumented.py (streams under OpenTelemetry's instrumentation)
    the wire          contract.py (message classes), encoding.py (values to messages and back),
                      change_parts.py (a large transaction)
    declared models   declarations.py, outbox/ (delivers their changes), rows.py (compares)
    list filters      conditions.py, keys.py (ids to column values)
    Django            django/, and the application: apps.py, models.py, migrations/, management/
    SQLAlchemy        sqlalchemy/, metadata.py (the outbox's tables), __main__.py (the outbox's commands)
    FastAPI, pytest   fastapi.py, pytest_plugin.py

Start at clients.py, then read steps.py and ``check`` in operations.py.
"""

from .clients import AsyncClient, Client, Tls
from .declarations import Entity, InvalidDeclaration, Related
from .errors import CallFailed, Denied, InvalidReference, PreconditionFailed, TooLarge, TooMany, Unavailable
from .grants import Grant
from .outbox.reconciliation import TooManyDeletions
from .previews import AccessChange, ChangedCheck, PermissionImpact, Preview
from .values import (
    Attribute,
    Ban,
    CascadeCount,
    CascadePlan,
    CascadeResult,
    Commit,
    Condition,
    EntityPage,
    ErasureResult,
    Everyone,
    Expansion,
    Explanation,
    LostPast,
    LostRestriction,
    Match,
    Relationship,
    SharedEntity,
    SnapToken,
    SubjectPage,
    Subjects,
    SubjectSet,
    Tenant,
)

__all__ = [
    "AccessChange",
    "AsyncClient",
    "Attribute",
    "Ban",
    "CallFailed",
    "CascadeCount",
    "CascadePlan",
    "CascadeResult",
    "ChangedCheck",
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
    "Grant",
    "InvalidDeclaration",
    "InvalidReference",
    "LostPast",
    "LostRestriction",
    "Match",
    "PermissionImpact",
    "PreconditionFailed",
    "Preview",
    "Related",
    "Relationship",
    "SharedEntity",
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
