"""A whole import has one request id, which it prints."""

import os
import sqlite3
import time
from contextlib import closing
from pathlib import Path

import pytest

from ringward.tools.transfer import importing
from ringward.tools.transfer.state_files import forget_import
from tests.support.commands import SCHEMA
from tests.support.programs import node
from tests.support.undo_lines import changes_under, printed_id, undo_commands
from tests.tools.transfer.interruption import interrupted

ROWS = [f"document:{number}#owner@user:ann" for number in range(6)]


@pytest.fixture
def table(tmp_path, monkeypatch):
    """A file that takes three calls."""
    monkeypatch.setattr(importing, "BATCH_SIZE", 2)
    file = tmp_path / "table.csv"
    file.write_text("entity,relation,subject\n" + "".join(f"document:{n},owner,user:ann\n" for n in range(6)))
    return str(file)


def test_all_calls_have_one_id_and_the_next_import_another(run, ringward, table):
    [command] = undo_commands(ringward("import", table).stderr)
    assert changes_under(run, command) == 6
    assert printed_id(ringward("import", table).stderr) != command[2]


def test_the_printed_command_undoes_a_resumed_import_and_leaves_earlier_rows(run, ringward, table):
    ringward("data", "write", ROWS[0])
    with interrupted(after=2):
        ringward("import", table, "--calls", "1", code=130)
    [command] = undo_commands(ringward("import", table).stderr)
    assert run(*command, "--yes").exit_code == 0
    assert ringward("data", "read").stdout.split() == ROWS[:1]


def test_an_import_that_writes_nothing_prints_no_id(ringward, table):
    assert "to undo" not in ringward("import", table, "--dry-run").stderr
    Path(table).write_text("entity,relation,subject\ndocument:1,ownr,user:ann\n")
    assert "to undo" not in ringward("import", table, code=2).stderr


@pytest.mark.parametrize("writes", [1, 2])
def test_a_resumed_import_keeps_its_id(run, ringward, table, writes):
    with interrupted(after=writes):
        [command] = undo_commands(ringward("import", table, "--calls", "1", code=130).stderr)
    assert undo_commands(ringward("import", table).stderr) == [command]
    assert changes_under(run, command) == 6


@pytest.mark.parametrize("change", ["from start", "other rows", "undone"])
def test_an_import_that_begins_anew_has_a_new_id(ringward, table, change):
    with interrupted(after=2):
        [command] = undo_commands(ringward("import", table, "--calls", "1", code=130).stderr)
    if change == "other rows":
        Path(table).write_text("entity,relation,subject\ndocument:9,owner,user:ann\n")
    if change == "undone":
        forget_import(command[2], command[4])
    again = ringward("import", table, *(["--from-start"] if change == "from start" else []))
    assert printed_id(again.stderr) != command[2]
    assert "going on" not in again.stderr


def test_the_undo_of_another_id_or_tenant_leaves_the_progress(ringward, table):
    with interrupted(after=2):
        [command] = undo_commands(ringward("import", table, "--calls", "1", code=130).stderr)
    forget_import("cli-0", command[4])
    forget_import(command[2], "other")
    assert "going on behind line 3" in ringward("import", table).stderr


@pytest.mark.parametrize("is_deleted", [True, False])
def test_an_import_begins_anew_only_if_its_tenant_was_deleted(run, ringward, table, is_deleted):
    with interrupted(after=2):
        [first] = undo_commands(ringward("import", table, "--calls", "1", code=130).stderr)
    place = first[3:]
    if is_deleted:
        assert run("tenant", "delete", first[4], "--yes", *first[5:]).exit_code == 0
    assert run("schema", "write", "-", *place, stdin=f"{SCHEMA} entity other {{}}").exit_code == 0
    errors = ringward("import", table).stderr
    assert ringward("data", "count", "document").stdout.strip() == "6"
    assert ("begins anew, since the tenant was deleted" in errors) == is_deleted
    assert (printed_id(errors) != first[2]) == is_deleted


def test_a_resumed_import_warns_that_deleted_rows_stay_deleted_and_from_start_writes_them(ringward, table):
    warning = "warning: this run skips the 2 items that were written before"
    with interrupted(after=2):
        assert "this run skips" not in ringward("import", table, "--calls", "1", code=130).stderr
    ringward("data", "delete", ROWS[0])
    assert warning in ringward("import", table).stderr
    assert ROWS[0] not in ringward("data", "read").stdout.split()
    assert "this run skips" not in ringward("import", table, "--from-start").stderr
    assert sorted(ringward("data", "read").stdout.split()) == ROWS


