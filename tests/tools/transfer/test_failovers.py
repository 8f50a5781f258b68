"""No command succeeds after a failover has lost some of its writes."""

import asyncio
import math
import re
import sqlite3
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from ringward.cli.node_commands import data
from ringward.tools.transfer import importing, resuming
from ringward.tools.transfer.backup import state
from ringward.tools.transfer.backup.catalog import write_version
from ringward.tools.transfer.backup.state import client_for
from tests.support.eventually import wait_until
from tests.support.extended import if_extended, if_slow
from tests.support.filled_nodes import NEW, OLD, command, create, rows_of, serving, write_bundle
from tests.support.patience import PATIENCE_S
from tests.support.programs import read_until, started
from tests.tools.transfer.failovers import WRITE, PromotedStandby, RestoredFile, after_calls, interrupt, written_by
from tests.tools.transfer.paced_calls import READ, STARTS_AGAIN, answered_calls

ROWS = tuple(f"doc:{number}#banned@user:ann" for number in range(10))
LOST = "the database has lost"
COLLECTING = [f"--database-garbage-collection-{each}" for each in ("enabled", "window=1s", "interval=1s")]


@pytest.fixture
def stack():
    with ExitStack() as opened:
        yield opened


@pytest.fixture(params=[*if_slow(RestoredFile), *if_extended(PromotedStandby)])
def start(request, stack, tmp_path):
    def start(*options, **more):
        site = request.param(stack, tmp_path, *options, **more)
        write_version(site.node, OLD)
        return site

    return start


@pytest.fixture
def site(start):
    return start()


@pytest.fixture
def source(tmp_path):
    with serving(
        tmp_path, "--database-engine=memory", "--service-watch-enabled", "--service-watch-heartbeat-interval=1s"
    ) as node:
        write_version(node, OLD)
        yield node


@pytest.fixture
def table(tmp_path, monkeypatch):
    """A file that takes five calls."""
    monkeypatch.setattr(importing, "BATCH_SIZE", 2)
    file = tmp_path / "rows.txt"
    file.write_text("\n".join(ROWS))
    return file


def imported(site, place, actions=None, *, options=(), code=0):
    """Import with one call at a time; return the ids that were sent, and the messages."""
    with after_calls(WRITE, actions or {}) as requests:
        result = command(site.node, "import", place, "--calls", "1", *options, code=code)
    return "".join(row.entity_id for each in requests for row in written_by(each)), " ".join(result.stderr.split())


def expire_tokens(site, run):
    command(site.node, "data", "apply", "--write", "doc:x#viewer@user:x")
    token = command(site.node, "data", "token").stdout.strip()
    command(site.node, "data", "delete", "doc:x#viewer@user:x")
    asyncio.run(wait_until(lambda: run("data", "read", "--at", token, "--address", site.node.address).exit_code))


@pytest.mark.parametrize(("last", "rest"), [(2, "236789"), (5, "23456789")], ids=["midway", "after the last batch"])
def test_an_import_fails_and_its_next_run_sends_only_what_is_missing(site, table, last, rest):
    assert LOST in imported(site, table, {1: site.lag, last: site.fail_over}, code=2)[1]
    assert imported(site, table)[0] == rest
    assert rows_of(site.node) == ROWS
    assert not [*Path.home().glob(".local/state/ringward/imports/*")]


def test_a_resumed_import_writes_lost_rows_and_leaves_revoked_ones(site, table):
    imported(site, table, {1: site.lag, 4: interrupt}, code=130)
    site.fail_over()
    command(site.node, "data", "delete", ROWS[0])
    assert f"they are gone: {ROWS[0]}." in imported(site, table, code=2)[1]
    assert "10 read, 10 written" in imported(site, table, options=["--keep-deletions"])[1]
    assert rows_of(site.node) == ROWS[1:]


@pytest.mark.extended
def test_a_second_failover_loses_what_survived_the_first(site, table):
    imported(site, table, {1: site.lag, 2: site.restart, 4: site.fail_over}, code=2)
    assert imported(site, table)[0] == "234567"


def test_a_restart_loses_nothing(site, table):
    assert imported(site, table, {2: site.restart})[0] == "0123456789"


