"""SpiceDB is measured through its gRPC API, here served by a fake that answers with Ringward's engine."""

# ruff: noqa: N802 - methods are named by the API
from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from importlib import import_module
from pathlib import Path
from typing import Any

import grpc.aio
import pytest

from ringward.bench.operations import Check, RequestFailed, Write, is_expected
from ringward.bench.systems.spicedb import SpiceDbEndpoint, pb, spicedb, spicedb_schema, v1
from ringward.bench.systems.system import RunningSystem, batches
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from tests.bench.systems.answering import ANN, PLAN, agrees, answers_all, status_of, takes_writes
from tests.bench.systems.small_dataset import SCHEMA, SmallDataset, Store
from tests.support.patience import PATIENCE_S

# Not by import statements, which would come first: authzed can be imported after bench.systems.spicedb.
authzed_grpc: Any = import_module("authzed.api.v1.permission_service_pb2_grpc")
schema_grpc: Any = import_module("authzed.api.v1.schema_service_pb2_grpc")

KEY = "sesame"
HAS = v1.CheckPermissionResponse.PERMISSIONSHIP_HAS_PERMISSION
HAS_NOT = v1.CheckPermissionResponse.PERMISSIONSHIP_NO_PERMISSION


class FakePermissions(authzed_grpc.PermissionsServiceServicer):  # type: ignore[misc]  # it has no types
    """Keeps relationships, whole and in the order written; refuses whoever has not the key or wants stale answers."""

    def __init__(self, store: Store) -> None:
        self.store = store
        self.updates: list[int] = []
        self.imports: list[list[int]] = []  # the sizes of the requests of each stream

    async def ImportBulkRelationships(self, requests: Any, context: Any) -> Any:
        await _admit(context)
        self.imports.append([])
        async for request in requests:
            self.imports[-1].append(len(request.relationships))
            for found in request.relationships:
                row = RelationTuple(*_entity(found.resource), found.relation, *_subject(found.subject))
                if row in self.store.rows:
                    await context.abort(grpc.StatusCode.ALREADY_EXISTS, "it is stored")
                self.store.write(row)
        return pb.ImportBulkRelationshipsResponse()

    async def ExportBulkRelationships(self, request: Any, context: Any) -> AsyncIterator[Any]:  # noqa: ARG002
        await _admit(context)
        for batch in batches(self.store.rows):
            yield pb.ExportBulkRelationshipsResponse(relationships=[v1.Relationship() for _ in batch])

    async def WriteRelationships(self, request: Any, context: Any) -> Any:
        await _admit(context)
        self.updates.append(len(request.updates))
        for update in request.updates:
            found = update.relationship
            row = RelationTuple(*_entity(found.resource), found.relation, *_subject(found.subject))
            if update.operation == v1.RelationshipUpdate.OPERATION_DELETE:
                del self.store.rows[row]
            else:
                assert update.operation == v1.RelationshipUpdate.OPERATION_TOUCH
                self.store.write(row)
        return v1.WriteRelationshipsResponse()

    async def DeleteRelationships(self, request: Any, context: Any) -> Any:
        await _admit(context)
        kind = request.relationship_filter.resource_type
        for row in [row for row in self.store.rows if row.entity_type == kind]:
            del self.store.rows[row]
        return v1.DeleteRelationshipsResponse()

    async def CheckPermission(self, request: Any, context: Any) -> Any:
        await _admit(context)
        assert request.consistency.fully_consistent
        (allowed,) = await self.store.allowed([_question(request)])
        return v1.CheckPermissionResponse(permissionship=HAS if allowed else HAS_NOT)

    async def LookupResources(self, request: Any, context: Any) -> AsyncIterator[Any]:
        await _admit(context)
        assert request.consistency.fully_consistent
        subject = _subject(request.subject)
        for name in await self.store.entities(request.resource_object_type, request.permission, subject):
            yield v1.LookupResourcesResponse(resource_object_id=name)


class FakeSchema(schema_grpc.SchemaServiceServicer):  # type: ignore[misc]  # it has no types
    """Keeps the schema; will not take another while there are relationships."""

    def __init__(self, store: Store) -> None:
        self.store = store
        self.written: list[str] = []

    async def WriteSchema(self, request: Any, context: Any) -> Any:
        await _admit(context)
        if self.store.rows:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, "there are relationships under the schema")
        self.written.append(request.schema)
        return v1.WriteSchemaResponse()


class FakeSpiceDb:
    """A server at an address."""

    def __init__(self, address: str, permissions: FakePermissions, schema: FakeSchema) -> None:
        self.address = address
        self.permissions = permissions
        self.schema = schema

    @classmethod
    @asynccontextmanager
    async def serving(cls) -> AsyncIterator[FakeSpiceDb]:
        store = Store()
        permissions, schema = FakePermissions(store), FakeSchema(store)
        server = grpc.aio.server()
        authzed_grpc.add_PermissionsServiceServicer_to_server(permissions, server)
        schema_grpc.add_SchemaServiceServicer_to_server(schema, server)
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        try:
            yield cls(f"127.0.0.1:{port}", permissions, schema)
        finally:
            await server.stop(None)


@asynccontextmanager
async def running(fake: FakeSpiceDb, folder: Path) -> AsyncIterator[RunningSystem]:
    async with spicedb(fake.address, KEY).start(folder, lambda: pytest.fail("it needs no database")) as system:
        yield system


