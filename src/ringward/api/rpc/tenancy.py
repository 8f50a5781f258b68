"""Handles the Tenancy service: creates, deletes and lists tenants."""

from __future__ import annotations

import re
from functools import partial

from ringward.api.rpc.author import current_author
from ringward.api.rpc.pages import copying, fill_page, page_request, permitted_tenants
from ringward.cluster.invoker.invoker import Invoker
from ringward.convert import time_to_proto
from ringward.model.errors import ErrorCode, InvalidRequest
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.storage.base import Tenant, TenantStore

_USABLE_ID = re.compile(r"[a-zA-Z0-9_\-@.:+]{1,128}", re.ASCII)


class TenancyService:
    """The handlers of the Tenancy service; data and schemas need no registered tenant."""

    def __init__(self, tenants: TenantStore, invoker: Invoker) -> None:
        self._tenants = tenants
        self._invoker = invoker

    async def create(self, request: pb.TenantCreateRequest) -> pb.TenantCreateResponse:
        """Register a tenant.

        Raises Conflict if the id is taken, and InvalidRequest if no other call would accept it.
        """
        check_tenant_id(request.id)
        tenant = await self._tenants.create(request.id, request.name, author=current_author())
        return pb.TenantCreateResponse(tenant=tenant_to_proto(tenant))

    async def delete(self, request: pb.TenantDeleteRequest) -> pb.TenantDeleteResponse:
        """Remove a tenant and everything stored under it.

        Raises NotFound if it is unregistered and empty.
        """
        try:
            async with self._invoker.writes.writing(request.id):
                await self._tenants.delete(request.id, author=current_author())
        finally:
            # Also after an error, since the delete may have been committed anyway.
            self._invoker.tenants.catalog.forget(request.id)
        return pb.TenantDeleteResponse(tenant_id=request.id)

    async def list(self, request: pb.TenantListRequest) -> pb.TenantListResponse:
        """Return a page of the caller's tenants, in order of id."""
        page = page_request(request.page_size, request.continuous_token)
        read = partial(permitted_tenants, self._tenants.read_page, id_of=lambda tenant: tenant.id)
        response = pb.TenantListResponse()
        response.continuous_token = await fill_page(response.tenants, read, page, copying(tenant_to_proto))
        return response


def check_tenant_id(tenant: str) -> None:
    """Raise InvalidRequest for the id of a new tenant that no other call would accept."""
    if not _USABLE_ID.fullmatch(tenant):
        raise InvalidRequest(
            f"tenant id {tenant!r} would be refused by all other calls; use up to 128 letters, digits and _-@.:+",
            ErrorCode.VALIDATION,
        )


def tenant_to_proto(tenant: Tenant) -> base_pb2.Tenant:
    """Convert a tenant to its message."""
    return base_pb2.Tenant(id=tenant.id, name=tenant.name, created_at=time_to_proto(tenant.created_at))