def test_a_lost_value_does_not_replace_a_later_one(site, table):
    table.write_text("\n".join(f"doc:1$tags|string[]:{number}" for number in range(6)))
    imported(site, table, {1: site.lag, 2: site.fail_over}, code=2)
    imported(site, table)
    assert rows_of(site.node) == ("doc:1$tags|string[]:5",)


@pytest.mark.extended
@pytest.mark.usefixtures("table")
def test_piped_input_fails(site, run):
    with after_calls(WRITE, {1: site.lag, 2: site.fail_over}):
        result = run("import", "-", "--calls=1", "--tenant=acme", "--address", site.node.address, stdin="\n".join(ROWS))
    assert (result.exit_code, LOST in result.stderr) == (2, True)


@pytest.mark.extended
def test_concurrent_batches_are_completed(site, tmp_path):
    file = tmp_path / "large.txt"
    file.write_text("".join(f"doc:{number}#banned@user:ann\n" for number in range(100_000)))
    with after_calls(WRITE, {30: interrupt}):
        command(site.node, "import", file, code=130)
    site.lag()
    with after_calls(WRITE, {20: site.fail_over}):
        command(site.node, "import", file, code=2)
    stored = int(command(site.node, "data", "count").stdout)
    with after_calls(WRITE, {}) as requests:
        command(site.node, "import", file)
    assert int(command(site.node, "data", "count").stdout) == 100_000
    # The answer to the interrupted call was never seen.
    assert sum(len(written_by(each)) for each in requests) <= 100_000 - stored + importing.BATCH_SIZE


@pytest.mark.extended
@pytest.mark.parametrize("restarts", [False, True])
def test_an_expired_token_is_not_lost(start, table, run, restarts):
    site = start(*COLLECTING)
    imported(site, table, {1: site.restart if restarts else list, 4: interrupt}, code=130)
    expire_tokens(site, run)
    assert imported(site, table)[0] == "6789"


@pytest.mark.extended
def test_a_lost_token_that_has_expired_too_is_not_taken_for_kept(start, table, run):
    site = start(*COLLECTING)
    imported(site, table, {1: site.lag, 3: interrupt}, code=130)
    site.fail_over()
    expire_tokens(site, run)
    assert f"they are gone: {ROWS[2]}, {ROWS[3]}." in imported(site, table, code=2)[1]
    for rest in ("456789", ""):
        sent, messages = imported(site, table, options=["--keep-deletions"], code=2)
        assert (sent, "--from-start" in messages) == (rest, True)
    command(site.node, "import", table, "--from-start")


@pytest.mark.extended
def test_progress_without_a_journal_resumes_with_a_warning_and_begins_anew_after_a_loss(site, table):
    grants = tuple(row.replace("banned", "viewer") for row in ROWS)  # the position advances only in their stage
    table.write_text("\n".join(grants))
    imported(site, table, {1: site.lag, 3: interrupt}, code=130)
    next(Path.home().rglob("*.batches")).unlink()  # as 0.6.0 leaves it
    sent, messages = imported(site, table, {1: site.fail_over}, code=2)
    assert (sent, "saved only its position" in messages) == ("4567", True)
    imported(site, table)
    assert rows_of(site.node) == grants


def test_a_lost_schema_fails_the_import(site, tmp_path):
    file = tmp_path / "new.perm"
    file.write_text(NEW)
    site.lag()
    with after_calls("/base.v1.Schema/Write", {1: site.fail_over}):
        assert "schema version" in command(site.node, "import", file, "--schema", "write", code=2).stderr


@pytest.mark.extended
@pytest.mark.parametrize("lost", ["registration", "bundle", "rows"])
def test_a_folder_fails_if_a_finished_tenant_loses_something(site, source, tmp_path, lost):
    first, second = client_for(source, "a"), client_for(source, "b")
    folder = tmp_path / "backup"
    folder.mkdir()
    write_version(first, OLD)
    command(first, "export", folder / "a.jsonl")
    command(site.node, "import", folder)
    {
        "registration": lambda: create(first, "a"),
        "bundle": lambda: write_bundle(first, "share"),
        "rows": lambda: command(first, "data", "write", *ROWS),
    }[lost]()
    write_version(second, OLD)
    for node in (first, second):
        command(node, "export", folder / f"{node.tenant}.jsonl")
    site.lag()
    with after_calls("/ringward.v1.Backup/WriteSchemas", {1: site.fail_over}):
        assert "not completely restored: a, b" in command(site.node, "import", folder, code=2).stderr
    command(site.node, "import", folder)
    for tenant in "ab":
        command(client_for(site.node, tenant), "compare", folder / f"{tenant}.jsonl")


