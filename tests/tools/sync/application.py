"""An application's database, with the commands and the worker of ``ringward sync`` for it."""

import json
import subprocess
import time
from contextlib import closing, contextmanager
from uuid import uuid4

import psycopg
from click.testing import CliRunner

from ringward.cli.main import main
from ringward.sdk.outbox.leases import Heartbeat
from ringward.tools.client.connection import NodeAccess, connected
from ringward.tools.sync.connections import Connections
from ringward.tools.sync.installation import claim_tenant, open_installed
from ringward.tools.sync.rounds import SyncTarget
from ringward_client import Client
from tests.support.forking import python
from tests.support.patience import PATIENCE_S

SCHEMA = """
entity user {}
entity team { relation member @user }
entity document {
  relation owner @user
  relation viewer @user @user:* @team#member
  relation guest @user
  relation banned @user @team
  relation blocked @user
  attribute public boolean
  permission view = (owner or viewer or guest or public) not (banned or blocked)
}
"""
TABLES = """
CREATE TABLE "User" (id text PRIMARY KEY);
CREATE TABLE "Team" (id serial PRIMARY KEY);
CREATE TABLE "Document" (
  id serial PRIMARY KEY, "ownerId" text REFERENCES "User" ON DELETE SET NULL ON UPDATE CASCADE,
  "isPublic" boolean, org text, title text);
CREATE TYPE "Role" AS ENUM ('VIEWER', 'BANNED', 'MUTED', 'INVITED');
CREATE TABLE "Share" (
  "docId" int NOT NULL REFERENCES "Document" ON DELETE CASCADE ON UPDATE CASCADE, "userId" text NOT NULL, role "Role",
  "startsAt" timestamptz, "endsAt" timestamp(3), "revokedAt" timestamp(3));
CREATE INDEX ON "Share" ("docId");
"""
FILE = """
entities: {user: User.id, team: Team.id, document: Document.id}
tables:
  - table: Document
    rows: ["document:{id}#owner@user:{ownerId}", "document:{id}$public|{isPublic}"]
  - table: Share
    where: {revokedAt: null}
    starts: startsAt
    ends: endsAt
    roles: {VIEWER: viewer, BANNED: banned, INVITED: null}
    rows: ["document:{docId}#{role}@user:{userId}"]
"""
ANN = "document:1#owner@user:ann"

_WORKER = """
from ringward.cli.main import main
from ringward.sdk.outbox import leases
from ringward.tools.sync import comparison, worker
worker.AUDIT_INTERVAL_S = comparison._MIN_RETRY_S = 0.2
worker._WAIT_S = worker._RETRY_S = 0.1
{}
main()
"""
NO_COMPARISONS = "worker.SyncWorker._compare = lambda _: 1"
"""Code for a worker whose comparisons must not hide a lost change."""


def share(user, role="VIEWER", *, document=1, starts="NULL", ends="NULL"):
    return f"""INSERT INTO "Share" VALUES ({document}, '{user}', '{role}', {starts}, {ends})"""


def until(claim):
    deadline = time.monotonic() + PATIENCE_S
    while not claim():
        assert time.monotonic() < deadline, "it never became true"
        time.sleep(0.02)


class Application:
    def __init__(self, uri, address, home):
        self.uri, self.address, self.home = uri, address, home
        self.tenant = f"t{uuid4().hex}"
        self.file = home / "sync.yaml"
        self.client = Client(address, tenant=self.tenant, timeout=PATIENCE_S)
        self.connection = psycopg.connect(uri, autocommit=True, prepare_threshold=None)
        self.sql("DROP SCHEMA IF EXISTS public, other, ringward_sync CASCADE; CREATE SCHEMA public")

    def close(self):
        self.connection.close()
        self.client.close()

    def set_up(self, file=FILE, *, tables=TABLES, schema=SCHEMA):
        self.sql(tables)
        self.client.write_schema(schema)
        self.install(file)

    def install(self, file=FILE, *words, code=0):
        self.file.write_text(file)
        return self.command("install", "--tables", str(self.file), *words, code=code)

    def command(self, name, *words, code=0):
        """Run a command of ``ringward sync``, and return its output."""
        node = ("--address", self.address, "--tenant", self.tenant) if name in ("run", "reconcile") else ()
        result = CliRunner().invoke(main, ["sync", name, self.uri, *node, *words], catch_exceptions=False)
        assert code is None or result.exit_code == code, result.output
        return result.output

    def status(self):
        return json.loads(self.command("status", "--json", code=None))

    def sql(self, statement, *values):
        cursor = self.connection.execute(statement, values or None)
        return cursor.fetchall() if cursor.description else []

    def commit(self, *statements):
        """Run statements in one transaction, and return its receipt."""
        with self.connection.transaction():
            for each in statements:
                self.sql(each)
            return self.sql("SELECT ringward_sync.receipt()")[0][0]

    def wait(self, receipt, seconds=0):
        return self.sql("SELECT ringward_sync.wait(%s, %s)", receipt, seconds)[0][0]

    def change(self, *statements):
        """Commit and deliver, and return what ``wait`` says."""
        receipt = self.commit(*statements)
        self.deliver()
        return self.wait(receipt)

    @contextmanager
    def target(self):
        access = NodeAccess(address=self.address, tenant=self.tenant, timeout_s=PATIENCE_S)
        with closing(Connections(self.uri)) as connections, connected(access) as node:
            database = open_installed(connections)
            claim_tenant(database, self.tenant)
            yield SyncTarget(database, node, Heartbeat())

    def deliver(self):
        """Deliver the marks that are due, without a comparison."""
        with self.target() as target:
            target.find_waiting()
            while (names := target.due_marks(wait_s=0)) or not target.next_catch_up_s():
                target.deliver(names)
                target.catch_up()

    def make_due(self):
        self.sql("UPDATE ringward_sync.ringward_outbox SET due_at = 1 WHERE due_at > 0")

    @contextmanager
    def unrecorded(self):
        """Keep the triggers from firing."""
        self.sql("SET session_replication_role = replica")
        yield
        self.sql("RESET session_replication_role")

    @contextmanager
    def worker(self, *words, code=""):
        """A worker in a process of its own, with short intervals. code: runs before it."""
        line = ["sync", "run", self.uri, "--address", self.address, "--tenant", self.tenant, *words]
        with (
            (self.home / "worker.log").open("a") as log,
            python("-c", _WORKER.format(code), *line, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process,
        ):
            try:
                yield process
            finally:
                process.kill()

    def allows(self, user, document=1):
        return self.client.check(f"user:{user}", "view", f"document:{document}")

    def stored(self, tenant=None):
        """The relationships of a tenant as text, and its attributes as ``ENTITY$NAME=VALUE``."""
        client = self.client.using(tenant=tenant or self.tenant)
        attributes = {f"{each.entity}${each.name}={each.value}" for each in client.attributes("document")}
        return {*self.periods(tenant), *attributes}

    def periods(self, tenant=None):
        """The start, if it has not been reached, and the end of each relationship, in Unix seconds."""

        def seconds(at):
            return at.timestamp() if at and at.timestamp() > time.time() else None

        found = self.client.using(tenant=tenant or self.tenant).relationships()
        return {str(each): (seconds(each.starts_at), seconds(each.ends_at)) for each in found}
