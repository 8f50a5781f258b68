"""The worker finds what the triggers cannot see, and takes no change in flight for drift."""

import subprocess
import sys
from datetime import date
from uuid import UUID

import pytest
import sqlalchemy as sa

from ringward_client import Client
from ringward_client.outbox import drift
from ringward_client.rows import StoredRows
from ringward_client.sqlalchemy.database import SqlalchemyTransaction
from tests.sdk.outbox.drift_passes import LIMITS, drift_after_pass, small_pages_without_pauses, step
from tests.sdk.outboxes import (
    ANN,
    BEN,
    TWO_FOLDERS,
    engine,
    folders,
    on_postgres,
    restricted,
    ringward_schema,
    run,
    stack,
    start,
)
from tests.support.eventually import wait_until
from tests.support.patience import NEVER_S
from tests.support.programs import ROOT

__all__ = ("engine", "restricted", "ringward_schema", "small_pages_without_pauses", "stack", "start")

UNSEEN = "DELETE FROM ringward_outbox"


@pytest.mark.slow
def test_a_pass_finds_what_reconcile_finds_and_a_repair_clears_it(engine, start, ringward_client, caplog):
    outbox = start()
    run(engine, TWO_FOLDERS, "INSERT INTO documents (title, level) VALUES ('', 1)", "INSERT INTO users VALUES ('ann')")
    ringward_client.write("document:1#guest@user:undeclared")
    assert (outbox.status().compared_at, drift_after_pass(outbox), caplog.text) == (None, set(), "")
    changes = (
        "DELETE FROM folders WHERE id = 2",
        "UPDATE documents SET level = 2",
        "INSERT INTO viewers VALUES (1, 'ann')",
    )
    run(engine, *changes, UNSEEN)
    ringward_client.write("document:1#viewer@user:nobody")
    assert drift_after_pass(outbox) == (expected := {*map(str, outbox.reconcile().examples)})
    assert (len(expected), outbox.status(), f"extra {BEN}" in caplog.text) == (4, (0, 0, {}), True)
    assert drift_after_pass(outbox, shard=True) == expected - {f"extra {BEN}"}
    outbox.reconcile(repair=True)
    assert outbox.status().drift == []


@pytest.mark.parametrize(
    ("kind", "keys"),
    [
        (sa.Integer, range(7, 12)),
        (sa.Text, ["A", "a'%s?\\", "b", "c:d", "e"]),
        (sa.Uuid, [UUID(int=n) for n in range(5)]),
        (sa.Date, [date(2020, 1, n) for n in range(1, 6)]),
    ],
)
def test_pages_cover_all_keys(engine, start, kind, keys):
    outbox = start(base := folders(key=kind))
    run(engine, sa.insert(base.model).values([{"id": each, "owner": "ann"} for each in keys]), UNSEEN)
    assert drift_after_pass(outbox) == {f"missing folder:{each}#owner@user:ann" for each in keys}


def test_a_large_group_is_read_in_pages_and_without_a_lease(engine, start, monkeypatch):
    outbox, sizes = start(), []
    users = ", ".join(f"('u{n}')" for n in range(9))
    add = "INSERT INTO memberships (team_id, user_id, role) SELECT 1, id, '' FROM users"
    run(engine, f"INSERT INTO users VALUES {users}", "INSERT INTO teams VALUES (1)", add)
    for owner, name in ((StoredRows, "relationships"), (SqlalchemyTransaction, "select")):

        def counted(*args, read=getattr(owner, name), **options):  # noqa: B008
            sizes.append(len(rows := [*read(*args, **options)]))
            return rows

        monkeypatch.setattr(owner, name, counted)
    monkeypatch.delattr(drift, "leased")
    assert (drift_after_pass(outbox), max(sizes), outbox.status().compared_at is None) == (set(), 2, False)


@pytest.mark.parametrize(("kind", "key"), [(sa.Integer, 1), (sa.Date, date(2020, 1, 1))])
def test_an_undelivered_change_is_no_drift(engine, start, caplog, kind, key):
    outbox = start(base := folders(key=kind))
    with engine.begin() as connection:
        connection.execute(sa.insert(base.model).values(id=key, owner="ann"))
    assert not any(step(outbox).drift for _ in range(4))
    assert (outbox.deliver(), drift_after_pass(outbox), caplog.text) == (1, set(), "")


