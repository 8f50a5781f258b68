"""Runs OpenFGA, translates schemas to its models, and encodes its requests.

An OpenFGA that the benchmark starts is measured over gRPC, like the other systems. Of one that already runs, only the
HTTP address is known, so it is measured over HTTP. Both get their stores and models over HTTP, through OpenFGA's SDK.
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Literal

import aiohttp
from openfga_sdk import OpenFgaClient
from openfga_sdk.client.configuration import ClientConfiguration
from openfga_sdk.exceptions import OpenApiException
from openfga_sdk.models.create_store_request import CreateStoreRequest
from openfga_sdk.models.write_authorization_model_request import WriteAuthorizationModelRequest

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
from ringward.bench.systems.connections import connect_grpc, connect_http
from ringward.bench.systems.openfga_grpc import SERVICE, decode_response, encode_request
from ringward.bench.systems.system import BenchDatabase, Load, PeerProgram, store
from ringward.model.tuples import RelationTuple
from ringward.schema.compiled import Arrow, ComputedUserset, EntityDefinition, Rewrite, RewriteOperator, SetOperation
from ringward.schema.compiler import compile_schema
from ringward.tools.local.ports import free_port

_SETTINGS = {
    "OPENFGA_LOG_LEVEL": "error",
    "OPENFGA_PLAYGROUND_ENABLED": "false",
    "OPENFGA_METRICS_ADDR": "127.0.0.1:{metrics_port}",
    "OPENFGA_DATASTORE_ENGINE": "postgres",
    "OPENFGA_DATASTORE_URI": "{uri}",
    "OPENFGA_DATASTORE_MAX_OPEN_CONNS": "20",
    "OPENFGA_DATASTORE_MAX_IDLE_CONNS": "20",
    "OPENFGA_DATASTORE_MIN_OPEN_CONNS": "10",
    "OPENFGA_DATASTORE_MIN_IDLE_CONNS": "5",
    "OPENFGA_MAX_TUPLES_PER_WRITE": "500",
    "OPENFGA_CHECK_QUERY_CACHE_ENABLED": "true",
    "OPENFGA_CHECK_CACHE_LIMIT": "200000",
    "OPENFGA_CHECK_QUERY_CACHE_TTL": "600s",
    "OPENFGA_CHECK_ITERATOR_CACHE_ENABLED": "true",
    "OPENFGA_CHECK_ITERATOR_CACHE_TTL": "600s",
    "OPENFGA_LIST_OBJECTS_ITERATOR_CACHE_ENABLED": "true",
    "OPENFGA_LIST_OBJECTS_ITERATOR_CACHE_TTL": "600s",
    "OPENFGA_MAX_CONCURRENT_READS_FOR_CHECK": "20",
    "OPENFGA_LIST_OBJECTS_MAX_RESULTS": "0",
    "OPENFGA_LIST_OBJECTS_DEADLINE": "60s",
    "OPENFGA_REQUEST_TIMEOUT": "120s",
    "OPENFGA_RESOLVE_NODE_LIMIT": "100",
}
_HTTP_PATHS = {"Check": "check", "ListObjects": "list-objects", "Write": "write"}


def openfga(where: Path | str) -> PeerProgram:
    """Return the system for OpenFGA, given its program or the HTTP address of a running server."""
    grpc_address = f"127.0.0.1:{free_port()}" if isinstance(where, Path) else None
    return PeerProgram(
        name="openfga",
        where=where,
        note="its caches are turned on, for 200 000 entries and 600 s; PostgreSQL, 20 connections",
        module="github.com/openfga/openfga",
        migrate=("migrate",),
        serve=("run", "--http-addr=127.0.0.1:{port}", f"--grpc-addr={grpc_address}"),
        environment=_SETTINGS,
        connect=partial(_connect, grpc_address),
        cache_metrics=("openfga_check_cache_total_count", "openfga_check_cache_hit_count"),
    )


@asynccontextmanager
async def _connect(grpc_address: str | None, address: str, database: BenchDatabase | None) -> AsyncIterator[Load]:
    """Load each dataset into a new store."""

    async def load(dataset: Dataset) -> OpenFgaEndpoint:
        endpoint = await _create_store(address, openfga_model(dataset.schema))
        if grpc_address:
            endpoint = replace(endpoint, addresses=(grpc_address,), transport="grpc")
        async with endpoint.connect(1) as connection:
            await store(endpoint, connection, dataset, database)
        return endpoint

    yield load


async def _create_store(address: str, model: Mapping[str, object]) -> OpenFgaEndpoint:
    url = f"http://{address}"
    try:
        async with OpenFgaClient(ClientConfiguration(api_url=url)) as client:
            named = CreateStoreRequest(name="bench")  # type: ignore[no-untyped-call]
            store_id = (await client.create_store(named)).id
        async with OpenFgaClient(ClientConfiguration(api_url=url, store_id=store_id)) as client:
            request = WriteAuthorizationModelRequest(**model)  # type: ignore[no-untyped-call]
            written = await client.write_authorization_model(request)
    except OpenApiException as error:
        raise RequestFailed("HTTP", str(error)) from error
    except aiohttp.ClientError as error:
        raise RequestFailed("UNAVAILABLE", str(error)) from error
    return OpenFgaEndpoint((address,), store_id, written.authorization_model_id)


@dataclass(frozen=True, slots=True)
class OpenFgaEndpoint:
    """A store and a model of a server."""

    addresses: Sequence[str]
    store: str
    model: str
    transport: Literal["grpc", "http"] = "http"

    @property
    def headers(self) -> Mapping[str, str]:
        """The type of HTTP bodies."""
        return {"content-type": "application/json"} if self.transport == "http" else {}

    def connect(self, connections: int) -> AbstractAsyncContextManager[BenchConnection]:
        """Connect; HTTP/1.1 ignores ``connections``, since it needs one for each concurrent request."""
        if self.transport == "grpc":
            return connect_grpc(self.addresses, connections, self.headers)
        return connect_http(self.addresses, self.headers)

    def request(self, operation: Operation) -> Request:
        """Encode an operation."""
        method, body = _body(operation)
        body["authorization_model_id"] = self.model
        if self.transport == "grpc":
            return Request(f"{SERVICE}{method}", encode_request(method, {**body, "store_id": self.store}))
        return Request(f"/stores/{self.store}/{_HTTP_PATHS[method]}", json.dumps(body).encode())

    def answer(self, operation: Operation, reply: Reply) -> Answer:
        """Decode the reply to an operation; raise ValueError if it is malformed."""
        method, _ = _body(operation)
        message = only_message(reply)
        found = decode_response(method, message) if self.transport == "grpc" else json.loads(message)
        try:
            match operation:
                case Check():
                    return bool(found["allowed"])
                case LookupEntities():
                    return frozenset(name.partition(":")[2] for name in found["objects"])
                case _:
                    return None
        except (KeyError, TypeError, AttributeError) as error:
            raise ValueError(f"expected a response of {type(operation).__name__}: {found!r:.80}") from error


def _body(operation: Operation) -> tuple[str, dict[str, Any]]:
    """Return the method for an operation, and its request without the store and the model."""
    match operation:
        case Check(question):
            key = {"object": str(question.entity), "relation": question.permission, "user": str(question.subject)}
            return "Check", {"tuple_key": key}
        case LookupEntities(entity_type, permission, subject):
            return "ListObjects", {"type": entity_type, "relation": permission, "user": str(subject)}
        case Write(deletes=RelationTuple() as row):
            return "Write", {"deletes": {"tuple_keys": [_key(row)]}}
        case Write(tuples):
            return "Write", {"writes": {"tuple_keys": list(map(_key, tuples)), "on_duplicate": "ignore"}}
        case _:
            raise ValueError(f"{type(operation).__name__} is not measured on OpenFGA")


def _key(row: RelationTuple) -> dict[str, str]:
    return {"object": str(row.entity), "relation": row.relation, "user": str(row.subject)}


def openfga_model(schema: str) -> dict[str, Any]:
    """Translate a schema to an OpenFGA model, in which both relations and permissions are relations.

    Raises:
        ValueError: A permission uses attributes or rules.
    """
    entities = compile_schema(schema).entities.values()
    return {"schema_version": "1.1", "type_definitions": [_type(entity) for entity in entities]}


def _type(entity: EntityDefinition) -> dict[str, Any]:
    if not (entity.relations or entity.permissions):
        return {"type": entity.name}
    relations: dict[str, Any] = {name: {"this": {}} for name in entity.relations}
    relations |= {name: _userset(rewrite) for name, rewrite in entity.permissions.items()}
    direct = {
        name: {
            "directly_related_user_types": [
                {"type": kind} | ({"relation": relation} if relation else {}) for kind, relation in targets
            ]
        }
        for name, targets in entity.relations.items()
    }
    return {"type": entity.name, "relations": relations, "metadata": {"relations": direct}}


def _userset(rewrite: Rewrite) -> dict[str, Any]:
    match rewrite:
        case ComputedUserset(name):
            return {"computedUserset": {"relation": name}}
        case Arrow(relation, name):
            return {"tupleToUserset": {"tupleset": {"relation": relation}, "computedUserset": {"relation": name}}}
        case SetOperation(RewriteOperator.EXCLUSION):
            base, excluded = rewrite.sides
            return {"difference": {"base": _userset(base), "subtract": _userset(excluded)}}
        case SetOperation(operator):
            operands = [_userset(operand) for operand in _operands(rewrite, operator)]
            return {"union" if operator is RewriteOperator.UNION else "intersection": {"child": operands}}
        case _:
            raise ValueError(f"OpenFGA has no {type(rewrite).__name__}: {rewrite}")


def _operands(rewrite: Rewrite, operator: RewriteOperator) -> Sequence[Rewrite]:
    """Flatten a chain of one operator into its operands, since OpenFGA limits the depth of expressions."""
    if isinstance(rewrite, SetOperation) and rewrite.operator is operator:
        return [part for operand in rewrite.operands for part in _operands(operand, operator)]
    return (rewrite,)
