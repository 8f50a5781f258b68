"""Every answer equals the naive evaluator's through renames and back, while both names are written on two nodes.

The model knows only the old names, and nothing of renames. In each round a schema version is written, and at the same
time some documents are changed under any names, and the others are checked. Then everything is asked, in every way.
"""

import asyncio
import random
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from itertools import product

import grpc
import pytest

from ringward.cluster.invoker.routing.router import Forwarding
from ringward.convert import attribute_to_proto, relationship_from_proto, tuple_to_proto
from ringward.engine.decisions import ALLOWED
from ringward.model.attributes import Attribute
from ringward.model.check import Context, Question
from ringward.model.periods import ALWAYS, Period
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.node.node import open_node
from ringward.node.settings import ClusterSettings, DatabaseEngine, NodeSettings
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import changes_pb2, past_pb2, relationships_pb2
from ringward.schema.compiler import compile_schema
from tests.support.client import TENANT, Client, check_request, context, explanation
from tests.support.extended import if_extended
from tests.support.naive import NaiveEvaluator
from tests.support.processes import free_ports
from tests.support.renamed_schemas import LIVE, NEW, OLD

NEW_NAMES = {"member": "people", "blocked": "banned", "public": "open"}
SPELLINGS = {OLD: [{}], NEW: [NEW_NAMES], LIVE: [{}, NEW_NAMES, {"member": "people"}, {"blocked": "banned"}]}
VERSIONS = (LIVE, None, NEW, LIVE, LIVE, OLD, None, LIVE, NEW, None)
MODEL_SCHEMA = compile_schema(OLD)
USERS, TEAMS, DOCS = ("ann", "bob", "eve"), ("x", "y"), ("1", "2", "3", "4")
FAR = 2**32
PERIODS = (ALWAYS, ALWAYS, Period(FAR, None), Period(None, FAR))


@dataclass
class Model:
    periods: dict = field(default_factory=dict)  # by tuple
    public: dict = field(default_factory=dict)  # by document

    def copy(self):
        return Model({**self.periods}, {**self.public})

    def allows(self, doc, user, given=()):
        attributes = [Attribute.parse(f"doc:{name}$public|boolean:{value}") for name, value in self.public.items()]
        naive = NaiveEvaluator(MODEL_SCHEMA, [*self.periods], attributes, Context(given), periods=self.periods, time=1)
        return naive.outcome(Question(EntityRef("doc", doc), "view", SubjectRef("user", user))) == ALLOWED


def spelt(row, names):
    relation, subject_relation = (names.get(name, name) for name in (row.relation, row.subject_relation))
    return row._replace(relation=relation, subject_relation=subject_relation)


def rows_of(doc):
    subjects = [*(f"user:{user}" for user in USERS), *(f"team:{team}#member" for team in TEAMS)]
    return [RelationTuple.parse(f"doc:{doc}#{each}@{who}") for each in ("viewer", "blocked") for who in subjects]


def is_about_the_rename(error):
    return "rename of" in explanation(error)


