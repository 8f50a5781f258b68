"""Grants.List through a node, on both stores, with and without the tenant index."""

from dataclasses import replace

import aiohttp
import grpc
import pytest

from ringward.api.rpc import pages
from ringward.api.settings import RestSettings
from ringward.engine.grants import chains, rows
from ringward.node.node import open_node
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.client import context, explanation
from tests.support.grant_lists import grant_lines, grant_pages, grants_request, line_of

SCHEMA = """
entity user { attribute trained boolean }
entity team { relation member @user @team#member }
entity folder {
  relation parent @folder
  relation viewer @user @user:* @team#member @folder#viewer
  relation editor @user
  relation banned @user
  relation pardoned @user
  attribute public boolean
  attribute level integer
  permission view = (viewer or public or parent.view) not (banned not pardoned)
  permission edit = editor and viewer
  permission review = editor and cleared(level) and @user.trained
}
rule cleared(level integer) { double(level) <= context.data.clearance }
"""
ROWS = (
    "folder:c#parent@folder:b",
    "folder:b#parent@folder:a",
    "folder:a#parent@folder:c",
    "folder:c#viewer@user:ann",
    "folder:c#editor@user:ann",
    "folder:c#viewer@user:ben",
    "folder:b#banned@user:eve",
    "folder:b#banned@user:max",
    "folder:b#pardoned@user:max",
    "folder:a#viewer@team:eng#member",
    *(f"team:eng#member@user:{name}" for name in ("ann", "eve", "max")),
)
ALL = [
    "grant folder:c#viewer@user:ann direct bannable",
    "grant folder:c#viewer@user:ben direct bannable",
    "ban folder:b#banned@user:eve bannable via folder:b",
    "ban folder:b#banned@user:max bannable via folder:b",
    "exception folder:b#pardoned@user:max via folder:b",
    "grant folder:a#viewer@team:eng#member bannable via folder:b folder:a",
]


@pytest.fixture(params=[0, 2**24], ids=["store", "index"])
async def node(request, node_settings, any_store):
    settings = replace(node_settings, database=any_store, http=RestSettings(port=0), index_bytes=request.param)
    async with open_node(settings) as node:
        yield node


@pytest.fixture
async def channel(node):
    async with grpc.aio.insecure_channel(node.grpc_address) as channel:
        yield channel


@pytest.fixture
async def shared(client):
    await client.write_schema(SCHEMA)
    await client.write(*ROWS)
    return client


async def refusal(call):
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await call
    return f"{raised.value.details()} {explanation(raised.value)}"


async def revoke(client, user):
    where = {"entity": {"type": "folder"}, "relation": "viewer", "subject": {"type": "user", "ids": [user]}}
    await client.call("Data.Delete", pb.DataDeleteRequest(tenant_id="t1", tuple_filter=where, attribute_filter={}))


async def test_the_list_has_grants_bans_exceptions_and_conditions(shared, node):
    assert await grant_lines(shared, "folder:c#view") == ALL
    assert await grant_lines(shared, "folder:c#banned") == await grant_lines(shared, "folder:unknown#view") == []
    assert await grant_lines(shared, "folder:c#review") == [
        "grant folder:c#editor@user:ann direct partial",
        "grant folder:c cleared(level) direct partial",
        "grant folder:c @user.trained direct partial",
    ]
    await shared.write(attributes=["folder:a$public|boolean:true", "folder:b$public|boolean:false"])
    assert await grant_lines(shared, "folder:c#view", context=context("folder:c#viewer@user:*")) == [
        *ALL[:2],
        "grant folder:c#viewer@user:* direct bannable",
        *ALL[2:],
        "grant folder:a public bannable via folder:b folder:a",
    ]
    body = {"metadata": {"depth": 20}, "entity": {"type": "folder", "id": "c"}, "permission": "view"}
    url = f"{node.rest_url}/v1/tenants/t1/permissions/grants"
    async with aiohttp.ClientSession() as session, session.post(url, json=body) as response:
        last = (await response.json())["grants"][-1]
    assert (last["condition"], last["effect"], last["chain"]) == ("public", "EFFECT_GRANT", [*ROWS[:2]])


async def test_a_subject_gets_the_grants_that_give_it_access_and_learns_which_it_needs(shared):
    team = "grant folder:a#viewer@team:eng#member bannable{} via folder:b folder:a"
    assert await grant_lines(shared, "folder:c#view", "user:ann") == [ALL[0], team.format("")]
    assert await grant_lines(shared, "folder:c#view", "user:ben") == [f"{ALL[1]} required"]
    assert await grant_lines(shared, "folder:c#view", "team:eng#member") == [team.format(" required")]
    assert await grant_lines(shared, "folder:c#view", "user:max") == [
        "exception folder:b#pardoned@user:max required via folder:b",
        team.format(" required"),
    ]
    assert await grant_lines(shared, "folder:c#edit", "user:ann") == [
        "grant folder:c#editor@user:ann direct partial required",
        "grant folder:c#viewer@user:ann direct partial required",
    ]
    denied = await shared.call("Grants.List", grants_request("folder:c#view", "user:eve"))
    assert (denied.can, [*denied.grants]) == (base_pb2.CHECK_RESULT_DENIED, [])
    assert [*map(line_of, denied.bans)] == [ALL[2]]

    # The second grant holds only through the first.
    await shared.write("folder:x#viewer@user:ann", "folder:x#viewer@folder:y#viewer", "folder:y#viewer@folder:x#viewer")
    assert await grant_lines(shared, "folder:x#viewer", "user:ann") == [
        "grant folder:x#viewer@user:ann direct required",
        "grant folder:x#viewer@folder:y#viewer direct",
    ]

    trained = {"attributes": ["user:ann$trained|boolean:true"]}
    cleared = context(**trained, data={"clearance": 1})
    assert len(await grant_lines(shared, "folder:c#review", "user:ann", context=cleared)) == 3
    assert "clearance" in await refusal(grant_lines(shared, "folder:c#review", "user:ann", context=context(**trained)))


