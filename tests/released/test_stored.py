"""What a release has stored, in its database and in files, works after an upgrade and after a rollback.

The release's own node and commands write everything. Every command finds its node, tenant and key in the release's
saved context, and every node reads the release's key file. The outbox's tables and triggers are in ``tests/sdk``.
"""

import json
import sqlite3
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from shlex import split

import pytest
from click.testing import CliRunner

from ringward.cli.main import main
from tests.support.patience import PATIENCE_S
from tests.support.processes import free_port
from tests.support.programs import RINGWARD, read_until, started
from tests.support.releases import program_of, since

SCHEMA = """
entity user {}
entity team { relation member @user }
entity room {
  relation guest @user @user:* @team#member
  relation keeper @user
  relation banned @user  // also keepers
  attribute floors integer[]
  permission enter = (guest or keeper) not banned
  permission reach = stops(floors)
}
rule stops(floors integer[]) { context.data.floor in floors }
"""
QUERIES = """
queries:
  - query: SELECT room, who FROM keepers
    rows: ["room:{room}#keeper@user:{who}"]
"""
CAVEATS = """
definition person {}
definition van {
  relation driver: person with below
  permission drive = driver
}
caveat below(kg int, most int) { kg <= most }
"""
RECONCILE = "reconcile app.db --queries reconcile.yaml --settle 0s"
ALLOWED = ["ann", "josé", "kim", "temp"]
DENIED = ["banned", "early", "left", "zoe"]


def ringward(command, *, code=0):
    """The output of a command of the current code."""
    result = CliRunner().invoke(main, split(command))
    assert result.exit_code == code, f"{command}: {result.output}"
    return result.stdout


def records(command):
    return [json.loads(line) for line in ringward(f"{command} --output jsonl").splitlines()]


def released(release, command):
    """The output of a command of a release."""
    with started(*split(command), home=Path.cwd(), code=program_of(release)) as process:
        output, errors = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 0, f"{command}: {output}{errors}"
    return output.strip()


@contextmanager
def serving(release=None, *options):
    code = program_of(release) if release else RINGWARD
    with started("serve", "--config=node.yaml", *options, home=Path.cwd(), code=code) as process:
        read_until(process, "gRPC")
        yield


