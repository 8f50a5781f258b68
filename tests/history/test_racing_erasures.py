"""While one node writes and another erases, past answers are exact for all others, and never allow more."""

import asyncio
from collections import Counter
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from itertools import count
from typing import NamedTuple

import grpc
import pytest

from ringward.convert import attribute_from_proto, context_to_proto, tuple_from_proto, tuple_to_proto
from ringward.corrections import erasure
from ringward.engine.decisions import ALLOWED
from ringward.model.check import Context, Question
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.node.settings import DatabaseEngine
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import changes_pb2, erasure_pb2, past_pb2, relationships_pb2
from ringward.schema.compiler import compile_schema
from ringward.schema.warnings import is_undeclared_wildcard
from tests.history.erasable import (
    ATTRIBUTES,
    ERASABLE,
    IDS,
    MEMBERS,
    STRANGER,
    SUBJECTS,
    TUPLES,
    random_context,
    random_schema,
)
from tests.support.client import DEPTH, explanation
from tests.support.insight_calls import client_of
from tests.support.insight_nodes import running
from tests.support.naive import NaiveEvaluator
from tests.support.seeds import seeded

KINDS = (
    *("check", "explain", "subject_permission", "lookup_entity", "lookup_subject", "subjects"),
    *("read_relationships", "count_relationships", "read_attributes"),
)
ERASURES = 2  # in each history
# The relation ``blocked`` in each step of a rename.
DECLARATIONS = (
    "blocked @user @group#member",
    "banned @user @group#member renamed from blocked",
    "banned @user @group#member",
)
FAR = {"seconds": 4_000_000_000}


class State(NamedTuple):
    """The rows at a snap token, read before any erasure removed them.

    Attributes:
        erasures: How many erasures had ended before.
    """

    token: str
    tuples: list
    attributes: list
    erasures: int


@pytest.mark.parametrize("histories", [6, pytest.param(80, marks=pytest.mark.extended)])
async def test_past_answers_agree_with_the_naive_evaluator(stored_in, histories, monkeypatch):
    monkeypatch.setattr(erasure, "SETTLE_S", 0.01)
    seen = Counter()
    async with AsyncExitStack() as stack:
        first = second = await stack.enter_async_context(running(stored_in))
        if stored_in.engine is DatabaseEngine.POSTGRES:
            second = await stack.enter_async_context(running(stored_in))
        clients = [client_of(node.channel) for node in (first, second)]
        for number in count():
            # Go on until the answers are many and of every kind, so that no seed lets the test pass by refusing.
            is_fair = all(seen[kind] for kind in KINDS) and seen["answered"] > seen["refused"] / 2
            if number >= histories and is_fair:
                break
            assert number < histories + 15, seen
            await RacingHistory(f"t{number}-", clients, f"{stored_in.engine} {number}", seen).run()


