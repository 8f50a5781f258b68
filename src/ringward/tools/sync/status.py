"""Reads how far the worker lags, what was refused, and what is wrong with an installation."""
# ruff: noqa: S608 - constants

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from ringward.sdk.outbox.tables import MAX_EXAMPLES
from ringward.sdk.outbox.triggers.installation import audit
from ringward.sdk.outbox.triggers.postgres import PostgresTriggers
from ringward.tools.sync.connections import SCHEMA, Connections
from ringward.tools.sync.database import SyncDatabase
from ringward.tools.sync.installation import IS_COMPARISON, IS_REFUSED, Installation, read_installation
from ringward.tools.sync.rounds import split_name

_COUNTS = f"""
SELECT count(DISTINCT entity) FILTER (WHERE NOT {IS_REFUSED}), min(changed_at) FILTER (WHERE NOT {IS_REFUSED}),
       count(DISTINCT entity) FILTER (WHERE {IS_REFUSED})
FROM ringward_outbox WHERE changed_at IS NOT NULL AND NOT {IS_COMPARISON}
"""
_REFUSED = f"""
SELECT entity, max(error) FROM ringward_outbox WHERE {IS_REFUSED} AND NOT {IS_COMPARISON}
GROUP BY entity ORDER BY min(changed_at) LIMIT {MAX_EXAMPLES}
"""
_COMPARISONS = f"SELECT DISTINCT error FROM ringward_outbox WHERE {IS_COMPARISON} AND changed_at IS NOT NULL"
# Disabling or enabling a trigger updates its row.
_TRIGGER_VERSIONS = f"""
SELECT DISTINCT t.xmin::text FROM pg_trigger t JOIN pg_proc p ON p.oid = tgfoid
WHERE pronamespace = to_regnamespace('{SCHEMA}') ORDER BY 1
"""


class RefusedEntity(NamedTuple):
    """An entity that is not delivered whole. Its tenant is empty unless the tables name tenants."""

    tenant: str
    entity: str
    reason: str


@dataclass(frozen=True, slots=True)
class SyncStatus:
    """The state of the outbox.

    Attributes:
        undelivered: The number of entities with changes that are neither delivered nor refused.
        lag_s: The age of the oldest such change.
        refused_count: The number of refused entities, and ``refused`` the oldest 100 of them.
        is_comparing: Whether Ringward may lack changes until a comparison ends, as after an installation.
        failed_repairs: Why the last repair is incomplete.
    """

    installation: Installation
    undelivered: int
    lag_s: float
    refused_count: int
    refused: Sequence[RefusedEntity]
    is_comparing: bool
    failed_repairs: Sequence[str]


def read_status(connections: Connections) -> SyncStatus:
    """Return the status, even if the file no longer fits the tables, or raise SyncFailed."""
    connection = connections.current
    with connection.transaction(is_snapshot=True):
        installation = read_installation(connection)
        ((undelivered, oldest, refused_count),) = connection.fetch(_COUNTS)
        refusals = connection.fetch(_REFUSED)
        errors = [each for (each,) in connection.fetch(_COMPARISONS)]
    has_tenants = installation.tenant == ""
    refused = [RefusedEntity(*split_name(name, has_tenants=has_tenants), reason) for name, reason in refusals]
    lag_s = max(0.0, time.time() - oldest) if oldest else 0.0
    return SyncStatus(installation, undelivered, lag_s, refused_count, refused, "" in errors, [*filter(None, errors)])


def storage_of(database: SyncDatabase) -> list[str]:
    """Return texts that change when the tables' values may have changed without firing a trigger."""
    with database.transaction(is_snapshot=True) as transaction:
        triggers = PostgresTriggers(transaction)
        return [*map(triggers.storage, database.watches), *(each for (each,) in transaction.execute(_TRIGGER_VERSIONS))]


def trigger_problems(database: SyncDatabase) -> list[str]:
    """Return which changes no trigger records."""
    with database.transaction(is_snapshot=True) as transaction:
        return audit(database, transaction).text.splitlines()
