"""Runs Permify, and encodes requests of its API, which is also Ringward's."""

from __future__ import annotations

import json
import time
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, field, replace
from itertools import cycle, groupby
from pathlib import Path
from typing import Any, Literal, assert_never
from urllib.parse import quote

from google.protobuf import json_format
from google.protobuf.message import DecodeError, Message

from ringward.bench.operations import (
    Answer,
    BenchConnection,
    BulkCheck,
    Check,
    Dataset,
    LookupEntities,
    LookupSubjects,
    Operation,
    Reply,
    Request,
    RequestStyle,
    SubjectPermission,
    TenantDataset,
    Write,
    only_message,
)
from ringward.bench.systems.connections import connect_grpc, connect_http
from ringward.bench.systems.system import BenchDatabase, Load, PeerProgram, send_writes, store
from ringward.convert import attribute_to_proto, context_to_proto, tuple_to_proto
from ringward.model.check import NO_CONTEXT, Context, Question
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest, RelationshipWrite
from ringward.tools.client.connection import NodeAccess
from ringward.tools.local.ports import free_port

CACHE_OPTIONS = (
    "--service-permission-cache-max-cost=256MiB",
    "--service-permission-cache-number-of-counters=1000000",
)
"""Options for a cache that holds all answers of a workload. Ringward accepts the same options."""

_DEPTH = 100  # more than any workload needs
_PAGE = 10_000_000  # all results of a lookup
_ROUTES = {
    "Permission/Check": "permissions/check",
    "Permission/BulkCheck": "permissions/bulk-check",
    "Permission/SubjectPermission": "permissions/subject-permission",
    "Permission/LookupEntity": "permissions/lookup-entity",
    "Permission/LookupSubject": "permissions/lookup-subject",
    "Data/Write": "data/write",
    "Data/Delete": "data/delete",
}
_LOOKUPS: Mapping[str, tuple[Any, Any]] = {
    "/base.v1.Permission/LookupEntity": (pb.PermissionLookupEntityRequest, pb.PermissionLookupEntityResponse),
    "/base.v1.Permission/LookupSubject": (pb.PermissionLookupSubjectRequest, pb.PermissionLookupSubjectResponse),
}
_PAGES_PER_WRITE = 10  # a write costs more than a page, and its CPU time counts as the lookup's


def permify(where: Path | str) -> PeerProgram:
    """Return the system for Permify, given its program or the address of a running server."""
    return PeerProgram(
        name="permify",
        where=where,
        note="answers at its head, which concurrent writes may keep behind; PostgreSQL, 20 connections",
        module="github.com/Permify/permify",
        serve=(
            *("serve", "--grpc-port={port}", "--database-engine=postgres", "--database-uri={uri}"),
            *(f"--distributed-port={free_port()}", "--meter-enabled=false"),
            *("--http-enabled=false", "--log-level=error", "--server-rate-limit=1000000"),
            *("--database-max-connections=20", "--service-permission-concurrency-limit=100", *CACHE_OPTIONS),
        ),
        connect=connect_permify,
        features=frozenset({"permify-api"}),
    )


@asynccontextmanager
async def connect_permify(address: str, database: BenchDatabase | None) -> AsyncIterator[Load]:
    """Load each dataset into a new tenant."""

    async def load(dataset: Dataset) -> PermifyEndpoint:
        return await load_tenant((address,), dataset, database)

    yield load


