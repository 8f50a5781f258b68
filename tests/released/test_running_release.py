"""A node of the last release goes on running after a new node has migrated, under a read lease and during a rename."""

import asyncio
import json
import time
from contextlib import ExitStack
from shlex import split

import asyncpg
import pytest
from click.testing import CliRunner

from ringward.cli.main import main
from tests.support.eventually import wait_until
from tests.support.patience import PATIENCE_S
from tests.support.programs import RINGWARD, read_until, started
from tests.support.releases import NEWEST, program_of
from tests.support.renamed_schemas import LIVE, NEW, OLD

pytestmark = pytest.mark.slow

SERVE = "serve --grpc-port=0 --http-enabled=false --server-host=127.0.0.1 --log-level=error"
ANN, BEN, CY, EVE = (f"doc:1#viewer@user:{name}" for name in ("ann", "ben", "cy", "eve"))


class Site:
    """One database, with a node of each release."""

    def __init__(self, stack, home, uri):
        self._stack, self._home, self.uri = stack, home, uri
        self._addresses = {}

    def start(self, name, *options):
        code = program_of(NEWEST) if name == "old" else RINGWARD
        node = started(*split(SERVE), *options, f"--database-uri={self.uri}", home=self._home, code=code)
        self._addresses[name] = read_until(self._stack.enter_context(node), "gRPC").split()[1]

    def run(self, name, command, *, code=0):
        """Return the output of a current command that calls a node."""
        result = CliRunner().invoke(main, [*split(command), "--address", self._addresses[name]])
        assert result.exit_code == code, f"{command}: {result.output}"
        return result.stdout

    def migrate(self, direction):
        assert CliRunner().invoke(main, ["migrate", direction, f"--database-uri={self.uri}"]).exit_code == 0

    def run_released(self, command, *, calls_node=True):
        """Return the exit code and the output of a command of the last release."""
        target = f"--address={self._addresses['old']}" if calls_node else f"--database-uri={self.uri}"
        with started(*split(command), target, home=self._home, code=program_of(NEWEST)) as process:
            output = "".join(process.communicate(timeout=PATIENCE_S))
        return process.returncode, " ".join(output.split())

    def write_schema(self, name, text):
        (self._home / "schema.perm").write_text(text)
        self.run(name, f"schema write {self._home / 'schema.perm'}")

    def expect(self, *allowed):
        for name in self._addresses:
            for user in ("ann", "ben", "cy", "eve"):
                self.run(name, f"check doc:1#view@user:{user}", code=int(user not in allowed))

    def history(self, name="new"):
        lines = self.run(name, "history --kind=relationship --limit=0 --output=jsonl").splitlines()
        return [json.loads(line) for line in reversed(lines)]

    def sql(self, statement):
        async def fetch():
            connection = await asyncpg.connect(self.uri)
            try:
                return await connection.fetchval(statement)
            finally:
                await connection.close()

        return asyncio.run(fetch())


@pytest.fixture
def site(database_without_tables, tmp_path):
    with ExitStack() as stack:
        site = Site(stack, tmp_path, database_without_tables)
        site.start("old")
        site.write_schema("old", OLD)
        site.run("old", f"data write {ANN} --reason first")
        site.write_schema("old", LIVE)
        site.run("old", "lease set 20ms")
        site.start("new")
        yield site


def reasons(history, item):
    return [
        ("+" if entry["operation"].endswith("WRITE") else "-") + entry["author"].get("reason", "")
        for entry in history
        if entry["item"] == item
    ]


