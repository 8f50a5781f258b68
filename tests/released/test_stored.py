"""What a release has stored, in its database and in files, opens whole after an upgrade.

The release's own node and commands write everything. Every command finds its node, tenant and key in the release's
saved context, and every node reads the release's key file. Only the newest release runs again afterwards, as in a
rollback. The outbox's tables and triggers are in ``tests/sdk``.
"""

import asyncio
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
from tests.support.eventually import wait_until
from tests.support.patience import PATIENCE_S
from tests.support.processes import free_port
from tests.support.programs import RINGWARD, read_until, started
from tests.support.releases import NEWEST, program_of, since
from tests.support.renamed_schemas import LIVE, NEW, OLD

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


def records(command, run=ringward):
    return [json.loads(line) for line in run(f"{command} --output jsonl").splitlines()]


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
def old(request, release, tmp_path, monkeypatch):
    """Runs the release's commands, in a home with its configuration, key file and context. The database is empty."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("XDG_CONFIG_HOME", "XDG_STATE_HOME", "RINGWARD_TOKEN"):
        monkeypatch.delenv(name, raising=False)
    port, uri, sink = free_port(), "store.db", {"sink": "file", "path": "decisions.jsonl"}
    if request.param == "postgres":
        uri, sink = request.getfixturevalue("database_without_tables"), {"sink": "postgres"}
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


def roll_back():
    if json.loads(Path("node.yaml").read_text())["database"]["engine"] == "postgres":
        ringward("migrate down --config=node.yaml")


def write(*items, run=ringward):
    return records(f"data write {' '.join(items)}", run)[0]["snap_token"]


def write_schema(run, text):
    Path("schema.perm").write_text(text)
    run("schema write schema.perm")


def fill(old):
    """Store some of everything. Returns a token from before an erasure, and one from before a revocation."""
    store = partial(write, run=old)
    old("tenant create acme")
    for text in (SCHEMA.replace(" not banned", ""), SCHEMA):
        write_schema(old, text)
    before_erasure = store("room:lab#guest@user:zoe")
    old("check room:lab#enter@user:zoe")
    old("erase user:zoe --yes --reason DSR-1")
    store("room:lab#guest@team:a#member", *(f"team:a#member@user:{each}" for each in ("ann", "josé", "banned")))
    store("room:hall#guest@user:*", "room:lab$floors|integer[]:1,2")
    store("room:lab#guest@user:temp", "room:lab#banned@user:banned", "--until 2099-01-01T00:00Z")
    store("room:lab#guest@user:early", "--from 2098-01-01T00:00Z")
    before_revocation = store("room:lab#guest@user:left")
    old("data delete room:lab#guest@user:left --reason OPS-2")
    with closing(sqlite3.connect("app.db")) as application:
        application.executescript("CREATE TABLE keepers (room, who); INSERT INTO keepers VALUES ('lab', 'kim')")
    Path("reconcile.yaml").write_text(QUERIES)
    old(f"{RECONCILE} --repair")
    return before_erasure, before_revocation


def contents(token, run=ringward):
    reads = ("tenant list", "schema list", "data read", f"data read --at {token}", "history", "decisions")
    return {"schema": run("schema read").strip()} | {command: records(command, run) for command in reads}


def cut_to(fields, value):
    """Return a value without the fields that a later release has added to its output."""
    if isinstance(value, dict) and isinstance(fields, dict):
        return {name: cut_to(fields[name], each) for name, each in value.items() if name in fields}
    if isinstance(value, list) and isinstance(fields, list) and len(value) == len(fields):
        return list(map(cut_to, fields, value, strict=True))
    return value


def verify_access():
    for user in ALLOWED + DENIED:
        ringward(f"check room:lab#enter@user:{user}", code=int(user in DENIED))
    ringward("check room:hall#enter@user:anybody")
    for floor, code in ((2, 0), (3, 1)):
        ringward(f"check room:lab#reach@user:ann --data '{json.dumps({'floor': floor, 'ip': 'masked'})}'", code=code)


@since("0.2.0")
def test_an_installation_opens_whole(old, release):
    keys = [old("key create door --role check --tenant acme --file keys.yaml"), old("key rotate door --file keys.yaml")]
    with serving(release):
        before_erasure, token = fill(old)
        for user in ("ann", "kim"):
            old(f"check room:lab#enter@user:{user}")
        old("""check room:lab#reach@user:ann --data '{"floor": 2, "ip": "masked"}'""")
        old("export backup --all-tenants")
        stored = contents(token, old)
    assert all(stored.values())

    with serving():
        assert cut_to(stored, contents(token)) == stored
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

    if release == NEWEST:
        roll_back()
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
        rows = records("data read", old)
    with serving():
        ringward(check % 9)
        ringward(check % 10, code=1)
        ringward("import vans.zed")
        ringward(check % 9)
        ringward("import 1.txt")
        ringward(check % 1)
        ringward(check % 9, code=1)
        assert len(records("data read")) == len(rows)


def last_request_id(run=ringward):
    return records("history --limit 1", run)[0]["author"]["request_id"]


def begin_tenant(old, schema=SCHEMA):
    old("tenant create acme")
    write_schema(old, schema)


@pytest.mark.slow
@since("0.6.0")
def test_an_undo_of_a_release_can_be_undone_and_its_past_asked(old, release):
    with serving(release):
        begin_tenant(old)
        write("room:lab#guest@user:temp", "--until 2099-01-01T00:00Z", run=old)
        write("room:lab#banned@user:banned", "room:lab$floors|integer[]:1,2", run=old)
        rows = sorted(old("data read").splitlines())
        old("data delete room:lab --yes")
        old(f"undo --request-id {last_request_id(old)} --yes")
        restored_at = datetime.now(UTC).isoformat()
    with serving():
        ringward(f"undo --request-id {last_request_id()} --yes")
        assert records("data read") == []
        assert sorted(ringward(f"data read --as-of {restored_at}").splitlines()) == rows
        emptied_at = datetime.now(UTC).isoformat()
    roll_back()
    with serving(NEWEST):
        released(NEWEST, f"undo --request-id {last_request_id()} --yes")
        assert sorted(ringward("data read").splitlines()) == rows
        assert records(f"data read --as-of {emptied_at}") == []


