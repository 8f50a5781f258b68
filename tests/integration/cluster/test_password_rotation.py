"""Two nodes under load, one with a password file and one with a passfile, while their password is rotated."""

import asyncio
import urllib.error
import urllib.request
from functools import partial

import pytest
from grpc import StatusCode

from tests.integration.cluster.steady_load import steady_load
from tests.support.eventually import eventually
from tests.support.fleet import ClusterNode, addresses, fleet_of
from tests.support.passwords import MountedSecret, ask_for_passwords, end_sessions, set_password
from tests.support.patience import PATIENCE_S
from tests.support.postgres import postgres_server
from tests.support.processes import free_port

pytestmark = pytest.mark.extended

FAILED = "logging in to the database failed, retrying"


@pytest.fixture
def server():
    with postgres_server() as made:
        made.execute("CREATE ROLE app LOGIN")
        made.execute("CREATE DATABASE app OWNER app")
        set_password(made, "app", "hush:0")
        ask_for_passwords(made)
        yield made


def readiness(port):
    try:
        response = urllib.request.urlopen(f"http://127.0.0.1:{port}/readyz", timeout=PATIENCE_S)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.status, response.read().decode()


async def test_nodes_stay_exact_and_recover_whether_the_file_or_the_role_changes_first(server, tmp_path):
    def update_files(number):
        bare.update(f"hush:{number}\n")
        passfile.update(f"127.0.0.1:{server.port}:app:app:hush\\:{number}\n")

    def update_role(number):
        set_password(server, "app", f"hush:{number}")

    async def has_readiness(expected):
        status, text = await asyncio.to_thread(readiness, port)
        assert str(tmp_path) not in text
        return status == expected

    async def is_locked_out(load, before):
        # A login that was under way with the old password survives, and a node can serve on that one connection.
        await asyncio.to_thread(end_sessions, server, "app")
        await load.goes_on(0.5)
        refused = {each.node for each in load.failures[before:] if "valid password" in each.text}
        return refused == {"a", "b"} and await has_readiness(503)

    bare = MountedSecret(tmp_path / "bare", "")
    passfile = MountedSecret(tmp_path / "passfile", "", mode=0o640)
    update_files(0)
    uri = f"postgres://app@127.0.0.1:{server.port}/app"
    port = free_port()
    watch = "--service-watch-enabled"
    with_file = (
        f"--database-writer-uri={uri}",
        f"--database-reader-uri={uri}",
        f"--database-password-file={bare.path}",
    )
    nodes = [
        ClusterNode("a", tmp_path, watch, *with_file, "--metrics-enabled", f"--metrics-port={port}"),
        ClusterNode("b", tmp_path, watch, f"--database-uri={uri}?passfile={passfile.path}"),
    ]
    with fleet_of(nodes) as fleet:
        await fleet.begins_anew("ab")
        async with steady_load(addresses(fleet, "ab")) as load:
            for number, (first, second) in enumerate([(update_files, update_role), (update_role, update_files)], 1):
                await load.goes_on(0.3)
                await asyncio.to_thread(first, number)
                await eventually(partial(is_locked_out, load, len(load.failures)))
                await asyncio.to_thread(second, number)
                await eventually(partial(has_readiness, 200))
                await load.recovers()
        assert {each.code for each in load.failures} <= {StatusCode.UNAVAILABLE, StatusCode.DEADLINE_EXCEEDED}
        assert not any(str(tmp_path) in each.text for each in load.failures)
        assert not fleet.troubles()
        for node, secret in zip(nodes, (bare, passfile), strict=True):
            assert any(str(secret.path) in event["reason"] for event in node.events(FAILED))
            assert node.events("logging in to the database works again")
            assert "hush" not in node.log.read_text()