def test_progress_of_release_0_5_is_discarded_if_the_tenant_was_deleted(run, ringward, table):
    with interrupted(after=2):
        [first] = undo_commands(ringward("import", table, "--calls", "1", code=130).stderr)
    [saved] = Path.home().rglob("*.id")
    saved.unlink()  # 0.5.0 saved only the progress
    earlier = time.time() - 2  # versions are dated in whole seconds
    os.utime(saved.with_suffix(".json"), (earlier, earlier))
    assert run("tenant", "delete", first[4], "--yes", *first[5:]).exit_code == 0
    assert run("schema", "write", "-", *first[3:], stdin=SCHEMA).exit_code == 0
    assert "begins anew, since the tenant was deleted" in ringward("import", table).stderr
    assert ringward("data", "count", "document").stdout.strip() == "6"


def test_progress_without_an_id_is_resumed_with_a_warning(ringward, table):
    with interrupted(after=2):
        ringward("import", table, "--calls", "1", code=130)
    [saved] = Path.home().rglob("*.id")
    saved.write_text("[")
    resumed = ringward("import", table).stderr
    assert "going on behind line 3" in resumed
    assert "an undo takes back only the rows of this run" in resumed


@pytest.mark.slow
def test_a_resumed_folder_has_one_id_in_all_tenants_and_skips_the_finished_ones(run, tmp_path):
    folder = str(tmp_path / "backup")
    with node(tmp_path) as (_, source), node(tmp_path) as (_, target):
        for tenant in "abc":
            run("schema", "write", "-", "--address", source, "--tenant", tenant, stdin=SCHEMA)
            run("data", "write", *ROWS, "--address", source, "--tenant", tenant)
        assert run("export", folder, "--all-tenants", "--address", source).exit_code == 0
        with interrupted(after=2):
            first = undo_commands(run("import", folder, "--address", target).stderr)
        run("data", "delete", ROWS[0], "--address", target, "--tenant", "a")
        commands = first[:1] + undo_commands(run("import", folder, "--address", target).stderr)
        assert commands[:2] == first
        assert run("data", "read", "--address", target, "--tenant", "a").stdout.split() == ROWS[1:]
        assert [(words[2], words[4]) for words in commands] == [(first[0][2], tenant) for tenant in "abc"]
        assert [changes_under(run, words) for words in commands] == [6, 6, 6]
        assert first[0][2] not in run("import", folder, "--address", target).stderr


def test_a_repair_prints_its_id_only_if_it_writes(run, ringward, tmp_path):
    database = str(tmp_path / "app.db")
    with closing(sqlite3.connect(database)) as connection:
        connection.executescript("CREATE TABLE docs (id); INSERT INTO docs VALUES (0), (1), (7);")
    ringward("data", "write", *ROWS[:3])
    query = ("--query", "SELECT id FROM docs", "--row", "document:{id}#owner@user:ann", "--settle", "0")
    assert "to undo" not in ringward("reconcile", database, *query, code=1).stderr
    repair = ("reconcile", database, *query, "--repair", "--allow-mass-deletion")
    [command] = undo_commands(ringward(*repair).stderr)
    assert changes_under(run, command) == 2
    assert "to undo" not in ringward(*repair).stderr


@pytest.mark.slow
def test_from_start_also_holds_for_the_tenants_that_an_interrupted_run_has_not_reached(run, tmp_path):
    folder = str(tmp_path / "backup")
    with node(tmp_path) as (_, address):
        for tenant in "abc":
            run("schema", "write", "-", "--address", address, "--tenant", tenant, stdin=SCHEMA)
            run("data", "write", *ROWS, "--address", address, "--tenant", tenant)
        assert run("export", folder, "--all-tenants", "--address", address).exit_code == 0
        with interrupted(after=3):
            run("import", folder, "--address", address)
        run("data", "delete", ROWS[0], "--address", address, "--tenant", "b")
        with interrupted(after=1):
            run("import", folder, "--address", address, "--from-start")
        assert run("import", folder, "--address", address).exit_code == 0
        assert sorted(run("data", "read", "--address", address, "--tenant", "b").stdout.split()) == ROWS