class History:
    """The calls of one test, and what they should have done."""

    def __init__(self, clients, chance):
        self.clients, self.chance = clients, chance
        self.periods = PERIODS if chance.random() < 0.5 else (ALWAYS,)
        self.model = Model()
        self.text = OLD
        self.versions = []  # each with its text
        self.moments = []  # a token, the model, and the number of versions then

    @property
    def client(self):
        return self.chance.choice(self.clients)

    async def write_schema(self, text):
        await asyncio.sleep(self.chance.random() / 100)
        self.versions.append((await self.client.write_schema(text), text))
        self.text = text

    async def write(self, row, names):
        period = self.chance.choice(self.periods)
        times = {name: {"seconds": time} for name, time in period._asdict().items() if time}
        written = {"tuple": tuple_to_proto(spelt(row, names)), **times}
        await self.client.call("Changes.Apply", changes_pb2.ApplyRequest(tenant_id=TENANT, relationships=[written]))
        self.model.periods[row] = period

    async def delete(self, row, names):
        """Delete a row, or all of its relation, with or without the types in the filter."""
        own = spelt(row, names)
        where = base.TupleFilter(entity={"type": "doc", "ids": [own.entity_id]}, relation=own.relation)
        gone = [each for each in self.model.periods if each[:3] == row[:3]]
        if self.chance.random() < 0.7:
            where.subject.CopyFrom(base.SubjectFilter(ids=[own.subject_id], relation=own.subject_relation))
            gone = [row]
        if self.chance.random() < 0.3:
            where.entity.type = ""
        await self.client.call("Data.DeleteRelationships", pb.RelationshipDeleteRequest(tenant_id=TENANT, filter=where))
        for each in gone:
            self.model.periods.pop(each, None)

    async def set_public(self, row, names):
        value = self.chance.choice(("true", "false"))
        attribute = Attribute.parse(f"doc:{row.entity_id}${names.get('public', 'public')}|boolean:{value}")
        request = pb.DataWriteRequest(tenant_id=TENANT, metadata={}, attributes=[attribute_to_proto(attribute)])
        await self.client.call("Data.Write", request)
        self.model.public[row.entity_id] = value

    async def change(self, doc, texts):
        """Change a document under the names of the version before or after; only a change of those may refuse it."""
        for _ in range(6):
            names = self.chance.choice(SPELLINGS[self.chance.choice(texts)])
            change = self.chance.choice((self.write, self.write, self.delete, self.set_public))
            # While a name is not yet declared, a delete of it finds nothing, as one of any unknown name does.
            if change == self.delete and self.text == OLD:
                names = {}
            try:
                await change(self.chance.choice(rows_of(doc)), names)
            except grpc.aio.AioRpcError as error:
                if error.code() is not grpc.StatusCode.NOT_FOUND or all(names in SPELLINGS[text] for text in texts):
                    raise

    async def fight_over(self, row):
        """Write a row under one name while it is deleted under the other. Either may win, but for both names."""
        message = tuple_to_proto(spelt(row, NEW_NAMES))
        deletion = changes_pb2.ApplyRequest(tenant_id=TENANT, deletes=[{"tuple": message}])
        await asyncio.gather(self.clients[0].write(str(row)), self.clients[1].call("Changes.Apply", deletion))
        self.model.periods.pop(row, None)
        if row in await self.stored():
            self.model.periods[row] = ALWAYS

    async def check_unchanged(self, docs, before):
        for _ in range(15):
            doc, user = self.chance.choice(docs), self.chance.choice(USERS)
            request = check_request(f"doc:{doc}#view@user:{user}", snap_token=self.chance.choice(("", before)))
            client = self.chance.choice((self.client, self.client.at_snapshot()))
            answer = await client.answer("Permission.Check", request)
            assert (answer.message.can == base.CHECK_RESULT_ALLOWED) == self.model.allows(doc, user)

    async def round(self, text):
        names = self.chance.choice(SPELLINGS[self.text])
        member = RelationTuple("team", self.chance.choice(TEAMS), "member", "user", self.chance.choice(USERS))
        await self.write(member, names)
        if self.text == LIVE:
            await self.fight_over(RelationTuple.parse("doc:1#blocked@team:x#member"))
        before = await self.note_moment()
        docs = self.chance.sample(DOCS, len(DOCS))
        changes = [self.change(doc, (self.text, text or self.text)) for doc in docs[:2]]
        await asyncio.gather(
            *changes, self.check_unchanged(docs[2:], before), *([self.write_schema(text)] if text else ())
        )

    async def note_moment(self):
        token = await self.client.write()
        self.moments.append((token, self.model.copy(), len(self.versions)))
        return token

    async def stored(self):
        request = relationships_pb2.ReadRelationshipsRequest(tenant_id=TENANT, page_size=1000)
        return dict(map(relationship_from_proto, (await self.client.call("Relationships.Read", request)).relationships))

    async def answers(self, given=(), names=None, *, is_at_snapshot=False, **options):
        """Return who may view what."""
        client = self.client.at_snapshot() if is_at_snapshot else self.client
        options["context"] = context(*(str(spelt(row, names)) for row in given))
        asked = [*product(DOCS, USERS)]
        found = await asyncio.gather(*(client.can(f"doc:{doc}#view@user:{user}", **options) for doc, user in asked))
        return {pair for pair, is_allowed in zip(asked, found, strict=True) if is_allowed}

    async def verify(self):
        model = self.model
        spellings = SPELLINGS[self.text]
        rows = {spelt(row, names): period for row, period in model.periods.items() for names in spellings}
        assert await self.stored() == rows
        assert await self.answers() == allowed_in(model)
        for user in USERS:
            request = pb.PermissionLookupEntityRequest(
                tenant_id=TENANT,
                metadata={"depth": 20},
                entity_type="doc",
                permission="view",
                subject={"type": "user", "id": user},
            )
            found = (await self.client.call("Permission.LookupEntity", request)).entity_ids
            assert set(found) == {doc for doc, who in allowed_in(model) if who == user}
        given = self.chance.sample([row for doc in DOCS for row in rows_of(doc)], 6)
        assert await self.answers(given, self.chance.choice(spellings)) == allowed_in(model, given)
        for place in range(len(self.versions)):
            await self.verify_version(place, given)
        for moment in self.chance.sample(self.moments, min(3, len(self.moments))):
            await self.verify_moment(*moment)

    async def verify_version(self, place, given):
        """A pinned version answers as the latest does, until one of its names is dropped."""
        version, text = self.versions[place]
        dropping = NEW if text == OLD else OLD
        if any(later == dropping for _, later in self.versions[place:]):
            for token in ("", self.chance.choice(self.moments)[0]):
                with pytest.raises(grpc.aio.AioRpcError, check=is_about_the_rename):
                    await self.client.can("doc:1#view@user:ann", schema_version=version, snap_token=token)
            return
        names = self.chance.choice(SPELLINGS[self.text])
        assert await self.answers(given, names, schema_version=version) == allowed_in(self.model, given)

    async def verify_moment(self, token, then, versions):
        """A token's snapshot may be replaced with the head because of a copy or of times, but is never a mixture."""
        may_move = len(self.versions) > versions or self.periods != (ALWAYS,)
        found = await self.answers(snap_token=token, is_at_snapshot=True)
        assert found in (allowed_in(then), allowed_in(self.model if may_move else then))
        assert await self.answers(snap_token=token) == allowed_in(self.model)
        for doc, user in self.chance.sample([*product(DOCS, USERS)], 4):
            question = check_request(f"doc:{doc}#view@user:{user}")
            request = past_pb2.PastRequest(tenant_id=TENANT, snap_token=token, check=question)
            answer = await self.client.call("Past.Ask", request)
            assert (answer.check.can == base.CHECK_RESULT_ALLOWED) == then.allows(doc, user)


