"""Runs the guide on moving from Permify. Tables like Permify's stand in for its database, and a node for its API."""

import re
import shlex
import signal
from contextlib import ExitStack, closing

import pytest

from tests.support.patience import PATIENCE_S
from tests.support.permify import PermifyStore
from tests.support.processes import free_port
from tests.support.programs import ROOT, finished, node, read_until, started

PAGE = (ROOT / "docs/guides/moving-from-permify.md").read_text("utf-8")
DEFINITIONS = {"user": "entity user {}", "document": "entity document { relation owner @user }"}
ANN, BEN, CLEO = (f"document:plan#owner@user:{name}" for name in ("ann", "ben", "cleo"))


@pytest.fixture
def database_of_permify(databases):
    databases.server.execute("CREATE DATABASE permify_of_the_guide")
    uri = databases.server.uri("permify_of_the_guide")
    with closing(PermifyStore(uri)) as store:
        store.create_tables()
        store.create_tenant("acme")
        store.write_schema("acme", **DEFINITIONS)
        store.write("acme", ANN)
        yield store, uri
    databases.remove("permify_of_the_guide")


def commands_of_page(places):
    """The arguments of each command of the move, with the hosts of the page replaced."""
    for line in re.findall(r"^ *ringward (.+)$", PAGE, re.MULTILINE):
        yield [places[word] if ":" in word else word for word in shlex.split(line)]


def interrupt(process):
    process.send_signal(signal.SIGINT)
    output = "".join(process.communicate(timeout=PATIENCE_S))
    assert process.returncode == 0, output
    return output


@pytest.mark.extended
def test_import_compare_swap_and_go_back(database_of_permify, tmp_path):
    store, uri = database_of_permify
    proxy_port, http_port = free_port(), free_port()
    proxy = f"127.0.0.1:{proxy_port}"
    ports = ("--host=127.0.0.1", f"--grpc-port={proxy_port}", f"--http-port={http_port}")

    def ask(address, *words):
        result = finished(*words, "--address", address, "--tenant", "acme", home=tmp_path)
        assert result.returncode == 0, result
        return result.stdout.split()

    with ExitStack() as stack:

        def start(words, ready):
            options = (*ports, f"--primary-http=127.0.0.1:{free_port()}") if words[0] == "shadow" else ()
            process = stack.enter_context(started(*words, *options, home=tmp_path))
            read_until(process, ready, from_stderr=True)
            return process

        (_, permify), (_, ringward) = (stack.enter_context(node(tmp_path, "--service-watch-enabled")) for _ in range(2))
        places = {"postgres://ringward@permify-db/permify": uri, "permify:3478": permify, "ringward:3478": ringward}
        places["::"] = "127.0.0.1"
        dry_run, follow, compare, copy_back, swap, go_back = commands_of_page(places)
        ask(permify, "import", uri)

        assert finished(*dry_run, home=tmp_path).returncode == 0
        assert ask(ringward, "data", "read") == []

        following = start(follow, "following")
        first = start(compare, "passed on")
        ask(proxy, "check", ANN)
        ask(proxy, "data", "write", BEN)
        store.write("acme", BEN)
        assert "acme: equal" in interrupt(following)
        assert ask(ringward, "data", "read") == [ANN, BEN]

        copying = start(copy_back, "copying")
        second = start(swap, "passed on")
        interrupt(first)
        ask(proxy, "data", "write", CLEO)
        read_until(copying, CLEO)
        ask(proxy, "check", CLEO)

        third = start(go_back, "passed on")
        interrupt(second)
        assert ask(proxy, "data", "read") == [ANN, BEN, CLEO]
        ask(proxy, "check", CLEO)
        interrupt(third)
