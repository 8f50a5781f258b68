"""With default settings, an old snap token or page token hides no later revocation from any question."""

import json
from contextlib import asynccontextmanager
from dataclasses import replace

import aiohttp
import grpc
import pytest

from ringward.api.settings import RestSettings
from ringward.node.node import open_node
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.client import Client, check_request

SCHEMA = """
entity user {}
entity doc {
  relation viewer @user @user:*
  relation banned @user
  permission view = viewer not banned
}
"""
RENAMING = SCHEMA.replace("relation banned @user", "relation barred @user renamed from banned").replace(
    "not banned", "not barred"
)
DOC = {"type": "doc", "id": "a"}
ANN = {"type": "user", "id": "ann"}
CHECK = {"entity": DOC, "permission": "view", "subject": ANN}
ENTITIES = {"entity_type": "doc", "permission": "view", "subject": ANN}
SUBJECTS = {"entity": DOC, "permission": "view", "subject_reference": {"type": "user"}}
# By route: the request, and a text that the response has only if Ann is allowed.
QUESTIONS = {
    "check": (CHECK, "RESULT_ALLOWED"),
    "bulk-check": ({"items": [CHECK]}, "RESULT_ALLOWED"),
    "decide": ({"items": [CHECK]}, "RESULT_ALLOWED"),
    "explain": (CHECK, '[{"can": "CHECK_RESULT_ALLOWED"'),
    "subject-permission": ({"entity": DOC, "subject": ANN}, '"view": "CHECK_RESULT_ALLOWED"'),
    "expand": ({"entity": DOC, "permission": "viewer"}, '"ann"'),
    "lookup-entity": (ENTITIES, '"a"'),
    "lookup-entity-stream": (ENTITIES, '"a"'),
    "lookup-subject": (SUBJECTS, '"ann"'),
    "subjects": (SUBJECTS, '"ann"'),
    "filter": (ENTITIES, '"condition": {"operator": "OPERATOR_IN", "values": ["a"]'),
}
AT_SNAPSHOT = {"ringward-at-snapshot": "true"}


class Caller(Client):
    """Calls over gRPC and REST."""

    def __init__(self, channel, session):
        super().__init__(channel)
        self._session = session

    async def post(self, path, body, headers=None, status=200):
        """The JSON values of a response."""
        async with self._session.post(path, json=body, headers=headers) as response:
            text = await response.text()
            assert response.status == status, text
        return [json.loads(line) for line in text.splitlines()]

    async def ask(self, route, body, headers=None, status=200, **metadata):
        depth = {} if route == "expand" else {"depth": 20}
        body = {"metadata": depth | metadata, **body}
        return await self.post(f"/v1/tenants/t1/permissions/{route}", body, headers, status)

    async def allowing(self, token, headers=None):
        """The routes that allow Ann."""
        return {
            route
            for route, (body, sign) in QUESTIONS.items()
            if sign in json.dumps(await self.ask(route, body, headers, snap_token=token))
        }

    async def page(self, route, token="", headers=None, **metadata):
        """Up to two ids, and the next page's token."""
        body = QUESTIONS[route][0] | {"page_size": 2, "continuous_token": token}
        found = await self.ask(route, body, headers, **metadata)
        if route == "lookup-entity-stream":
            results = [each["result"] for each in found]
            return [each["entity_id"] for each in results], results[-1]["continuous_token"] if results else ""
        (page,) = found
        return page.get("entity_ids") or page.get("subject_ids") or [], page["continuous_token"]

    async def revoke(self, **where):
        await self.call("Data.Delete", pb.DataDeleteRequest(tenant_id="t1", tuple_filter=where, attribute_filter={}))


@asynccontextmanager
async def calling(settings):
    async with (
        open_node(replace(settings, http=RestSettings(port=0))) as node,
        grpc.aio.insecure_channel(node.grpc_address) as channel,
        aiohttp.ClientSession(node.rest_url) as session,
    ):
        caller = Caller(channel, session)
        caller.version = await caller.write_schema(SCHEMA)
        yield caller


@pytest.fixture
async def caller(node_settings, any_store):
    async with calling(replace(node_settings, database=any_store)) as found:
        yield found


def rows(relation, route, ids):
    """Rows that name these ids in the list of a route."""
    return [f"doc:{one}#{relation}@user:ann" if "entity" in route else f"doc:a#{relation}@user:{one}" for one in ids]


each_list = pytest.mark.parametrize("route", ["lookup-entity", "lookup-entity-stream", "lookup-subject", "subjects"])


async def test_every_question_sees_a_later_revocation(caller):
    token = await caller.write("doc:a#viewer@user:ann")
    assert await caller.allowing(token) == {*QUESTIONS}
    await caller.revoke(entity={"type": "doc", "ids": ["a"]})
    assert await caller.allowing(token) == set()
    assert await caller.allowing(token, AT_SNAPSHOT) == {*QUESTIONS} - {"filter"}
    assert await caller.allowing(token, {"ringward-at-snapshot": "false"}) == set()


