"""What pages of other sites can do with a node that has no keys, in Chromium."""

import pytest

from ringward.api.settings import RestSettings
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]

# A request of this form needs no preflight.
POST = "([url, body]) => fetch(url, {method: 'POST', mode: 'no-cors', body: JSON.stringify(body)}).then(r => r.text())"


async def test_only_the_nodes_own_page_can_write(browser):
    async with (
        open_node(NodeSettings(grpc_port=0, grace_s=0.1, http=RestSettings(port=0))) as node,
        open_node(NodeSettings(grpc_port=0, grace_s=0.1, http=RestSettings(port=0))) as other_site,
    ):
        # Chromium resolves every name below localhost to loopback, as a site's own DNS server could.
        rebound = node.rest_url.replace("127.0.0.1", "news.localhost")
        tab = await browser.new_page()
        for name, page, target in [
            ("other", other_site.rest_url, node.rest_url),
            ("rebound", rebound, rebound),
            ("own", node.rest_url, node.rest_url),
        ]:
            await tab.goto(f"{page}/healthz")
            await tab.evaluate(POST, [f"{target}/v1/tenants/create", {"id": name, "name": "by a page"}])
        listed = await tab.evaluate(POST, [f"{node.rest_url}/v1/tenants/list", {"page_size": 10}])
        await tab.close()
    assert [name for name in ("other", "rebound", "own") if f'"{name}"' in listed] == ["own"]