def copied(source, site, since, *options, code=0):
    """Copy the changes up to now, and return the token to go on with."""
    words = ("data", "watch", "--once", "--to", site.node.address, "--since", since, *options)
    return re.findall(r"from here: --since (\S+)", command(source, *words, code=code).stderr)[0]


def change(source):
    """Make four transactions, and return the token before them."""
    since = command(source, "data", "token").stdout.strip()
    for verb, number in (("write", 0), ("delete", 0), ("write", 1), ("write", 2)):
        command(source, "data", verb, ROWS[number])
    return since


@pytest.mark.parametrize("last", [3, *if_extended(4)])
def test_a_copy_fails_and_names_the_token_before_the_loss(site, source, last):
    since = change(source)
    with after_calls(WRITE, {2: site.lag, last: site.fail_over}):  # the first write goes to the source
        resumed = copied(source, site, since, code=2)
    assert resumed != since
    copied(source, site, resumed)
    assert rows_of(site.node) == ROWS[1:3]


def test_a_resumed_copy_repeats_what_was_lost_between_the_runs(site, source):
    site.lag()
    resumed = copied(source, site, change(source))
    site.fail_over()
    copied(source, site, resumed)
    assert rows_of(site.node) == ROWS[1:3]


@pytest.mark.extended
def test_a_copy_does_not_take_an_earlier_deletion_for_its_own(site, source):
    for node in (source, site.node):
        command(node, "data", "write", *ROWS)
    since = command(source, "data", "token").stdout.strip()
    for row in ROWS[:2]:
        command(source, "data", "delete", row)
    with (
        after_calls("/base.v1.Data/RunBundle", {1: site.lag}),
        after_calls("/base.v1.Bundle/Write", {2: site.fail_over}),
    ):
        resumed = copied(source, site, since, code=2)
    copied(source, site, resumed)
    assert rows_of(site.node) == ROWS[2:]


@pytest.mark.extended
def test_a_copy_notices_a_lost_schema(site, source):
    source = client_for(source, "other")
    write_version(source, OLD)
    since = command(source, "data", "token").stdout.strip()
    site.lag()
    with after_calls("/ringward.v1.Backup/WriteSchemas", {2: site.fail_over}):  # the first tests the key
        resumed = copied(source, site, since, "--schemas", code=2)
    copied(source, site, resumed, "--schemas")
    command(source, "compare", "--source", site.node.address)


@pytest.mark.extended
def test_an_idle_copy_notices_a_loss(site, source, tmp_path):
    site.lag()
    words = ("--address", source.address, "--tenant=acme", "--to", site.node.address, "--since", change(source))
    with started("data", "watch", *words, home=tmp_path) as process:
        read_until(process, ROWS[2])
        site.fail_over()
        assert LOST in process.communicate(timeout=PATIENCE_S)[1]
        assert process.returncode == 2


@pytest.mark.extended
def test_a_repair_fails(site, tmp_path):
    with closing(sqlite3.connect(tmp_path / "app.db")) as connection:
        connection.executescript("CREATE TABLE bans (id); INSERT INTO bans VALUES (0);")
    query = ("--query", "SELECT id FROM bans", "--row", "doc:{id}#banned@user:ann", "--settle", "0", "--repair")
    site.lag()
    with after_calls("/ringward.v1.Changes/Apply", {1: site.fail_over}):
        assert LOST in command(site.node, "reconcile", tmp_path / "app.db", *query, code=2).stderr


