"""Outages, retries, balancing, TLS and fork. Relays on loopback pass calls to the shared node, or fail them."""

import asyncio
import pickle
import subprocess
import sys
from contextlib import aclosing, closing
from threading import Event
from types import SimpleNamespace

import grpc
import pytest
import trustme

from ringward_client import (
    AsyncClient,
    Attribute,
    Client,
    Commit,
    InvalidReference,
    Relationship,
    Tls,
    Unavailable,
    encoding,
    steps,
)
from ringward_client.clients import stored_rows
from tests.sdk.awaited import Awaited
from tests.sdk.languages.proxies import Faults, grpc_proxy
from tests.support.patience import PATIENCE_S
from tests.support.programs import ROOT, finished

QUESTION = ("user:ann", "view", "document:plan")


async def test_reads_are_retried_and_changes_are_not(new_relay, connect):
    relay = new_relay()
    authz = connect(relay.address, token="secret")
    relay.failures = 2
    assert await authz.check(*QUESTION) is False
    assert [call["authorization"] for call in relay.calls] == ["Bearer secret"] * 3
    relay.failures = 1
    with pytest.raises(Unavailable, match="restarting"):
        await authz.write("document:plan#owner@user:ann")
    assert len(relay.calls) == 4


async def test_a_change_with_a_reason_has_the_header_that_nodes_of_0_9_0_need(new_relay, connect):
    relay = new_relay()
    authz = connect(relay.address)
    await authz.delete("document:plan#owner@user:ann", reason="outbox")
    await authz.check(*QUESTION)
    assert [call.get("ringward-knows-renames") for call in relay.calls] == ["true", None]


async def test_a_change_that_a_busy_node_refused_is_retried(new_relay, connect):
    relay = new_relay()
    authz = connect(relay.address)
    relay.refusals = 2
    await authz.write("document:plan#owner@user:ann")
    assert len(relay.calls) == 3
    relay.refusals = 5
    with pytest.raises(Unavailable, match="too many calls"):
        await authz.delete("document:plan#owner@user:ann")
    assert await authz.check(*QUESTION)


@pytest.mark.slow
async def test_refused_reads_share_a_budget_that_spares_changes_and_the_outbox(new_relay, connect, monkeypatch):
    monkeypatch.setattr(steps, "monotonic", lambda: 0)
    relay = new_relay()
    authz = connect(relay.address)
    relay.refusals = 1000
    for _ in range(2):
        relay.calls.clear()
        checks = [Awaited(authz.client.using(timeout=50)).check(*QUESTION) for _ in range(20)]
        assert {type(each) for each in await asyncio.gather(*checks, return_exceptions=True)} == {Unavailable}
    assert len(relay.calls) <= 22
    relay.refusals = 4
    await authz.delete("document:plan#owner@user:ann")
    relay.refusals = 4
    assert stored_rows(authz.client).schema()


async def test_an_outage_is_an_exception(new_relay, connect):
    relay = new_relay()
    relay.failures = 1000
    authz = connect(relay.address)
    for method in (authz.check, authz.require):
        with pytest.raises(Unavailable, match="cannot be reached") as raised:
            await method(*QUESTION)
    with pytest.raises(Unavailable):
        await authz.filter("user:ann", "view", ["document:plan"])
    assert pickle.loads(pickle.dumps(raised.value)).code is grpc.StatusCode.UNAVAILABLE


async def test_a_call_has_a_deadline(new_relay, connect):
    relay = new_relay()
    relay.hang = Event()
    try:
        with pytest.raises(Unavailable, match=r"no answer within 0\.05 s"):
            await Awaited(connect(relay.address).client.using(timeout=0.05)).check(*QUESTION)
    finally:
        relay.hang.set()


async def test_calls_are_spread_over_nodes_and_survive_the_loss_of_one(new_relay, connect):
    first, second = new_relay(), new_relay()
    authz = connect(f"ipv4:{first.address},{second.address}")
    async with asyncio.timeout(PATIENCE_S):
        while min(len(first.calls), len(second.calls)) < 3:
            await authz.check(*QUESTION)
    first.server.stop(10).wait()
    assert [await authz.check(*QUESTION) for _ in range(4)] == [False] * 4


@pytest.mark.parametrize("form", ["ipv4:{0},{0}", "ipv4:///{0},{0}", "ipv4:{0}", "dns:///{0}", "ipv6:{1},{1}"])
async def test_a_node_accepts_every_form_of_address(connect, ringward_address, form):
    mapped = ringward_address.replace("127.0.0.1", "[::ffff:127.0.0.1]")
    assert await connect(form.format(ringward_address, mapped)).check(*QUESTION) is False


@pytest.mark.parametrize("command", [("health",), ("tenant", "list")])
def test_commands_accept_a_list_of_addresses(ringward_address, tmp_path, command):
    done = finished(*command, "--address", f"ipv4:{ringward_address},{ringward_address}", home=tmp_path)
    assert done.returncode == 0, done.stderr


