"""Handles the Backup service: reads and restores tenants and schema versions with their ids and times."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial

from google.protobuf.timestamp_pb2 import Timestamp

from ringward.api.rpc.author import current_author
from ringward.api.rpc.pages import copying, fill_page, page_request, permitted_tenants
from ringward.api.rpc.tenancy import tenant_to_proto
from ringward.cluster.invoker.invoker import Invoker
from ringward.convert import time_from_proto, time_to_proto
from ringward.model.caller import Role
from ringward.model.current_call import current_call
from ringward.model.errors import ErrorCode, InvalidRequest
from ringward.model.snapshot import encode_snap_token
from ringward.proto.ringward.v1 import backup_pb2 as pb
from ringward.schema.syntax.printer import shown_text
from ringward.storage.base import SchemaRecord, Storage, Tenant
from ringward.storage.reads import Page, PageRequest

_MAX_SCHEMAS_PER_PAGE = 50  # each has its whole text
_MAX_READABLE_PER_PAGE = 10  # each is parsed
_YEARS = range(1970, 9999)  # PostgreSQL's driver stores the first and the last datetime as infinities


class BackupService:
    """Reads from the store and never from a cache, so that an export shows what is stored."""

    def __init__(self, storage: Storage, invoker: Invoker) -> None:
        self._storage = storage
        self._invoker = invoker

    async def list_tenants(self, request: pb.BackupListTenantsRequest) -> pb.BackupListTenantsResponse:
        """Return a page of the caller's tenants that are registered or have anything stored."""
        wanted = page_request(request.page_size, request.continuous_token)
        page = await permitted_tenants(self._storage.tenants.read_ids, wanted, id_of=str)
        return pb.BackupListTenantsResponse(tenant_ids=page.items, continuous_token=page.next_token)

    async def read_tenant(self, request: pb.BackupReadTenantRequest) -> pb.BackupReadTenantResponse:
        """Return the registration and the head of a tenant."""
        head = await self._storage.head(request.tenant_id)
        tenant = await self._storage.tenants.read(request.tenant_id)
        return pb.BackupReadTenantResponse(
            tenant=tenant_to_proto(tenant) if tenant else None,
            snap_token=encode_snap_token(head.snapshot, self._storage.mark),
            schema_version=head.schema_version,
        )

    async def write_tenant(self, request: pb.BackupWriteTenantRequest) -> pb.BackupWriteTenantResponse:
        """Register a tenant, or replace its name and time."""
        await self._storage.tenants.restore(
            Tenant(request.tenant_id, request.name, _creation_time(request.created_at)), author=current_author()
        )
        return pb.BackupWriteTenantResponse()

    async def list_schemas(self, request: pb.BackupListSchemasRequest) -> pb.BackupListSchemasResponse:
        """Return a page of versions, newest first; it is empty for a tenant without a schema."""
        max_size = _MAX_READABLE_PER_PAGE if request.readable else _MAX_SCHEMAS_PER_PAGE
        wanted = page_request(min(request.page_size or max_size, max_size), request.continuous_token)
        response = pb.BackupListSchemasResponse()
        read = partial(self._read_versions, request)
        response.continuous_token = await fill_page(response.versions, read, wanted, copying(_version_to_proto))
        return response

    async def write_schemas(self, request: pb.BackupWriteSchemasRequest) -> pb.BackupWriteSchemasResponse:
        """Append versions with their texts unchanged.

        A version's time decides which schema explains the past, so the given times count only for an admin. Raises
        InvalidSchema, and as ``SchemaStore.restore``.
        """
        times = [_creation_time(each.created_at).replace(microsecond=0) for each in request.versions]
        texts = dict.fromkeys(each.schema for each in request.versions)
        names = {text: await self._invoker.tenants.catalog.compile_new(text) for text in texts}
        is_dated_now = Role.ADMIN not in current_call().caller.roles
        if is_dated_now:
            times = [datetime.now(UTC)] * len(times)
        records = [
            SchemaRecord(each.version, each.schema, time) for each, time in zip(request.versions, times, strict=True)
        ]
        async with self._invoker.writes.writing(request.tenant_id):
            await self._storage.schemas.restore(request.tenant_id, records, names=names, author=current_author())
        return pb.BackupWriteSchemasResponse(times_replaced=is_dated_now)

    async def _read_versions(self, request: pb.BackupListSchemasRequest, wanted: PageRequest) -> Page[SchemaRecord]:
        if request.version:
            record = await self._storage.schemas.read(request.tenant_id, request.version)
            page = Page([record] if record else [], "")
        else:
            page = await self._storage.schemas.read_page(request.tenant_id, wanted)
        if not request.readable:
            return page
        shown = [replace(each, text=await asyncio.to_thread(shown_text, each.text)) for each in page.items]
        return Page(shown, page.next_token)


def _version_to_proto(record: SchemaRecord) -> pb.SchemaVersion:
    return pb.SchemaVersion(version=record.version, schema=record.text, created_at=time_to_proto(record.created_at))


def _creation_time(timestamp: Timestamp) -> datetime:
    time = time_from_proto(timestamp)
    if time.year not in _YEARS:
        message = f"created_at must be in the years {_YEARS[0]} to {_YEARS[-1]}, got {time.isoformat()}"
        raise InvalidRequest(message, ErrorCode.VALIDATION)
    return time
