"""Puts load on a cluster that is already running, in a tenant that is created for the run and deleted after it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import grpc

from ringward.bench.operations import Dataset, RequestFailed
from ringward.bench.results import Parameter
from ringward.bench.systems.permify import PermifyEndpoint
from ringward.bench.systems.system import RunningSystem, StartPostgres, store
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import bundles_pb2
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.local.programs import NotStarted

_ABSENT = (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.UNIMPLEMENTED)


@dataclass(frozen=True, slots=True, eq=False)
class RunningCluster:
    """A running cluster, reached through a client.

    The calls that create and delete the tenant block, so that cancellation cannot interrupt them.

    Attributes:
        more_addresses: Additional nodes that get their share of the load.
        problems: Receives a line if the tenant cannot be deleted.
    """

    node: NodeClient
    tenant: str
    more_addresses: Sequence[str] = ()
    problems: list[str] = field(default_factory=list)
    name: str = "running-cluster"
    parameters: Mapping[str, Parameter] = field(default_factory=dict)

    @asynccontextmanager
    async def start(self, folder: Path, start_postgres: StartPostgres) -> AsyncIterator[RunningSystem]:  # noqa: ARG002
        """Provide the temporary tenant as a system."""
        with self.temporary_tenant():
            yield RunningSystem("unknown", f"tenant {self.tenant} at {', '.join(self.endpoint.addresses)}", self.load)

    @property
    def endpoint(self) -> PermifyEndpoint:
        """The tenant at all nodes."""
        return PermifyEndpoint((self.node.address, *self.more_addresses), self.tenant, access=self.node.access)

    async def load(self, dataset: Dataset) -> PermifyEndpoint:
        """Store a dataset in the tenant, or raise RequestFailed."""
        request = pb.SchemaWriteRequest(tenant_id=self.tenant, schema=dataset.schema)
        try:
            self.node.call("/base.v1.Schema/Write", request, pb.SchemaWriteResponse)
        except CallFailed as error:
            raise RequestFailed(error.code.name, str(error)) from error
        async with self.endpoint.connect(1) as connection:
            await store(self.endpoint, connection, dataset, None)
        return self.endpoint

    @contextmanager
    def temporary_tenant(self) -> Iterator[None]:
        """Create the tenant, and delete it at the end of the context; raise NotStarted if it exists already."""
        self._create_tenant()
        try:
            yield
        finally:
            self._delete_tenant()

    def _create_tenant(self) -> None:
        refusal = f"tenant {self.tenant!r} exists and is left as it is; name a new one, or leave out --tenant"
        try:
            # A tenant can hold data without having been created. Creating it would then succeed, and the run would
            # delete that data at its end.
            if self._has_content():
                raise NotStarted(refusal)
            request = pb.TenantCreateRequest(id=self.tenant, name="ringward bench")
            self.node.call("/base.v1.Tenancy/Create", request, pb.TenantCreateResponse)
        except CallFailed as error:
            exists = error.code is grpc.StatusCode.ALREADY_EXISTS or "UNIQUE_CONSTRAINT" in error.reason
            raise NotStarted(refusal if exists else f"cannot create tenant {self.tenant!r}: {error}") from error

    def _has_content(self) -> bool:
        """Return whether the tenant has schemas or bundles; it cannot have data without a schema."""
        schemas = pb.SchemaListRequest(tenant_id=self.tenant, page_size=1)
        bundles = bundles_pb2.BundleListRequest(tenant_id=self.tenant, page_size=1)
        for method, request, response, items in (
            ("/base.v1.Schema/List", schemas, pb.SchemaListResponse, "schemas"),
            ("/ringward.v1.Bundles/List", bundles, bundles_pb2.BundleListResponse, "bundles"),
        ):
            try:
                if getattr(self.node.call(method, request, response), items):
                    return True
            except CallFailed as error:
                if error.code not in _ABSENT:
                    raise
        return False

    def _delete_tenant(self) -> None:
        try:
            self.node.call("/base.v1.Tenancy/Delete", pb.TenantDeleteRequest(id=self.tenant), pb.TenantDeleteResponse)
        except CallFailed as error:
            command = f"ringward tenant delete {self.tenant} --address {self.node.address}"
            self.problems.append(f"the tenant was not deleted: {error}; run {command}")