async def test_all_supported_operations_work_through_the_spicedb_api(tmp_path: Path) -> None:
    async with FakeSpiceDb.serving() as fake, running(fake, tmp_path) as system:
        endpoint = await answers_all(system.load)
        await takes_writes(endpoint)
        assert fake.schema.written == [spicedb_schema(SCHEMA)]


async def test_data_is_deleted_before_the_next_load_and_on_exit(tmp_path: Path) -> None:
    async with FakeSpiceDb.serving() as fake:
        async with running(fake, tmp_path) as system:
            await system.load(SmallDataset())
            endpoint = await system.load(SmallDataset(rows=(RelationTuple("folder", "top", "owner", "user", "ann"),)))
            await agrees(endpoint, [Check(Question(EntityRef("folder", "top"), "view", ANN))], [True])
            assert len(fake.permissions.store.rows) == 1
        assert not fake.permissions.store.rows


async def test_a_delete_removes_its_relationship(tmp_path: Path) -> None:
    kept, deleted = (RelationTuple("folder", "top", "owner", "user", name) for name in ("ann", "ben"))
    async with FakeSpiceDb.serving() as fake, running(fake, tmp_path) as system:
        endpoint = await system.load(SmallDataset(rows=(kept, deleted)))
        await agrees(endpoint, [Write((), deletes=deleted)], [None])
        assert list(fake.permissions.store.rows) == [kept]


async def test_many_relationships_are_written_in_batches(tmp_path: Path) -> None:
    rows = tuple(RelationTuple("group", "all", "member", "user", f"u{number}") for number in range(1_200))
    async with FakeSpiceDb.serving() as fake, running(fake, tmp_path) as system:
        await system.load(SmallDataset(rows=rows))
        assert sorted(fake.permissions.updates) == [200, 500, 500]
        assert set(fake.permissions.store.rows) == set(rows)


async def test_an_import_sends_ten_requests_in_each_stream(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ringward.bench.systems.spicedb._IMPORT_ROWS_PER_REQUEST", 3)
    rows = [RelationTuple("group", "all", "member", "user", f"u{number}") for number in range(34)]
    async with FakeSpiceDb.serving() as fake, running(fake, tmp_path) as system:
        assert system.prepare_import is not None
        bulk_import = await system.prepare_import(SmallDataset(rows=()), rows, tmp_path)
        await bulk_import.run(PATIENCE_S)
        assert fake.permissions.imports == [[3] * 10, [3, 1]]
        assert list(fake.permissions.store.rows) == rows
        assert await bulk_import.count(PATIENCE_S) == 34
        with pytest.raises(RequestFailed):
            await bulk_import.run(PATIENCE_S)


async def test_a_wrong_key_reports_the_status_name() -> None:
    async with FakeSpiceDb.serving() as fake:
        endpoint = SpiceDbEndpoint((fake.address,), "open")
        assert await status_of(endpoint, Check(Question(PLAN, "view", ANN))) == "UNAUTHENTICATED"


async def test_a_load_that_is_refused_fails(tmp_path: Path) -> None:
    async with FakeSpiceDb.serving() as fake, running(fake, tmp_path) as system:
        fake.permissions.store.write(RelationTuple("folder", "top", "owner", "user", "ann"))
        with pytest.raises(RequestFailed, match="there are relationships"):
            await system.load(SmallDataset())


def test_a_reply_without_a_verdict_is_rejected() -> None:
    endpoint = SpiceDbEndpoint(("127.0.0.1:1",), KEY)
    check = Check(Question(PLAN, "view", ANN), expected=True)
    nothing = v1.CheckPermissionResponse().SerializeToString()
    yes, no = (v1.CheckPermissionResponse(permissionship=it).SerializeToString() for it in (HAS, HAS_NOT))
    assert [is_expected(endpoint, check, reply) for reply in ([nothing], [yes], [no], [b"\xff"], [], [yes, yes])] == [
        *(False, True),
        *(False, False, False, False),
    ]
    with pytest.raises(ValueError, match="expected a result"):
        endpoint.answer(check, [nothing])


def test_a_schema_is_translated_to_spicedb_syntax() -> None:
    assert (
        spicedb_schema(SCHEMA)
        == """definition user {
}

definition group {
  relation member: user | group#member
}

definition folder {
  relation parent: folder
  relation owner: user
  relation viewer: user | group#member
  permission view = (viewer + owner) + parent->view
}

definition document {
  relation parent: folder
  relation blocked: user | group#member
  relation cleared: user
  permission view = parent->view - blocked
  permission sign = view & (cleared - blocked)
}"""
    )


def test_a_schema_with_attributes_is_refused() -> None:
    with pytest.raises(ValueError, match="SpiceDB has no ComputedAttribute"):
        spicedb_schema("entity user {}\nentity document {\n attribute public boolean\n permission view = public\n}")


async def _admit(context: Any) -> None:
    if dict(context.invocation_metadata()).get("authorization") != f"Bearer {KEY}":
        await context.abort(grpc.StatusCode.UNAUTHENTICATED, "who is that?")


def _question(request: Any) -> Question:
    return Question(_entity(request.resource), request.permission, _subject(request.subject))


def _entity(found: Any) -> EntityRef:
    return EntityRef(found.object_type, found.object_id)


def _subject(found: Any) -> SubjectRef:
    return SubjectRef(*_entity(found.object), found.optional_relation)
