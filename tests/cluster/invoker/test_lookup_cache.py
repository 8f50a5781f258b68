"""Further pages skip the traversal, and equal those of a node that caches nothing."""

import asyncio
import tracemalloc
from dataclasses import replace

import pytest

from ringward.api.rpc.pages import cursor_of
from ringward.api.rpc.permission import LookupService, PermissionService
from ringward.cluster.invoker.lookup_cache import LookupCache
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.invoker.state.state import PeerTerms
from ringward.cluster.tenants.heads.invalidation_log import InvalidationLog
from ringward.engine.lookup.paging import Window
from ringward.engine.lookup.traversal import LookupDependencies
from ringward.model.check import Context
from ringward.model.current_call import EXACT
from ringward.model.erasure import Erasure, SubjectMentions
from ringward.model.errors import InvalidRequest, SnapshotExpired
from ringward.model.lookup import EntitiesRequest, PageOf, SubjectsRequest
from ringward.model.snapshot import decode_snap_token
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.proto.base.v1.service_pb2 import PermissionLookupEntityRequest
from tests.support.current_call import in_call
from tests.support.extended import if_slow
from tests.support.pipeline import Pipeline, write

SCHEMA = """
entity user {}
entity group { relation member @user @group#member }
entity folder {
    relation parent @folder
    relation viewer @user
    permission view = viewer or parent.view
}
entity doc {
    relation parent @folder
    relation viewer @user @user:* @group#member
    relation banned @user @group#member
    attribute level integer
    permission view = (viewer or parent.view) not banned
    permission filed = viewer and parent.view
    permission open = view and low(level)
}
rule low(level integer) { level < 5 }
"""
IDS = [f"{number:03}" for number in range(300)]
ANN = SubjectRef("user", "ann")
FOLDERS = EntitiesRequest("t1", "folder", "view", ANN, 20)
DOCS = replace(FOLDERS, entity_type="doc")
USERS = SubjectsRequest("t1", EntityRef("doc", "shared"), "view", "user")
EXCEPTIONS = replace(USERS, entity=EntityRef("doc", "public"))
LISTS = [("lookup_entity", FOLDERS), ("lookup_entity", DOCS), ("lookup_subject", USERS)]
LISTS += [("subjects", USERS), ("subjects", EXCEPTIONS)]
each_list = pytest.mark.parametrize(("method", "asked"), LISTS)


class Node(Pipeline):
    """Has no index, so that every traversal reads the store."""

    def __init__(self, storage, **settings):
        super().__init__(storage, index_bytes=0, **settings)
        self.service = PermissionService(self.invoker)
        self.lookup_entity, self.lookup_subject = self.service.lookup_entity, self.service.lookup_subject
        self.subjects = LookupService(self.invoker).subjects

    @property
    def reads(self):
        return sum(call in {"read", "list_ids"} for call in self.store.calls)

    async def page(self, method, asked, size=10):
        """The ids of a page, and the request for the next one, or None."""
        page = await getattr(self, method)(PageOf(asked, size))
        ids = [one for field in ("entity_ids", "subject_ids", "excluded_ids") for one in getattr(page, field, ())]
        token = page.continuous_token
        return ids, replace(asked, **cursor_of(token, None)._asdict()) if token else None

    async def rest(self, method, asked, size=10):
        found = []
        while asked:
            ids, asked = await self.page(method, asked, size)
            found += ids
        return found

    async def cached_cursor(self, method, asked):
        """The request for the ids from 110 on, which are cached."""
        _, asked = await self.page(method, asked, 100)
        _, asked = await self.page(method, asked)
        assert self.cache.windows
        return asked


@pytest.fixture
async def node(storage):
    await storage.schemas.write("t1", SCHEMA)
    rows = ["folder:000#viewer@user:ann", "doc:public#viewer@user:*", "doc:1#banned@user:ann"]
    for one in IDS:
        rows += [f"folder:{one}#parent@folder:000", f"doc:{one}#parent@folder:{one}", f"group:{one}#member@user:{one}"]
        rows += [f"doc:shared#viewer@group:{one}#member", f"doc:public#banned@group:{one}#member"]
    await write(storage, *rows)
    return Node(storage)


