"""Raw SQL, cascades, migrations, killed workers, lost and late replies and outages leave no difference."""

import os
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import grpc
import pytest

from ringward_client import Attribute, CallFailed, Client
from ringward_client.clients import stored_rows
from ringward_client.outbox import committed, leases
from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive import SCHEMA, settings, stored
from tests.sdk.drive.histories import KEPT, DjangoApplication, SqlalchemyApplication
from tests.support.programs import ROOT
from tests.support.seeds import seeded

__all__ = ("ringward_django",)

LIMITS = {"LEASE_S": 2.0, "_CLOCK_SKEW_S": 0.05}
WORKER = """
import sys
from ringward_client.outbox import commands, leases, worker
vars(leases).update({limits})
commands._INTERVAL_S, worker._COMPARISON_S, worker._RETRY_COMPARISON_S = 0.01, 2, 1
"""


@pytest.fixture
def ringward_schema():
    return SCHEMA


@pytest.fixture(scope="module", autouse=True)
def configured():
    settings.configure()


class Network:
    """Loses requests and replies, delays requests beyond their replies, and has outages. victim: a worker to kill."""

    def __init__(self, relay):
        self.victim = None
        self.delayed = []
        self._relay, self._chance = relay, seeded(1)

    def __call__(self, send):
        if self.victim and str(self.victim.pid + 10**8).encode() in send.args[0]:
            self.victim.kill()
        draw = self._chance.random()
        if draw < 0.03:
            self._relay.failures = 8
        elif draw < 0.06:
            self.delayed.append(threading.Timer(self._chance.uniform(0, 1.5), self._send_late, [send]))
            self.delayed[-1].start()
        elif draw < 0.09:
            send()
        else:
            return send()
        raise ConnectionError

    def _send_late(self, send):
        with suppress(grpc.RpcError):
            send()


@pytest.fixture(params=[SqlalchemyApplication, DjangoApplication])
def application(request, application_uri, ringward_client, ringward_django):  # noqa: ARG001 - it sets the client
    with closing(request.param(application_uri, ringward_client)) as application:
        yield application


def facts(client):
    levels = stored_rows(client).attributes(entity={"type": "document"}, attributes=["level"])
    return stored(client) | {f"document:{row[1]}$level={row[6]}" for row in levels}


def write_until(is_over, application, seed):
    chance = seeded(seed)
    with application.thread():
        while not is_over.wait(0.01):
            with suppress(application.errors):  # a deadlock or a conflict of the application
                application.step(chance)


def kill_a_worker_in_a_delivery(script, application, network):
    variables = os.environ | {"PYTHONPATH": os.pathsep.join(map(str, (ROOT, ROOT / "sdk" / "python")))}
    with subprocess.Popen([sys.executable, "-c", script], env=variables) as worker:
        network.victim = worker
        application.sql(f"INSERT INTO {{folders}} (id, {{owner}}) VALUES ('{worker.pid + 10**8}', '1')")
        assert worker.wait() < 0


def levels_since(client, token):
    """The values that each document's level had, in order."""
    end, levels = client.write("team:end#member@user:end"), {f"document:{number}": [] for number in KEPT}
    for commit in client.watch(token):
        for fact in commit.written:
            if isinstance(fact, Attribute) and fact.name == "level":
                levels[fact.entity].append(fact.value)
        if commit.snap_token == end:
            break
    return levels.values()


@pytest.mark.slow
def test_each_commit_of_a_history_is_delivered_before_it_returns(application, ringward_client, rounds):
    chance = seeded(1)
    for number in range(4):
        for _ in rounds(200):
            application.step(chance)
            assert facts(ringward_client) == application.expected()
        application.migrate(number)
        application.verify()
        application.deliver()
        assert facts(ringward_client) == application.expected()
        assert application.sql("SELECT entity FROM ringward_outbox") == []


@pytest.mark.extended
@pytest.mark.parametrize("application", [SqlalchemyApplication, DjangoApplication], indirect=True)
def test_a_faulty_history_leaves_no_difference_and_never_goes_back(
    application, application_uri, ringward_client, ringward_tenant, new_relay, monkeypatch
):
    for name, value in LIMITS.items():
        monkeypatch.setattr(leases, name, value)
    for name in ("_WAIT_FOR_LEASE_S", "_MAX_PAUSE_S"):
        monkeypatch.setattr(committed, name, 0.1)
    start, is_over, relay = ringward_client.write(), threading.Event(), new_relay()
    relay.on_apply = network = Network(relay)
    access = {"address": relay.address, "tenant": ringward_tenant, "timeout": 60}
    script = (WORKER + application.WORKER).format(limits=LIMITS, access=access, uri=application_uri)
    with Client(**access) as client, application.delivering_to(client, access), ThreadPoolExecutor(3) as threads:
        writers = [threads.submit(write_until, is_over, application, seed) for seed in range(3)]
        try:
            for number in range(2):
                with suppress(application.errors):  # a deadlock with a writer
                    application.migrate(number)
                kill_a_worker_in_a_delivery(script, application, network)
            while len(network.delayed) < 5 and not writers[0].done():
                # Commits leave a backlog to the worker, and may send nothing until it is gone.
                with suppress(CallFailed, application.errors):
                    application.deliver()
                time.sleep(0.05)
        finally:
            is_over.set()
    assert [each.result() for each in writers] == [None] * 3
    for late in network.delayed:
        late.join()
    while application.sql("SELECT id FROM ringward_outbox"):
        application.deliver()
        assert not [each for each in application.sql("SELECT error FROM ringward_outbox") if "reconcile" in each]
        time.sleep(0.05)
    assert facts(ringward_client) == application.expected()
    levels = levels_since(ringward_client, start)
    assert any(levels)
    assert all(each == sorted(each) for each in levels)
