"""Handles the Schema service: writes versions in whole or in part, reads and lists them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import datetime
from weakref import WeakValueDictionary

from ringward.api.convert_schema import schema_to_proto
from ringward.api.rpc.pages import page_request
from ringward.api.rpc.schema_guard import GuardedSchemaWriter
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.state.snapshot_resolver import latest_version
from ringward.model.errors import Conflict
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.schema.compiled import CompiledSchema
from ringward.schema.syntax.partial import Partial, apply_partials
from ringward.storage.base import Head, Storage


class SchemaService:
    """The handlers of the Schema service.

    A schema is compiled before it is stored, so every stored version compiles. Compiling runs on a thread, since it can
    take seconds.
    """

    def __init__(self, storage: Storage, invoker: Invoker) -> None:
        self._storage = storage
        self._invoker = invoker
        self._writer = GuardedSchemaWriter(storage, invoker)
        self._turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def write(self, request: pb.SchemaWriteRequest) -> pb.SchemaWriteResponse:
        """Store a schema, with its comments and layout, as the new latest version.

        Raises InvalidSchema, and as ``GuardedSchemaWriter.write``.
        """
        schema = await self._invoker.tenants.catalog.compile_new(request.schema)

        async def draft(_: Head) -> CompiledSchema:
            return schema

        return pb.SchemaWriteResponse(schema_version=await self._append(request.tenant_id, draft))

    async def partial_write(self, request: pb.SchemaPartialWriteRequest) -> pb.SchemaPartialWriteResponse:
        """Change members of entities, and store the whole schema as a new version; all or nothing.

        The changes apply to the latest version unless one is given. In that default case, two concurrent calls take
        effect one after the other, and neither overwrites the other.
        """
        tenant = request.tenant_id
        partials = {
            name: Partial(write=tuple(partial.write), update=tuple(partial.update), delete=tuple(partial.delete))
            for name, partial in request.partials.items()
        }

        async def draft(head: Head) -> CompiledSchema:
            latest = latest_version(tenant, head)
            base = request.metadata.schema_version or latest
            plan = await self._invoker.resolver.plan_for_write(tenant, base)
            merged = await asyncio.to_thread(apply_partials, plan.schema.text, partials)
            schema = await self._invoker.tenants.catalog.compile_new(merged)
            if base != latest:
                await self._writer.ensure_keeps_exclusions(tenant, schema, head=head)
            return schema

        return pb.SchemaPartialWriteResponse(schema_version=await self._append(tenant, draft))

    async def read(self, request: pb.SchemaReadRequest) -> pb.SchemaReadResponse:
        """Return the compiled form of a version, by default the latest."""
        plan = await self._invoker.resolver.plan(request.tenant_id, request.metadata.schema_version)
        return pb.SchemaReadResponse(schema=await asyncio.to_thread(schema_to_proto, plan.schema))

    async def list(self, request: pb.SchemaListRequest) -> pb.SchemaListResponse:
        """Return a page of versions, newest first, and which one is the latest."""
        latest = await self._latest(request.tenant_id)
        page = page_request(request.page_size, request.continuous_token)
        listed = await self._storage.schemas.read_page(request.tenant_id, page)
        return pb.SchemaListResponse(
            head=latest,
            schemas=[
                pb.SchemaList(version=record.version, created_at=_time_text(record.created_at))
                for record in listed.items
            ],
            continuous_token=listed.next_token,
        )

    async def _append(self, tenant: str, draft: Callable[[Head], Awaitable[CompiledSchema]]) -> str:
        """Store the draft that follows the latest version, and start again if another node replaces that first."""
        # Without turns, each of many concurrent calls would make all the others start again.
        async with self._turns.setdefault(tenant, asyncio.Lock()):
            while True:
                head = await self._storage.head(tenant)
                schema = await draft(head)
                with suppress(Conflict):
                    return await self._writer.write(tenant, schema, head=head)

    async def _latest(self, tenant: str) -> str:
        return latest_version(tenant, await self._storage.head(tenant))


def _time_text(moment: datetime) -> str:
    """Format a version's time as the contract does."""
    return moment.strftime("%Y-%m-%d %H:%M:%S +0000 UTC")
