"""Checks are forwarded to their owner, or answered locally if owned, cached or the owner fails."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from ringward.api.checks.batches import CheckBatches
from ringward.api.headers import SNAP_TOKEN
from ringward.cluster.hashring.ring import Ring
from ringward.cluster.invoker import invoker
from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.invoker.routing.router import Forwarding
from ringward.cluster.member import Member
from ringward.cluster.peers import forwarding
from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants.heads import outage
from ringward.model.check import CheckRequest, Context, PermissionsRequest, Question, Verdict
from ringward.model.current_call import StalenessBound
from ringward.model.errors import NotFound, Unavailable
from ringward.model.snapshot import encode_snap_token
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.storage.base import Changeset
from ringward.storage.sqlite import SqliteStorage
from tests.support.current_call import in_call
from tests.support.pipeline import rows_snapshot
from tests.support.two_stacks import ME, PEER, TwoStacks
from tests.support.writes import write_to

SCHEMA = "entity user {} entity doc { relation viewer @user  permission view = viewer }"


def _question(user: str, doc: str) -> Question:
    return Question(EntityRef("doc", doc), "view", SubjectRef("user", user))


@pytest.fixture
async def storage() -> AsyncIterator[SqliteStorage]:
    storage = await SqliteStorage.open(None)
    yield storage
    await storage.close()


@pytest.fixture
async def version(storage: SqliteStorage) -> str:
    return await storage.schemas.write("t1", SCHEMA)


@pytest.fixture
async def node(storage: SqliteStorage) -> AsyncIterator[TwoStacks]:
    async with TwoStacks(storage).connected() as node:
        yield node


async def share(storage: SqliteStorage, user: str, doc: str = "plan") -> None:
    await write_to(storage, "t1", [Changeset([RelationTuple("doc", doc, "viewer", "user", user)])])


async def unshare(storage: SqliteStorage, user: str, doc: str = "plan") -> None:
    await write_to(storage, "t1", [Changeset(tuples_deleted=[RelationTuple("doc", doc, "viewer", "user", user)])])


async def may_view(node: TwoStacks, *users: str, doc: str = "plan", version: str = "", token: str = "") -> list[bool]:
    questions = tuple(_question(user, doc) for user in users)
    arrived = await CheckBatches(node.invoker.resolver, node.invoker.tenants.pacer).run("t1", lambda arrived: arrived)
    answered = await node.permission.check.results(CheckRequest("t1", questions, 20, token, version), 0.0, arrived)
    return [answer.verdict() is Verdict.ALLOWED for answer in answered.answers]


@pytest.mark.parametrize(("size", "asked"), [(1000, [PEER]), (1001, [])])
async def test_a_large_context_is_not_forwarded(node: TwoStacks, version: str, size: int, asked: list[str]) -> None:
    user = node.user_of(PEER)
    context = Context(tuple(RelationTuple("doc", str(number), "viewer", "user", user) for number in range(size)))
    results = await node.invoker.check(CheckRequest("t1", (_question(user, "7"),), 20, "", version, context=context))
    assert (results.answers[0].verdict(), node.asked) == (Verdict.ALLOWED, asked)


async def test_this_node_answers_what_it_owns(storage: SqliteStorage, node: TwoStacks, version: str) -> None:
    user = node.user_of(ME)
    await share(storage, user)
    assert await may_view(node, user, version=version) == [True]
    assert node.asked == []


async def test_the_owner_is_asked_for_what_it_owns(storage: SqliteStorage, node: TwoStacks, version: str) -> None:
    user = node.user_of(PEER)
    await share(storage, user)
    assert await may_view(node, user, version=version) == [True]
    assert node.asked == [PEER]
    assert (node.local.cache.counts.asked, node.peer.cache.counts.asked) == (0, 1)


async def test_all_questions_about_a_subject_have_one_owner(node: TwoStacks, version: str) -> None:
    for doc in "abc":
        await may_view(node, node.user_of(PEER), doc=doc, version=version)
        await may_view(node, node.user_of(ME), doc=doc, version=version)
    assert len(node.asked) == 3


async def test_questions_asked_together_go_to_the_owner_of_the_first(
    storage: SqliteStorage, node: TwoStacks, version: str
) -> None:
    theirs, mine = node.user_of(PEER), node.user_of(ME)
    await share(storage, mine)
    assert await may_view(node, theirs, mine, version=version) == [False, True]
    assert len(node.asked) == 1
    assert await may_view(node, mine, theirs, version=version) == [True, False]
    assert len(node.asked) == 1


async def test_without_an_answer_from_the_owner_this_node_answers(
    storage: SqliteStorage, node: TwoStacks, version: str
) -> None:
    user = node.user_of(PEER)
    await share(storage, user)
    node.fails = NoAnswer("gone")
    assert await may_view(node, user, version=version) == [True]
    assert (node.local.cache.counts.asked, node.routed.counts.unanswered) == (1, 1)


@pytest.mark.parametrize(("left_s", "rushed"), [(0.003, 1), (3600, 0), (None, 0)])
async def test_a_missing_answer_is_also_counted_as_rushed_if_the_deadline_is_near(
    node: TwoStacks, version: str, left_s: float | None, rushed: int
) -> None:
    node.fails = NoAnswer("too late")
    with in_call(left_s=left_s):
        await may_view(node, node.user_of(PEER), version=version)
    assert (node.routed.counts.unanswered, node.routed.unanswered_rushed) == (1, rushed)


async def test_an_error_about_the_request_reaches_the_caller(node: TwoStacks, version: str) -> None:
    question = Question(EntityRef("doc", "plan"), "fly", SubjectRef("user", node.user_of(PEER)))
    (answer,) = (await node.invoker.check(CheckRequest("t1", (question,), 20, "", version))).answers
    assert isinstance(answer.outcome, NotFound)
    assert (node.asked, node.routed.counts.unanswered, node.connection.state.failed) == ([PEER], 0, 0)


@pytest.mark.usefixtures("version")
async def test_a_hot_answer_is_cached_locally_and_stays_exact(storage: SqliteStorage, node: TwoStacks) -> None:
    user = node.user_of(PEER)
    await share(storage, user)
    assert [await may_view(node, user) for _ in range(20)] == [[True]] * 20
    assert node.asked == [PEER] * 4
    await share(storage, "somebody else")
    assert await may_view(node, user) == [True]
    await unshare(storage, user)
    assert await may_view(node, user) == [False]
    assert (len(node.asked), node.routed.counts.near) == (4, 18)


@pytest.mark.usefixtures("version")
async def test_a_locally_cached_answer_is_not_used_under_a_newer_schema(
    storage: SqliteStorage, node: TwoStacks
) -> None:
    user = node.user_of(PEER)
    await share(storage, user)
    assert [await may_view(node, user) for _ in range(6)] == [[True]] * 6  # kept near by now
    await storage.schemas.write("t1", SCHEMA.replace("view = viewer", "view = viewer not viewer"))
    assert await may_view(node, user) == [False]


@pytest.mark.usefixtures("version")
@pytest.mark.parametrize("trouble", ["refuses", "hangs"])
async def test_a_node_that_cannot_read_the_head_asks_the_owner(
    storage: SqliteStorage, node: TwoStacks, monkeypatch: pytest.MonkeyPatch, trouble: str
) -> None:
    user = node.user_of(PEER)
    await share(storage, user)
    assert [await may_view(node, user) for _ in range(6)] == [[True]] * 6  # kept near by now
    asked, reads = len(node.asked), node.store.reads
    node.store.trouble = trouble
    await unshare(storage, user)
    with monkeypatch.context() as patch:
        patch.setattr(outage, "PATIENCE_S", 0.01)
        await CheckBatches(node.invoker.resolver, node.invoker.tenants.pacer).run("t1", lambda arrived: arrived)
    assert [await may_view(node, user) for _ in range(3)] == [[False]] * 3
    assert len(node.asked) == asked + 3
    assert node.store.reads <= reads + 1, "only the first batch waits for the database"


@pytest.mark.usefixtures("version")
async def test_own_checks_fail_until_the_head_can_be_read_again(node: TwoStacks) -> None:
    node.store.trouble = node.peer_store.trouble = "refuses"
    with pytest.raises(Unavailable):
        await may_view(node, node.user_of(ME))
    node.store.trouble = ""
    assert await may_view(node, node.user_of(ME)) == [False]
    assert not node.local.heads.outage.is_lost
    assert node.routed.counts.owned == 2


@pytest.mark.usefixtures("version")
async def test_an_owner_that_knows_the_state_reads_the_head_only_before_it_reads_rows(node: TwoStacks) -> None:
    await may_view(node, node.user_of(PEER))
    reads = node.peer_store.reads
    await may_view(node, node.user_of(PEER))
    assert node.peer_store.reads == reads
    await may_view(node, node.user_of(PEER), doc="not in memory")
    assert node.peer_store.reads == reads + 1


@pytest.mark.usefixtures("version")
async def test_an_owner_that_knows_the_tenant_at_an_older_head_reads(storage: SqliteStorage, node: TwoStacks) -> None:
    user = node.user_of(PEER)
    assert await may_view(node, user) == [False]
    await share(storage, user)
    await node.peer.heads.read(["another tenant"])
    assert await may_view(node, user) == [True]
    await storage.schemas.write("t1", SCHEMA.replace("view = viewer", "view = viewer not viewer"))
    assert await may_view(node, user) == [False]
    assert node.local.cache.counts.asked == 0


@pytest.mark.usefixtures("version")
async def test_a_stale_head_spares_no_read(storage: SqliteStorage, node: TwoStacks) -> None:
    user = node.user_of(PEER)
    with in_call(bound=StalenessBound(outage_s=60)):
        assert await may_view(node, user) == [False]
        node.store.trouble = "refuses"
        await share(storage, user)
        assert await may_view(node, user) == [True]


@pytest.mark.usefixtures("version")
@pytest.mark.parametrize("bound", [StalenessBound(outage_s=60), StalenessBound(usual_s=60)])
@pytest.mark.parametrize("own_trouble", ["", "refuses"])
async def test_an_owner_with_an_older_head_never_undoes_an_acknowledged_revocation(
    storage: SqliteStorage, node: TwoStacks, bound: StalenessBound, own_trouble: str
) -> None:
    user = node.user_of(PEER)
    await share(storage, user)
    with in_call(bound=bound):
        assert await may_view(node, user) == [True]
    async with node.invoker.writes.writing("t1"):
        await unshare(storage, user)
    node.store.trouble, node.peer_store.trouble = own_trouble, "refuses"
    with in_call(bound=bound):
        assert await may_view(node, user) == [False]
    in_outage = 2 if own_trouble and bound.outage_s else 0  # a call for an exact answer, and a poll
    assert (len(node.sent), node.routed.counts.unanswered) == (2 + in_outage, 1)


@pytest.mark.usefixtures("version")
async def test_a_node_without_a_head_refuses_an_answer_older_than_its_write(
    storage: SqliteStorage, node: TwoStacks
) -> None:
    user = node.user_of(PEER)
    await share(storage, user)
    assert await may_view(node, user) == [True]
    async with node.invoker.writes.writing("t1"):
        await unshare(storage, user)
    await node.local.heads.read([])
    node.store.trouble = node.peer_store.trouble = "refuses"
    with in_call(bound=StalenessBound(outage_s=60)), pytest.raises(Unavailable):
        await may_view(node, user)
    assert node.peer.cache.counts.given == 1, "the owner repeated its old answer"


@pytest.mark.usefixtures("version")
async def test_token_expiry_found_by_the_owner_reaches_the_client(storage: SqliteStorage, node: TwoStacks) -> None:
    user = node.user_of(PEER)
    await share(storage, user)
    token = encode_snap_token(await rows_snapshot(node.invoker), storage.mark)
    await storage.tenants.delete("t1")
    await storage.schemas.write("t1", SCHEMA)
    node.store.trouble = "refuses"
    with in_call(asks_for_snapshot=True) as call:
        assert await may_view(node, user, token=token) == [False]
    assert call.response_headers == ((SNAP_TOKEN, "replaced"),)


@pytest.mark.usefixtures("version")
async def test_many_unrouted_requests_place_their_tenant_here(node: TwoStacks) -> None:
    node.ring = Ring.of(Member(f"node-{number}:5000") for number in range(10))
    assert not node.routed.placement.is_placed_here("t1", me=ME)
    for _ in range(800):
        await node.permission.subject_permission(
            PermissionsRequest("t1", EntityRef("doc", "1"), SubjectRef("user", "1"), 20, with_relations=False)
        )
    assert node.routed.placement.is_placed_here("t1", me=ME)


async def test_the_owner_has_half_of_the_time_that_is_left(node: TwoStacks, version: str) -> None:
    user = node.user_of(PEER)
    await may_view(node, user, version=version)
    with in_call(left_s=0.5):
        await may_view(node, user, version=version)
    with in_call(left_s=1000.0):
        await may_view(node, user, version=version)
    unlimited_s, short_s, long_s = (timeout_s for _, timeout_s in node.sent)
    assert unlimited_s == long_s == forwarding.PATIENCE_S
    assert short_s <= 0.25


async def test_costly_mode_answers_cheap_in_memory_checks_locally(storage: SqliteStorage) -> None:
    schema = SCHEMA.replace("@user", "@user @doc#view  attribute public boolean").replace(
        "= viewer", "= viewer or public"
    )
    await storage.schemas.write("t1", schema)
    groups = [RelationTuple("doc", "wide", "viewer", "doc", str(n), "view") for n in range(2 * invoker.CHEAP_STEPS)]
    await write_to(storage, "t1", [Changeset(groups)])
    async with TwoStacks(storage, forwarding=Forwarding.COSTLY).connected() as node:
        user = node.user_of(PEER)
        await share(storage, user, "7")
        assert await may_view(node, user, doc="7") == [True]
        assert len(node.asked) == 1, "the tenant is not loaded yet"
        async with kept_running(node.local.indexes.run):
            await node.local.indexes.settled()
        assert [await may_view(node, user, doc=doc) for doc in "78"] == [[True], [False]]
        assert (len(node.asked), node.routed.counts.near) == (1, 2)
        assert await may_view(node, user, doc="wide") == [True]
        assert len(node.asked) == 2
        node.fails = NoAnswer("gone")
        assert await may_view(node, user, doc="wide") == [True]


@pytest.mark.usefixtures("version")
@pytest.mark.parametrize(
    ("forwarding", "reasons"),
    [("auto", ["owner", "cheap", "owner"]), ("all", ["owner"] * 3), ("costly", ["cheap"] * 3)],
)
async def test_auto_answers_cheap_checks_here_only_while_the_node_is_busy(storage, forwarding, reasons):
    async with TwoStacks(storage, forwarding=Forwarding(forwarding)).connected() as node:
        await may_view(node, node.user_of(ME))
        async with kept_running(node.local.indexes.run):
            await node.local.indexes.settled()
        for is_busy in (False, True, False):
            node.pacer.is_busy = is_busy
            with node.traces.call():
                assert await may_view(node, node.user_of(PEER)) == [False]
        assert [span.attributes["ringward.route"] for span in node.traces.ended if span.name == "call"] == reasons
        assert len(node.asked) == node.routed.reasons["peer", "owner"] == reasons.count("owner")
        assert node.routed.reasons["here", "cheap"] == reasons.count("cheap")


@pytest.mark.usefixtures("version")
async def test_a_busy_node_loads_no_further_tenant(node):
    node.pacer.is_busy = True
    await may_view(node, node.user_of(PEER))
    assert (node.asked, node.local.indexes.loading) == ([PEER], [])
