"""Checks that a series leads to expect are made before somebody asks for them, and others are not."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from ringward.cluster.invoker import local_checker
from ringward.cluster.peers.wire_answers import answer_to_proto, outcome_from_proto
from ringward.model.check import CheckRequest, Question, Verdict
from ringward.model.errors import StorageFailed
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.node.check_stack import CheckStack
from ringward.node.settings import NodeSettings
from ringward.storage.base import Changeset
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.sqlite import SqliteStorage
from tests.support.eventually import eventually

SCHEMA = """
entity user {}
entity folder { relation viewer @user  permission view = viewer }
entity document { relation parent @folder  relation owner @user  permission view = owner or parent.view }
"""
FOLDERS = {"plans": 8, "bills": 8, "attic": 60}


def request_for(document):
    return CheckRequest("t1", (Question(EntityRef("document", document), "view", SubjectRef("user", "ann")),), 20)


class Node:
    """Answers checks of ``ann``, who may view the folder of plans."""

    def __init__(self, storage):
        self.storage = storage
        self.stack = CheckStack.over(storage, NodeSettings())

    @property
    def ahead(self):
        return self.stack.local.ahead

    async def view(self, *documents):
        asked = (self.stack.local.answer(request_for(document)) for document in documents)
        return [results.answers[0].outcome is Verdict.ALLOWED for results in await asyncio.gather(*asked)]

    async def made(self, checks):
        """Wait until so many checks were made ahead."""

        async def were_made():
            return self.ahead.made == checks

        await eventually(were_made)

    async def evaluations(self, *documents):
        """How many of these checks were not in the cache."""
        before = self.stack.cache.counts
        for document in documents:
            await self.view(document)
        counts = self.stack.cache.counts
        return (counts.asked - before.asked) - (counts.given - before.given)


@pytest.fixture(params=["embedded", "PostgreSQL"])
async def node(request):
    if request.param == "embedded":
        storage = await SqliteStorage.open(None)
    else:
        storage = await PostgresStorage.open(PostgresSettings(request.getfixturevalue("database")))
    await storage.write_schema("t1", SCHEMA)
    rows = [f"document:{folder}{n}#parent@folder:{folder}" for folder, many in FOLDERS.items() for n in range(many)]
    await storage.write(
        "t1", [Changeset([RelationTuple.parse(row) for row in (*rows, "folder:plans#viewer@user:ann")])]
    )
    node = Node(storage)
    async with running(node.stack):
        yield node
    await storage.close()


@asynccontextmanager
async def running(stack):
    task = asyncio.create_task(stack.check_ahead())
    yield
    assert not task.done()
    task.cancel()


async def test_after_two_documents_of_a_folder_the_others_are_known(node):
    assert await node.view("plans0") == [True]
    assert node.ahead.made == 0
    assert await node.view("plans1") == [True]
    await node.made(6)
    assert await node.evaluations(*(f"plans{n}" for n in range(2, 8))) == 0
    assert await node.view("plans5") == [True]


async def test_whoever_goes_on_is_expected_to_do_so_in_the_next_folder(node):
    for document in ("plans0", "plans1"):
        await node.view(document)
    await node.made(6)
    for n in range(2, 8):
        await node.view(f"plans{n}")
    assert await node.view("bills0") == [False]
    await node.made(13)
    assert await node.evaluations("bills3", "bills7") == 0


async def test_whoever_asks_for_nothing_that_was_found_is_not(node):
    for document in ("plans0", "plans1"):
        await node.view(document)
    await node.made(6)
    await node.view("bills0")
    await node.view("attic0")
    assert await node.evaluations("plans2") == 0
    assert node.ahead.made == 6


async def test_nothing_is_expected_of_checks_that_began_before_the_last_one_ended(node, monkeypatch):
    monkeypatch.setattr(local_checker, "perf_counter", lambda: 0.0)
    await node.view("plans0", "plans1", "plans2")
    assert await node.evaluations("plans3", "plans4") == 2


async def test_a_folder_with_very_many_documents_is_left_alone(node):
    assert await node.evaluations("attic0", "attic1", "attic2", "attic3") == 4
    assert node.ahead.made == 0


async def test_what_was_found_ahead_ends_with_what_it_depends_on(node):
    for document in ("plans0", "plans1"):
        await node.view(document)
    await node.made(6)
    await node.storage.write("t1", [Changeset(tuples_deleted=[RelationTuple.parse("folder:plans#viewer@user:ann")])])
    assert await node.view("plans5") == [False]


async def test_a_guess_that_fails_ends_nothing(node, monkeypatch):
    for failure in (StorageFailed("the disk is full"), ValueError("a bug")):

        async def fail(*_, failure=failure, **__):
            raise failure

        with monkeypatch.context() as patch:
            patch.setattr(node.stack.local.ahead, "_ids_in", fail)
            for document in ("plans0", "plans1", "bills0", "bills1"):
                await node.view(document)
            await asyncio.sleep(0.05)
        node.stack.cache._answers.clear()
    assert await node.view("plans2") == [True]


@pytest.mark.parametrize("node", ["PostgreSQL"], indirect=True)
async def test_a_document_is_read_with_its_folder_and_the_others_there(node):
    for document in ("plans0", "plans1"):
        await node.view(document)
    await node.made(6)
    for n in range(2, 8):
        await node.view(f"plans{n}")
    reads = node.stack.local.tallies.reads
    evaluations, made = reads.count, reads.sum
    await node.view("bills0")
    await node.made(13)
    assert (reads.count - evaluations, reads.sum - made) == (2, 1)


class TestPeers:
    @pytest.fixture
    async def peer(self, node):
        """Another node over the same store; the first one has checked the plans ahead."""
        is_done = asyncio.Event()
        node.ahead.tell = lambda *_: is_done.set()
        await node.evaluations("plans0", "plans1")
        await is_done.wait()
        peer = Node(node.storage)
        await peer.stack.heads.latest("t1")
        return peer

    async def sent(self, node, document):
        """The results of a cached check, as they arrive at a peer."""
        cached, request = local_checker.CachedChecks(node.stack.heads, node.stack.local), request_for(document)
        found = cached.with_answers_ahead(request, cached.find(request, await cached.latest("t1", 1)))
        return outcome_from_proto(answer_to_proto(1, found))

    async def test_with_one_answer_a_peer_gets_the_rest_of_the_folder(self, node, peer):
        told = []
        peer.ahead.tell = lambda _request, answered, _log: told.extend(each.entity.id for each in answered.values())
        peer.stack.local.adopt_ahead(request_for("plans2"), await self.sent(node, "plans2"))
        assert told == [f"plans{n}" for n in range(3, 8)]
        assert (peer.stack.cache.counts.answers, peer.stack.cache.counts.sub_checks) == (0, 5)
        assert await peer.evaluations(*told) == 0

    @pytest.mark.usefixtures("peer")
    async def test_they_are_sent_twice_at_most(self, node):
        assert [len((await self.sent(node, f"plans{n}")).ahead) for n in range(1, 5)] == [0, 5, 4, 0]

    @pytest.mark.usefixtures("peer")
    async def test_the_series_is_expected_to_go_on_though_the_peer_answers_it(self, node):
        await self.sent(node, "plans3")
        await node.view("bills0")
        await node.made(13)

    async def test_a_write_that_overtakes_them_ends_them(self, node, peer):
        results = await self.sent(node, "plans2")
        revoked = Changeset(tuples_deleted=[RelationTuple.parse("folder:plans#viewer@user:ann")])
        await node.storage.write("t1", [revoked])
        await peer.stack.heads.latest("t1")
        peer.stack.local.adopt_ahead(request_for("plans2"), results)
        assert await peer.view("plans3") == [False]

    async def test_those_of_another_history_are_not_kept(self, node, peer):
        results = await self.sent(node, "plans2")
        foreign = [replace(each, validity=replace(each.validity, history="other")) for each in results.ahead]
        peer.stack.local.adopt_ahead(request_for("plans2"), results._replace(ahead=foreign))
        assert len(peer.stack.cache) == 0
