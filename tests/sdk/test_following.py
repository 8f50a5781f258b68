"""The commands' watches and connections, when a node hangs or the database loses writes."""

import asyncio
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from threading import Event
from types import SimpleNamespace

import grpc
import pytest

from ringward.proto.ringward.v1.feed_pb2 import FeedRequest, FeedResponse
from ringward.tools.client import feed
from ringward.tools.client.connection import CallFailed, NodeAccess, connected
from ringward.tools.client.data_text import DataPattern
from ringward.tools.client.pages import read_items
from ringward_client import Client
from tests.sdk.languages.proxies import Faults, grpc_proxy
from tests.support.failovers import deployment
from tests.support.needs import require_program
from tests.support.patience import PATIENCE_S
from tests.support.processes import OwnProcess, free_port
from tests.support.programs import node, read_until, started

__all__ = ("deployment",)

OWNER = "document:plan#owner@user:ann"
HAPROXY = """
global
  maxconn 100
listen grpc
  mode http
  bind 127.0.0.1:{port} proto h2
  timeout connect 5s
  timeout client 1h
  timeout server 1h
  balance roundrobin
  server first {first} proto h2
  server second {second} proto h2
"""


@pytest.fixture
def impatient(monkeypatch):
    monkeypatch.setattr("ringward.sdk.feed._IDLE_S", 0.05)
    monkeypatch.setattr("ringward.tools.client.retries._STREAM_PAUSES_S", (0,) * 60)


@pytest.mark.extended
def test_data_watch_leaves_a_stopped_node_behind_haproxy(database, tmp_path, ringward_schema):
    options = ("--database-engine=postgres", f"--database-uri={database}", "--service-watch-enabled")
    port = free_port()
    with ExitStack() as stack:
        stopped, first = stack.enter_context(node(tmp_path, *options))
        _, second = stack.enter_context(node(tmp_path, *options))
        (tmp_path / "haproxy.cfg").write_text(HAPROXY.format(port=port, first=first, second=second))
        proxy = OwnProcess(
            [require_program("haproxy"), "-db", "-f", str(tmp_path / "haproxy.cfg")], tmp_path / "haproxy.log"
        )
        proxy.start()
        stack.callback(proxy.stop)
        proxy.wait_until_listening(port)
        client = stack.enter_context(Client(second, timeout=PATIENCE_S))
        client.write_schema(ringward_schema)
        words = ("data", "watch", "--since", client.write(), "--address", f"127.0.0.1:{port}")
        watch = stack.enter_context(started(*words, home=tmp_path))
        client.write(OWNER)
        assert read_until(watch, OWNER) == f"+ {OWNER}\n"
        stopped.send_signal(signal.SIGSTOP)
        os.waitpid(stopped.pid, os.WUNTRACED)
        client.delete(OWNER)
        assert read_until(watch, OWNER) == f"- {OWNER}\n"
        assert "sent no heartbeat" in read_until(watch, "trying again", from_stderr=True)


@pytest.mark.usefixtures("impatient")
def test_a_watch_without_a_token_leaves_a_stream_that_never_starts(ringward_address, ringward_client, ringward_tenant):
    with (
        grpc_proxy(SimpleNamespace(grpc=ringward_address), Faults(["pass", "hang"])) as address,
        connected(NodeAccess(address, tenant=ringward_tenant)) as source,
        closing(feed.follow(source, "")) as responses,
    ):
        assert next(responses).changes.snap_token
        token = ringward_client.write(OWNER)
        assert next(responses).changes.snap_token == token


@pytest.mark.usefixtures("impatient")
def test_a_watch_gives_up_after_one_warning(caplog):
    with connected(NodeAccess(f"127.0.0.1:{free_port()}")) as source, pytest.raises(CallFailed, match="be reached"):
        next(feed.follow(source, "AA=="))
    assert caplog.text.count("trying again") == 1


@pytest.mark.usefixtures("impatient")
def test_permify_may_be_silent_and_cannot_filter(caplog):
    def watch(*_):
        Event().wait(0.15)
        yield FeedResponse(changes={"snap_token": "next"}).SerializeToString()

    services = {
        "base.v1.Watch": {"Watch": grpc.unary_stream_rpc_method_handler(watch)},
        "grpc.health.v1.Health": {"Check": grpc.unary_unary_rpc_method_handler(lambda *_: b"")},
    }
    with ExitStack() as stack:
        handlers = [grpc.method_handlers_generic_handler(*each) for each in services.items()]
        server = grpc.server(stack.enter_context(ThreadPoolExecutor(2)), handlers)
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        stack.callback(lambda: server.stop(0).wait())
        source = stack.enter_context(connected(NodeAccess(f"127.0.0.1:{port}")))
        responses = stack.enter_context(closing(feed.follow(source, "")))
        assert next(responses).changes.snap_token == "next"
        assert next(responses).changes.snap_token == "next"
        # Permify's Watch would ignore these options.
        for options in ({"entity_types": ["team"]}, {"relations": ["member"]}, {"with_schemas": True}):
            with pytest.raises(CallFailed, match="does not have this call"):
                next(feed.follow(source, "start", FeedRequest(**options)))
    assert "heartbeat" not in caplog.text


@pytest.mark.extended
async def test_watches_and_pages_of_lost_writes_fail(deployment, ringward_schema, tmp_path):
    with Client(deployment.grpc, timeout=PATIENCE_S) as client, connected(NodeAccess(deployment.grpc)) as source:
        client.write_schema(ringward_schema)
        since = client.write(OWNER, "document:a#owner@user:ann", "document:b#owner@user:ann")
        items = read_items(source, DataPattern("document"), page_size=1)
        with started("data", "watch", "--since", since, "--address", deployment.grpc, home=tmp_path) as watch:
            async with deployment.losing_writes():
                client.delete(OWNER)
                read_until(watch, OWNER)
                next(items)
            read_until(watch, "were lost", from_stderr=True)
            assert watch.wait(PATIENCE_S) == 2
        with pytest.raises(CallFailed, match="were lost"):
            next(items)


@pytest.mark.extended
async def test_following_to_the_present_ends_although_its_end_mark_was_lost(deployment, ringward_schema, monkeypatch):
    with Client(deployment.grpc, timeout=PATIENCE_S) as client, connected(NodeAccess(deployment.grpc)) as source:
        client.write_schema(ringward_schema)
        since = client.write()
        client.write(OWNER)
        async with deployment.losing_writes():
            lost = [client.write() for _ in range(50)][-1:]
        present_token = feed.present_token
        monkeypatch.setattr(feed, "present_token", lambda each: lost.pop() if lost else present_token(each))
        responses = await asyncio.to_thread(list, feed.follow_to_present(source, since, FeedRequest()))
        assert [str(feed.item_of(change)) for each in responses for change in each.changes.data_changes] == [OWNER]
