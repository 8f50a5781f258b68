"""``ringward migrate`` and ``ringward repair``, against a real server: what they say, what they do, how they exit."""

from __future__ import annotations

import itertools
import os
import pty
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from ringward.cli.main import main
from tests.support.extended import if_extended
from tests.support.passwords import ask_for_passwords, set_password
from tests.support.patience import PATIENCE_S
from tests.support.postgres import PostgresServer, postgres_server
from tests.support.processes import free_port
from tests.support.programs import RINGWARD, ROOT, finished, started
from tests.support.releases import program_of

NAMES = itertools.count(1)
STEPS = (
    "0001_tables.py",
    "0002_writer.py",
    "0003_decisions.py",
    "0004_history.py",
    "0005_schedule.py",
    "0006_replication.py",
    "0007_epochs.py",
    "0008_authors.py",
    "0009_truncation.py",
    "0010_resets.py",
    "0011_schema_writes.py",
    "0012_read_lease.py",
    "0013_changed_types.py",
    "0014_renames.py",
    "0015_writes.py",
    "0016_row_security.py",
)
FIRST, LAST = STEPS[0], STEPS[-1]


@pytest.fixture(scope="module")
def server() -> Iterator[PostgresServer]:
    with postgres_server() as running:
        yield running


@pytest.fixture
def uri(server: PostgresServer) -> str:
    """The address of a new database."""
    name = f"empty{next(NAMES)}"
    server.execute(f"CREATE DATABASE {name}")
    return server.uri(name)


def run(*arguments: str, env: dict[str, str] | None = None) -> Result:
    return CliRunner().invoke(main, arguments, env=env, catch_exceptions=False)


def said(word: str, *files: str) -> str:
    """What a command prints that did something with each of the steps."""
    return "".join(f"{word}  {file}\n" for file in files)


def pending(at: str) -> list[str]:
    """The steps that are not applied yet, by the first word of their lines."""
    result = run("migrate", "status", at)
    assert result.exit_code == 0
    return [line.split()[-1] for line in result.output.splitlines()[1:] if line.startswith("pending")]


@pytest.mark.slow
def test_up_status_down_and_reset_say_what_they_did(uri: str) -> None:
    at = f"--database-uri={uri}"
    assert pending(at) == list(STEPS)

    up = run("migrate", "up", at, "--database-engine=postgres", "--target=0")
    assert (up.exit_code, up.output) == (0, said("applied", *STEPS))
    assert run("migrate", "up", at).output == "nothing to do\n"
    applied_at, file = run("migrate", "status", at).output.splitlines()[-1].rsplit(maxsplit=1)
    assert file == LAST
    assert applied_at[:2] == "20"

    down = run("migrate", "down", at)
    assert (down.exit_code, down.stdout) == (0, said("taken back", LAST))
    assert "No data is lost." in down.stderr
    assert run("migrate", "up", at, "--target", str(len(STEPS))).stdout == said("applied", LAST)
    reset = run("migrate", "reset", at, "--yes")
    assert (reset.exit_code, reset.stdout) == (0, said("taken back", *reversed(STEPS)))
    assert pending(at) == list(STEPS)


@pytest.mark.slow
def test_down_warns_only_of_what_its_steps_lose(uri: str) -> None:
    at = f"--database-uri={uri}"
    assert run("migrate", "up", at).exit_code == 0
    assert "No data is lost." in run("migrate", "down", at, "--target=14").stderr
    assert "forget finished renames" in run("migrate", "down", at).stderr
    assert "No data is lost." in run("migrate", "down", at, "--target=7").stderr
    assert "snap tokens" in run("migrate", "down", at, "--target=4").stderr
    assert run("migrate", "down", at, "--target=2").stderr.endswith(
        "fail. The decision log's table is deleted. The history of all tenants is deleted.\n"
    )
    assert "deleted" not in run("migrate", "down", at).stderr
    assert "All data of all tenants is deleted." in run("migrate", "down", at).stderr
    assert pending(at) == list(STEPS)