@pytest.mark.extended
@pytest.mark.parametrize("old", ["postgres"], indirect=True)
@since("0.6.0")
def test_a_reset_still_ends_the_past(old, release, databases, database):
    reset = "DELETE FROM ringward.tuples; INSERT INTO ringward.transactions (tenant) VALUES ('')"
    with serving(release):
        begin_tenant(old)
        token = write("room:lab#guest@user:ann", run=old)
        old("data delete room:lab#guest@user:ann")
        revocation = last_request_id(old)
        databases.server.execute(reset, database.rpartition("/")[2])
        write("room:lab#guest@user:ben", run=old)
        after = datetime.now(UTC).isoformat()
    with serving():
        ringward(f"data read --as-of {token}", code=2)
        ringward(f"undo --request-id {revocation} --yes", code=2)
        assert ringward(f"data read --as-of {after}") == "room:lab#guest@user:ben\n"


@pytest.mark.extended
@pytest.mark.parametrize("old", ["postgres"], indirect=True)
@since("0.7.0")
def test_a_read_lease_stays_set(old, release):
    with serving(release):
        begin_tenant(old)
        old("lease set 50ms")
    with serving():
        assert records("lease show") == [{"lease_ms": 50, "wait_ms": 50, "unfinished": False}]
        write("room:lab#guest@user:ann")
        ringward("check room:lab#enter@user:ann")
        ringward("data delete room:lab#guest@user:ann")
        ringward("check room:lab#enter@user:ann", code=1)


@pytest.mark.slow
@pytest.mark.parametrize("versions", [(LIVE,), (LIVE, NEW)], ids=["under way", "finished"])
@since("0.9.0")
def test_a_rename_keeps_its_bans(old, release, versions):
    def verify(*options):
        for user, code in (("ann", 0), ("eve", 1), ("mal", 1)):
            ringward(f"check doc:1#view@user:{user} {' '.join(options)}", code=code)

    with serving(release):
        begin_tenant(old, OLD)
        viewers = (f"doc:1#viewer@user:{user}" for user in ("ann", "eve", "mal"))
        bans = ("doc:1#blocked@user:eve", "doc:1#blocked@team:x#member", "team:x#member@user:mal")
        token = write(*viewers, *bans, "doc:2$public|boolean:true", run=old)
        for text in versions:
            write_schema(old, text)
        old("export backup --all-tenants")
        stored = contents(token, old)
    with serving():
        assert cut_to(stored, contents(token)) == stored
        ringward("compare backup")
        verify()
        verify("--as-of", token)
        write_schema(ringward, NEW)
        verify()
        ringward("check doc:2#view@user:zoe")
        ringward("data delete doc:1#banned@user:eve")
        ringward("check doc:1#view@user:eve")
    with serving(None, "--database-engine=sqlite", "--database-uri=restored.db", "--decisions-enabled=false"):
        ringward("import backup")
        verify()


@pytest.mark.slow
@since("0.9.0")
def test_a_cascade_of_a_release_can_be_undone(old, release):
    schema = (
        "entity user {} entity firm { relation staff @user } entity site { relation firm @firm relation guest @user }"
    )
    with serving(release):
        begin_tenant(old, schema)
        write("firm:a#staff@user:ann", "site:1#firm@firm:a", "site:1#guest@user:ben", run=old)
        rows = sorted(old("data read").splitlines())
        old("data delete firm:a --cascade site#firm --yes")
        assert old("data read") == ""
    with serving():
        ringward(f"undo --request-id {last_request_id()} --yes")
        assert sorted(ringward("data read").splitlines()) == rows


@pytest.mark.slow
@pytest.mark.parametrize("release", ["0.1.0-2", "0.1.0-3"])
def test_the_first_decision_logs_and_key_files_open(release, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    port = free_port()
    at = f"--address 127.0.0.1:{port}"
    settings = {
        "server": {"host": "127.0.0.1", "grpc": {"port": port}, "http": {"enabled": False}},
        "logger": {"level": "error"},
        "database": {"engine": "sqlite", "uri": "store.db"},
        "decisions": {"enabled": True, "sample_allowed": 1, "sink": "file", "path": "decisions.jsonl"},
    }
    if release == "0.1.0-3":
        settings["authn"] = {"enabled": True, "method": "preshared", "keys_file": "keys.yaml"}
        at += f" --token={released(release, 'key create deploy --role admin --tenant * --file keys.yaml')}"
    Path("node.yaml").write_text(json.dumps(settings))
    for name, view in (("schema", "guest or keeper"), ("draft", "guest")):
        room = f"entity room {{ relation guest @user relation keeper @user permission enter = {view} }}"
        Path(f"{name}.perm").write_text(f"entity user {{}}\n{room}")
    with serving(release):
        for command in (
            "schema write schema.perm",
            "data write room:lab#keeper@user:kim",
            "check room:lab#enter@user:kim",
        ):
            released(release, f"{command} {at}")
        log = Path("decisions.jsonl")
        asyncio.run(wait_until(lambda: log.exists() and "kim" in log.read_text()))
    with serving():
        assert "user:kim" in ringward(f"decisions {at}")
        assert "1 check loses access" in ringward(f"replay decisions.jsonl --schema draft.perm {at}", code=1)
