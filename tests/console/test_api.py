"""The routes that serve the console, and the Inspect service."""

import aiohttp
import grpc
import pytest
import pytest_asyncio

from ringward.api.rpc import stored_orphans
from ringward.api.settings import RestSettings
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from tests.console.data import MEMBERS, ODD_ID, key_of
from tests.support.eventually import eventually
from tests.support.renamed_schemas import LIVE, NEW, OLD

pytestmark = pytest.mark.asyncio(loop_scope="module")

VALID = {
    "fault": None,
    "faults": [],
    "warnings": [],
    "orphans": [],
    "revived": [],
    "truncated": False,
    "bans": [],
    "possible_bans": [],
}
CHECK = {"entity": {"type": "document", "id": "budget"}, "permission": "view", "subject": {"type": "user", "id": "ben"}}
STORED = """entity user {}
entity team { relation member @user }
entity doc { relation viewer @user @user:* @team @team#member relation banned @user attribute level integer }"""


async def get(url, **headers):
    async with aiohttp.request("GET", url, headers=headers) as response:
        return response.status, response.headers, await response.text()


async def post(served, path, key="support", status=200, **body):
    headers = {"Authorization": f"Bearer {key_of(key)}"}
    async with aiohttp.request("POST", f"{served[0].rest_url}/v1/{path}", json=body, headers=headers) as response:
        assert response.status == status, await response.text()
        return await response.json()


async def test_files_are_public_and_have_a_strict_policy(served):
    for path in ("", "/", "/app.js", "/style.css", "/LICENSES.txt"):
        status, headers, _ = await get(served[0].console_url + path)
        assert status == 200
        assert "default-src 'none'" in headers["Content-Security-Policy"]
        assert "unsafe" not in headers["Content-Security-Policy"]
        assert (await get(served[0].console_url + path, **{"If-None-Match": headers["ETag"]}))[0] == 304
    for path in ("/routes.py", "/..%2Froutes.py"):
        assert (await get(served[0].console_url + path))[0] == 404


async def test_the_console_is_off_by_default_and_says_how_to_turn_it_on():
    async with open_node(NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, http=RestSettings(port=0))) as node:
        status, _, text = await get(f"{node.rest_url}/console")
        assert (status, node.console_url) == (404, "")
        assert "server.http.console" in text
        assert (await get(f"{node.rest_url}/console/app.js"))[0] == 404


@pytest.mark.parametrize("prefix", ["", "u", "u1", "u12", "u129", "=", "t", "zz", "a b", "\0", "\ue000"])
async def test_pages_of_ids_join_up_to_those_with_the_prefix(served, prefix):
    known = sorted([*(f"u{number:03}" for number in range(MEMBERS)), ODD_ID, "*", "troll"])
    found, token = [], ""
    while True:
        page = await post(
            served, "tenants/odd/ids/list", type="user", prefix=prefix, page_size=10, continuous_token=token
        )
        assert len(page["ids"]) <= 10
        found += page["ids"]
        if not (token := page["continuous_token"]):
            break
    assert found == [each for each in known if each.startswith(prefix)]


async def test_pages_of_ids_are_bounded_and_tokens_are_checked(served):
    page = await post(served, "tenants/odd/ids/list", type="user", page_size=5000)
    assert len(page["ids"]) == 100
    await post(
        served, "tenants/odd/ids/list", status=400, type="user", prefix="t", continuous_token=page["continuous_token"]
    )
    await post(served, "tenants/odd/ids/list", key="reader", status=403, type="user")


async def test_a_draft_is_validated_and_not_stored(served):
    draft = "entity user {}\nentity doc {\n  relation owner @user\n  permission view = owner\n}"
    assert await post(served, "tenants/empty/schemas/validate", schema=draft, find_orphans=True) == VALID
    fault = (await post(served, "tenants/empty/schemas/validate", schema=draft.replace("= owner", "= ownr")))["fault"]
    assert (fault["line"], fault["column"]) == (4, 21)
    assert "'owner'" in fault["hint"]
    assert (await post(served, "tenants/empty/backup/list-schemas"))["versions"] == []


@pytest.mark.parametrize(
    ("member", "first"),
    [
        ("", "3:14: relation reference not found in entity references"),
        ("or a", "4:1: expected token to be RELATION, PERMISSION, ATTRIBUTE, got OR instead"),
        ("\u200b", "4:1: expected token to be RELATION, PERMISSION, ATTRIBUTE, got ILLEGAL instead"),
    ],
)
async def test_a_draft_gets_all_errors_and_a_write_only_the_first(served, member, first):
    schema = f"entity a {{ permission p = q }}\nentity b {{\n relation r @usr\n{member}\n}}"
    found = await post(served, "tenants/empty/schemas/validate", schema=schema)
    assert "{line}:{column}: {message}".format(**found["fault"]) == first
    assert [each["line"] for each in found["faults"]] == [1, 3, 4][: 3 if member else 2]
    assert found["faults"][1]["message"] == "entity `usr` is not defined"
    refusal = await post(served, "tenants/empty/schemas/write", key="admin", status=400, schema=schema)
    assert (refusal["code"], refusal["message"], "1:27" in str(refusal)) == (3, first, False)
    with pytest.raises(grpc.aio.AioRpcError) as caught:
        await served[1].write_schema(schema, "empty")
    assert (caught.value.code(), caught.value.details()) == (grpc.StatusCode.INVALID_ARGUMENT, first)