async def test_mistyped_names_and_exceeded_limits_are_errors(shared, monkeypatch):
    for asked, subject, wrong in (
        ("foldr:c#view", None, "'foldr'"),
        ("folder:c#veiw", None, "'veiw'"),
        ("folder:c#cleared", None, "'cleared'"),
        ("folder:c#view", "usr:ann", "'usr'"),
        ("folder:c#view", "team:eng#membr", "'membr'"),
    ):
        message = await refusal(grant_lines(shared, asked, subject))
        assert "NOT_FOUND" in message
        assert wrong in message
    await shared.write(*(f"folder:{n}#parent@folder:{n + 1}" for n in range(30)))
    await shared.write("folder:0#viewer@user:ann", "folder:30#viewer@user:ann")
    assert len(await grant_lines(shared, "folder:0#view")) == 2
    assert len(await grant_lines(shared, "folder:0#view", "user:ann", metadata={"depth": 100})) == 2
    assert "DEPTH_NOT_ENOUGH" in await refusal(grant_lines(shared, "folder:0#view", "user:ann"))
    for module, limit, text in (
        (rows, "MAX_ROWS", "more than 10 relationships reach"),
        (chains, "MAX_CHAIN", "inherited through more than 10"),
        (chains, "MAX_STEPS", "too many different chains"),
    ):
        with monkeypatch.context() as patch:
            patch.setattr(module, limit, 10)
            assert text in await refusal(grant_lines(shared, "folder:0#view"))


async def test_wide_relations_are_listed_whole(shared, monkeypatch):
    monkeypatch.setattr(rows, "_IDS_PER_READ", 30)
    subjects = ["user:*", *(f"user:u{n:02}" for n in range(70)), *(f"team:t{n:02}#member" for n in range(70))]
    await shared.write(*(f"folder:w#viewer@{each}" for each in subjects[1:]), "team:t69#member@user:kim")
    assert await grant_lines(shared, "folder:w#viewer", "user:kim") == [
        "grant folder:w#viewer@team:t69#member direct required"
    ]
    await shared.write("folder:w#viewer@user:*", "team:t00#member@user:u69", "team:t69#member@user:u69")
    lines = {each: f"grant folder:w#viewer@{each} direct" for each in subjects}
    assert await grant_lines(shared, "folder:w#viewer") == [*lines.values()]
    own = ["user:u69", "user:*", "team:t00#member", "team:t69#member"]
    assert await grant_lines(shared, "folder:w#viewer", "user:u69") == [lines[each] for each in own]


async def test_pages_are_of_one_list_and_end_when_it_changes(shared, monkeypatch):
    async def after_a_write(request):
        await shared.write(f"folder:other#viewer@user:u{len(request.continuous_token)}", "folder:b#editor@user:kim")
        return await shared.call("Grants.List", request)

    found = await grant_pages(after_a_write, grants_request("folder:c#view", page_size=2))
    assert [[*map(line_of, page.grants)] for page in found] == [ALL[:2], ALL[2:4], ALL[4:]]
    assert len({(page.snap_token, page.schema_version) for page in found}) == 1
    with monkeypatch.context() as patch:
        patch.setattr(pages, "MAX_RESPONSE_BYTES", 1)
        assert await grant_lines(shared, "folder:c#view") == ALL

    first = await shared.call("Grants.List", grants_request("folder:c#view", page_size=1))
    further = grants_request("folder:c#view", continuous_token=first.continuous_token)
    await revoke(shared, "ben")
    assert "changed since the previous page" in await refusal(shared.call("Grants.List", further))
    assert [*map(line_of, (await shared.at_snapshot().call("Grants.List", further)).grants)] == ALL[1:]
    assert ALL[1] not in await grant_lines(shared, "folder:c#view", metadata={"snap_token": first.snap_token})
    for token in (first.continuous_token, "nonsense", pages.PageCursor(first.snap_token, "v", "ann").token):
        wrong = grant_lines(shared, "folder:b#view", continuous_token=token)
        assert "INVALID_CONTINUOUS_TOKEN" in await refusal(wrong)


async def test_a_new_schema_ends_the_pages_unless_the_version_is_pinned(shared):
    first = await shared.call("Grants.List", grants_request("folder:c#view", page_size=1))
    await shared.write_schema(SCHEMA.replace(" or parent.view", ""))
    further = {"continuous_token": first.continuous_token}
    assert "changed since" in await refusal(grant_lines(shared, "folder:c#view", **further))
    pinned = {"schema_version": first.schema_version}
    assert await grant_lines(shared, "folder:c#view", metadata=pinned, **further) == ALL[1:]
