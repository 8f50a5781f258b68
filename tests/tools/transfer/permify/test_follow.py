"""The program follows a Permify that is written to, and is interrupted in every way."""

from __future__ import annotations

import asyncio
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from threading import Thread

import asyncpg
import pytest

from ringward.tools.client.data_text import parse_stored
from tests.support.commands import Run
from tests.support.patience import PATIENCE_S
from tests.support.permify import DEFINITIONS, PermifyStore
from tests.support.postgres import crash_backend, postgres_server, replica_of
from tests.support.programs import read_until, started
from tests.support.seeds import seeded

BREAK = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'ringward import'"
RELEASE = "SELECT pg_advisory_unlock(1)"
FILLED = {
    "document": (
        "entity document {\n\trelation parent @folder \n\trelation owner @user \n"
        "\trelation viewer @user @team#member \n\tattribute size integer\n}"
    ),
    "folder": "entity folder {\n}",
}


@contextmanager
def importing(uri: str, address: str, home: Path, *options: str) -> Iterator[subprocess.Popen[str]]:
    with started("import", uri, "--address", address, *options, home=home) as process:
        yield process


def ended(process: subprocess.Popen[str], number: int = signal.SIGINT) -> tuple[int, str]:
    """The exit code and the output of a program that gets a signal."""
    process.send_signal(number)
    stdout, stderr = process.communicate(timeout=PATIENCE_S)
    return process.returncode, stdout + stderr


def until(process: subprocess.Popen[str], text: str) -> None:
    read_until(process, text, from_stderr=True)


def hold_attributes(permify: PermifyStore, tenant: str) -> None:
    """Add an attribute that cannot be read before RELEASE, so that a copy stops after the relationships."""
    permify.write(tenant, "document:1$size|integer:1")
    permify.execute("""
        CREATE FUNCTION held(value jsonb) RETURNS jsonb STABLE LANGUAGE plpgsql
            AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN value; END';
        ALTER TABLE attributes RENAME TO stored;
        CREATE VIEW attributes AS SELECT id, tenant_id, entity_type, entity_id, attribute, held(value) AS value,
            created_tx_id, expired_tx_id FROM stored;
        SELECT pg_advisory_lock(1)
    """)


def until_held(permify: PermifyStore) -> None:
    waiting = "SELECT FROM pg_stat_activity WHERE wait_event = 'advisory' AND datname = current_database()"
    while not permify.fetch(waiting):
        time.sleep(0.01)


def until_replayed(primary: PermifyStore, replica: PermifyStore) -> None:
    """Wait until a replica has all that was written so far."""
    ((end,),) = primary.fetch("SELECT pg_current_wal_insert_lsn()::text")
    while not replica.fetch("SELECT pg_last_wal_replay_lsn() >= $1::text::pg_lsn", end)[0][0]:
        time.sleep(0.01)


def write_by_chance(uri: str, tenant: str, seed: int) -> None:
    """Write and delete; every fourth transaction stays open for a while, so that later ones commit before it."""
    store, chance = PermifyStore(uri), seeded(seed)
    for _ in range(80):
        with suppress(asyncpg.SerializationError, asyncpg.UniqueViolationError), store.transaction(tenant):
            for _ in range(chance.randrange(1, 5)):
                document, size = chance.randrange(200), chance.randrange(100)
                texts = (f"document:d{document}#owner@user:{size % 5}", f"document:d{document}$size|integer:{size}")
                change = chance.choice([store.write_one, store.write_one, store.expire])
                change(tenant, parse_stored(chance.choice(texts)))
            if chance.random() < 0.25:
                store.execute(f"SELECT pg_sleep({chance.random() / 5})")
    store.close()


@pytest.mark.extended
def test_concurrent_writes_are_imported(
    permify: PermifyStore, permify_uri: str, tenant: str, address: str, tmp_path: Path, run: Run
) -> None:
    permify.write_schema(tenant, **DEFINITIONS | FILLED)
    permify.fill(tenant, 3000)
    writers = [Thread(target=write_by_chance, args=(permify_uri, tenant, seed)) for seed in range(3)]
    for writer in writers:
        writer.start()
    with importing(permify_uri, address, tmp_path, "--follow") as process:
        for writer in writers:
            writer.join()
        until(process, "following")
        code, output = ended(process)
    assert (code, f"{tenant}: equal" in output) == (0, True), output
    ((count,),) = permify.fetch(
        f"SELECT (SELECT count(*) FROM relation_tuples WHERE expired_tx_id = '{permify.live}')"
        f" + (SELECT count(*) FROM attributes WHERE expired_tx_id = '{permify.live}')"
    )
    assert len(run("data", "read", "--address", address, "--tenant", tenant).output.splitlines()) == count