@pytest.mark.extended
def test_a_deletion_in_several_calls_fails(site, monkeypatch):
    monkeypatch.setattr(data, "_PATTERNS_PER_CALL", 5)
    command(site.node, "data", "write", *ROWS)
    site.lag()
    with after_calls("/ringward.v1.Changes/Delete", {1: site.fail_over}):
        command(site.node, "data", "delete", *ROWS, "--yes", code=2)


@pytest.mark.extended
def test_a_rollout_fails(site, run):
    site.lag()
    with after_calls("/base.v1.Schema/List", {1: site.fail_over}):
        result = run("schema", "write", "-", "--tenants", "acme", "--address", site.node.address, stdin=NEW)
    assert result.exit_code == 2, result.output


@pytest.mark.extended
@pytest.mark.parametrize("verb", ["export", "compare"])
def test_a_read_fails_if_its_state_is_lost(site, tmp_path, monkeypatch, verb):
    monkeypatch.setattr(state, "_PAGE_SIZE", 2)
    site.lag()
    command(site.node, "data", "write", *ROWS)
    command(site.node, "export", tmp_path / "acme.jsonl")
    with after_calls("/ringward.v1.Relationships/Read", {1: site.fail_over}):
        command(site.node, verb, tmp_path / "acme.jsonl", code=2)


def copy_once(source, target, since, *, code=0):
    result = command(source, "data", "watch", "--to", target.address, "--once", "--since", since, code=code)
    return " ".join(result.stderr.split())


@pytest.mark.extended
def test_a_copy_that_cannot_verify_its_last_run_does_not_succeed(start, source, run):
    site = start(*COLLECTING)
    since = command(source, "data", "token").stdout.strip()
    command(source, "data", "write", ROWS[0])
    site.lag()
    since = re.search(r"from here: --since (\S+)", copy_once(source, site.node, since))[1]
    site.fail_over()
    expire_tokens(site, run)
    assert "may lack changes" in copy_once(source, site.node, since, code=1)


@pytest.mark.extended
def test_a_copy_whose_source_has_lost_writes_offers_no_token(start, source):
    site = start("--service-watch-enabled")
    site.lag()
    command(site.node, "data", "write", ROWS[0])
    since = command(site.node, "data", "token").stdout.strip()
    site.fail_over()
    messages = copy_once(site.node, source, since, code=2)
    assert ("to go on" in messages, "ringward compare" in messages) == (False, True)


@pytest.mark.extended
def test_a_job_that_outlasts_its_snapshot_while_it_gives_way_starts_again(start, table, run, tmp_path, monkeypatch):
    site = start(*COLLECTING)
    imported(site, table)
    monkeypatch.setattr(state, "_PAGE_SIZE", 4)
    file = tmp_path / "all.jsonl"
    expiry = {1: lambda: expire_tokens(site, run)}
    for verb in ("export", "compare"):
        with answered_calls(100) as calls, after_calls(READ, expiry):
            assert STARTS_AGAIN in command(site.node, verb, file).stderr
        assert sum(call.is_marked for call in calls) == 1
    with answered_calls(), after_calls(READ, expiry):
        assert "is too old" in command(site.node, "export", file, code=2).stderr


@pytest.mark.extended
def test_the_finished_tenants_of_a_paced_restore_stay_verifiable(start, source, table, run, tmp_path, monkeypatch):
    site = start(*COLLECTING, "--database-garbage-collection-window=15s")
    monkeypatch.setattr(resuming, "_MIN_RENEWAL_PAUSE_S", 0)
    monkeypatch.setattr(resuming, "_RENEWAL_SHARE_OF_TIME", math.inf)
    folder = tmp_path / "backup"
    for tenant in "ab":
        node = client_for(source, tenant)
        write_version(node, OLD)
        command(node, "import", table)
        command(node, "export", folder / f"{tenant}.jsonl")
    renew = resuming.FinishedImports.renew_if_due
    events = [site.restart, list]

    def renew_after_event(finished):
        if finished.runs and events:
            events.pop()()
        renew(finished)

    monkeypatch.setattr(resuming.FinishedImports, "renew_if_due", renew_after_event)
    with after_calls("/ringward.v1.Backup/WriteSchemas", {2: lambda: expire_tokens(site, run)}):
        command(site.node, "import", folder, "--rate=1000", "--calls=1")
    assert not events
