"""While two nodes write and check, a cascade deletes exactly the naive rows of the state right before its commit."""

import asyncio
from collections import Counter
from contextlib import AsyncExitStack
from itertools import count, product

import grpc
import pytest

from ringward.convert import attribute_from_proto, tuple_from_proto
from ringward.engine.decisions import ALLOWED
from ringward.model.attributes import Attribute
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.node.settings import DatabaseEngine
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import changes_pb2
from ringward.schema.compiler import compile_schema
from tests.corrections.undo_calls import as_call, call
from tests.support.client import explanation, tuple_message
from tests.support.customers import LINKS, SCHEMA, cascade_call, naive_cascade
from tests.support.insight_calls import client_of
from tests.support.insight_nodes import running
from tests.support.naive import NaiveEvaluator
from tests.support.seeds import seeded

COMPILED = compile_schema(SCHEMA)
ACME = EntityRef("organization", "acme")
BELONGS_TO = {tuple(each.split("#")) for each in LINKS}
USERS = ("ann", "bob")
DOCS = [EntityRef("doc", each) for each in "1234"]
QUESTIONS = [
    Question(doc, name, SubjectRef("user", id_)) for doc, name, id_ in product(DOCS, ("view", "download"), USERS)
]
# The writers never touch these rows. The guest may not download before the cascade or after it, but could in between.
GUARDED = ("folder:own#organization@organization:acme", "doc:own#folder@folder:own", "doc:own#viewer@user:guest")
FROZEN = "organization:acme$is_frozen|boolean:true"
ROWS = [
    *(
        f"{each}#organization@organization:{id_}"
        for each in ("folder:a", "folder:b", "team:t")
        for id_ in ("acme", "b")
    ),
    *(f"folder:{one}#parent@folder:{other}" for one, other in ("ab", "ca", "cb", "bc")),
    *(f"{doc}#folder@folder:{id_}" for doc in DOCS for id_ in "ac"),
    *(f"{doc}#viewer@{each}" for doc in DOCS for each in ("user:*", "team:t#member")),
    *(f"{doc}#blocked@{each}" for doc in DOCS[:2] for each in ("user:ann", "team:t#member")),
    *(f"{each}@user:{id_}" for each in ("team:t#member", "organization:acme#admin") for id_ in USERS),
]


@pytest.mark.parametrize("histories", [8, pytest.param(150, marks=pytest.mark.extended)])
async def test_a_cascade_agrees_with_the_naive_evaluator(stored_in, histories):
    seen = Counter()
    async with AsyncExitStack() as stack:
        first = second = await stack.enter_async_context(running(stored_in))
        if stored_in.engine is DatabaseEngine.POSTGRES:
            second = await stack.enter_async_context(running(stored_in))
        clients = [client_of(node.channel) for node in (first, second)]
        for number in count():
            if number >= histories and seen["lifted"] and seen["lifted none"] and seen["changed since the plan"]:
                break
            assert number < histories + 100, seen
            await RacingCascade(f"t{number}-", clients, seeded(f"{stored_in.engine} {number}"), seen).run()


def allowed(rows, questions):
    tuples = [row for row in rows if isinstance(row, RelationTuple)]
    naive = NaiveEvaluator(COMPILED, tuples, [row for row in rows if isinstance(row, Attribute)])
    return {each for each in questions if naive.outcome(each) == ALLOWED}


class RacingCascade:
    def __init__(self, tenant, clients, random, seen):
        self._tenant = tenant
        self._clients = clients
        self._random = random
        self._seen = seen
        self._is_over = False

    async def run(self):
        client = self._clients[0]
        await client.write_schema(SCHEMA, self._tenant)
        rows = self._random.sample(ROWS, len(ROWS) // 2)
        await client.write(*GUARDED, *rows, attributes=[FROZEN], tenant=self._tenant)
        async with asyncio.TaskGroup() as group:
            for each in self._clients:
                group.create_task(self._keep_writing(each))
                group.create_task(self._keep_checking(each))
            try:
                plan, result = await self._cascade(as_call(client, "cascade"))
            finally:
                self._is_over = True
        self._seen["changed since the plan"] += plan.summary.deleted != result.summary.deleted
        self._seen["lifted" if result.restrictions else "lifted none"] += 1
        await self._verify(result)

    async def _cascade(self, client):
        while True:
            plan = await cascade_call(client, "Plan", tenant=self._tenant)
            fields = {"plan_id": plan.summary.plan_id, "lift_restrictions": bool(plan.restrictions)}
            try:
                result = await cascade_call(client, "Apply", tenant=self._tenant, **fields)
            except grpc.aio.AioRpcError as error:
                if "is outdated" not in explanation(error):
                    raise
                continue
            assert {each.row for each in result.restrictions} == {each.row for each in plan.restrictions}
            return plan, result

    async def _keep_writing(self, client):
        while not self._is_over:
            row = {"tuple": tuple_message(self._random.choice(ROWS))}
            change = {self._random.choice(["relationships", "deletes"]): [row]}
            await client.call("Changes.Apply", changes_pb2.ApplyRequest(tenant_id=self._tenant, **change))

    async def _keep_checking(self, client):
        while not self._is_over:
            assert not await client.can("doc:own#download@user:guest", tenant=self._tenant)

    async def _verify(self, result):
        other = self._clients[1]
        token = result.summary.snap_token
        after = await self._rows_at(token)
        # The plan of an undo has the rows that the history records for the cascade.
        entries = (await call(other, "Plan", tenant_id=self._tenant, request_id="cascade")).rows
        deleted = {(Attribute if "$" in row.key else RelationTuple).parse(row.earlier) for row in entries}
        before = after | deleted
        removed, shared, wanted = naive_cascade(before, [ACME], BELONGS_TO)

        assert deleted == wanted
        assert (result.summary.deleted, {each.entity for each in result.shared}) == (len(wanted), {*map(str, shared)})
        allowed_after = allowed(after, QUESTIONS)
        if not result.restrictions:
            assert allowed_after <= allowed(before, QUESTIONS)
        assert not {each.entity for each in allowed_after} & removed
        for each in QUESTIONS:
            text = f"{each.entity}#{each.permission}@{each.subject}"
            can = await other.at_snapshot().can(text, tenant=self._tenant, snap_token=token)
            assert can == (each in allowed_after), text

    async def _rows_at(self, token):
        fields = {"tenant_id": self._tenant, "metadata": {"snap_token": token}, "filter": {}, "page_size": 100}
        tuples = await self._clients[1].call("Data.ReadRelationships", pb.RelationshipReadRequest(**fields))
        attributes = await self._clients[1].call("Data.ReadAttributes", pb.AttributeReadRequest(**fields))
        return {*map(tuple_from_proto, tuples.tuples), *map(attribute_from_proto, attributes.attributes)}