def test_a_delivery_between_the_reads_is_no_drift(engine, start, monkeypatch, caplog):
    outbox, compare = start(folders()), drift.differences
    run(engine, TWO_FOLDERS)

    def after_a_change(wanted, stored):
        run(engine, "UPDATE folders SET owner = 'cy'")
        return compare(wanted, stored)

    monkeypatch.setattr(drift, "differences", after_a_change)
    assert (drift_after_pass(outbox), caplog.text) == (set(), "")


def test_workers_share_the_position_and_the_rate(start, monkeypatch):
    first, second = start(), start()
    before = step(first)
    monkeypatch.setattr(drift, "_PAUSE_S", NEVER_S)
    assert before.scan < step(second).scan == step(first).scan


def test_a_step_does_not_undo_the_report_of_a_repair(engine, start, monkeypatch):
    outbox = start(folders())
    run(engine, TWO_FOLDERS, UNSEEN)
    monkeypatch.setattr(drift.log, "warning", lambda *_: outbox.reconcile(repair=True))
    assert drift_after_pass(outbox) == set()


def test_an_outage_skips_no_page(engine, start, new_relay, ringward_tenant, stack):
    relay = new_relay()
    outbox = start(folders(), client=stack.enter_context(Client(relay.address, tenant=ringward_tenant, timeout=60)))
    run(engine, TWO_FOLDERS, UNSEEN)
    step(outbox)
    relay.failures = 100
    assert step(outbox) == step(outbox)
    relay.failures = 0
    assert drift_after_pass(outbox) == {f"missing {ANN}", f"missing {BEN}"}


@on_postgres
def test_hidden_rows_are_no_drift_and_block_no_other_type(engine, start, restricted, ringward_client, caplog):
    start()
    other, role = restricted
    run(engine, TWO_FOLDERS, f"GRANT ALL ON ALL TABLES IN SCHEMA public TO {role}")
    run(engine, "ALTER TABLE folders ENABLE ROW LEVEL SECURITY")
    ringward_client.write(extra := "team:1#member@user:ann")
    outbox = start(engine=other)
    assert (drift_after_pass(outbox), outbox.status().compared_at) == ({f"extra {extra}"}, None)
    assert "delivery_engine" in caplog.text


APPLICATION = """
from sqlalchemy.ext.asyncio import create_async_engine
from ringward_client import AsyncClient
from ringward_client.outbox import commands, drift
from ringward_client.sqlalchemy import AsyncOutbox
from tests.sdk.drive.tables import Base, engine_for

vars(drift).update({})
commands._INTERVAL_S = 0.01
outbox = AsyncOutbox(AsyncClient({!r}, tenant={!r}, timeout=60), engine_for({!r}, create_async_engine), Base)
"""


@pytest.mark.extended
async def test_two_workers_report_only_the_drift_amid_writes(
    engine, start, stack, tmp_path, ringward_address, ringward_tenant
):
    outbox, passes = start(), set()
    run(engine, TWO_FOLDERS)
    run(engine, "DELETE FROM folders WHERE id = 2", UNSEEN)
    uri = str(engine.url).replace("+psycopg", "+asyncpg").replace("sqlite:", "sqlite+aiosqlite:")
    (tmp_path / "app.py").write_text(APPLICATION.format(LIMITS, ringward_address, ringward_tenant, uri))
    command, path = [sys.executable, "-m", "ringward_client", "app:outbox", "deliver"], f"{ROOT}:{ROOT / 'sdk/python'}"
    log = stack.enter_context((tmp_path / "log").open("a"))
    for _ in range(2):
        worker = subprocess.Popen(command, cwd=tmp_path, env={"PYTHONPATH": path}, stderr=log)  # noqa: ASYNC220
        stack.callback(stack.enter_context(worker).kill)

    def write_and_count_passes():
        run(engine, "UPDATE folders SET owner = CASE owner WHEN 'ann' THEN 'cy' ELSE 'ann' END")
        passes.add(outbox.status().compared_at)
        return len(passes) > 10

    await wait_until(write_and_count_passes)
    lines = {each.partition(";")[0] for each in (tmp_path / "log").read_text().splitlines()}
    assert (outbox.status().drift, lines) == ([f"extra {BEN}"], {f"drift: found 1, such as 'extra {BEN}'"})