async def load_tenant(
    addresses: Sequence[str], dataset: Dataset, database: BenchDatabase | None, *, name: str = ""
) -> PermifyEndpoint:
    """Store a dataset in new tenants through the first address, or raise RequestFailed.

    Most writes are sent concurrently. A tenant's first write with ``creates``, and all its later writes, are sent
    in order afterwards, and the endpoint keeps their snap tokens.

    Args:
        name: The id of the first tenant; by default one that no other run has used.
    """
    endpoint = PermifyEndpoint(addresses, name or f"bench-{time.time_ns()}")
    versions: list[str] = []
    tokens: dict[tuple[int, EntityRef | None], str] = {}
    ordered: list[Write] = []

    def concurrent(writes: Iterator[Write]) -> Iterator[Write]:
        """Yield the writes that may be sent concurrently, and add the others to ``ordered``."""
        for write in writes:
            follows_ordered = bool(ordered) and ordered[-1].tenant == write.tenant
            if write.creates is None and not follows_ordered:
                yield write
            else:
                ordered.append(write)

    async with replace(endpoint, addresses=addresses[:1]).connect(1) as connection:
        for tenant in range(dataset.tenants if isinstance(dataset, TenantDataset) else 1):
            schema = pb.SchemaWriteRequest(tenant_id=endpoint.tenant_id(tenant), schema=dataset.schema)
            reply = await connection.call(Request("/base.v1.Schema/Write", schema.SerializeToString()))
            versions.append(pb.SchemaWriteResponse.FromString(only_message(reply)).schema_version)
        if isinstance(dataset, TenantDataset):
            # ``send_writes`` analyses the database after its first writes. Attributes have a table of their own, so
            # call it again when they begin.
            for _, writes in groupby(concurrent(dataset.writes()), lambda write: bool(write.attributes)):
                await send_writes(connection, map(endpoint.request, writes), database)
        else:
            await store(endpoint, connection, dataset, database)
        # Send these one at a time, so that a token stands for the same data in each system.
        for write in ordered:
            reply = await connection.call(endpoint.request(write))
            token = pb.DataWriteResponse.FromString(only_message(reply)).snap_token
            tokens[write.tenant, write.creates] = tokens[write.tenant, None] = token
    return replace(endpoint, versions=versions, tokens=tokens)