@pytest.mark.extended
def test_remaining_differences_are_listed_on_exit(
    permify: PermifyStore, permify_uri: str, tenant: str, address: str, tmp_path: Path, run: Run
) -> None:
    permify.write(tenant, "document:1#owner@user:ann", "document:2#owner@user:ann")
    at = ("--address", address, "--tenant", tenant)
    with importing(permify_uri, address, tmp_path, "--follow") as process:
        until(process, "following")
        run("data", "delete", "document:1#owner@user:ann", *at)
        run("data", "write", "document:1$size|integer:1", *at)
        code, output = ended(process, signal.SIGTERM)
    assert code == 1
    assert f"{tenant}: only in Permify: document:1#owner@user:ann\n" in output
    assert f"{tenant}: only here: document:1$size|integer:1\n" in output


@pytest.mark.extended
def test_schemas_and_tenants_created_later_are_imported(
    permify: PermifyStore, permify_uri: str, tenant: str, address: str, tmp_path: Path
) -> None:
    with importing(permify_uri, address, tmp_path, "--follow") as process:
        until(process, "following")
        permify.write_schema(tenant, **DEFINITIONS, log="entity log {\n\trelation reader @user \n}")
        permify.write(tenant, "log:1#reader@user:ann")
        permify.create_tenant(f"{tenant}-b")
        permify.write_schema(f"{tenant}-b", **DEFINITIONS)
        permify.write(f"{tenant}-b", "document:1#owner@user:ann")
        code, output = ended(process)
    assert (code, output.count("equal, 1 relationships")) == (0, 2), output


@pytest.mark.extended
def test_a_lost_connection_loses_no_data(
    permify: PermifyStore, permify_uri: str, tenant: str, address: str, tmp_path: Path
) -> None:
    permify.write_schema(tenant, **DEFINITIONS | FILLED)
    permify.fill(tenant, 10_000)
    hold_attributes(permify, tenant)
    with importing(permify_uri, address, tmp_path, "--follow") as process:
        until_held(permify)
        permify.fetch(BREAK)
        until(process, "trying again")
        permify.execute(RELEASE)
        until(process, "following")
        permify.fetch(BREAK)
        permify.write(tenant, "document:1#owner@user:ann")
        code, output = ended(process)
    assert (code, "equal, 10002 relationships" in output) == (0, True), output


@pytest.mark.extended
def test_an_interrupted_import_resumes_and_applies_changes(
    permify: PermifyStore, permify_uri: str, tenant: str, address: str, tmp_path: Path
) -> None:
    permify.write_schema(tenant, **DEFINITIONS | FILLED)
    permify.fill(tenant, 20_000)
    hold_attributes(permify, tenant)
    with importing(permify_uri, address, tmp_path, "--calls=1") as process:
        until_held(permify)
        code, _ = ended(process)
    assert code == 130
    permify.execute(RELEASE)
    with permify.transaction(tenant):
        permify.execute(
            "UPDATE relation_tuples SET expired_tx_id = pg_current_xact_id() WHERE id % 3 = 0 AND expired_tx_id = $1",
            permify.live,
        )
    with importing(permify_uri, address, tmp_path, "--follow") as process:
        until(process, "going on from the last run")
        until(process, "following")
        code, output = ended(process)
    assert (code, f"{tenant}: equal" in output) == (0, True), output


@pytest.mark.extended
def test_on_a_replica_a_transaction_that_commits_late_is_not_lost_either(address: str, tmp_path: Path) -> None:
    with postgres_server() as primary, replica_of(primary) as replica, ExitStack() as stack:
        store, late, reader = (PermifyStore(uri) for uri in (primary.uri(), primary.uri(), replica.uri()))
        store.create_tables()
        store.write_schema("replicated", **DEFINITIONS)
        with late.transaction("replicated"):
            late.write_one("replicated", parse_stored("document:late#owner@user:a"))
            store.write("replicated", "document:1#owner@user:a")
            until_replayed(store, reader)
            process = stack.enter_context(importing(replica.uri(), address, tmp_path, "--follow"))
            until(process, "following")
        until_replayed(store, reader)
        code, output = ended(process)
        for each in (store, late, reader):
            each.close()
    assert (code, "replicated: equal, 2 relationships" in output) == (0, True), output


@pytest.mark.slow
def test_a_deletion_with_an_id_that_a_crash_gave_again_is_imported(address, run):
    with postgres_server(synchronous_commit="on") as server:
        at = ("--address", address, "--tenant", "crashed")
        with closing(PermifyStore(server.uri())) as permify:
            permify.create_tables()
            permify.write_schema("crashed", **DEFINITIONS)
            permify.write("crashed", "document:1#owner@user:ann", "document:2#owner@user:ann")
        asyncio.run(crash_backend(server, meanwhile=partial(asyncio.to_thread, run, "import", server.uri(), *at)))
        assert len(run("data", "read", *at).output.splitlines()) == 2
        with closing(PermifyStore(server.uri())) as permify:
            permify.delete("crashed", "document:1#owner@user:ann")
        assert run("import", server.uri(), *at).exit_code == 0
        assert run("data", "read", *at).output == "document:2#owner@user:ann\n"
