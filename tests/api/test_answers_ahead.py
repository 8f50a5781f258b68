"""Answers found before somebody asked are given to the transport, under the bytes that clients send."""

import asyncio

import pytest

from ringward.api.rpc.permission import CachedCheckAnswers
from ringward.cluster.invoker.local_checker import CachedChecks
from ringward.model.check import CheckRequest, Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.node.check_stack import CheckStack
from ringward.node.settings import NodeSettings
from ringward.proto.base.v1.base_pb2 import CheckResult, Entity, Subject
from ringward.proto.base.v1.service_pb2 import (
    PermissionCheckRequest,
    PermissionCheckRequestMetadata,
    PermissionCheckResponse,
)
from ringward.storage.base import Changeset
from ringward.storage.sqlite import SqliteStorage
from tests.support.eventually import eventually

SCHEMA = """
entity user {}
entity folder { relation viewer @user  permission view = viewer }
entity document { relation parent @folder  permission view = parent.view }
"""


def sent(document):
    """A check as a client sends it."""
    return PermissionCheckRequest(
        tenant_id="t1",
        metadata=PermissionCheckRequestMetadata(depth=20),
        entity=Entity(type="document", id=document),
        permission="view",
        subject=Subject(type="user", id="ann"),
    ).SerializeToString()


@pytest.fixture
async def stack():
    storage = await SqliteStorage.open(None)
    await storage.write_schema("t1", SCHEMA)
    rows = ["folder:f#viewer@user:ann", *(f"document:{n}#parent@folder:f" for n in range(5))]
    await storage.write("t1", [Changeset([RelationTuple.parse(row) for row in rows])])
    stack = CheckStack.over(storage, NodeSettings())
    checking = asyncio.create_task(stack.check_ahead())
    yield stack
    checking.cancel()
    await storage.close()


async def view(stack, *documents):
    for document in documents:
        question = Question(EntityRef("document", document), "view", SubjectRef("user", "ann"))
        await stack.local.answer(CheckRequest("t1", (question,), 20))


async def test_the_transport_knows_the_answers_to_what_clients_will_send(stack):
    answers = CachedCheckAnswers(CachedChecks(stack.heads, stack.local))
    known = {}
    answers.tell_ahead(lambda raw, response, tenant, state, mark: known.update({raw: (response, tenant, state, mark)}))
    await view(stack, "0", "1")

    async def is_told():
        return len(known) == 3

    await eventually(is_told)
    assert known.keys() == {sent("2"), sent("3"), sent("4")}
    latest = await answers.latest("t1", 1)
    for response, tenant, state, mark in known.values():
        assert PermissionCheckResponse.FromString(response).can == CheckResult.CHECK_RESULT_ALLOWED
        assert (tenant, state) == ("t1", answers.state_of(latest))
        answers.count_given([mark])
    assert stack.cache.counts.given == 3


async def test_it_is_told_nothing_if_another_schema_was_written_meanwhile(stack, monkeypatch):
    answers = CachedCheckAnswers(CachedChecks(stack.heads, stack.local))
    known = []
    answers.tell_ahead(lambda *told: known.append(told))
    evaluated = asyncio.Event()
    evaluate = stack.local.evaluate

    async def evaluate_and_write(*arguments):
        await evaluate(*arguments)
        await stack.catalog._store.write_schema("t1", SCHEMA.replace("view = viewer", "view = viewer not viewer"))
        await answers.latest("t1", 1)
        evaluated.set()

    monkeypatch.setattr(stack.local, "evaluate", evaluate_and_write)
    checking = asyncio.create_task(stack.check_ahead())  # beside the one that evaluates as usual
    stack.local.ahead._guesses = asyncio.Queue()
    await asyncio.sleep(0)
    await view(stack, "0", "1")
    await evaluated.wait()
    await asyncio.sleep(0)
    checking.cancel()
    assert known == []