def row(entity, relation, subject, **times):
    kind, _, name = subject.partition(":")
    name, _, member = name.partition("#")
    subject = {"type": kind, "id": name, "relation": member}
    return {"tuple": {"entity": {"type": "doc", "id": entity}, "relation": relation, "subject": subject}, **times}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def validate(served):
    """Validates STORED with one replacement, in a tenant that has rows of each kind."""
    await served[1].write_schema(STORED, "drafts")
    rows = [row(f"d{number}", "viewer", "team:a#member") for number in range(5)]
    rows += [row("open", "viewer", "user:*"), row("a", "viewer", "user:ann"), row("a", "banned", "user:*")]
    rows += [row("soon", "viewer", "user:*", starts_at="2999-01-01T00:00:00Z")]
    value = {"@type": "type.googleapis.com/base.v1.IntegerValue", "data": 3}
    level = {"entity": {"type": "doc", "id": "a"}, "attribute": "level", "value": value}
    await post(served, "tenants/drafts/changes/apply", key="admin", relationships=rows, attributes=[level])

    async def validated(old, new, **options):
        options = {"key": "admin", "find_orphans": True, **options}
        return await post(served, "tenants/drafts/schemas/validate", schema=STORED.replace(old, new), **options)

    return validated


@pytest.mark.parametrize(
    ("old", "new", "counts"),
    [
        (" @user:*", "", {"doc#viewer@user:*": 2}),
        ("@user @user:*", "@user:*", {"doc#viewer@user": 1}),
        (" @team#member", "", {"doc#viewer@team#member": 5}),
        ("@team @team#member", "@team#member", {}),
        ("relation banned @user", "permission banned = viewer", {"doc#banned": 1}),
        ("level integer", "level double", {"doc$level": 1}),
        ("entity doc", "entity file", {"doc#banned": 1, "doc#viewer": 8, "doc$level": 1}),
    ],
)
async def test_a_draft_counts_the_rows_that_stop_counting(validate, old, new, counts):
    found = await validate(old, new)
    assert {each["pattern"]: each["count"] for each in found["orphans"]} == counts
    assert not any(each["truncated"] for each in (found, *found["orphans"]))


async def test_orphans_have_examples_and_need_the_right_to_read_the_tenant(served, validate):
    (found,) = (await validate(" @user:*", ""))["orphans"]
    assert found["pending"] == 1
    assert found["examples"] == ["doc:open#viewer@user:*", "doc:soon#viewer@user:* from 2999-01-01T00:00:00Z"]
    assert await validate(" @user:*", "", find_orphans=False) == VALID
    await validate(" @user:*", "", key="support", status=403)
    await post(served, "tenants/t1/schemas/validate", key="writer", status=403, schema="", find_orphans=True)


async def test_a_draft_warns_of_rows_that_become_wildcards(validate):
    found = await validate("banned @user", "banned @user @user:*")
    assert found["warnings"] == [
        "stored relationships such as doc:a#banned@user:* stand for every user under this schema"
    ]


async def test_a_draft_with_a_rename_counts_the_rows_to_copy(validate):
    found = await validate("level integer", "rank integer renamed from level")
    assert (found["orphans"], found["revived"]) == ([], [])
    assert found["warnings"] == ["the rename copies 1 stored row; the tenant's writes wait until the copy is done"]
    (hint,) = (await validate("level integer", "rank integer"))["warnings"]
    assert "`renamed from level`" in hint


async def test_a_draft_says_which_orphans_are_bans(served):
    await served[1].write_schema(OLD, "bans")
    rows = [row("a", "blocked", "user:eve"), row("a", "viewer", "team:a#member")]
    rows.append({"tuple": row("a", "member", "user:ann")["tuple"] | {"entity": {"type": "team", "id": "a"}}})
    await post(served, "tenants/bans/changes/apply", key="admin", relationships=rows)
    found = await post(served, "tenants/bans/schemas/validate", key="admin", schema=NEW, find_orphans=True)
    assert [each.partition(":")[0] for each in found["warnings"] if "bans" in each] == [
        "the rows of doc#blocked are bans",
        "the rows of team#member may be bans",
    ]


