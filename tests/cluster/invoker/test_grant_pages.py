"""A list of grants costs what its rows need: groups are not read, and further pages read nothing again."""

import pytest

from ringward.api.rpc.grants import GrantService
from ringward.cluster.tenants import IndexReader
from ringward.engine.check.check import CheckRun
from ringward.engine.grants import checks
from tests.support.grant_lists import grant_pages, grants_request, line_of
from tests.support.pipeline import Pipeline, storage, write

__all__ = ("storage",)

VIEWERS = [f"doc:1#viewer@user:u{n:03}" for n in range(500)]


@pytest.fixture
def returned(monkeypatch):
    """The number of subjects and ids that each read of the engine has returned."""
    counts = []
    read, list_ids = IndexReader.read, IndexReader.list_ids

    async def counted_read(*arguments):
        found = await read(*arguments)
        counts.append(
            sum(len(held) for facts in found for held in (*facts.subjects.values(), *facts.usersets.values()))
        )
        return found

    async def counted_list(*arguments, **options):
        found = await list_ids(*arguments, **options)
        counts.append(sum(len(each.ids) for each in found))
        return found

    monkeypatch.setattr(IndexReader, "read", counted_read)
    monkeypatch.setattr(IndexReader, "list_ids", counted_list)
    return counts


def caller(storage, **settings):
    handler = GrantService(storage, Pipeline(storage, **settings).invoker).list
    return lambda request: handler(handler.form(request))


async def test_neither_members_of_groups_nor_other_subjects_are_read(storage, returned):
    await write(storage, *(f"group:g#member@user:u{n}" for n in range(500)))
    call = caller(storage)
    assert len((await call(grants_request("doc:1#view"))).grants) == sum(returned) == 1
    await write(storage, *VIEWERS)
    assert len((await call(grants_request("doc:1#view", "user:u499"))).grants) == 2
    assert sum(returned) < 10


async def test_further_pages_read_nothing_while_other_entities_change(storage, returned):
    await write(storage, *VIEWERS)
    call = caller(storage)
    reads = []

    async def after_a_write(request):
        await write(storage, f"group:g#member@user:new{len(reads)}", f"doc:2#viewer@user:new{len(reads)}")
        page = await call(request)
        reads.append(len(returned))
        return page

    pages = await grant_pages(after_a_write, grants_request("doc:1#view", page_size=50))
    assert (len(pages), len(set(reads))) == (11, 1)


@pytest.mark.parametrize("cache_bytes", [0, 250_000])
async def test_pages_are_the_same_if_the_cache_has_no_room_for_all(storage, cache_bytes):
    await write(storage, *VIEWERS)
    pages = await grant_pages(
        caller(storage, answer_cache_bytes=cache_bytes), grants_request("doc:1#view", page_size=70)
    )
    whole = await caller(storage)(grants_request("doc:1#view"))
    assert [line_of(grant) for page in pages for grant in page.grants] == [*map(line_of, whole.grants)]


async def test_the_levels_of_a_hierarchy_are_not_checked_again_at_each_level(storage, monkeypatch):
    folder = "relation parent @doc\nrelation viewer @user\nrelation banned @user\n"
    folder += "permission blocked = banned or parent.blocked\npermission view = (viewer or parent.view) not blocked\n"
    await storage.schemas.write("t1", f"entity user {{}}\nentity doc {{\n{folder}}}")
    await write(storage, *(f"doc:{n}#parent@doc:{n + 1}" for n in range(10)), "doc:10#viewer@user:ann")
    asked = []

    def run(reader, plan, snapshot, request, memory):
        asked.extend(question.permission for question in request.questions)
        return CheckRun(reader, plan, snapshot, request, memory)

    monkeypatch.setattr(checks, "CheckRun", run)
    (grant,) = (await caller(storage)(grants_request("doc:0#view", "user:ann"))).grants
    # The request's own check, and the one without the grant.
    assert (grant.required, [name for name in asked if name != "viewer"]) == (True, ["view", "view"])
