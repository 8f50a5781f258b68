"""The steps of docs/guides/moving-a-tenant.md, between two clusters with their own databases and keys, under load."""

import asyncio
import json
import random
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count
from threading import Event
from typing import NamedTuple

import grpc
import pytest

from ringward.model.attributes import Attribute
from ringward.model.periods import Period, Relationship
from ringward.proto.ringward.v1.changes_pb2 import ApplyResponse
from ringward.tools.client.change_request import APPLY, PatternChange, apply_request
from ringward.tools.client.connection import CallFailed, NodeAccess, connected
from ringward.tools.client.data_text import DataPattern, parse_item
from ringward.tools.client.pages import read_items, schema_versions
from ringward.tools.transfer.backup.catalog import write_version
from ringward.tools.transfer.writing import write_items
from tests.support.eventually import wait_until
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.patience import PATIENCE_S
from tests.support.programs import RINGWARD, finished, start

FAR_AHEAD = 4_000_000_000
SHORT_S = 2


def schema(number):
    """Each version has a relation that the next one drops."""
    return f"""entity user {{}}
    entity team {{ relation member @user }}
    entity doc {{ relation viewer @user @team @team#member  relation only_{number} @user  attribute size integer }}"""


def _short_bounds(item):
    return [bound for bound in item.period if bound and bound < FAR_AHEAD] if isinstance(item, Relationship) else []


class Application:
    """Writers that each have documents of their own, and note what was acknowledged, until their key is revoked.

    Attributes:
        stored: The items by their keys.
        versions: The ids of the schema versions, oldest first.
    """

    def __init__(self, node, *, rows):
        self.stored = {}
        self.versions = [write_version(node, schema(0)).version]
        self.stopped = Event()
        for first in range(0, rows, 100):
            items = [parse_item(f"team:big#member@user:{user}") for user in range(first, first + 100)]
            write_items(node, node.tenant, items)
            self.stored.update({item.key: item for item in items})

    def write_data(self, node, name, pause_s):
        choices = random.Random(name)
        with self._until_revoked():
            while not self.stopped.wait(pause_s):
                self._change(node, f"doc:{name}-{choices.randrange(20)}", choices)

    def write_schemas(self, node, pause_s):
        with self._until_revoked():
            while not self.stopped.wait(pause_s):
                for _ in range(2):
                    self.versions.append(write_version(node, schema(len(self.versions))).version)

    def is_quiet(self):
        """Return whether all short grants have started or ended."""
        return all(bound < time.time() for item in self.stored.values() for bound in _short_bounds(item))

    def expected(self):
        now = time.time()
        return {each for each in self.stored.values() if isinstance(each, Attribute) or not each.period.has_ended(now)}

    def _change(self, node, doc, choices):
        subjects = choices.sample(["user:ann", "user:bob@example.com", "user:cy", "team:a", "team:a#member"], 2)
        first, second = (parse_item(f"{doc}#viewer@{subject}").key for subject in subjects)
        size = parse_item(f"{doc}$size|integer:{choices.randrange(1000)}")
        number = max(0, len(self.versions) - choices.randint(1, 3))
        soon = int(time.time()) + SHORT_S
        periods = [Period(None, soon), Period(soon, FAR_AHEAD), Period(None, FAR_AHEAD), Period(FAR_AHEAD, None)]
        deleted, written = choices.choice(
            [
                ([], [Relationship(first), Relationship(second)]),
                ([], [Relationship(first, choices.choice(periods))]),
                ([], [size]),
                ([], [parse_item(f"{doc}#only_{number}@user:ann")]),
                ([first], []),
                ([first], [Relationship(second), size]),
                ([size.key], []),
                ([parse_item(f"{doc}#only_{number}@user:ann").key], []),
            ]
        )
        patterns = [DataPattern.parse(f"{doc}$size" if key == size.key else str(key)) for key in deleted]
        request = apply_request(node.tenant, PatternChange(delete=patterns, write=written))
        request.schema_version = self.versions[number]
        node.call(APPLY, request, ApplyResponse)
        for key in deleted:
            self.stored.pop(key, None)
        self.stored.update({item.key: item for item in written})

    @contextmanager
    def _until_revoked(self):
        try:
            yield
        except CallFailed as error:
            if error.code is not grpc.StatusCode.UNAUTHENTICATED:
                raise


class Operator:
    """Runs commands in one home, with a key file and a saved context for each cluster."""

    def __init__(self, home):
        self.home = home
        self._numbers = count()

    def run(self, *words):
        result = finished(*words, home=self.home)
        assert result.returncode == 0, result.stdout[-2000:] + result.stderr[-2000:]
        return result.stdout.strip()

    def key(self, cluster, name, tenant, *roles):
        options = [f"--role={role}" for role in roles]
        return self.run("key", "create", name, f"--tenant={tenant}", f"--file={cluster}.yaml", *options)

    def catch_up(self, source, target, since):
        self.run("data", "watch", "--context", source, "--to", target, "--schemas", "--since", since, "--once")

    async def follow(self, since, *, changes, ending, then=()):
        """Follow for so many changes, run a command if given, and send a signal; return the token to resume from."""
        file = self.home / f"follower-{next(self._numbers)}.jsonl"
        words = ("data", "watch", "--context=old", "--to=new", "--schemas", "--since", since, "--json")
        with file.open("w") as output, start(RINGWARD, *words, home=self.home, stdout=output) as process:
            try:
                await wait_until(lambda: process.poll() or file.read_text().count("resume_token") > changes)
                if then:
                    self.run(*then)
                assert process.poll() is None
            finally:
                process.send_signal(ending)
                process.wait(PATIENCE_S)
        whole_lines = file.read_text().split("\n")[:-1]
        return next(json.loads(line)["resume_token"] for line in reversed(whole_lines) if "resume_token" in line)


