"""Handles the Schema service: writes versions in whole or in part, reads and lists them."""

from __future__ import annotations

import asyncio
from datetime import datetime

from ringward.api.convert_schema import schema_to_proto
from ringward.api.rpc.author import current_author
from ringward.api.rpc.pages import page_request
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.state.snapshot_resolver import latest_version
from ringward.model.errors import Conflict
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.schema.compiled import CompiledSchema
from ringward.schema.renames import ensure_old_names_exist
from ringward.schema.syntax.partial import Partial, apply_partials
from ringward.storage.base import Storage


class SchemaService:
    """The handlers of the Schema service.

    A schema is compiled before it is stored, so every stored version compiles. Compiling runs on a thread, since it can
    take seconds.
    """

    def __init__(self, storage: Storage, invoker: Invoker) -> None:
        self._storage = storage
        self._invoker = invoker

    async def write(self, request: pb.SchemaWriteRequest) -> pb.SchemaWriteResponse:
        """Store a schema, with its comments and layout, as the new latest version.

        Raises InvalidSchema, and as ``ensure_old_names_exist`` and ``SchemaStore.write``.
        """
        schema = await self._invoker.tenants.catalog.compile_new(request.schema)
        await self._ensure_can_rename(request.tenant_id, schema)
        async with self._invoker.writes.writing(request.tenant_id):
            version = await self._storage.schemas.write(
                request.tenant_id, schema.text, names=schema, author=current_author()
            )
        return pb.SchemaWriteResponse(schema_version=version)

    async def partial_write(self, request: pb.SchemaPartialWriteRequest) -> pb.SchemaPartialWriteResponse:
        """Change members of entities, and store the whole schema as a new version; all or nothing.

        The changes apply to the latest version unless one is given. In that default case, two concurrent calls take
        effect one after the other, and neither overwrites the other.
        """
        tenant = request.tenant_id
        base = request.metadata.schema_version
        partials = {
            name: Partial(write=tuple(partial.write), update=tuple(partial.update), delete=tuple(partial.delete))
            for name, partial in request.partials.items()
        }
        while True:
            latest = await self._latest(tenant)
            plan = await self._invoker.resolver.plan_for_write(tenant, base or latest)
            merged = await asyncio.to_thread(apply_partials, plan.schema.text, partials)
            schema = await self._invoker.tenants.catalog.compile_new(merged)
            await self._ensure_can_rename(tenant, schema)
            try:
                async with self._invoker.writes.writing(tenant):
                    version = await self._storage.schemas.write(
                        tenant, schema.text, names=schema, replacing=None if base else latest, author=current_author()
                    )
            except Conflict:
                # Another write has replaced the latest version meanwhile, so merge again on top of it.
                continue
            return pb.SchemaPartialWriteResponse(schema_version=version)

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

    async def _ensure_can_rename(self, tenant: str, schema: CompiledSchema) -> None:
        if schema.renames and (latest := (await self._storage.head(tenant)).schema_version):
            ensure_old_names_exist((await self._invoker.resolver.plan(tenant, latest)).schema, schema)

    async def _latest(self, tenant: str) -> str:
        return latest_version(tenant, await self._storage.head(tenant))


def _time_text(moment: datetime) -> str:
    """Format a version's time as the contract does."""
    return moment.strftime("%Y-%m-%d %H:%M:%S +0000 UTC")