@pytest.mark.extended
def test_steps_above_one_that_an_earlier_release_has_reverted_are_pending(uri: str, tmp_path: Path) -> None:
    at = f"--database-uri={uri}"
    for release, words in (("0.9.0", ["up"]), ("0.6.0", ["down", "--target=4"])):
        with started("migrate", *words, at, home=tmp_path, code=program_of(release)) as old:
            assert old.wait(timeout=PATIENCE_S) == 0
    assert pending(at) == list(STEPS[4:])
    assert "The history of all tenants is deleted." in run("migrate", "down", at).stderr


@pytest.mark.slow
def test_wait_ends_after_a_concurrent_migration(uri: str, tmp_path: Path) -> None:
    with started("migrate", "wait", f"--database-uri={uri}", home=tmp_path) as waiting:
        with pytest.raises(subprocess.TimeoutExpired):
            waiting.wait(timeout=3)
        assert run("migrate", "up", f"--database-uri={uri}").exit_code == 0
        assert waiting.communicate(timeout=PATIENCE_S) == ("all migrations are applied\n", "")
        assert waiting.returncode == 0


@pytest.mark.slow
def test_wait_times_out_without_changes(uri: str) -> None:
    gave_up = run("migrate", "wait", f"--database-uri={uri}", "--timeout=0.1")
    assert (gave_up.exit_code, gave_up.stderr) == (
        1,
        f"error: migrations are not applied yet, {FIRST} the first of {len(STEPS)}\n",
    )
    assert pending(f"--database-uri={uri}") == list(STEPS)


def test_wait_reports_an_unreachable_database() -> None:
    nowhere = run("migrate", "wait", f"--database-uri=postgres://localhost:{free_port()}/x", "--timeout=0.1")
    assert nowhere.exit_code == 1
    assert "cannot be reached" in nowhere.stderr


def test_database_uri_may_come_from_file_or_environment(uri: str, tmp_path: Path) -> None:
    file = tmp_path / "c.yaml"
    file.write_text(f"database:\n  engine: postgres\n  writer:\n    uri: {uri}\n", encoding="utf-8")

    assert run("migrate", "up", "-c", str(file)).stdout == said("applied", *STEPS)
    assert run("migrate", "up", env={"RINGWARD_DATABASE_URI": uri}).stdout == "nothing to do\n"
    assert run("migrate", "up", env={"PERMIFY_DATABASE_URI": uri}).stdout == "nothing to do\n"


@pytest.mark.parametrize(
    ("arguments", "told"),
    [
        ((), "database.uri: must be given"),
        (("--database-uri=some/file.db",), "expected postgres://user:password@host:port/database"),
        (("--database-engine=sqlite",), "database.engine is sqlite; only postgres has tables to migrate or repair"),
        (("--database-engine=oracle",), "expected sqlite or memory or postgres"),
        (("--database-uri=postgres://me:hush@127.0.0.1:1/d",), "cannot be reached"),
        (("--database-uri=postgres://me:hush@127.0.0.1:x/d",), "with a port from 1 to 65535"),
        (("--database-uri=postgres://me:hush@127.0.0.1:1/d?sslmode=no",), "the address of the database cannot be read"),
    ],
)
def test_invalid_database_options_exit_1_with_one_error(arguments: tuple[str, ...], told: str) -> None:
    for command in (("migrate", "up"), ("migrate", "status"), ("repair", "datastore")):
        result = run(*command, *arguments)
        assert result.exit_code == 1
        assert told in result.stderr
        assert result.stderr.count("error: ") == 1
        assert "hush" not in result.output


def test_unknown_target_error_gives_the_valid_range(uri: str) -> None:
    result = run("migrate", "up", f"--database-uri={uri}", "--target=77")
    assert result.exit_code == 1
    assert "no migration 77; they go from 1 to" in result.stderr
    assert run("migrate", "up", f"--database-uri={uri}", "--target=x").exit_code == 2


@pytest.mark.slow
def test_the_program_as_a_process_migrates_and_fails_without_a_traceback(uri: str, tmp_path: Path) -> None:
    done = finished("migrate", "up", f"--database-uri={uri}", home=tmp_path)
    assert (done.returncode, done.stdout, done.stderr) == (0, said("applied", *STEPS), "")
    failed = finished("migrate", "up", "--database-uri=postgres://postgres@127.0.0.1:1/x", home=tmp_path)
    assert failed.returncode == 1
    assert failed.stderr.count("\n") == 1