class Clusters:
    """The clusters ``old`` and ``new``, of two nodes each, with a saved context that is an admin of ``acme``."""

    def __init__(self, stack, operator, databases):
        self._stack = stack
        self._operator = operator
        self._admins = {name: operator.key(name, "mover", "acme", "admin") for name in ("old", "new")}
        self._nodes = {name: self._started(name, databases) for name in self._admins}

    async def serve(self):
        for name, nodes in self._nodes.items():
            for node in nodes:
                await node.serves(members=2)
            at = ("--address", nodes[0].client_address, "--tenant=acme", "--token", self._admins[name])
            self._operator.run("context", "set", name, *at)

    def client(self, name, number, *, key="", tenant="acme"):
        address = self._nodes[name][number].client_address
        access = NodeAccess(address, token=key or self._admins[name], tenant=tenant, timeout_s=PATIENCE_S)
        return self._stack.enter_context(connected(access))

    def _started(self, name, databases):
        database = databases.new()
        self._stack.callback(databases.remove, database)
        options = (f"--database-uri={databases.server.uri(database)}", "--service-watch-enabled", "--authn-enabled")
        keys = ("--authn-method=preshared", f"--authn-keys-file={name}.yaml")
        home = self._operator.home
        nodes = [ClusterNode(f"{name}-{n}", home, *options, *keys, key=f"the key of the {name} one") for n in "ab"]
        self._stack.enter_context(fleet_of(nodes))
        for node in nodes:
            node.start()
        return nodes


class MoveLoad(NamedTuple):
    """The size of a run; ``rows`` are there at first, and each follower copies at least ``changes``."""

    writers: int
    pause_s: float
    schema_pause_s: float
    rows: int
    changes: int
    kills: int


SHORT = MoveLoad(writers=2, pause_s=0.02, schema_pause_s=0.5, rows=100, changes=20, kills=1)
HEAVY = MoveLoad(writers=8, pause_s=0, schema_pause_s=2, rows=20_000, changes=1000, kills=3)


@pytest.mark.extended
@pytest.mark.parametrize("size", [SHORT, HEAVY], ids=["short", "heavy"])
async def test_every_acknowledged_write_moves(tmp_path, databases, size):
    operator = Operator(tmp_path)
    keys = {name: operator.key("old", name, name, "read", "write-data", "write-schema") for name in ("acme", "stays")}
    with ExitStack() as stack:
        clusters = Clusters(stack, operator, databases)
        await clusters.serve()
        operator.run("tenant", "create", "acme", "--context=old")
        clients = [clusters.client("old", number, key=keys["acme"]) for number in range(2)]
        neighbour = clusters.client("old", 1, key=keys["stays"], tenant="stays")
        moving = Application(clients[0], rows=size.rows)
        staying = Application(neighbour, rows=0)
        threads = stack.enter_context(ThreadPoolExecutor(size.writers + 2))
        stack.callback(moving.stopped.set)
        stack.callback(staying.stopped.set)
        load = [threads.submit(moving.write_data, clients[n % 2], f"w{n}", size.pause_s) for n in range(size.writers)]
        load.append(threads.submit(moving.write_schemas, clients[1], size.schema_pause_s))
        other_load = threads.submit(staying.write_data, neighbour, "other", 0.02)

        # Copy, and let the schema change before the follower starts.
        since = operator.run("data", "token", "--context=old")
        operator.run("export", "acme.jsonl.gz", "--context=old")
        exported_versions = len(moving.versions)
        operator.run("import", "acme.jsonl.gz", "--context=new")
        await wait_until(lambda: len(moving.versions) > exported_versions + 1)

        # Follow, with crashes. The last follower ends before the nodes know of the revocation, which leaves a backlog.
        for _ in range(size.kills):
            since = await operator.follow(since, changes=size.changes, ending=signal.SIGKILL)
        revoke = ("key", "revoke", "acme", "--file=old.yaml")
        since = await operator.follow(since, changes=size.changes, ending=signal.SIGTERM, then=revoke)
        await asyncio.wait_for(asyncio.gather(*map(asyncio.wrap_future, load)), PATIENCE_S)
        operator.catch_up("old", "new", since)

        # Compare. The last short grants start and end at the target, without a follower.
        await wait_until(moving.is_quiet)
        assert "acme: equal" in operator.run("compare", "--source=old", "--context=new")
        moved = clusters.client("new", 1)
        assert set(read_items(moved, DataPattern())) == moving.expected()
        assert schema_versions(moved)[::-1] == moving.versions

        # Switch, and copy back what was written since.
        back = operator.run("data", "token", "--context=new")
        write_version(moved, schema("new"))
        later = parse_item("doc:later#only_new@user:ann")
        write_items(moved, "acme", [later])
        operator.catch_up("new", "old", back)
        assert "acme: equal" in operator.run("compare", "--source=new", "--context=old")

        # Remove the tenant. The other one has been written to all along.
        operator.run("tenant", "delete", "acme", "--yes", "--context=old")
        assert set(read_items(moved, DataPattern())) == {*moving.expected(), later}
        assert not other_load.done()
        staying.stopped.set()
        other_load.result()
        assert {item for item in staying.expected() if not _short_bounds(item)} <= set(
            read_items(neighbour, DataPattern())
        )
