"""Runs SpiceDB, translates schemas to its language, and encodes requests of its API."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from itertools import islice
from pathlib import Path
from typing import BinaryIO, Literal

import grpc.aio
from google.protobuf.message import DecodeError, Message

from ringward.bench.operations import (
    Answer,
    BenchConnection,
    Check,
    Dataset,
    LookupEntities,
    Operation,
    Reply,
    Request,
    RequestFailed,
    Write,
    only_message,
)
from ringward.bench.systems.connections import connect_grpc
from ringward.bench.systems.system import BenchDatabase, Load, PeerProgram, store
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.proto import validate
from ringward.proto.validate import validate_pb2
from ringward.schema.compiled import Arrow, ComputedUserset, EntityDefinition, Rewrite, RewriteOperator, SetOperation
from ringward.schema.compiler import compile_schema

# authzed and Ringward both have a module generated from validate.proto, but protobuf accepts the file only once in a
# process. So authzed gets Ringward's.
sys.modules.setdefault("validate", validate)
sys.modules.setdefault("validate.validate_pb2", validate_pb2)

from authzed.api import v1  # noqa: E402
from authzed.api.v1 import permission_service_pb2 as pb  # noqa: E402

KEY = "the-key-of-a-benchmark"

# SpiceDB's cache starts empty with each quantized revision, by default every 5 s.
_QUANTIZATION_S = 30
# SpiceDB spreads the change to a new revision over a tenth of that interval.
_MAX_STALENESS_S = _QUANTIZATION_S * 1.1
# The defaults of ``zed backup restore``: --batch-size and --batches-per-transaction.
_IMPORT_ROWS_PER_REQUEST = 1_000
_IMPORT_REQUESTS_PER_TRANSACTION = 10
_LENGTH_BYTES = 4
_PERMISSIONS = "/authzed.api.v1.PermissionsService/"
_HAS = v1.CheckPermissionResponse.PERMISSIONSHIP_HAS_PERMISSION
_HAS_NOT = v1.CheckPermissionResponse.PERMISSIONSHIP_NO_PERMISSION
_SIGNS = {RewriteOperator.UNION: "+", RewriteOperator.INTERSECTION: "&", RewriteOperator.EXCLUSION: "-"}


def spicedb(where: Path | str, key: str = "", *, is_exact: bool = True) -> PeerProgram:
    """Return the system for SpiceDB, given its program or the address of a running server.

    Args:
        key: Its preshared key.
        is_exact: Whether answers are fully consistent. False selects SpiceDB's default, ``minimize_latency``.
    """
    key = key or KEY
    consistency = "every answer fully consistent" if is_exact else f"answers may be {_MAX_STALENESS_S:.0f} s old"
    store_options = ("--datastore-engine=postgres", "--datastore-conn-uri={uri}")
    return PeerProgram(
        name="spicedb" if is_exact else "spicedb-stale",
        where=where,
        note=f"{consistency}; PostgreSQL, 20 connections; quantization {_QUANTIZATION_S} s, schema watch",
        module="github.com/authzed/spicedb",
        migrate=("migrate", "head", *store_options, "--skip-release-check"),
        serve=(
            *("serve", *store_options, "--grpc-addr=127.0.0.1:{port}", f"--grpc-preshared-key={key}"),
            *("--datastore-conn-pool-read-max-open=20", "--datastore-conn-pool-write-max-open=20"),
            *("--dispatch-max-depth=100", "--dispatch-cluster-enabled=false"),
            f"--datastore-revision-quantization-interval={_QUANTIZATION_S}s",
            "--grpc-max-conn-age=24h",  # by default it closes connections after 30 s, for load balancing
            *("--enable-experimental-watchable-schema-cache", "--metrics-addr=127.0.0.1:{metrics_port}"),
            *("--telemetry-endpoint=", "--log-level=error", "--skip-release-check"),
        ),
        connect=partial(_connect, key, is_exact),
        cache_metrics=("spicedb_dispatch_client_check_total", "spicedb_dispatch_client_check_from_cache_total"),
        features=frozenset({"import"} if is_exact else ()),
        importer=lambda load: partial(SpiceDbImport.prepare, load),
    )


@asynccontextmanager
async def _connect(key: str, is_exact: bool, address: str, database: BenchDatabase | None) -> AsyncIterator[Load]:
    """Yield a function that loads a dataset, after deleting the previous one.

    SpiceDB has only one schema, and refuses to change it under stored data. Only what was loaded here is deleted.
    A server that the benchmark did not start is empty again at the end.
    """
    endpoint = SpiceDbEndpoint((address,), key, is_exact)
    stored: list[str] = []  # the entity types whose relationships are still to be deleted

    async def delete() -> None:
        async with endpoint.connect(1) as connection:
            while stored:
                message = v1.DeleteRelationshipsRequest(
                    relationship_filter=v1.RelationshipFilter(resource_type=stored[-1])
                )
                await connection.call(Request(f"{_PERMISSIONS}DeleteRelationships", message.SerializeToString()))
                stored.pop()

    async def load(dataset: Dataset) -> SpiceDbEndpoint:
        await delete()
        async with endpoint.connect(1) as connection:
            schema = v1.WriteSchemaRequest(schema=spicedb_schema(dataset.schema))
            await connection.call(Request("/authzed.api.v1.SchemaService/WriteSchema", schema.SerializeToString()))
            stored.extend(compile_schema(dataset.schema).entities)
            await store(endpoint, connection, dataset, database)
        # Wait until stale answers reflect all of the data, too.
        await asyncio.sleep(0 if is_exact else _MAX_STALENESS_S + 1)
        return endpoint

    try:
        yield load
    finally:
        # A server that was started here loses its whole database anyway.
        if database is None:
            await delete()


@dataclass(frozen=True, slots=True)
class SpiceDbEndpoint:
    """A server and its preshared key."""

    addresses: Sequence[str]
    key: str
    is_exact: bool = True
    transport: Literal["grpc", "http"] = "grpc"

    @property
    def headers(self) -> Mapping[str, str]:
        """The key."""
        return {"authorization": f"Bearer {self.key}"}

    def connect(self, connections: int) -> AbstractAsyncContextManager[BenchConnection]:
        """Connect by gRPC."""
        return connect_grpc(self.addresses, connections, self.headers)

    def request(self, operation: Operation) -> Request:
        """Encode an operation."""
        consistency = v1.Consistency(fully_consistent=True) if self.is_exact else v1.Consistency(minimize_latency=True)
        method, message = _message(operation, consistency)
        return Request(f"{_PERMISSIONS}{method}", message.SerializeToString())

    def answer(self, operation: Operation, reply: Reply) -> Answer:
        """Decode the reply to an operation; raise ValueError if it is malformed."""
        try:
            match operation:
                case Check():
                    permissionship = v1.CheckPermissionResponse.FromString(only_message(reply)).permissionship
                    if permissionship not in {_HAS, _HAS_NOT}:
                        raise ValueError(f"expected a result, got permissionship {permissionship}")
                    return permissionship == _HAS
                case LookupEntities():
                    found = map(v1.LookupResourcesResponse.FromString, reply)
                    return frozenset(each.resource_object_id for each in found)
                case Write():
                    v1.WriteRelationshipsResponse.FromString(only_message(reply))
                    return None
                case _:
                    raise ValueError(f"{type(operation).__name__} is not measured on SpiceDB")
        except DecodeError as error:
            raise ValueError(f"expected a response of {type(operation).__name__}") from error


@dataclass(frozen=True, slots=True)
class SpiceDbImport:
    """Implements ``BulkImport`` as ``zed backup restore`` does by default: one stream after the other.

    The requests are encoded beforehand, so that Python's speed does not count against SpiceDB.

    Attributes:
        file: The requests, each after its length.
    """

    endpoint: SpiceDbEndpoint
    file: Path

    @classmethod
    async def prepare(cls, load: Load, dataset: Dataset, rows: Iterable[RelationTuple], folder: Path) -> SpiceDbImport:
        """Load the dataset, and create the file unless the folder has it; raise RequestFailed."""
        file = folder / "spicedb-requests"
        if not file.exists():
            _write_import_requests(file, iter(rows))
        endpoint = await load(dataset)
        assert isinstance(endpoint, SpiceDbEndpoint)
        return cls(endpoint, file)

    async def run(self, within_s: float) -> None:
        """Send all requests, or raise RequestFailed."""
        async with self._channel(within_s) as channel:
            method: grpc.aio.StreamUnaryMultiCallable[bytes, bytes]
            method = channel.stream_unary(f"{_PERMISSIONS}ImportBulkRelationships")
            with self.file.open("rb") as file:
                requests = _read_import_requests(file)
                while transaction := list(islice(requests, _IMPORT_REQUESTS_PER_TRANSACTION)):
                    await method(iter(transaction), metadata=tuple(self.endpoint.headers.items()))

    async def count(self, within_s: float) -> int:
        """Export all relationships and return their number, or raise RequestFailed."""
        request = pb.ExportBulkRelationshipsRequest(
            consistency=v1.Consistency(fully_consistent=True), optional_limit=_IMPORT_ROWS_PER_REQUEST
        )
        rows = 0
        async with self._channel(within_s) as channel:
            method: grpc.aio.UnaryStreamMultiCallable[bytes, bytes]
            method = channel.unary_stream(f"{_PERMISSIONS}ExportBulkRelationships")
            async for page in method(request.SerializeToString(), metadata=tuple(self.endpoint.headers.items())):
                rows += len(pb.ExportBulkRelationshipsResponse.FromString(page).relationships)
        return rows

    @asynccontextmanager
    async def _channel(self, within_s: float) -> AsyncIterator[grpc.aio.Channel]:
        """Open a channel for streams, which ``BenchConnection`` lacks, and turn its errors into RequestFailed."""
        try:
            async with asyncio.timeout(within_s), grpc.aio.insecure_channel(self.endpoint.addresses[0]) as channel:
                yield channel
        except grpc.aio.AioRpcError as error:
            raise RequestFailed(error.code().name, error.details() or "") from error
        except TimeoutError:
            raise RequestFailed("DEADLINE_EXCEEDED", f"SpiceDB did not finish within {within_s:g} s") from None


def _write_import_requests(path: Path, rows: Iterator[RelationTuple]) -> None:
    with path.open("wb") as file:
        while batch := list(islice(rows, _IMPORT_ROWS_PER_REQUEST)):
            body = pb.ImportBulkRelationshipsRequest(relationships=map(_relationship, batch)).SerializeToString()
            file.write(len(body).to_bytes(_LENGTH_BYTES) + body)
        # The disk must be idle when the import starts.
        file.flush()
        os.fsync(file.fileno())


def _read_import_requests(file: BinaryIO) -> Iterator[bytes]:
    while length := file.read(_LENGTH_BYTES):
        yield file.read(int.from_bytes(length))


def _message(operation: Operation, consistency: v1.Consistency) -> tuple[str, Message]:
    match operation:
        case Check(question):
            return "CheckPermission", v1.CheckPermissionRequest(
                consistency=consistency,
                resource=_object(question.entity),
                permission=question.permission,
                subject=_subject(question.subject),
            )
        case LookupEntities(entity_type, permission, subject):
            return "LookupResources", v1.LookupResourcesRequest(
                consistency=consistency,
                resource_object_type=entity_type,
                permission=permission,
                subject=_subject(subject),
            )
        case Write(deletes=RelationTuple() as row):
            deletion = v1.RelationshipUpdate(
                operation=v1.RelationshipUpdate.OPERATION_DELETE, relationship=_relationship(row)
            )
            return "WriteRelationships", v1.WriteRelationshipsRequest(updates=[deletion])
        case Write(tuples):
            updates = (
                v1.RelationshipUpdate(operation=v1.RelationshipUpdate.OPERATION_TOUCH, relationship=_relationship(row))
                for row in tuples
            )
            return "WriteRelationships", v1.WriteRelationshipsRequest(updates=updates)
        case _:
            raise ValueError(f"{type(operation).__name__} is not measured on SpiceDB")


def _relationship(row: RelationTuple) -> v1.Relationship:
    return v1.Relationship(resource=_object(row.entity), relation=row.relation, subject=_subject(row.subject))


def _object(entity: EntityRef) -> v1.ObjectReference:
    return v1.ObjectReference(object_type=entity.type, object_id=entity.id)


def _subject(subject: SubjectRef) -> v1.SubjectReference:
    entity = v1.ObjectReference(object_type=subject.type, object_id=subject.id)
    return v1.SubjectReference(object=entity, optional_relation=subject.relation)


def spicedb_schema(schema: str) -> str:
    """Translate a schema; raise ValueError for attributes and rules, which would have to be caveats."""
    return "\n\n".join("\n".join(_definition(entity)) for entity in compile_schema(schema).entities.values())


def _definition(entity: EntityDefinition) -> Iterator[str]:
    yield f"definition {entity.name} {{"
    for name, targets in entity.relations.items():
        yield f"  relation {name}: {' | '.join('#'.join(filter(None, target)) for target in targets)}"
    for name, rewrite in entity.permissions.items():
        yield f"  permission {name} = {_expression(rewrite)}"
    yield "}"


def _expression(rewrite: Rewrite) -> str:
    """Translate a rewrite, with nested operations in parentheses so that precedence doesn't matter."""
    match rewrite:
        case ComputedUserset(name):
            return name
        case Arrow(relation, name):
            return f"{relation}->{name}"
        case SetOperation(operator):
            operands = (
                f"({_expression(each)})" if isinstance(each, SetOperation) else _expression(each)
                for each in rewrite.sides
            )
            return f" {_SIGNS[operator]} ".join(operands)
        case _:
            raise ValueError(f"SpiceDB has no {type(rewrite).__name__}: {rewrite}")