@dataclass(frozen=True, slots=True)
class PermifyEndpoint:
    """The tenants of one dataset in Permify or Ringward.

    Attributes:
        tenant: The id of the first tenant.
        versions: The schema version of each tenant.
        tokens: Snap tokens by tenant and created entity. The entity None has that of the tenant's last write.
        access: The key and certificates for a cluster that needs them.
    """

    addresses: Sequence[str]
    tenant: str
    style: RequestStyle = field(default_factory=RequestStyle)
    rest_addresses: Sequence[str] = ()
    versions: Sequence[str] = ()
    tokens: Mapping[tuple[int, EntityRef | None], str] = field(default_factory=dict)
    access: NodeAccess | None = field(default=None, repr=False)

    @property
    def transport(self) -> Literal["grpc", "http"]:
        """The transport of the request style."""
        return self.style.transport

    @property
    def headers(self) -> Mapping[str, str]:
        """The key, the request for snapshots, and for REST the type of the bodies."""
        headers = {"authorization": f"Bearer {self.access.token}"} if self.access and self.access.token else {}
        if self.style.is_at_snapshot:
            headers["ringward-at-snapshot"] = "true"
        if self.transport == "http":
            headers["content-type"] = "application/json"
        return headers

    def with_style(self, style: RequestStyle) -> PermifyEndpoint:
        """Return an endpoint for the same data that sends requests in this style."""
        return replace(
            self, style=style, addresses=self.rest_addresses if style.transport == "http" else self.addresses
        )

    def tenant_id(self, number: int) -> str:
        """Return the id of the tenant with this number."""
        return f"{self.tenant}-{number}" if number else self.tenant

    def connect(self, connections: int) -> AbstractAsyncContextManager[BenchConnection]:
        """Connect by gRPC or HTTP."""
        if self.transport == "http":
            return connect_http(self.addresses, self.headers, self.access)
        connecting = connect_grpc(self.addresses, connections, self.headers, self.access)
        if self.style.page_size is None:
            return connecting
        return _PagingConnection.over(connecting, [self.request(write) for write in self.style.between_pages])

    def request(self, operation: Operation) -> Request:
        """Encode an operation."""
        if self.style.is_authzen and isinstance(operation, Check):
            return Request(f"/{self.tenant_id(operation.tenant)}/access/v1/evaluation", _evaluation(operation))
        # Permify's API has neither expiry nor preconditions, so these writes use Ringward's own RPC.
        if isinstance(operation, Write) and operation.lasts_s:
            return self._timed_write(operation)
        if isinstance(operation, Write) and operation.is_conditional:
            return self._conditional_write(operation)
        method, message = self._message(operation)
        if self.transport == "grpc":
            return Request(f"/base.v1.{method}", message.SerializeToString())
        body = json_format.MessageToDict(message, preserving_proto_field_name=True)
        path = f"/v1/tenants/{quote(body.pop('tenant_id'), safe='@:+')}/{_ROUTES[method]}"
        return Request(path, json.dumps(body).encode())

    def answer(self, operation: Operation, reply: Reply) -> Answer:
        """Decode the reply to an operation; raise ValueError if it is malformed."""
        match operation:
            case Check() if self.style.is_authzen:
                return _decision(only_message(reply))
            case Check():
                return _is_allowed(self._decode(pb.PermissionCheckResponse, reply).can)
            case BulkCheck(questions):
                results = self._decode(pb.PermissionBulkCheckResponse, reply).results
                return tuple(_is_allowed(result.can) for result, _ in zip(results, questions, strict=True))
            case SubjectPermission():
                by_name = self._decode(pb.PermissionSubjectPermissionResponse, reply).results
                return frozenset(name for name, result in by_name.items() if _is_allowed(result))
            case LookupEntities():
                return frozenset(self._decode(pb.PermissionLookupEntityResponse, reply).entity_ids)
            case LookupSubjects():
                return frozenset(self._decode(pb.PermissionLookupSubjectResponse, reply).subject_ids)
            case Write():
                self._decode(pb.DataWriteResponse, reply)
                return None
            case _:
                assert_never(operation)

    def _timed_write(self, write: Write) -> Request:
        now = int(time.time())
        timed = (
            RelationshipWrite(tuple=tuple_to_proto(row), ends_at={"seconds": now + lasts_s})
            for row, lasts_s in zip(write.tuples, write.lasts_s, strict=True)
        )
        request = ApplyRequest(tenant_id=self.tenant_id(write.tenant), relationships=timed)
        return Request("/ringward.v1.Changes/Apply", request.SerializeToString())

    def _conditional_write(self, write: Write) -> Request:
        existing = _filter(write.tuples[0])
        existing.ClearField("subject")
        request = ApplyRequest(
            tenant_id=self.tenant_id(write.tenant),
            preconditions=[{"must_not_exist": {"tuple_filter": existing}}],
            relationships=(RelationshipWrite(tuple=tuple_to_proto(row)) for row in write.tuples),
        )
        return Request("/ringward.v1.Changes/Apply", request.SerializeToString())

    def _decode[M: Message](self, kind: type[M], reply: Reply) -> M:
        body = only_message(reply)
        try:
            return kind.FromString(body) if self.transport == "grpc" else json_format.Parse(body, kind())
        except (DecodeError, json_format.ParseError) as error:
            raise ValueError(f"expected a {kind.__name__}: {body[:40]!r}") from error

    def _message(self, operation: Operation) -> tuple[str, Message]:
        """Return the ``Service/Method`` and the request message for an operation."""
        tenant = self.tenant_id(operation.tenant)
        match operation:
            case Check(question):
                return "Permission/Check", pb.PermissionCheckRequest(
                    tenant_id=tenant,
                    metadata=self._metadata(operation),
                    context=_context(operation.context),
                    arguments=[{"computed_attribute": {"name": name}} for name in question.arguments],
                    **_question(question),
                )
            case BulkCheck(questions):
                return "Permission/BulkCheck", pb.PermissionBulkCheckRequest(
                    tenant_id=tenant, metadata={"depth": _DEPTH}, items=map(_question, questions)
                )
            case SubjectPermission(entity, subject):
                return "Permission/SubjectPermission", pb.PermissionSubjectPermissionRequest(
                    tenant_id=tenant,
                    metadata={"depth": _DEPTH, "only_permission": True},
                    entity=entity._asdict(),
                    subject=subject._asdict(),
                    context=_context(operation.context),
                )
            case LookupEntities(entity_type, permission, subject):
                return "Permission/LookupEntity", pb.PermissionLookupEntityRequest(
                    tenant_id=tenant,
                    metadata={"depth": _DEPTH},
                    entity_type=entity_type,
                    permission=permission,
                    subject=subject._asdict(),
                    page_size=self.style.page_size or _PAGE,
                )
            case LookupSubjects(entity, permission, subject_type):
                return "Permission/LookupSubject", pb.PermissionLookupSubjectRequest(
                    tenant_id=tenant,
                    metadata={"depth": _DEPTH},
                    entity=entity._asdict(),
                    permission=permission,
                    subject_reference={"type": subject_type},
                    page_size=self.style.page_size or _PAGE,
                )
            # A Write also stands for a delete, so this case must come before the general one.
            case Write(deletes=row, deletes_type=entity_type) if row or entity_type:
                matching = _filter(row) if row else base.TupleFilter(entity={"type": entity_type})
                return "Data/Delete", pb.DataDeleteRequest(tenant_id=tenant, tuple_filter=matching, attribute_filter={})
            case Write(tuples):
                return "Data/Write", pb.DataWriteRequest(
                    tenant_id=tenant,
                    metadata=pb.DataWriteRequestMetadata(),
                    tuples=map(tuple_to_proto, tuples),
                    attributes=map(attribute_to_proto, operation.attributes),
                )
            case _:
                assert_never(operation)

    def _metadata(self, check: Check) -> dict[str, Any]:
        metadata: dict[str, Any] = {"depth": check.depth or _DEPTH}
        if self.style.snapshot != "head":
            entity = check.question.entity if self.style.snapshot == "entity" else None
            metadata["snap_token"] = self.tokens[check.tenant, entity]
        if self.style.has_version:
            metadata["schema_version"] = self.versions[check.tenant]
        return metadata


