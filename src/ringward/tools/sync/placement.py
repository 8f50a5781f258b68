"""Finds the tenants of the marks that name none."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from ringward.sdk.declarations import Declaration
from ringward.sdk.outbox.tables import Mark
from ringward.sdk.outbox.watches import parts_of
from ringward.tools.sync.database import SyncDatabase, SyncTransaction
from ringward.tools.sync.selects import tenants_by_id, tenants_of


def recorded_tenants(transaction: SyncTransaction) -> list[str]:
    """Return the tenants that have been delivered to."""
    return [each for (each,) in transaction.execute("SELECT tenant FROM ringward_tenants ORDER BY tenant")]


def named_tenants(transaction: SyncTransaction, database: SyncDatabase) -> set[str]:
    """Return the tenants that the tables name."""
    rows = (source.table for each in database.declarations.values() for source in each.sources)
    naming = {each.table.id: each for each in (own.entities[0] if own.entities else own for own in rows)}
    return {tenant for each in naming.values() for tenant in tenants_of(transaction.connection, each)}


def placed_marks(
    transaction: SyncTransaction, declaration: Declaration | None, marks: Collection[Mark]
) -> Iterator[tuple[str, str, Mark]]:
    """Yield the old name, the tenant and that tenant's mark, for each tenant of each unplaced mark of a type.

    If an entity has left a tenant, the trigger of its own table has marked it there.
    """
    found: Mapping[str, str] = {}
    everywhere: Iterable[str] = ()
    if declaration and declaration.table and declaration.table.tenant:
        ids = {parts_of(each.entity)[2] for each in marks}
        found = tenants_by_id(transaction.connection, declaration.table, declaration.key, ids)
    else:
        everywhere = recorded_tenants(transaction)
    for mark in marks:
        kind, _, name = parts_of(mark.entity)
        for tenant in [found[name]] if name in found else everywhere:
            yield mark.entity, tenant, mark._replace(entity=f"{kind}:{name}")