@pytest.fixture(params=["sqlite", "postgres"])
def old(request, release, databases, tmp_path, monkeypatch):
    """Runs the release's commands, in a home with its configuration, key file and context. The database is empty."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("XDG_CONFIG_HOME", "XDG_STATE_HOME", "RINGWARD_TOKEN"):
        monkeypatch.delenv(name, raising=False)
    port, uri, sink = free_port(), "store.db", {"sink": "file", "path": "decisions.jsonl"}
    if request.param == "postgres":
        uri, sink = request.getfixturevalue("database"), {"sink": "postgres"}
        databases.server.execute("DROP SCHEMA ringward CASCADE", uri.rpartition("/")[2])
    settings = {
        "server": {"host": "127.0.0.1", "grpc": {"port": port}, "http": {"enabled": False}},
        "logger": {"level": "error"},
        "authn": {"enabled": True, "method": "preshared", "keys_file": "keys.yaml"},
        "database": {"engine": request.param, "uri": uri},
        "decisions": {"enabled": True, "durable": True, "sample_allowed": 1, "mask": ["ip"], **sink},
    }
    Path("node.yaml").write_text(json.dumps(settings))
    old = partial(released, release)
    key = old("key create deploy --role admin --tenant * --file keys.yaml")
    old(f"context set site --address 127.0.0.1:{port} --tenant acme --token={key}")
    old("context use site")
    return old


def write(*items):
    return records(f"data write {' '.join(items)}")[0]["snap_token"]


def fill(old):
    """Store some of everything. Returns a token from before an erasure, and one from before a revocation."""
    ringward("tenant create acme")
    for text in (SCHEMA.replace(" not banned", ""), SCHEMA):
        Path("schema.perm").write_text(text)
        ringward("schema write schema.perm")
    before_erasure = write("room:lab#guest@user:zoe")
    ringward("check room:lab#enter@user:zoe")
    old("erase user:zoe --yes --reason DSR-1")
    write("room:lab#guest@team:a#member", *(f"team:a#member@user:{each}" for each in ("ann", "josé", "banned")))
    write("room:hall#guest@user:*", "room:lab$floors|integer[]:1,2")
    write("room:lab#guest@user:temp", "room:lab#banned@user:banned", "--until 2099-01-01T00:00Z")
    write("room:lab#guest@user:early", "--from 2098-01-01T00:00Z")
    before_revocation = write("room:lab#guest@user:left")
    ringward("data delete room:lab#guest@user:left --reason OPS-2")
    with closing(sqlite3.connect("app.db")) as application:
        application.executescript("CREATE TABLE keepers (room, who); INSERT INTO keepers VALUES ('lab', 'kim')")
    Path("reconcile.yaml").write_text(QUERIES)
    old(f"{RECONCILE} --repair")
    return before_erasure, before_revocation


def contents(token):
    reads = ("tenant list", "schema list", "data read", f"data read --at {token}", "history", "decisions")
    return {"schema": ringward("schema read")} | {command: records(command) for command in reads}


def verify_access():
    for user in ALLOWED + DENIED:
        ringward(f"check room:lab#enter@user:{user}", code=int(user in DENIED))
    ringward("check room:hall#enter@user:anybody")
    for floor, code in ((2, 0), (3, 1)):
        ringward(f"check room:lab#reach@user:ann --data '{json.dumps({'floor': floor, 'ip': 'masked'})}'", code=code)


@since("0.2.0")
def test_an_installation_survives_an_upgrade_and_a_rollback(old, release):
    keys = [old("key create door --role check --tenant acme --file keys.yaml"), old("key rotate door --file keys.yaml")]
    with serving(release):
        before_erasure, token = fill(old)
        verify_access()
        old("export backup --all-tenants")
        stored = contents(token)
    assert all(stored.values())

    with serving():
        assert contents(token) == stored
        history = ringward("history")
        assert [each in history for each in ("deploy: DSR-1", "deploy: OPS-2", ":zoe")] == [True, True, False]
        assert "ALLOWED  ann " in ringward(f"decisions show {records('decisions --subject user:ann')[0]['id']}")
        Path("log.jsonl").write_text("\n".join(map(json.dumps, stored["decisions"])))
        Path("draft.perm").write_text(SCHEMA.replace(" or keeper", ""))
        for log in Path().glob("*.jsonl"):  # the node's own file too
            assert "1 check loses access" in ringward(f"replay {log} --schema draft.perm", code=1)
        verify_access()
        ringward(f"check room:lab#enter@user:left --at {token}")
        ringward(f"check room:lab#enter@user:zoe --at {before_erasure}", code=1)
        for key in keys:
            ringward(f"check room:lab#enter@user:ann --token={key}")
            ringward(f"data write room:lab#guest@user:eve --token={key}", code=2)
        ringward("compare backup")
        assert "compared 1, found 0" in ringward(RECONCILE)

        ringward("erase user:left --yes")  # from the old history and decisions
        ringward("key revoke door --old --file keys.yaml")
        token = write("room:attic#guest@user:new", "--for 8h")
        ringward("export newer --all-tenants")
        upgraded = contents(token)
        assert ("user:left" in str(stored), "user:left" in str(upgraded)) == (True, False)

    with serving(release):
        assert contents(token) == upgraded
        verify_access()
        old("compare newer")
        for key, code in zip(keys, (2, 0), strict=True):
            ringward(f"check room:attic#enter@user:new --token={key}", code=code)

    with serving(None, "--database-engine=sqlite", "--database-uri=restored.db", "--decisions-enabled=false"):
        ringward("import backup")
        ringward("compare backup")
        verify_access()


@pytest.mark.extended
@pytest.mark.parametrize("release", ["0.3.0", "0.4.0"])  # 0.2.0 refuses conditions
def test_a_translated_grant_holds_and_a_new_import_replaces_it(old, release):
    Path("vans.zed").write_text(CAVEATS)
    for most in (1, 9):
        Path(f"{most}.txt").write_text(f'van:a#driver@person:kim[below:{{"most":{most}}}]')
    check = """check van:a#drive@person:kim --data '{"kg": %d}'"""
    with serving(release):
        old("import vans.zed")
        old("import 9.txt")
        rows = records("data read")
    with serving():
        ringward(check % 9)
        ringward(check % 10, code=1)
        ringward("import vans.zed")
        ringward(check % 9)
        ringward("import 1.txt")
        ringward(check % 1)
        ringward(check % 9, code=1)
        assert len(records("data read")) == len(rows)