class RacingHistory:
    def __init__(self, tenant, clients, seed, seen):
        self._tenant = tenant
        self._clients = clients
        self._random = seeded(seed)
        self._seen = seen
        self._schemas = {}
        self._schema = None
        self._rename_step = 0
        self._states = []
        self._erased = []  # the subjects of all erasures that have begun
        self._erasures_ended = 0

    async def run(self):
        await self._write_schema()
        await self._change(self._random.randint(5, 20))
        for _ in range(ERASURES):
            await self._changes(3)
            async with asyncio.TaskGroup() as group:
                erasing = group.create_task(self._erase())
                group.create_task(self._changes(3))
                while not erasing.done():
                    await self._question()
            for _ in range(20):
                await self._question()

    async def _write_schema(self):
        text = random_schema(self._random).replace(DECLARATIONS[0], "{}")
        text = text.replace("blocked", "banned") if self._rename_step else text
        text = text.replace("{}", DECLARATIONS[self._rename_step])
        self._schema = compile_schema(text)
        writer = self._clients[1].allowing("lifted-bans", "revived-grants")
        self._schemas[await writer.write_schema(text, self._tenant)] = self._schema

    async def _changes(self, how_many):
        for _ in range(how_many):
            if self._random.random() < 0.2:
                self._rename_step = min(self._rename_step + self._random.randint(0, 1), 2)
                await self._write_schema()
            await self._change(self._random.randint(1, 3))

    async def _change(self, size):
        """Write or delete some rows, and record the state after that."""
        random = self._random
        client = self._clients[1]
        erasures = self._erasures_ended
        rows = [_renamed(row, self._schema) for row in random.sample(TUPLES, size)]
        rows = [row for row in rows if self._schema.entities[row.entity_type].admits(row.relation, row.subject)]
        if self._states and self._states[-1].tuples and random.random() < 0.3:
            row = random.choice(self._states[-1].tuples)
            where = {"entity": {"type": row.entity_type, "ids": [row.entity_id]}, "subject": {"type": row.subject_type}}
            await client.call(
                "Data.Delete", pb.DataDeleteRequest(tenant_id=self._tenant, tuple_filter=where, attribute_filter={})
            )
        request = changes_pb2.ApplyRequest(tenant_id=self._tenant)
        for row in rows:
            times = random.choice([{}, {}, {}, {"starts_at": FAR}, {"ends_at": FAR}])
            request.relationships.add(tuple=tuple_to_proto(row), **times)
        if rows:
            await client.allowing("ineffective-rows").call("Changes.Apply", request)
        values = {each.key: str(each) for each in random.sample(ATTRIBUTES, 1 + size // 5)}
        token = await client.write(attributes=values.values(), tenant=self._tenant)
        # An erasure may expire the token first.
        with suppress(grpc.aio.AioRpcError):
            self._states.append(State(token, *await self._rows_at(token), erasures))

    async def _rows_at(self, token):
        fields = {"tenant_id": self._tenant, "filter": {}, "page_size": 100}
        client = self._clients[1]
        tuples = await client.call(
            "Relationships.Read", relationships_pb2.ReadRelationshipsRequest(**fields, snap_token=token)
        )
        values = await client.call(
            "Data.ReadAttributes", pb.AttributeReadRequest(**fields, metadata={"snap_token": token})
        )
        return _active_in([tuples]), [*map(attribute_from_proto, values.attributes)]

    async def _erase(self):
        subject = self._random.choice(ERASABLE)
        self._erased.append(subject)
        keeps_bans = self._random.random() < 0.3
        request = erasure_pb2.EraseSubjectRequest(
            tenant_id=self._tenant, subject=subject._asdict(), keep_bans=keeps_bans, lift_bans=not keeps_bans
        )
        await self._clients[0].call("Erasure.Erase", request)
        self._erasures_ended += 1

    async def _question(self):
        state = self._random.choice(self._states)
        client = self._random.choice(self._clients)
        question = CrossingQuestion(client, self._tenant, state, self._schemas, self._erased, self._random)
        is_racing = self._erasures_ended < len(self._erased)
        try:
            await getattr(question, question.kind)()
        except grpc.aio.AioRpcError as error:
            text = explanation(error)
            # A pinned version, or a name in the context, need not fit the renames of the moment.
            if "rename" not in text:
                assert "eras" in text
                assert "the earliest moment that can be answered" in text
                self._seen["refused"] += not is_racing
        else:
            self._seen.update(["answered", question.kind] if question.lacks_erased else [])


class CrossingQuestion:
    """One random question. Each method that is named as a kind asks it, and compares the answer."""

    def __init__(self, client, tenant, state, schemas, erased, random):
        self.kind = random.choice(KINDS)
        self.lacks_erased = False
        self._client = client
        self._tenant = tenant
        self._state = state
        self._schemas = schemas
        self._all_erased = erased
        self._entity_type = random.choice(["doc", "doc", "doc", "user", "group"])
        self._entity = EntityRef(self._entity_type, random.choice(IDS[self._entity_type]))
        self._name = random.choice(MEMBERS[self._entity_type])
        self._subject = random.choice([*SUBJECTS, *(SubjectRef(*each) for each in erased)])
        self._context = _fitting(random_context(random), schemas.values())
        self._pinned = random.choice([*schemas]) if random.random() < 0.15 else ""
        self._page_size = random.choice([1, 2, 50])
        self._schema = None

    async def check(self):
        answer = await self._ask(**self._about(entity=True, subject=True), permission=self._name)
        self._compare(answer.can == base.CHECK_RESULT_ALLOWED, self._entity, self._name, self._subject)

    explain = check

    async def subject_permission(self):
        answer = await self._ask(**self._about(entity=True, subject=True))
        for name, result in answer.results.items():
            declared = self._schema.new_names.name(self._entity_type, name)
            self._compare(result == base.CHECK_RESULT_ALLOWED, self._entity, declared, self._subject)

    async def lookup_entity(self):
        pages = await self._pages(**self._about(subject=True), entity_type=self._entity_type, permission=self._name)
        found = {each for page in pages for each in page.entity_ids}
        known = {ref for row in self._state.tuples for ref in (row[:2], row[3:5])}
        known |= {row[:2] for row in self._state.attributes}
        for entity in (EntityRef(self._entity_type, each) for each in IDS[self._entity_type]):
            if entity.id in found or (entity in known and entity not in self._erased):
                self._compare(entity.id in found, entity, self._name, self._subject)

    async def lookup_subject(self):
        found = {each for page in await self._pages_of_subjects() for each in page.subject_ids}
        known = {row.subject for row in self._state.tuples}
        # Unless the schema declares the wildcard, it is an id like any other.
        found -= set() if self._schema.wildcard_types else {"*"}
        for subject in self._users:
            if subject.id in found or "*" in found or subject in known:
                self._compare(bool(found & {subject.id, "*"}), self._entity, self._name, subject)

    async def subjects(self):
        pages = await self._pages_of_subjects()
        listed = {each for page in pages for each in (*page.subject_ids, *page.excluded_ids)}
        for subject in self._users:
            self._compare((subject.id in listed) != pages[0].everyone, self._entity, self._name, subject)

    async def read_relationships(self):
        found = _active_in(await self._pages(filter={"entity": {"type": self._entity_type}}))
        certain, stored = self._tuples()
        assert certain <= set(found) <= stored

    async def count_relationships(self):
        answer = await self._ask(filter={"entity": {"type": self._entity_type}})
        certain, stored = self._tuples()
        assert len(certain) <= answer.count <= len(stored)

    async def read_attributes(self):
        pages = await self._pages(metadata={}, filter={"entity": {"type": self._entity_type}})
        found = {attribute_from_proto(each) for page in pages for each in page.attributes}
        stored = {row for row in self._state.attributes if row.entity_type == self._entity_type}
        assert {row for row in stored if row[:2] not in self._erased} <= found <= stored

    @property
    def _erased(self):
        """The subjects that may be missing: none, unless the answer says so."""
        return self._all_erased[self._state.erasures :] if self.lacks_erased else []

    @property
    def _users(self):
        return [STRANGER, *(SubjectRef("user", name) for name in IDS["user"])]

    def _tuples(self):
        stored = {row for row in self._state.tuples if row.entity_type == self._entity_type}
        return {row for row in stored if row.subject_relation or row[3:5] not in self._erased}, stored

    def _compare(self, is_allowed, entity, name, subject):
        tuples = tuple(_renamed(row, self._schema) if self._has_twins else row for row in self._context.tuples)
        context = Context(tuples, self._context.attributes, self._context.data)
        naive = NaiveEvaluator(self._schema, self._state.tuples, self._state.attributes, context)
        was_allowed = naive.outcome(Question(entity, name, subject)) == ALLOWED
        may_be_denied = not subject.relation and subject[:2] in self._erased
        case = (self.kind, entity, name, subject, self._erased, self._schema.text, self._state, context)
        assert is_allowed == was_allowed or (was_allowed and may_be_denied), case

    @property
    def _has_twins(self):
        return bool(self._schema.renames)

    def _about(self, *, entity=False, subject=False):
        fields = {
            "metadata": {"depth": DEPTH, "schema_version": self._pinned},
            "context": context_to_proto(self._context),
        }
        if entity:
            fields["entity"] = self._entity._asdict()
        if subject:
            fields["subject"] = self._subject._asdict()
        return fields

    async def _pages_of_subjects(self):
        return await self._pages(**self._about(entity=True), permission=self._name, subject_reference={"type": "user"})

    async def _pages(self, **question):
        pages = [await self._ask(**question, page_size=self._page_size)]
        while token := pages[-1].continuous_token:
            pages.append(await self._ask(**question, page_size=self._page_size, continuous_token=token))
        return pages

    async def _ask(self, **question):
        request = past_pb2.PastRequest(tenant_id=self._tenant, snap_token=self._state.token, **{self.kind: question})
        response = await self._client.call("Past.Ask", request)
        self._schema = self._schemas[response.moment.schema_version]
        self.lacks_erased |= response.moment.erased_subjects_missing
        return getattr(response, self.kind)


def _renamed(row, schema):
    is_renamed = row.relation == "blocked" and "banned" in schema.entities["doc"].relations
    return row._replace(relation="banned") if is_renamed else row


def _active_in(pages):
    return [tuple_from_proto(each.tuple) for page in pages for each in page.relationships if not each.pending]


def _fitting(context, schemas):
    """Return a context without the tuples that some version refuses."""

    def fits(row):
        own = ((schema, _renamed(row, schema)) for schema in schemas)
        return all(
            schema.entities[row.entity_type].admits(each.relation, each.subject)
            and not is_undeclared_wildcard(schema, each)
            for schema, each in own
        )

    return replace(context, tuples=tuple(filter(fits, context.tuples)))