def allowed_in(model, given=()):
    return {(doc, user) for doc, user in product(DOCS, USERS) if model.allows(doc, user, given)}


async def two_clients(stack, database, *, as_ring):
    """Return the clients of two nodes; of one for the embedded store, which only one process can open."""
    is_shared = database.engine is DatabaseEngine.POSTGRES
    ports = free_ports(2)
    members = "static://" + ",".join(f"127.0.0.1:{port}" for port in ports)
    addresses = []
    for port in ports[: 2 if is_shared else 1]:
        more = (
            {"cluster": ClusterSettings(members, port=port, forwarding=Forwarding.AUTO, grace_s=0.1)}
            if is_shared and as_ring
            else {}
        )
        settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, database=database, **more)
        addresses.append((await stack.enter_async_context(open_node(settings))).grpc_address)
    return [Client(await stack.enter_async_context(grpc.aio.insecure_channel(addresses[at]))) for at in (0, -1)]


@pytest.mark.parametrize("seed", [0, 1, *if_extended(*range(2, 20))])
async def test_answers_through_renames_and_back(any_store, seed):
    async with AsyncExitStack() as stack:
        history = History(await two_clients(stack, any_store, as_ring=seed % 2), random.Random(seed))
        await history.write_schema(OLD)
        for text in (None, None, *VERSIONS):
            await history.round(text)
            await history.verify()