@pytest.mark.extended
@pytest.mark.parametrize(("answer", "is_gone"), [("n\n", False), ("y\n", True)])
def test_on_a_terminal_it_asks_before_data_is_removed(uri: str, tmp_path: Path, answer: str, is_gone: bool) -> None:
    at = f"--database-uri={uri}"
    run("migrate", "up", at)
    ours, theirs = pty.openpty()
    try:
        os.write(ours, answer.encode())
        result = subprocess.run(
            [sys.executable, "-c", RINGWARD, "migrate", "reset", at],
            stdin=theirs,
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
            check=False,
            cwd=tmp_path,
            env={"PATH": os.environ["PATH"], "HOME": str(tmp_path), "PYTHONPATH": str(ROOT)},
        )
    finally:
        os.close(ours)
        os.close(theirs)

    assert "All relationships" in result.stderr
    assert result.returncode == (0 if is_gone else 1)
    assert ("pending" in run("migrate", "status", at).output) is is_gone


# --- repair ---


def restored(server: PostgresServer, uri: str, *, ahead: int) -> str:
    """Make the database's horizon lie that far ahead of the server's counter; the option that names the database."""
    run("migrate", "up", f"--database-uri={uri}")
    far = f"pg_snapshot_xmax(pg_current_snapshot())::text::bigint + {ahead}"
    server.execute(
        f"UPDATE ringward.horizon SET snapshot = format('%s:%s:', {far}, {far})::pg_snapshot", uri.rpartition("/")[2]
    )
    return f"--database-uri={uri}"


@pytest.mark.slow
def test_repair_reports_when_it_is_not_needed(uri: str) -> None:
    run("migrate", "up", f"--database-uri={uri}")
    result = run("repair", "datastore", f"--database-uri={uri}")
    assert result.exit_code == 0
    assert result.output.endswith("nothing to repair\n")


@pytest.mark.slow
def test_repair_adds_the_trigger_that_a_table_lacks_if_its_owner_runs_it(server: PostgresServer, uri: str) -> None:
    run("migrate", "up", f"--database-uri={uri}")
    name = uri.rpartition("/")[2]
    server.execute("DROP TRIGGER reset ON ringward.tuples; ALTER TABLE ringward.schemas DISABLE TRIGGER ALL", name)
    server.execute("DROP TRIGGER entries ON ringward.tuples", name)
    server.execute(f"CREATE ROLE reader_{name} LOGIN IN ROLE pg_read_all_data")

    def repair(*options, user="postgres"):
        result = run("repair", "datastore", f"--database-uri={uri.replace('postgres@', f'{user}@')}", *options)
        return " ".join(result.output.split())

    lacking = "TRUNCATE: 2 tables without the trigger for the history: 1"
    assert repair("--dry-run").endswith(f"{lacking} dry run: nothing was changed")
    assert "to ringward.tuples, ringward.schemas, run the repair as their owner" in repair(user=f"reader_{name}")
    assert f"{lacking} added the trigger" in repair()
    assert repair().endswith("nothing to repair")


@pytest.mark.slow
def test_dry_run_reports_the_gap_and_changes_nothing(server: PostgresServer, uri: str) -> None:
    at = restored(server, uri, ahead=250_000)

    for switch in ("--dry-run", "--dry-run=true"):
        dry = run("repair", "datastore", at, switch)
        assert dry.exit_code == 0
        assert re.search("^25[01]... transaction ids are missing, about 3 s$", dry.stdout, re.MULTILINE)
        assert "dry run: nothing was changed" in dry.stdout

    loud = run("repair", "datastore", at, "--batch-size=50000", "--retries=3", "--dry-run=false")
    assert loud.exit_code == 0
    assert " missing\n" in loud.stdout
    assert "repaired: the next transaction is " in loud.stdout
    assert run("repair", "datastore", at).stdout.endswith("nothing to repair\n")


@pytest.mark.slow
def test_a_repair_that_is_not_verbose_leaves_out_the_progress(server: PostgresServer, uri: str) -> None:
    at = restored(server, uri, ahead=250_000)
    quiet = run("repair", "datastore", at, "--verbose=false", "--batch-size=10000")
    assert quiet.exit_code == 0
    assert len(quiet.stdout.splitlines()) == 3