def test_it_grants_and_revokes_and_the_history_has_every_author(site):
    site.run("new", f"data write {BEN} {CY} {EVE} doc:1#banned@user:eve --reason new")
    site.run("old", f"data write {BEN} doc:1#blocked@user:ann --reason again")
    site.expect("ben", "cy")
    site.run("old", f"data delete {BEN} --reason old")
    site.run("old", "data delete doc:1#blocked@user:eve --reason old")
    site.run("new", "data delete doc:1#banned@user:ann --reason new")
    site.expect("ann", "cy", "eve")

    end = int(time.time()) + 2
    site.run("old", f"data write {CY} --until {time.strftime('%FT%TZ', time.gmtime(end))} --reason timed")
    site.run("new", f"data write {BEN} --until 2099-01-01T00:00Z --reason timed")
    asyncio.run(wait_until(lambda: len(reasons(site.history(), CY)) == 3))
    site.expect("ann", "ben", "eve")
    site.run("old", f"data delete {BEN} --reason late")
    site.run("old", "data delete doc:1 --yes --reason all")
    site.expect()

    history = site.history()
    assert reasons(history, ANN) == ["+first", "-all"]
    assert reasons(history, BEN) == ["+new", "-old", "+timed", "-late"]
    assert reasons(history, CY)[:2] == ["+new", "+timed"]
    assert reasons(history, EVE) == ["+new", "-all"]
    for relation in ("banned", "blocked"):
        assert reasons(history, f"doc:1#{relation}@user:eve") == ["+new", "-old"]
    authors = "num_nonnulls(written_at, caller, request_id, reason)"
    assert site.sql(f"SELECT sum({authors}) FROM ringward.tuples") == 0

    site.write_schema("old", NEW)
    site.run("old", "tenant create other")
    site.run("old", "tenant delete other --yes")


def test_it_reads_the_history_undoes_and_erases_but_does_not_start_again(site):
    site.run("old", "history")  # so that its statements are prepared before the view changes once more
    for command in ("down", "up"):
        site.migrate(command)
    site.run("new", f"data write {BEN} --reason new")
    site.run("new", f"data write {CY}")
    assert site.history("old") == site.history()
    assert site.run_released(f"undo --request-id {site.history()[-1]['author']['request_id']} --yes")[0] == 0
    site.expect("ann", "ben")
    assert site.run_released("erase user:ben --yes")[0] == 0
    site.expect("ann")
    assert ":ben" not in str(site.history())
    for command in (SERVE, "repair datastore"):
        code, output = site.run_released(command, calls_node=False)
        assert (code, "the database is at migration 16" in output) == (1, True)


def test_the_past_is_right_there(site):
    token = json.loads(site.run("new", f"data write {BEN} --output jsonl"))["snap_token"]
    site.run("new", f"data write {CY}")
    assert site.run("old", f"data read doc:1 --as-of {token}").split() == [ANN, BEN]
    site.run("old", f"check doc:1#view@user:cy --as-of {token}", code=1)
    site.run("new", "erase user:ben --yes")
    assert site.run("old", f"data read doc:1 --as-of {token}") == site.run("new", f"data read doc:1 --as-of {token}")


def test_it_lists_the_same_history_after_a_rollback(site):
    site.run("new", f"data write {BEN} doc:1#banned@user:ann --reason new")
    site.run("new", f"data write {CY} --until 2099-01-01T00:00Z")
    token = json.loads(site.run("new", f"data write {EVE} --output jsonl"))["snap_token"]
    history, rows = site.history(), site.run("new", "data read")
    site.migrate("down")
    for is_restarted in (False, True):
        if is_restarted:
            site.start("old")
        assert site.history("old") == site.history("new") == history
        assert site.run("old", "data read") == site.run("old", f"data read --at {token}") == rows
        assert "The read lease is 20 ms." in site.run("old", "lease show")
        site.expect("ben", "cy", "eve")
    site.run("old", "data delete doc:1#blocked@user:ann")
    site.expect("ann", "ben", "cy", "eve")
    site.run("new", f"data delete {BEN}")  # a new node works until it is replaced
    site.run("new", "data write doc:1#banned@user:cy")
    site.expect("ann", "eve")
    assert site.run_released("repair datastore", calls_node=False)[1].endswith("nothing to repair")


def test_an_erasure_redacts_no_entry_of_the_release_in_place_of_a_moved_one(site):
    # As after logical replication, which can give out the ids of rows again.
    site.sql("SELECT setval(pg_get_serial_sequence('ringward.tuples', 'id'), max(id)) FROM ringward.tuples")
    before = site.sql("SELECT ARRAY(SELECT entry::text FROM ringward.entries AS entry WHERE tenant = 't1' ORDER BY 1)")
    site.run("new", f"data write {BEN} {CY} {EVE} --reason 'asked by user:zoe'")
    site.run("new", f"data delete {BEN} {CY} {EVE}")
    site.run("new", "erase user:zoe --yes")
    after = site.sql("SELECT ARRAY(SELECT entry::text FROM ringward.entries AS entry)")
    assert ({*before} - {*after}, [each for each in after if "zoe" in each]) == (set(), [])