class _PagingConnection:
    """A connection that fetches all pages of a lookup, by following its continuous tokens.

    The pages are concatenated, which protobuf decodes as one message.
    """

    def __init__(self, connection: BenchConnection, writes: Sequence[Request]) -> None:
        self._connection = connection
        self._writes = cycle(writes)

    @classmethod
    @asynccontextmanager
    async def over(
        cls, connecting: AbstractAsyncContextManager[BenchConnection], writes: Sequence[Request]
    ) -> AsyncIterator[BenchConnection]:
        async with connecting as connection:
            yield cls(connection, writes)

    async def call(self, request: Request) -> Reply:
        pages = list(await self._connection.call(request))
        if request.method not in _LOOKUPS:
            return pages
        request_type, response_type = _LOOKUPS[request.method]
        message = request_type.FromString(request.body)
        while token := response_type.FromString(pages[-1]).continuous_token:
            is_write_due = len(pages) % _PAGES_PER_WRITE == 1
            write = next(self._writes, None) if is_write_due else None
            if write:
                await self._connection.call(write)
            message.continuous_token = token
            pages += await self._connection.call(request._replace(body=message.SerializeToString()))
        return (b"".join(pages),)


def _filter(row: RelationTuple) -> base.TupleFilter:
    return base.TupleFilter(
        entity={"type": row.entity_type, "ids": [row.entity_id]},
        relation=row.relation,
        subject={"type": row.subject_type, "ids": [row.subject_id], "relation": row.subject.relation},
    )


def _question(question: Question) -> dict[str, Any]:
    return {
        "entity": question.entity._asdict(),
        "permission": question.permission,
        "subject": question.subject._asdict(),
    }


def _evaluation(check: Check) -> bytes:
    question = check.question
    body = {
        "subject": {"type": question.subject.type, "id": question.subject.id},
        "action": {"name": question.permission},
        "resource": question.entity._asdict(),
    }
    return json.dumps({**body, "context": check.context.data} if check.context.data else body).encode()


def _decision(body: bytes) -> bool:
    """Return the decision of an AuthZEN response.

    Raises:
        ValueError: The body is not a bare decision. That includes a denial with a context, which reports a failure.
    """
    answer = json.loads(body)
    if answer not in ({"decision": True}, {"decision": False}):
        raise ValueError(f"expected a decision: {body[:200]!r}")
    return bool(answer["decision"])


def _context(context: Context) -> base.Context | None:
    return None if context is NO_CONTEXT else context_to_proto(context)


def _is_allowed(result: int) -> bool:
    if result not in {base.CHECK_RESULT_ALLOWED, base.CHECK_RESULT_DENIED}:
        raise ValueError(f"expected a result, got {result}")
    return result == base.CHECK_RESULT_ALLOWED