def test_large_transaction_id_gap_suggests_pg_resetwal(server: PostgresServer, uri: str) -> None:
    result = run("repair", "datastore", restored(server, uri, ahead=2**33), "--dry-run")
    assert "pg_resetwal --epoch=3" in result.stdout


@pytest.mark.slow
@pytest.mark.parametrize("step", [1, 4, 9, *if_extended(2, 3, 5, 6, 7, 8)])
def test_repair_says_that_old_tables_need_a_migration(server: PostgresServer, uri: str, step: int) -> None:
    at = f"--database-uri={uri}"
    run("migrate", "up", at, f"--target={step}")
    ahead = "(pg_current_xact_id()::text::bigint + 500)::text::xid8"
    server.execute(f"INSERT INTO ringward.transactions (tenant, id) VALUES ('t1', {ahead})", uri.rpartition("/")[2])
    first = run("repair", "datastore", at)
    assert f"at migration {step} of {len(STEPS)}; run `ringward migrate up`" in " ".join(first.output.split())
    assert first.exit_code == (step == 1)
    assert run("migrate", "up", at).exit_code == 0
    assert ("repaired:" in run("repair", "datastore", at).output) == (step == 1)


@pytest.mark.slow
def test_repair_asks_for_the_migration_before_it_begins_to_lower_ids(server: PostgresServer, uri: str) -> None:
    run("migrate", "up", f"--database-uri={uri}", "--target=4")
    server.execute(f"UPDATE ringward.horizon SET snapshot = '{10**10}:{10**10}:'", uri.rpartition("/")[2])
    result = run("repair", "datastore", f"--database-uri={uri}")
    assert (result.exit_code, "at migration 4 of" in result.stderr) == (1, True)


@pytest.mark.slow
def test_repair_restores_the_past_after_an_earlier_one_has_lowered_ids(server: PostgresServer, uri: str) -> None:
    at = f"--database-uri={uri}"
    run("migrate", "up", at)
    server.execute("UPDATE ringward.horizon SET snapshot = '4:4:', id_offset = 9000", uri.rpartition("/")[2])
    assert run("repair", "datastore", at).output.endswith("repaired the earliest moment for --as-of\n")
    assert run("repair", "datastore", at).output.endswith("nothing to repair\n")


def test_repair_fails_without_tables(uri: str) -> None:
    result = run("repair", "datastore", f"--database-uri={uri}")
    assert result.exit_code == 1
    assert "run `ringward migrate up`" in result.stderr


@pytest.mark.parametrize("step", ["down", "reset"])
@pytest.mark.parametrize(
    ("address", "name"),
    [
        ("postgres://ann:secret@localhost:1/live?password=secret", "the database 'live' at localhost:1"),
        ("host=/no/such/folder password=secret dbname=live", "the database 'live' at /no/such/folder"),
    ],
)
def test_prompt_names_the_database_without_its_password(
    step: str, address: str, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ringward.cli.admin_commands.database._run", lambda _work: [])
    warning = run("migrate", step, f"--database-uri={address}").stderr
    assert (name in warning, "secret" in warning) == (True, False), warning


@pytest.mark.slow
def test_migrate_and_repair_take_the_password_from_a_file(tmp_path: Path) -> None:
    file = tmp_path / "password"
    with postgres_server() as server:
        server.execute("CREATE ROLE app LOGIN SUPERUSER")
        set_password(server, "app", "hush")
        ask_for_passwords(server)
        uri = f"--database-uri={server.uri().replace('postgres@', 'app@')}"
        missing = run("migrate", "up", uri, f"--database-password-file={file}")
        assert missing.exit_code == 1
        assert "No such file" in " ".join(missing.stderr.split())
        file.write_text("hush\n")
        assert run("migrate", "up", uri, f"--database-password-file={file}").stdout == said("applied", *STEPS)
        repaired = run("repair", "datastore", uri, env={"RINGWARD_DATABASE_PASSWORD_FILE": str(file)})
        assert "nothing to repair" in repaired.stdout