async def test_every_question_sees_a_later_ban(caller):
    token = await caller.write("doc:a#viewer@user:ann")
    await caller.write("doc:a#banned@user:ann")
    assert await caller.allowing(token) == {"expand"}


async def test_a_node_at_snapshot_answers_at_the_token(node_settings):
    async with calling(replace(node_settings, advances_tokens=False)) as caller:
        token = await caller.write(*rows("viewer", "lookup-entity", "abcd"))
        _, cursor = await caller.page("lookup-entity")
        await caller.revoke(entity={"type": "doc"})
        assert await caller.allowing(token) == {*QUESTIONS} - {"filter"}
        await caller.write_schema(SCHEMA.replace("not banned", "and banned"))
        assert await caller.page("lookup-entity", cursor) == (["c", "d"], "")


async def test_explain_refuses_a_malformed_token(caller):
    (refusal,) = await caller.ask("explain", CHECK, status=400, snap_token="?")
    assert "malformed snap token" in json.dumps(refusal)


@pytest.mark.both_transports
async def test_a_repeated_check_never_gets_the_answer_for_the_other_meaning_of_its_token(client):
    token = await client.write("doc:a#owner@user:ann")
    await client.write("doc:a#blocked@user:ann")
    past = client.at_snapshot()
    request = check_request("doc:a#view@user:ann", snap_token=token)
    for asker, expected in 2 * [(past, base.CHECK_RESULT_ALLOWED), (client, base.CHECK_RESULT_DENIED)]:
        assert [(await asker.call("Permission.Check", request)).can for _ in range(5)] == 5 * [expected]


@each_list
async def test_a_later_page_reads_the_newest_data(caller, route):
    await caller.write(*rows("viewer", route, "bcdegh"))
    first, cursor = await caller.page(route)
    await caller.write(*rows("banned", route, "bd"), *rows("viewer", route, "af"))
    assert (await caller.page(route, cursor, AT_SNAPSHOT))[0] == ["d", "e"]
    second, cursor = await caller.page(route, cursor)
    assert first + second == ["b", "c", "e", "f"]
    await caller.revoke(entity={"type": "doc"})
    assert await caller.page(route, cursor) == ([], "")


@each_list
async def test_a_later_page_uses_the_latest_schema_unless_it_names_a_version(caller, route):
    await caller.write(*rows("viewer", route, "abcd"), *rows("banned", route, "d"))
    _, cursor = await caller.page(route)
    await caller.write_schema(SCHEMA.replace("viewer not banned", "viewer and banned"))
    assert await caller.page(route, cursor) == (["d"], "")
    assert await caller.page(route, cursor, schema_version=caller.version) == (["c"], "")


@each_list
async def test_a_list_continues_through_a_rename(caller, route):
    await caller.write(*rows("viewer", route, "abcdefg"), *rows("banned", route, "c"))
    found, cursor = await caller.page(route)
    await caller.write_schema(RENAMING)
    await caller.write(*rows("barred", route, "e"))
    while cursor:
        ids, cursor = await caller.page(route, cursor)
        found += ids
    assert found == [*"abdfg"]


async def test_a_list_of_exceptions_never_continues_as_a_list_of_subjects(caller):
    await caller.write("doc:a#viewer@user:*", "doc:a#viewer@user:z", *rows("banned", "subjects", "abcdf"))
    _, cursor = await caller.page("subjects")
    await caller.write("doc:a#banned@user:e")
    body = SUBJECTS | {"page_size": 2, "continuous_token": cursor}
    (page,) = await caller.ask("subjects", body | {"page_size": 5})
    assert (page["everyone"], page["excluded_ids"]) == (True, [*"cdef"])
    await caller.revoke(entity={"type": "doc"}, subject={"type": "user", "ids": ["*"]})
    (refusal,) = await caller.ask("subjects", body, status=400)
    assert "begin the list anew" in json.dumps(refusal)


@pytest.mark.parametrize(("searched", "route"), [("resource", "lookup-entity"), ("subject", "subjects")])
async def test_a_later_page_of_an_authzen_search_sees_a_ban(caller, searched, route):
    await caller.write(*rows("viewer", route, "abcd"))
    search = {"subject": ANN, "action": {"name": "view"}, "resource": DOC, "page": {"limit": 2}}
    search[searched] = {"type": search[searched]["type"]}
    path = f"/access/v1/search/{searched}"
    (first,) = await caller.post(path, search)
    await caller.write(*rows("banned", route, "c"))
    (second,) = await caller.post(path, search | {"page": {"token": first["page"]["next_token"]}})
    assert [each["id"] for each in first["results"] + second["results"]] == [*"abd"]


async def test_reads_of_rows_stay_at_the_token(caller):
    token = await caller.write("doc:a#viewer@user:ann")
    await caller.revoke(entity={"type": "doc"})
    read = pb.RelationshipReadRequest(tenant_id="t1", metadata={"snap_token": token}, filter={})
    assert len((await caller.call("Data.ReadRelationships", read)).tuples) == 1
    (counted,) = await caller.post("/v1/tenants/t1/relationships/count", {"snap_token": token})
    assert counted["count"] == "1"