async def test_the_owner_of_a_check_is_found_under_both_names_of_a_live_rename(served):
    async def owners(permission, status=200):
        check = CHECK | {"entity": {"type": "doc", "id": "a"}, "permission": permission}
        return await post(served, "tenants/owned/permissions/owner", key="admin", status=status, **check)

    for text in (OLD, LIVE):
        await served[1].write_schema(text, "owned")
    assert await owners("blocked") == await owners("banned")
    await served[1].write_schema(NEW, "owned")
    await owners("blocked", 404)


async def test_a_search_for_orphans_says_when_it_was_cut_short(validate, monkeypatch):
    monkeypatch.setattr(stored_orphans, "_PAGE_SIZE", 2)
    monkeypatch.setattr(stored_orphans, "MAX_COUNTED", 4)
    (found,) = (await validate(" @team#member", ""))["orphans"]
    assert (found["count"], found["truncated"]) == (4, True)
    assert await validate("@team @team#member", "@team#member") == {**VALID, "truncated": True}
    monkeypatch.setattr(stored_orphans, "_MAX_READS", 2)
    found = await validate("entity doc", "entity file")
    assert ([each["pattern"] for each in found["orphans"]], found["truncated"]) == (["doc#banned"], True)


async def test_a_version_is_listed_as_stored_or_for_people(served):
    stored = "entity e {\n\trelation a @e\n\tpermission p = ((a or a) or a)\n}\n"
    versions = [{"version": name, "schema": stored, "created_at": "2024-01-01T00:00:00Z"} for name in ("v1", "v2")]
    await post(served, "tenants/earlier/backup/write-schemas", key="admin", versions=versions)

    async def listed(**body):
        page = await post(served, "tenants/earlier/backup/list-schemas", key="admin", **body)
        return [(each["version"], each["schema"]) for each in page["versions"]]

    assert await listed() == [("v2", stored), ("v1", stored)]
    assert await listed(version="v1", readable=True) == [("v1", stored.replace("((a or a) or a)", "a or a or a"))]
    assert await listed(version="v3") == []


async def test_the_cluster_names_only_the_callers_tenants(served):
    client = served[1]
    await client.write_schema("entity user {} entity doc { relation viewer @user }", "hidden")

    async def load(key):
        [node] = (await post(served, "cluster/describe", key=key))["nodes"]
        return node["load"]

    async def is_loaded():
        await client.can("doc:a#viewer@user:b", tenant="hidden")
        return {"t1", "hidden"} <= {tenant["tenant_id"] for tenant in (await load("admin"))["tenants"]}

    await eventually(is_loaded)
    seen = await load("support")
    assert "hidden" not in str(seen)
    assert seen["tenant_count"] == len(seen["tenants"]) > 0
    assert int(seen["calls"][-1]) > 0
    await post(served, "cluster/describe", key="reader", status=403)
    for key, names in (("admin", ["hidden"]), ("support", [])):
        [node] = (await post(served, "cluster/describe", key=key, tenant_search="IDDe"))["nodes"]
        assert [tenant["tenant_id"] for tenant in node["load"]["tenants"]] == names
        assert node["load"]["tenant_count"] == len(names)


async def test_a_node_alone_owns_every_check_and_tells_only_who_may_know(served):
    [node] = (await post(served, "cluster/describe"))["nodes"]
    found = await post(served, "tenants/t1/permissions/owner", **CHECK)
    assert found["owners"] == [{"address": node["address"], "zone": ""}]
    await post(served, "tenants/t1/permissions/owner", key="reader", status=403, **CHECK)
    stored, absent = [
        await post(served, f"tenants/{tenant}/permissions/owner", key="regional-auditor", status=403, **CHECK)
        for tenant in ("odd", "absent")
    ]
    assert str(stored).replace("odd", "absent") == str(absent)


@pytest.mark.parametrize(
    ("tenant", "change", "status", "text"),
    [
        ("t1", {"permission": "veiw"}, 404, "has no permission 'veiw'"),
        ("t1", {"entity": {"type": "paper", "id": "a"}}, 404, "'paper' is not in the schema"),
        ("t1", {"subject": {"type": "user", "id": "a b"}}, 400, "a b"),
        ("t1", {"subject": None}, 400, "Subject: value is required"),
        ("empty", {}, 404, "empty"),
    ],
)
async def test_the_owner_of_an_invalid_check_is_an_error(served, tenant, change, status, text):
    assert text in str(await post(served, f"tenants/{tenant}/permissions/owner", status=status, **CHECK | change))


async def test_the_cluster_names_the_sink_of_the_decision_log(served):
    assert (await post(served, "cluster/describe"))["decision_sink"] == "file"
    async with open_node(NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, http=RestSettings(port=0))) as node:
        assert (await post([node], "cluster/describe"))["decision_sink"] == ""
