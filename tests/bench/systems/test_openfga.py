"""OpenFGA's requests over gRPC, and over HTTP to a fake that answers with Ringward's engine."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from openfga_sdk import ApiClient, Configuration, models

from ringward.bench.operations import Check, LookupEntities, Operation, RequestFailed, Write, is_expected
from ringward.bench.systems.openfga import OpenFgaEndpoint, openfga, openfga_model
from ringward.bench.systems.system import RunningSystem
from ringward.bench.workloads.drive import DRIVE_SCHEMA
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.tools.local.postgres_server import PostgresServer
from tests.bench.systems.answering import ANN, PLAN, answers_all, status_of, takes_writes
from tests.bench.systems.small_dataset import SCHEMA, SmallDataset, Store
from tests.support.processes import free_port

ROW = RelationTuple("document", "plan", "viewer", "group", "all", "member")
CONFIGURATION = Configuration(api_url="http://127.0.0.1:1")
NOWHERE = OpenFgaEndpoint(("127.0.0.1:1",), "store", "model")


class FakeOpenFga:
    """Stores by id, each with a model; refuses what names another model, and a tuple twice in one write."""

    def __init__(self) -> None:
        self.address = ""
        self.takes_models = True
        self.stores: list[Store] = []
        self.models: list[Any] = []
        self.writes: list[int] = []

    @classmethod
    @asynccontextmanager
    async def serving(cls) -> AsyncIterator[FakeOpenFga]:
        fake, port = cls(), free_port()
        app = web.Application()
        app.router.add_post("/stores", fake.create_store)
        app.router.add_post("/stores/{store}/authorization-models", fake.write_model)
        for path in ("check", "list-objects", "write"):
            app.router.add_post(f"/stores/{{store}}/{path}", getattr(fake, path.replace("-", "_")))
        runner = web.AppRunner(app)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", port).start()
        fake.address = f"127.0.0.1:{port}"
        try:
            yield fake
        finally:
            await runner.cleanup()

    async def create_store(self, request: web.Request) -> web.Response:
        self.stores.append(Store())
        name = (await request.json())["name"]
        times = {"created_at": "2024-01-01T00:00:00Z", "updated_at": "2024-01-01T00:00:00Z"}
        return web.json_response({"id": _id_of(len(self.stores) - 1), "name": name, **times}, status=201)

    async def write_model(self, request: web.Request) -> web.Response:
        if not self.takes_models:
            refusal = {"code": "invalid_authorization_model", "message": "not this one"}
            return web.json_response(refusal, status=400)
        self.models.append(await request.json())
        return web.json_response({"authorization_model_id": _id_of(len(self.models) - 1)}, status=201)

    async def check(self, request: web.Request) -> web.Response:
        store, body = await self._admitted(request)
        (allowed,) = await store.allowed([_question(body["tuple_key"])])
        return web.json_response({"allowed": allowed, "resolution": ""})

    async def list_objects(self, request: web.Request) -> web.Response:
        store, body = await self._admitted(request)
        found = await store.entities(body["type"], body["relation"], SubjectRef.parse(body["user"]))
        return web.json_response({"objects": [f"{body['type']}:{name}" for name in found]})

    async def write(self, request: web.Request) -> web.Response:
        store, body = await self._admitted(request)
        rows = [_row(key) for key in body["writes"]["tuple_keys"]]
        assert len(set(rows)) == len(rows)
        if body["writes"]["on_duplicate"] != "ignore" and any(row in store.rows for row in rows):
            raise web.HTTPBadRequest(text="cannot write a tuple which already exists")
        self.writes.append(len(rows))
        for row in rows:
            store.write(row)
        return web.json_response({})

    async def _admitted(self, request: web.Request) -> tuple[Store, Any]:
        store, body = request.match_info["store"], await request.json()
        if body["authorization_model_id"] != store:
            raise web.HTTPBadRequest(text="there is no such model")
        return self.stores[[_id_of(number) for number in range(len(self.stores))].index(store)], body


@asynccontextmanager
async def running(fake: FakeOpenFga, folder: Path) -> AsyncIterator[RunningSystem]:
    def start_postgres() -> PostgresServer:
        pytest.fail("the server at the address has its own")

    async with openfga(fake.address).start(folder, start_postgres) as system:
        yield system


async def test_all_supported_operations_work_through_the_openfga_api(tmp_path: Path) -> None:
    async with FakeOpenFga.serving() as fake, running(fake, tmp_path) as system:
        endpoint = await answers_all(system.load)
        await takes_writes(endpoint)
        (model,) = fake.models
        assert model == openfga_model(SCHEMA)


async def test_each_load_has_a_store_of_its_own(tmp_path: Path) -> None:
    rows = tuple(RelationTuple("group", "all", "member", "user", f"u{number}") for number in range(700))
    async with FakeOpenFga.serving() as fake, running(fake, tmp_path) as system:
        await system.load(SmallDataset())
        await system.load(SmallDataset(rows=rows))
        assert [len(store.rows) for store in fake.stores] == [len(SmallDataset().rows), len(rows)]
        assert sorted(fake.writes) == [len(SmallDataset().rows), 200, 500]


async def test_a_rejected_request_reports_the_http_status(tmp_path: Path) -> None:
    async with FakeOpenFga.serving() as fake, running(fake, tmp_path) as system:
        endpoint = await system.load(SmallDataset())
        other = OpenFgaEndpoint(endpoint.addresses, endpoint.store, "another")
        assert await status_of(other, Check(Question(PLAN, "view", ANN))) == "HTTP_400"


async def test_a_call_to_an_unreachable_server_fails() -> None:
    assert await status_of(NOWHERE, Check(Question(PLAN, "view", ANN))) == "UNAVAILABLE"


async def test_a_model_that_is_refused_fails_the_load(tmp_path: Path) -> None:
    async with FakeOpenFga.serving() as fake, running(fake, tmp_path) as system:
        fake.takes_models = False
        with pytest.raises(RequestFailed, match="invalid_authorization_model") as failed:
            await system.load(SmallDataset())
        assert failed.value.status == "HTTP"


async def test_loading_into_an_unreachable_server_fails(tmp_path: Path) -> None:
    with pytest.raises(RequestFailed) as failed:
        async with openfga("127.0.0.1:1").start(tmp_path, lambda: pytest.fail("it needs none")) as system:
            await system.load(SmallDataset())
    assert failed.value.status == "UNAVAILABLE"


def test_a_schema_with_attributes_is_an_error() -> None:
    with pytest.raises(ValueError, match="OpenFGA has no ComputedAttribute"):
        openfga_model("entity user {}\nentity document {\n attribute public boolean\n permission view = public\n}")


def made(kind: str, **values: Any) -> Any:
    """A model of the SDK, which has no types."""
    return getattr(models, kind)(**values, local_vars_configuration=CONFIGURATION)


def question_key() -> Any:
    return made("CheckRequestTupleKey", user="user:ann", relation="view", object="document:plan")


def row_key() -> Any:
    return made("TupleKey", user="group:all#member", relation="viewer", object="document:plan")


MODEL = {"authorization_model_id": NOWHERE.model}
SAME_AS_THE_SDK: list[tuple[Operation, Any]] = [
    (
        Check(Question(PLAN, "view", ANN)),
        made("CheckRequest", tuple_key=question_key(), **MODEL),
    ),
    (
        LookupEntities("document", "view", ANN),
        made("ListObjectsRequest", type="document", relation="view", user="user:ann", **MODEL),
    ),
    (
        Write((ROW,)),
        made(
            "WriteRequest",
            writes=made("WriteRequestWrites", tuple_keys=[row_key()], on_duplicate="ignore"),
            **MODEL,
        ),
    ),
]


@pytest.mark.parametrize(("operation", "body"), SAME_AS_THE_SDK, ids=lambda value: type(value).__name__)
async def test_bodies_are_those_the_sdk_would_send(operation: Operation, body: Any) -> None:
    client: Any = ApiClient
    async with client(CONFIGURATION) as sdk:
        sent = sdk.sanitize_for_serialization(body)
    assert json.loads(NOWHERE.request(operation).body) == sent


@pytest.mark.parametrize("reply", [b"{}", b"[]", b"null", b"no JSON", b""])
@pytest.mark.parametrize("operation", [each for each, _ in SAME_AS_THE_SDK[:2]], ids=lambda it: type(it).__name__)
def test_a_malformed_reply_is_rejected(operation: Operation, reply: bytes) -> None:
    assert not is_expected(NOWHERE, operation, [reply])
    with pytest.raises(ValueError, match=r".*"):
        NOWHERE.answer(operation, [reply])


def test_a_verdict_is_compared_with_the_expected_one() -> None:
    check = Check(Question(PLAN, "view", ANN), expected=False)
    assert is_expected(NOWHERE, check, [b'{"allowed": false}'])
    assert not is_expected(NOWHERE, check, [b'{"allowed": true}'])


OVER_GRPC = replace(NOWHERE, transport="grpc")
ROW_KEY = b"\x0a\x29\x0a\x10group:all#member\x12\x06viewer\x1a\x0ddocument:plan"


@pytest.mark.parametrize(
    ("operation", "method", "fields"),
    [
        (
            Check(Question(PLAN, "view", ANN)),
            "Check",
            b"\x12\x1f\x0a\x08user:ann\x12\x04view\x1a\x0ddocument:plan\x22\x05model",
        ),
        (
            LookupEntities("document", "view", ANN),
            "ListObjects",
            b"\x12\x05model\x1a\x08document\x22\x04view\x2a\x08user:ann",
        ),
        (Write((ROW,)), "Write", b"\x12\x33" + ROW_KEY + b"\x12\x06ignore\x22\x05model"),
        (Write((), deletes=ROW), "Write", b"\x1a\x2b" + ROW_KEY + b"\x22\x05model"),
    ],
    ids=["check", "lookup", "write", "delete"],
)
def test_grpc_requests_have_the_field_numbers_of_openfga(operation, method, fields):
    request = OVER_GRPC.request(operation)
    assert (request.method, request.body) == (f"/openfga.v1.OpenFGAService/{method}", b"\x0a\x05store" + fields)


def test_grpc_responses_are_decoded():
    check = Check(Question(PLAN, "view", ANN))
    assert OVER_GRPC.answer(check, [b"\x08\x01"]) is True
    assert OVER_GRPC.answer(check, [b""]) is False
    lookup = LookupEntities("document", "view", ANN)
    assert OVER_GRPC.answer(lookup, [b"\x0a\x0ddocument:plan\x0a\x0ddocument:memo"]) == {"plan", "memo"}
    with pytest.raises(ValueError, match="expected a response of Check"):
        OVER_GRPC.answer(check, [b"\xff"])


def test_the_drive_schema_is_a_model_with_every_relation_and_chains_that_are_flat() -> None:
    types = {each["type"]: each for each in openfga_model(DRIVE_SCHEMA)["type_definitions"]}
    assert set(types) == {"user", "group", "folder", "document"}
    assert types["user"] == {"type": "user"}
    folder = types["folder"]
    assert folder["metadata"]["relations"]["viewer"] == {
        "directly_related_user_types": [{"type": "user"}, {"type": "group", "relation": "member"}]
    }
    parent_edit = {"tupleToUserset": {"tupleset": {"relation": "parent"}, "computedUserset": {"relation": "edit"}}}
    owner, editor = ({"computedUserset": {"relation": name}} for name in ("owner", "editor"))
    assert folder["relations"]["edit"] == {"union": {"child": [owner, editor, parent_edit]}}
    assert folder["relations"]["owner"] == {"this": {}}
    document = types["document"]["relations"]
    assert document["view"]["difference"]["subtract"] == {"computedUserset": {"relation": "blocked"}}
    assert len(document["view"]["difference"]["base"]["union"]["child"]) == 3
    assert [set(part) for part in document["sign"]["intersection"]["child"]] == [{"computedUserset"}] * 2


def _id_of(number: int) -> str:
    """As OpenFGA's: the SDK wants ULIDs."""
    return f"01ARZ3NDEKTSV4RRFFQ69G5F{number:02}"


def _question(key: Any) -> Question:
    return Question(EntityRef.parse(key["object"]), key["relation"], SubjectRef.parse(key["user"]))


def _row(key: Any) -> RelationTuple:
    return RelationTuple.parse(f"{key['object']}#{key['relation']}@{key['user']}")
