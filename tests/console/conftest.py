"""One browser and one node with keys, the sample, and a tenant of awkward data, for all tests of a module."""

import asyncio
import json
import shutil

import grpc
import pytest
import pytest_asyncio
from playwright.async_api import async_playwright, expect

from ringward.api.settings import DecisionLogSettings, RestSettings
from ringward.auth.settings import KeyFileSettings, PresharedSettings
from ringward.cli.demo_commands.sample import demonstrate, read_sample
from ringward.cli.demo_commands.sample_history import write_earlier_schema, write_later_changes
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from ringward.tools.validation.clients import GrpcClient
from tests.console.data import KEYS, key_of, write_awkward_tenant
from tests.support.client import Client

FLAGS = """
--disable-gpu --disable-quic --no-first-run --disable-background-networking --disable-component-update --disable-sync
"""


class WithKey(grpc.aio.UnaryUnaryClientInterceptor):
    async def intercept_unary_unary(self, continuation, details, request):
        metadata = grpc.aio.Metadata(*(details.metadata or ()), ("authorization", f"Bearer {key_of('admin')}"))
        return await continuation(details._replace(metadata=metadata), request)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def served(tmp_path_factory):
    """The node, and a client with the key of its admin."""
    folder = tmp_path_factory.mktemp("console")
    keys = [{"name": name, "key": key_of(name), **rights} for name, rights in KEYS.items()]
    await asyncio.to_thread((folder / "keys.yaml").write_text, json.dumps(keys))
    settings = NodeSettings(
        host="127.0.0.1",
        grpc_port=0,
        grace_s=0.1,
        http=RestSettings(port=0, console=True),
        auth=PresharedSettings((), KeyFileSettings(folder / "keys.yaml")),
        decisions=DecisionLogSettings(path=folder / "decisions.jsonl", sample_allowed=1.0, is_durable=True),
    )
    sample = read_sample()
    async with (
        open_node(settings) as node,
        grpc.aio.insecure_channel(node.grpc_address, interceptors=[WithKey()]) as channel,
    ):
        await write_earlier_schema(channel, sample.schema)
        await demonstrate(GrpcClient(channel), sample, address=node.grpc_address)
        await write_later_changes(channel)
        await write_awkward_tenant(channel)
        yield node, Client(channel)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def browser():
    program = shutil.which("chromium") or pytest.fail("chromium is not on the PATH; .ci/install-extended installs it")
    expect.set_options(timeout=30_000)
    async with async_playwright() as playwright:
        launched = await playwright.chromium.launch(executable_path=program, args=FLAGS.split())
        yield await launched.new_context(locale="en-US", viewport={"width": 1280, "height": 720})
        await launched.close()


@pytest_asyncio.fixture(loop_scope="module")
async def page(browser):
    """A new tab. Exceptions, errors such as CSP violations, and a key or another host in an address fail the test."""
    tab = await browser.new_page()
    problems = []

    def on_message(message):
        if message.type in ("error", "warning") and not message.text.startswith("Failed to load resource"):
            problems.append(message.text)

    def on_request(request):
        if "secret" in request.url or not request.url.startswith(("http://127.0.0.1:", "data:", "blob:")):
            problems.append(request.url)

    tab.on("console", on_message)
    tab.on("request", on_request)
    tab.on("pageerror", lambda error: problems.append(str(error)))
    yield tab
    assert "secret" not in tab.url
    await tab.close()
    assert problems == []


@pytest.fixture
def show(served, page):
    """Opens a view, signed in with one of KEYS."""

    async def opened(view, key="support"):
        await page.add_init_script(f"sessionStorage.setItem('ringward.key', '{key_of(key)}')")
        await page.goto(f"{served[0].console_url}#/{view}")

    return opened
