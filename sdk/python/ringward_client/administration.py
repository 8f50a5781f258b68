"""Implements the methods for tenants, schemas and erasure, as generators of steps."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime

import grpc

from . import encoding
from .errors import CallFailed
from .operations import Scope, new_call, paged, read_policy, write_policy
from .steps import Items, Steps, retried
from .values import Ban, ErasureResult, LostPast, Tenant


def create_tenant(scope: Scope, tenant: str, name: str = "", *, reason: str = "") -> Steps[None]:
    """Register a tenant.

    The API key needs the role ``admin``.
    """
    call = new_call(scope, "/base.v1.Tenancy/Create", "base.v1.TenantCreate", id=tenant, name=name)
    yield from retried(call._replace(reason=reason), write_policy, scope.write_budget)


def delete_tenant(scope: Scope, tenant: str, *, reason: str = "") -> Steps[None]:
    """Delete a tenant with all its schemas and data.

    The API key needs the role ``admin``.
    """
    call = new_call(scope, "/base.v1.Tenancy/Delete", "base.v1.TenantDelete", id=tenant)
    yield from retried(call._replace(reason=reason), write_policy, scope.write_budget)


def tenants(scope: Scope) -> Items[Tenant]:
    """Yield the registered tenants that the API key may use."""
    return paged(
        scope,
        new_call(scope, "/base.v1.Tenancy/List", "base.v1.TenantList"),
        lambda page: (
            Tenant(each.id, each.name, datetime.fromtimestamp(each.created_at.seconds, UTC)) for each in page.tenants
        ),
    )


def read_schema(scope: Scope, version: str = "") -> Steps[str]:
    """Return the text of a schema version, by default of the newest.

    Raises:
        CallFailed: With the code NOT_FOUND, if there is no such version.
    """
    fields = {"tenant_id": scope.tenant, "version": version, "page_size": 1}
    call = new_call(scope, "/ringward.v1.Backup/ListSchemas", "ringward.v1.BackupListSchemas", **fields)
    for found in (yield from retried(call, read_policy, scope.read_budget)).versions:
        if version in ("", found.version):
            return str(found.schema)
    text = f"tenant {scope.tenant!r} has no schema" + (version and f" of the version {version!r}")
    raise CallFailed(text, grpc.StatusCode.NOT_FOUND, "ERROR_CODE_SCHEMA_NOT_FOUND")


def write_schema(
    scope: Scope, schema: str, *, lift_bans: bool = False, revive_grants: bool = False, reason: str = ""
) -> Steps[str]:
    """Store the text of a schema as the tenant's newest; return its version.

    A version that starts or ends a rename copies or deletes rows, which is rolled back if the client's timeout ends
    first. Use a client with a longer timeout for a large tenant.

    Args:
        lift_bans: Store the schema even if stored bans stop counting under it.
        revive_grants: Store it even if grants that an earlier version left behind count again.
    """
    call = new_call(scope, "/base.v1.Schema/Write", "base.v1.SchemaWrite", tenant_id=scope.tenant, schema=schema)
    asked = {"lifted-bans": lift_bans, "revived-grants": revive_grants}
    call = call._replace(reason=reason, allow=",".join(name for name, is_asked in asked.items() if is_asked is True))
    return str((yield from retried(call, write_policy, scope.write_budget)).schema_version)


def erase(  # noqa: PLR0913 - the fields of the request
    scope: Scope,
    subject: str,
    *,
    dry_run: bool = False,
    keep_bans: bool = False,
    lift_bans: bool = False,
    node_count: int = 0,
    erased_at: Iterable[str] = (),
    reason: str = "",
) -> Steps[ErasureResult]:
    """Permanently erase a subject, with its history and its logged decisions.

    The call takes two seconds or more. The API key needs the role ``admin``.

    Args:
        dry_run: Only report what would happen.
        keep_bans: Keep the subject's relationships and attributes that restrict access. They still contain its id.
        lift_bans: Erase those too. If the subject has any, the call fails without one of these two options.
        node_count: How many nodes share the database. Needed if they write decision files, since each node erases only
            its own.
        erased_at: The nodes called so far: ``erased_at`` of the previous node's result.
    """
    call = new_call(
        scope,
        "/ringward.v1.Erasure/Erase",
        "ringward.v1.EraseSubject",
        tenant_id=scope.tenant,
        subject=encoding.entity_fields(subject),
        dry_run=dry_run,
        keep_bans=keep_bans,
        lift_bans=lift_bans,
        node_count=node_count,
        erased_at=encoding.listed(erased_at),
    )
    answer = yield from retried(call._replace(reason=reason), write_policy, scope.write_budget)
    return ErasureResult(
        found=answer.found,
        snap_token=answer.snap_token,
        deleted=answer.deleted,
        rows=answer.rows,
        history_entries=answer.history_entries,
        decisions=answer.decisions,
        redacted=answer.redacted,
        bans=tuple(Ban(ban.fact, ban.permission, ban.pending) for ban in answer.bans),
        similar=tuple(answer.similar),
        remaining=tuple(answer.remaining),
        out_of_reach=tuple(answer.out_of_reach),
        erased_at=tuple(answer.erased_at),
        lost_past=tuple(
            LostPast(each.permission, each.reason, each.checks_remain, each.known_subjects_remain)
            for each in answer.lost_past
        ),
    )