@pytest.fixture
def uncached(storage):
    return Node(storage, answer_cache_bytes=0)


@each_list
@pytest.mark.parametrize("others", [*if_slow(0), 2])
async def test_pages_between_unrelated_writes_share_a_traversal_on_each_node(
    storage, node, uncached, method, asked, others
):
    whole, found = await uncached.rest(method, asked, 1000), []
    nodes, traversals = [node, *(Node(storage) for _ in range(others))], 1 + others + (asked is DOCS)
    if method == "subjects":  # each node finds out once whether the previous page was a list of exceptions
        traversals += len(nodes)
    rows = []
    while asked:
        ids, asked = await nodes[len(found) // 10 % len(nodes)].page(method, asked)
        found += ids
        before, rows = rows, [f"folder:new{ids[0]}#viewer@user:001", f"doc:new#parent@folder:new{ids[0]}"]
        await write(storage, *rows, deleted=before)
    assert found == whole
    assert whole[:300] == IDS
    assert sum(one.reads for one in nodes) <= traversals * uncached.reads


@each_list
@pytest.mark.parametrize("others", [*if_slow(0), 2])
async def test_pages_at_snapshot_share_a_traversal_whatever_is_written(storage, node, uncached, method, asked, others):
    whole, found = await uncached.rest(method, asked, 1000), []
    nodes, traversals = [node, *(Node(storage) for _ in range(others))], 1 + others + (asked is DOCS)
    while asked:
        with in_call(asks_for_snapshot=True):
            ids, asked = await nodes[len(found) // 10 % len(nodes)].page(method, asked)
        found += ids
        gone = IDS[-len(found) // 10]
        await write(storage, deleted=[f"folder:{gone}#parent@folder:000", f"group:{gone}#member@user:{gone}"])
    assert found == whole
    assert whole[:300] == IDS
    assert sum(one.reads for one in nodes) <= traversals * uncached.reads


@each_list
@pytest.mark.parametrize("event", ["write", "erasure", "collection"])
async def test_a_cached_page_shows_a_later_deletion(storage, node, method, asked, event):
    asked = await node.cached_cursor(method, asked)
    deletion = await write(storage, deleted=["folder:111#parent@folder:000", "group:111#member@user:111"])
    if event == "erasure":
        await storage.erase(Erasure("t1", SubjectMentions(EntityRef("user", "111"))), decode_snap_token(deletion))
    elif event == "collection":
        await storage.collect_garbage(0)
    if method == "subjects" and event != "write":
        with pytest.raises(InvalidRequest, match="begin the list anew"):
            await node.page(method, asked)
    else:
        assert (await node.page(method, asked))[0] == ["110", *IDS[112:121]]


@each_list
async def test_a_first_page_does_not_read_ahead(node, uncached, method, asked):
    assert await node.page(method, asked) == await uncached.page(method, asked)
    assert node.reads == uncached.reads


async def test_pages_do_not_read_ahead_while_each_write_invalidates_their_windows(storage, node):
    await write(storage, *(f"doc:more{number}#viewer@user:ben" for number in range(900)))
    asked, sizes = replace(DOCS, subject=SubjectRef("user", "ben")), []
    for number, has_write in enumerate((False, True, True, True, False)):
        if has_write:
            await write(storage, f"doc:new{number}#viewer@user:ben")
        _, asked = await node.page("lookup_entity", asked, 100)
        (entry,) = node.cache.windows.values() or [None]
        sizes.append(len(entry.windows[0].window.ids) if entry else 0)
    assert [size > 300 for size in sizes] == [False, True, False, False, True]


@each_list
async def test_a_list_of_one_page_is_not_cached(node, method, asked):
    await node.page(method, asked, 1000)
    assert not node.cache.windows


@each_list
async def test_callers_share_a_cursor_with_any_page_size(node, uncached, method, asked):
    asked = await node.cached_cursor(method, asked)
    reads = node.reads
    lists = await asyncio.gather(*(node.rest(method, asked, size) for size in (7, 7, 1000)))
    assert [*lists, await node.rest(method, asked)] == 4 * [await uncached.rest(method, asked, 1000)]
    assert node.reads == reads


@each_list
async def test_a_forwarded_page_uses_the_cache(node, method, asked):
    asked = await node.cached_cursor(method, asked)
    reads, handler, terms = (
        node.reads,
        getattr(node, method),
        PeerTerms(node.heads.database, None, asked.page_version),
    )
    response, _ = await handler.answer(PageOf(asked, 10), EXACT, terms)
    assert (response, node.reads) == (await handler(PageOf(asked, 10)), reads)


async def test_a_resumed_stream_uses_the_cache(node):
    request = PermissionLookupEntityRequest(
        tenant_id="t1", metadata={"depth": 20}, entity_type="folder", permission="view", subject=ANN._asdict()
    )
    request.page_size = 150
    first = [one async for one in node.service.lookup_entity_stream(request)]
    request.continuous_token, reads = first[-1].continuous_token, node.reads
    rest = [one async for one in node.service.lookup_entity_stream(request)]
    assert ([one.entity_id for one in first + rest], node.reads) == (IDS, reads)


async def test_a_subject_search_of_a_public_entity_uses_the_cache(storage, node):
    """AuthZEN asks for the exceptions and for the known subjects with one cursor."""
    await write(storage, "doc:shared#viewer@user:*")
    asked = await node.cached_cursor("lookup_subject", USERS)
    await node.page("subjects", asked)
    reads = node.reads
    while asked:
        assert (await node.subjects(PageOf(asked, 10))).everyone
        _, asked = await node.page("lookup_subject", asked)
    assert node.reads == reads


async def test_a_changed_request_gets_its_own_list(storage, node, uncached):
    asked = await node.cached_cursor("lookup_entity", DOCS)
    usual = await node.page("lookup_entity", asked)
    await storage.schemas.restore("t2", [await storage.schemas.read("t1", asked.page_version)])
    for name, value in {
        "tenant": "t2",
        "subject": SubjectRef("user", "ben"),
        "permission": "viewer",
        "scope": {"folder": frozenset({"000", "200"})},
        "context": Context([RelationTuple.parse("doc:111#banned@user:ann")]),
        "snap_token": await write(storage, "doc:112#banned@user:ann"),
        "page_version": await storage.schemas.write("t1", SCHEMA.replace("not banned", "and banned")),
    }.items():
        changed = replace(asked, **{name: value})
        # At the head, the two writes alone would make every page differ.
        with in_call(asks_for_snapshot=True):
            page = await node.page("lookup_entity", changed)
            assert page == await uncached.page("lookup_entity", changed)
        assert page[0] != usual[0], name


async def test_a_window_needs_its_timeline_time_transactions_and_depth(node):
    at, log = await node.at(DOCS), InvalidationLog()

    def cache(asked=DOCS, log=log, **snapshot):
        state = replace(at.state, snapshot=at.snapshot._replace(**snapshot))
        return LookupCache(node.cache, asked, ResolvedRequest(state, at.plan), log)

    cache().keep("allowed", Window(IDS, set(), "", None), LookupDependencies())
    assert cache().find("allowed", "100")
    others = cache(log=InvalidationLog()), cache(time=1), cache(in_progress={1}), cache(replace(DOCS, depth=3))
    assert not any(other.find("allowed", "100") for other in others)


@pytest.mark.parametrize("event", ["erasure", "deletion", "collection"])
@pytest.mark.usefixtures("node")
async def test_at_snapshot_an_expired_cursor_is_refused_although_its_page_is_cached(storage, event):
    node = Node(storage, advances_tokens=False)
    asked = await node.cached_cursor("lookup_subject", USERS)
    deletion = decode_snap_token(await write(storage, deleted=["group:111#member@user:111"]))
    assert "111" in (await node.page("lookup_subject", asked))[0]
    if event == "erasure":
        await storage.erase(Erasure("t1", SubjectMentions(EntityRef("user", "111"))), deletion)
    else:
        await (storage.tenants.delete("t1") if event == "deletion" else storage.collect_garbage(0))
    with pytest.raises(SnapshotExpired):
        await node.page("lookup_subject", asked)


async def test_a_cancelled_page_can_be_retried(node, uncached):
    _, asked = await uncached.page("lookup_subject", USERS)
    async with node.store.locks["list_ids"]:
        page = asyncio.create_task(node.page("lookup_subject", asked))
        await node.store.called("list_ids")
        page.cancel()
        await asyncio.wait([page])
    assert not node.cache.windows
    assert await node.rest("lookup_subject", asked) == IDS[10:]


async def test_a_failing_check_fails_only_its_page(storage, node, uncached):
    await write(storage, "doc:125$level|string:high")
    asked = await node.cached_cursor("lookup_entity", replace(DOCS, permission="open"))
    for one in (node, uncached):
        ids, failing = await one.page("lookup_entity", asked)
        assert ids == IDS[110:120]
        with pytest.raises(InvalidRequest, match="doc:125"):
            await one.page("lookup_entity", failing)


@pytest.mark.slow
async def test_too_little_depth_does_not_depend_on_the_window(storage, node, uncached):
    """A small window leaves ``parent.view`` to checks, since it has many lists; a large one lists it."""
    chain = [f"folder:deep{level + 1}#parent@folder:deep{level}" for level in range(30)]
    many = [f"folder:more{number}#viewer@user:ann" for number in range(1000)]
    await write(storage, *chain, *many, "folder:deep0#viewer@user:ann", *(f"doc:{one}#viewer@user:ann" for one in IDS))
    await write(storage, "doc:150#parent@folder:deep30", deleted=["doc:150#parent@folder:150"])
    for one in (node, uncached):
        assert await one.rest("lookup_entity", replace(DOCS, permission="filed"), 50) == IDS


@each_list
@pytest.mark.usefixtures("node")
async def test_a_long_window_is_cached_in_part(storage, uncached, method, asked):
    small = Node(storage, answer_cache_bytes=40_000)
    assert await small.rest(method, asked) == await uncached.rest(method, asked, 1000)
    assert 0 < small.cache.window_bytes <= 10_000
    assert small.reads <= 5 * uncached.reads


@pytest.mark.usefixtures("node")
async def test_windows_leave_three_quarters_to_answers(storage):
    small = Node(storage, answer_cache_bytes=100_000)
    for depth in range(20, 30):
        await small.page("lookup_entity", replace(FOLDERS, depth=depth))
    assert 75_000 < small.cache.counts.size_bytes <= 100_000
    await small.can(*IDS)
    assert 0 < small.cache.window_bytes <= 25_000
    assert small.cache.counts.size_bytes <= 100_000


@pytest.mark.parametrize("prefix", ["a", "a" * 100, "\N{KEY}" * 100], ids=["short", "long", "wide"])
async def test_the_counted_bytes_cover_the_allocated_ones(node, prefix):
    at = await node.at(DOCS)
    tracemalloc.start()
    try:
        ids = [f"{prefix}{number}" for number in range(5_000)]
        dependencies = LookupDependencies()
        dependencies.entities["folder"].update(f"{prefix}{number}" for number in range(5_000))
        LookupCache(node.cache, DOCS, at, at.tenant.log).keep("allowed", Window(ids, set(ids), "", None), dependencies)
        allocated, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert 0.95 * allocated < node.cache.window_bytes < 1.5 * allocated
