"""Takes the place of the store for a change that is only previewed: refuses what the transaction would refuse."""

from __future__ import annotations

from typing import NamedTuple

from ringward.api.rpc.writes.write_schemas import WriteSchemas
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.invoker.state.state import StateRequest
from ringward.storage.base import AtomicChange, Storage
from ringward.storage.changes import ensure_no_nul
from ringward.storage.edits import RowsAtSnapshot
from ringward.storage.renames.twins import expanded_change


class DryRun(NamedTuple):
    """A change that the store would apply.

    Attributes:
        at: The newest state, with the latest schema.
        change: With the rows of conditional relationships, and the twins of renames.
        rows: The rows of that state.
    """

    tenant: str
    at: ResolvedRequest
    change: AtomicChange
    rows: RowsAtSnapshot


async def dry_run(storage: Storage, invoker: Invoker, schemas: WriteSchemas, change: AtomicChange) -> DryRun:
    """Complete and test a validated change at the newest state; raise as ``Storage.apply``."""
    tenant = schemas.tenant
    at = await invoker.resolver.resolve(StateRequest(tenant))
    if at.state.schema_version != schemas.required.version:
        raise schemas.required.not_found(tenant)
    whole = expanded_change(change, schemas.required, at.renames)
    ensure_no_nul(whole.writes)
    now = at.snapshot.time or int((await storage.times.now()).timestamp())
    rows = RowsAtSnapshot(storage, tenant, at.snapshot, now)
    await rows.ensure_preconditions(whole)
    return DryRun(tenant, at, whole, rows)