def last_request_id():
    return records("history --limit 1")[0]["author"]["request_id"]


def begin_tenant():
    Path("schema.perm").write_text(SCHEMA)
    ringward("tenant create acme")
    ringward("schema write schema.perm")


@pytest.mark.slow
@since("0.6.0")
def test_each_release_undoes_the_undo_of_the_other_and_answers_for_its_past(old, release):
    with serving(release):
        begin_tenant()
        write("room:lab#guest@user:temp", "--until 2099-01-01T00:00Z")
        write("room:lab#banned@user:banned", "room:lab$floors|integer[]:1,2")
        rows = sorted(ringward("data read").splitlines())
        old("data delete room:lab --yes")
        old(f"undo --request-id {last_request_id()} --yes")
        restored_at = datetime.now(UTC).isoformat()
    with serving():
        ringward(f"undo --request-id {last_request_id()} --yes")
        assert records("data read") == []
        assert sorted(ringward(f"data read --as-of {restored_at}").splitlines()) == rows
        emptied_at = datetime.now(UTC).isoformat()
    with serving(release):
        old(f"undo --request-id {last_request_id()} --yes")
        assert sorted(ringward("data read").splitlines()) == rows
        assert records(f"data read --as-of {emptied_at}") == []


@pytest.mark.extended
@pytest.mark.parametrize("old", ["postgres"], indirect=True)
@since("0.6.0")
def test_a_reset_still_ends_the_past_after_an_upgrade_and_a_rollback(old, release, databases, database):
    reset = "DELETE FROM ringward.tuples; INSERT INTO ringward.transactions (tenant) VALUES ('')"
    with serving(release):
        begin_tenant()
    for resetting, asked in ((release, None), (None, release)):
        with serving(resetting):
            token = write("room:lab#guest@user:ann")
            ringward("data delete room:lab#guest@user:ann")
            revocation = last_request_id()
            databases.server.execute(reset, database.rpartition("/")[2])
            write("room:lab#guest@user:ben")
            after = datetime.now(UTC).isoformat()
        with serving(asked):
            ringward(f"data read --as-of {token}", code=2)
            ringward(f"undo --request-id {revocation} --yes", code=2)
            assert old(f"data read --as-of {after}") == "room:lab#guest@user:ben"


@pytest.mark.extended
@pytest.mark.parametrize("old", ["postgres"], indirect=True)
@since("0.7.0")
def test_each_release_writes_under_the_read_lease_of_the_other(old, release, database):
    with serving(release):
        begin_tenant()
        old("lease set 50ms")
    for running, lease_ms in ((None, 50), (release, 60)):
        with serving(running):
            assert records("lease show") == [{"lease_ms": lease_ms, "wait_ms": lease_ms, "unfinished": False}]
            write("room:lab#guest@user:ann")
            ringward("check room:lab#enter@user:ann")
            ringward("data delete room:lab#guest@user:ann")
            ringward("check room:lab#enter@user:ann", code=1)
            ringward(f"lease set {lease_ms + 10}ms")
    old(f"lease set 0 --database-uri {database}")
    assert records(f"lease show --database-uri {database}")[0]["wait_ms"] == 0
