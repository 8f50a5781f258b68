"""The routes that serve the console, and the Inspect service."""

import aiohttp
import pytest

from ringward.api.settings import RestSettings
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from tests.console.data import MEMBERS, ODD_ID, key_of
from tests.support.eventually import eventually

pytestmark = pytest.mark.asyncio(loop_scope="module")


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
    assert await post(served, "tenants/empty/schemas/validate", schema=draft) == {"fault": None, "warnings": []}
    fault = (await post(served, "tenants/empty/schemas/validate", schema=draft.replace("= owner", "= ownr")))["fault"]
    assert (fault["line"], fault["column"]) == (4, 21)
    assert "'owner'" in fault["hint"]
    assert (await post(served, "tenants/empty/backup/list-schemas"))["versions"] == []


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


async def test_the_cluster_names_the_sink_of_the_decision_log(served):
    assert (await post(served, "cluster/describe"))["decision_sink"] == "file"
    async with open_node(NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, http=RestSettings(port=0))) as node:
        assert (await post([node], "cluster/describe"))["decision_sink"] == ""