async def test_tls_with_a_client_certificate(new_relay, connect, tmp_path):
    ca = trustme.CA()
    node, own = ca.issue_cert("node.example.com"), ca.issue_cert("application.example.com")
    pair = (node.private_key_pem.bytes(), node.cert_chain_pems[0].bytes())
    relay = new_relay(grpc.ssl_server_credentials([pair], ca.cert_pem.bytes(), require_client_auth=True))
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    shown = {"certificate": own.cert_chain_pems[0].bytes(), "key": own.private_key_pem.bytes()}
    tls = Tls(ca=tmp_path / "ca.pem", server_name="node.example.com", **shown)
    assert await connect(relay.address, tls=tls).check(*QUESTION) is False
    assert await connect(f"ipv4:{relay.address},{relay.address}", tls=tls).check(*QUESTION) is False
    with pytest.raises(Unavailable):
        await connect(relay.address, tls=Tls(server_name="node.example.com", **shown)).check(*QUESTION)


async def test_watch_resumes_without_gaps_or_repeats(new_relay, connect, ringward_client):
    """The first stream breaks before its first message, with commits made meanwhile; the others after one message."""
    relay = new_relay()
    owner, level = Relationship("document:plan", "owner", "user:ann"), Attribute("document:plan", "tags", ["a", "b"])
    tokens = []

    def change_and_fail():
        if not tokens:
            tokens.extend([ringward_client.write(owner), ringward_client.write(level), ringward_client.delete(owner)])
            relay.failures = 1

    relay.on_stream = change_and_fail
    client = connect(relay.address).client
    commits = client.watch()
    if isinstance(client, Client):
        seen = [next(commits) for _ in range(3)]
        commits.close()
    else:
        seen = [await anext(commits) for _ in range(3)]
        await commits.aclose()
    assert seen == [Commit(tokens[0], (owner,), ()), Commit(tokens[1], (level,), ()), Commit(tokens[2], (), (owner,))]


async def test_other_tasks_run_while_watch_decodes_a_large_commit(new_relay, connect, ringward_client, monkeypatch):
    token, decode, decoded, seen = ringward_client.write(), encoding.changed_fact_of, [], set()
    ringward_client.write(*(f"document:{number}#owner@user:ann" for number in range(900)))
    loop = asyncio.get_running_loop()

    def decode_and_note(change):
        decoded.append(change)
        loop.call_soon(lambda: seen.add(len(decoded)))
        return decode(change)

    monkeypatch.setattr(encoding, "changed_fact_of", decode_and_note)
    client = connect(new_relay().address).client
    if isinstance(client, Client):
        with closing(client.watch(token)) as commits:
            assert len(next(commits).written) == 900
    else:
        async with aclosing(client.watch(token)) as commits:
            assert len((await anext(commits)).written) == 900 > min(seen)


FORKING = """
import asyncio, os, signal, sys
from ringward_client import InvalidReference, AsyncClient, Client
from ringward_client import AsyncClient, Client
assert not any(name.split(".")[0] == "ringward" for name in sys.modules)
blocking, awaited = (kind(sys.argv[1], tenant=sys.argv[2], timeout=30) for kind in (Client, AsyncClient))
async def ask():
    return await awaited.check("user:ann", "view", "document:plan")
def use():
    signal.alarm(45)
    assert blocking.check("user:ann", "view", "document:plan") and asyncio.run(ask())
blocking.write("document:plan#owner@user:ann")
for _ in range(3):
    if not (child := os.fork()):
        use()
        blocking.close()
        sys.exit()
    assert os.waitpid(child, 0)[1] == 0
    use()
async def fork_in_a_running_loop():
    await ask()
    if not (child := os.fork()):
        try:
            use()
        except RuntimeError as error:
            os._exit("spawn" not in str(error))
        os._exit(2)
    assert os.waitpid(child, 0)[1] == 0
asyncio.run(fork_in_a_running_loop())
"""


@pytest.mark.slow
def test_parent_and_children_use_the_same_clients(ringward_address, ringward_tenant):
    command = [sys.executable, "-c", FORKING, ringward_address, ringward_tenant]
    done = subprocess.run(command, cwd=ROOT / "sdk" / "python", capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


async def test_a_deletion_may_wait_without_a_limit(connect, new_relay):
    relay = new_relay()
    relay.refusals = 1
    patient = Awaited(connect(relay.address, token=lambda: "key").client.using(timeout=float("inf")))
    assert (await patient.delete("document:plan#owner@user:ann")).deleted == 0


async def test_a_watch_leaves_a_stream_without_heartbeats(connect, ringward_address, ringward_client, monkeypatch):
    monkeypatch.setattr("ringward_client.feed._IDLE_S", 0.05)
    start, end = ringward_client.write(), ringward_client.write("document:plan#owner@user:ann")
    with grpc_proxy(SimpleNamespace(grpc=ringward_address), Faults(["hang"])) as address:
        commits = connect(address).client.watch(start)
        is_async = hasattr(commits, "aclose")
        assert (await anext(commits) if is_async else next(commits)).snap_token == end
        await commits.aclose() if is_async else commits.close()


@pytest.mark.parametrize("tenant", [None, ""])
@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_a_missing_tenant_is_refused(kind, tenant):
    for make in (kind, kind().using):
        with pytest.raises(InvalidReference, match=f"expected the id of a tenant, got {tenant!r}"):
            make(tenant=tenant)


def test_an_empty_ca_does_not_mean_the_systems_authorities(tmp_path):
    (tmp_path / "ca.pem").touch()
    for ca in (b"", tmp_path / "ca.pem"):
        with pytest.raises(ValueError, match="the CA is empty"):
            Client("localhost:1", tls=Tls(ca=ca))
