"""What each client keeps across calls, when the database loses writes or the nodes are replaced."""

import asyncio
from contextlib import ExitStack

import pytest

from ringward_client import Client
from tests.sdk.languages.driven import COMMANDS, ask, driver_of
from tests.sdk.silent_relay import SilentRelay
from tests.support.dns_server import dns_server
from tests.support.eventually import eventually, wait_until
from tests.support.failovers import deployment
from tests.support.loopback import serving
from tests.support.patience import PATIENCE_S
from tests.support.processes import free_port
from tests.support.running_node import running_node

__all__ = ("deployment",)

pytestmark = [pytest.mark.extended, pytest.mark.parametrize("language", COMMANDS)]

# Node.js asks the system's resolver for each new connection. This sends those lookups to the test's server.
OWN_LOOKUP = """
const dns = require("node:dns");
dns.setServers(["127.0.0.1:%d"]);
dns.lookup = (name, _, done) =>
  dns.resolve4(name, (error, found) => done(error, found?.map((address) => ({ address, family: 4 }))));
"""


async def test_tokens_cursors_and_watches_do_not_outlive_their_writes(language, deployment, ringward_schema):
    question = {"subject": "user:ann", "permission": "view"}
    lookup = {**question, "entity_type": "document", "size": 1}
    with Client(deployment.grpc, timeout=PATIENCE_S) as client, driver_of(language) as driver:
        address = deployment.rest if language == "typescript" else deployment.grpc
        ask(driver, "connect", address=address, tenant="t1", timeout=PATIENCE_S)
        client.write_schema(ringward_schema)
        kept = client.write("document:a#owner@user:kim")
        ask(driver, "watch", snap_token=kept)
        async with deployment.losing_writes():
            lost = client.write("document:a#owner@user:ann", "document:b#owner@user:ann")
            assert ask(driver, "next_commit")["result"]["written"]
            cursor = ask(driver, "entities_page", **lookup)["result"]["cursor"]
        client.delete("document:a#owner@user:kim")

        assert "were lost" in ask(driver, "next_commit")["error"]["text"]
        assert not ask(driver, "entities_page", **lookup, cursor=cursor)["result"]["ids"]
        assert "were lost" in ask(driver, "relationships", snap_token=lost)["error"]["text"]
        assert ask(driver, "check", **question, entity="document:a", snap_token=lost) == {"result": False}
        ask(driver, "watch", snap_token=kept)
        assert ask(driver, "next_commit")["result"]["deleted"][0]["subject"] == "user:kim"


async def test_a_client_leaves_a_silent_connection(language, node):
    is_rest = language == "typescript"
    relay = SilentRelay(node.http.removeprefix("http://") if is_rest else node.grpc)

    async def is_answered():
        return "result" in await asyncio.to_thread(ask, driver, "tenants")

    async with serving(relay.pass_on) as port:
        with driver_of(language) as driver:
            ask(driver, "connect", address=f"{'http://' * is_rest}127.0.0.1:{port}", tenant="t1", timeout=1)
            await eventually(is_answered)
            relay.silence()
            await eventually(is_answered)


async def test_a_client_follows_its_name_to_new_nodes(language, tmp_path):
    """Failed calls are counted instead of seconds: each pauses for about a second, so 30 s would fail over 15."""
    grpc_port = free_port()
    http_port = free_port()
    replies = []

    def is_answered():
        replies.append(ask(driver, "tenants"))
        return "result" in replies[-1]

    with ExitStack() as stack:
        dns = stack.enter_context(dns_server())
        (tmp_path / "lookup.cjs").write_text(OWN_LOOKUP % dns.port)
        driver = stack.enter_context(driver_of(language, NODE_OPTIONS=f"--require={tmp_path / 'lookup.cjs'}"))
        by_grpc = f"dns://127.0.0.1:{dns.port}/ringward.test.:{grpc_port}"
        address = f"http://ringward.test:{http_port}" if language == "typescript" else by_grpc
        ask(driver, "connect", address=address, tenant="t1", timeout=PATIENCE_S)
        for host in ("127.0.0.2", "127.0.0.3", "127.0.0.4"):
            options = (f"--server-host={host}", f"--grpc-port={grpc_port}", f"--http-port={http_port}")
            with running_node(*options, home=tmp_path):
                dns.serve(f"host-record=ringward.test,{host},0")
                replies.clear()
                await wait_until(lambda: is_answered() or len(replies) > 10)
                assert "result" in replies[-1]
