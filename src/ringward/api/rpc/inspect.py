"""Handles the Inspect service: describes the cluster, finds owners, validates drafts of schemas, and lists ids."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from ringward.api.errors import shorten
from ringward.api.rpc.cluster import ClusterAdmin
from ringward.api.rpc.pages import page_request
from ringward.api.rpc.reads import read_rows
from ringward.api.rpc.stored_orphans import OrphanSearch
from ringward.api.settings import DecisionSink
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.state.state import StateRequest
from ringward.convert import entity_from_proto, subject_from_proto
from ringward.model.check import Question
from ringward.model.current_call import current_call
from ringward.model.errors import InvalidSchema
from ringward.model.identifiers import has_id_characters
from ringward.model.snapshot import Snapshot
from ringward.proto.ringward.v1 import inspect_pb2 as pb
from ringward.schema.compiled import CompiledSchema
from ringward.schema.restrictions import Restrictions
from ringward.schema.warnings import schema_warnings
from ringward.storage.base import Storage
from ringward.storage.reads import KnownEntities, just_before
from ringward.storage.tokens import bad_token, lower_bound_of, token_of

_MAX_IDS_PER_PAGE = 100

Describe = Callable[[Sequence[str], str, bool], Awaitable[pb.DescribeClusterResponse]]
"""Describes the cluster, given the patterns of the tenants to name, a search text, and whether to add details."""


class InspectService:
    """The handlers of the Inspect service.

    Args:
        cluster: None for a single node.
        decision_sink: None if the node logs no decisions.
    """

    def __init__(
        self,
        storage: Storage,
        invoker: Invoker,
        *,
        describe: Describe,
        cluster: ClusterAdmin | None,
        decision_sink: DecisionSink | None = None,
    ) -> None:
        self._storage = storage
        self._invoker = invoker
        self._describe = describe
        self._cluster = cluster
        self._decision_sink = decision_sink.value if decision_sink else ""

    async def describe_cluster(self, request: pb.DescribeClusterRequest) -> pb.DescribeClusterResponse:
        """Return the verdict, every member with its load, and the nodes that are missing from the ring.

        Only the caller's tenants are named. The details count the calls of all tenants, and may quote their errors.
        """
        tenants = current_call().caller.tenants
        response = await self._describe(
            tenants.patterns, request.tenant_search, request.with_details and tenants.is_all
        )
        response.decision_sink = self._decision_sink
        return response

    async def find_owner(self, request: pb.FindOwnerRequest) -> pb.FindOwnerResponse:
        """Return the owners of a check, which may have either name of a live rename.

        Raises NotFound if the schema lacks its entity type or its permission.
        """
        tenant = request.tenant_id
        entity = entity_from_proto(request.entity)
        at = await self._invoker.resolver.resolve(StateRequest(tenant, schema_version=request.schema_version))
        schema = at.plan.schema
        permission = schema.new_names.name(entity.type, request.permission)
        if not schema.definition(entity.type).has_member(permission) and permission not in schema.rules:
            raise schema.unknown_member(entity.type, permission)
        if self._cluster is None:
            owners = [pb.CheckOwner(address=socket.gethostname())]
        else:
            subject = schema.new_names.subject(subject_from_proto(request.subject))
            members = await self._cluster.owners(tenant, Question(entity, permission, subject))
            owners = [pb.CheckOwner(address=member.address, zone=member.zone) for member in members]
        return pb.FindOwnerResponse(owners=owners, schema_version=at.state.schema_version)

    async def validate_schema(self, request: pb.ValidateSchemaRequest) -> pb.ValidateSchemaResponse:
        """Return a draft's faults, or else its warnings, bans and orphans.

        Raises LimitExceeded for a text that is too long.
        """
        try:
            draft = await self._invoker.tenants.catalog.compile_new(request.schema, all_errors=True)
        except InvalidSchema as error:
            return pb.ValidateSchemaResponse(fault=fault_to_proto(error), faults=faults_to_proto(error))
        response = await asyncio.to_thread(_description_of, draft)
        if request.find_orphans:
            response.MergeFrom(
                await read_rows(self._invoker, request.tenant_id, partial(self._orphans, request.tenant_id, draft))
            )
        return response

    async def _orphans(self, tenant: str, draft: CompiledSchema, snapshot: Snapshot) -> pb.ValidateSchemaResponse:
        head = await self._storage.head(tenant)
        if not head.schema_version:
            return pb.ValidateSchemaResponse()
        latest = await self._invoker.resolver.plan(tenant, head.schema_version)
        exclusions = latest.restrictions
        return await OrphanSearch(self._storage, tenant, snapshot, exclusions=exclusions).report(latest.schema, draft)

    async def list_ids(self, request: pb.ListIdsRequest) -> pb.ListIdsResponse:
        """Return a page of ids.

        It reads ranges of the store's indexes, so its cost does not grow with the tenant.
        """
        return await read_rows(self._invoker, request.tenant_id, partial(self._ids, request))

    async def _ids(self, request: pb.ListIdsRequest, snapshot: Snapshot) -> pb.ListIdsResponse:
        tenant = request.tenant_id
        prefix = request.prefix
        if prefix and not has_id_characters(prefix):
            return pb.ListIdsResponse()
        beyond: str | None = just_before(prefix)
        if request.continuous_token:
            beyond = lower_bound_of(request.continuous_token)
            if not (has_id_characters(beyond) and beyond.startswith(prefix)):
                raise bad_token(request.continuous_token)
        size = min(page_request(request.page_size, "").size, _MAX_IDS_PER_PAGE)
        listings = [KnownEntities(request.type)]
        ids: list[str] = []
        while beyond is not None and len(ids) <= size:
            (found,) = await self._storage.list_ids(tenant, snapshot, listings, beyond=beyond, about=size + 1)
            matching = [each for each in found.ids if each.startswith(prefix)]
            ids += matching
            # Ids come in order, so the first one without the prefix ends the range.
            beyond = found.through if len(matching) == len(found.ids) else None
        return pb.ListIdsResponse(ids=ids[:size], continuous_token=token_of(ids[size - 1]) if len(ids) > size else "")


def fault_to_proto(error: InvalidSchema) -> pb.SchemaFault:
    """Convert a fault, with its position separate from its message."""
    return pb.SchemaFault(line=error.line, column=error.column, message=error.message, hint=error.hint)


def faults_to_proto(error: InvalidSchema) -> list[pb.SchemaFault]:
    """Convert all faults of an error, each with its plain summary and advice."""
    return [
        pb.SchemaFault(line=each.line, column=each.column, message=shorten(each.summary), hint=shorten(each.advice))
        for each in error.faults
    ]


def _description_of(draft: CompiledSchema) -> pb.ValidateSchemaResponse:
    response = pb.ValidateSchemaResponse(warnings=schema_warnings(draft))
    restrictions = Restrictions(draft)
    for member in sorted(restrictions.stored_bans()):
        (response.bans if restrictions.only_denies(member) else response.possible_bans).append(".".join(member))
    return response
