"""Changes SQLite and a real node between the steps of a reconciliation, on a virtual clock."""

from __future__ import annotations

import sqlite3
import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing
from functools import partial
from itertools import count, product
from pathlib import Path
from typing import Any

import pytest

from ringward.proto.base.v1 import service_pb2 as pb
from ringward.schema.compiler import compile_schema
from ringward.sdk.operations import Scope
from ringward.sdk.rows import Difference, StoredRows
from ringward.tools.client.connection import DEPTH, NodeAccess, NodeClient, connected
from ringward.tools.transfer.bans.mixed_change import MixedChange
from ringward.tools.transfer.reconcile import reconciling
from ringward.tools.transfer.reconcile.database import open_database
from ringward.tools.transfer.reconcile.queries import Query
from ringward.tools.transfer.reconcile.reconciling import ReconcileOptions, Reconciler, ReconcileReport, RepairRefused
from ringward.tools.transfer.reconcile.sides import ApplicationSide, TenantSide
from ringward.tools.transfer.reconcile.templates import declared_by
from tests.support.commands import SCHEMA
from tests.support.patience import PATIENCE_S
from tests.support.seeds import seeded

SETTLE = 100
QUERIES = [
    Query("owners", "SELECT id FROM facts WHERE name = 'owner'", ["document:{id}#owner@user:ann"], allow_empty=True),
    Query("sizes", "SELECT id, v FROM facts WHERE name = 'size'", ["document:{id}$size|{v}"], allow_empty=True),
]
_TENANTS = count()

Fact = tuple[str, str]  # a document, and "owner" or "size"


class World:
    """An application and its tenant. Each read or write of a run takes one tick, before which ``on_step`` is called."""

    def __init__(self, node: NodeClient, file: Path, connection: sqlite3.Connection) -> None:
        self.now = 0.0
        self.on_step: Callable[[], object] = lambda: None
        self.reported: list[Difference] = []
        self.node, self._file, self._connection = node, file, connection
        self._scope = Scope(node.address, node.tenant, DEPTH, PATIENCE_S)
        self._stored = StoredRows(self._scope, node.run)
        self._late: list[tuple[float, Callable[[], object]]] = []
        self._lock = threading.Lock()

    def set_row(self, fact: Fact, value: str | None) -> None:
        self._connection.execute("DELETE FROM facts WHERE id = ? AND name = ?", fact)
        if value is not None:
            self._connection.execute("INSERT INTO facts VALUES (?, ?, ?)", (*fact, value))

    def set_stored(self, fact: Fact, value: str | None) -> None:
        subject = ("user", "ann", "") if fact[1] == "owner" else ("", "", "")
        change = Difference("document", *fact, *subject, value, None)
        assert not [*self._stored.repair([change], reason="", not_after=lambda _: 2**32)]

    def change(self, fact: Fact, value: str | None, *, is_row_first: bool, gap: float) -> None:
        """Make one of the application's two writes now, and the other after a gap."""
        first, second = (self.set_row, self.set_stored) if is_row_first else (self.set_stored, self.set_row)
        first(fact, value)
        self._late.append((self.now + gap, partial(second, fact, value)))

    def rows(self) -> dict[Fact, str]:
        return {(id_, name): value for id_, name, value in self._connection.execute("SELECT * FROM facts")}

    def stored(self) -> dict[Fact, str]:
        side = TenantSide(self._stored, [declared_by(each.templates[0], _COMPILED) for each in QUERIES])
        return {(row[1], row[2]): row[6] for row in side.read_all()}

    def reconcile(self, **options: Any) -> ReconcileReport:
        """Run, and then complete the changes that are under way."""

        def run(steps: Any) -> Any:
            with self._lock:
                self._step()
                return self.node.run(steps)

        def snapshot() -> AbstractContextManager[None]:
            with self._lock:
                self._step()
            return plain_snapshot()

        with closing(open_database(str(self._file))) as database:
            application = ApplicationSide(database, QUERIES, _COMPILED)
            plain_snapshot, database.snapshot = database.snapshot, snapshot  # type: ignore[method-assign]
            reconciler = Reconciler(
                application,
                StoredRows(self._scope, run),
                ReconcileOptions(settle_s=SETTLE, **options),
                on_difference=self.reported.append,
                on_problem=lambda _: None,
                mixed=MixedChange(self.node, _COMPILED, allows_split=False),
                clock=lambda: self.now,
                sleep=self._sleep,
            )
            reconciler.run()
        self._sleep(SETTLE)
        return reconciler.report

    def _step(self) -> None:
        self.on_step()
        self._advance(1)

    def _sleep(self, ticks: float) -> None:
        with self._lock:
            self._advance(ticks)

    def _advance(self, ticks: float) -> None:
        self.now += ticks
        for due in sorted((each for each in self._late if each[0] <= self.now), key=lambda each: each[0]):
            self._late.remove(due)
            due[1]()


_COMPILED = compile_schema(SCHEMA)


@pytest.fixture
def world(address: str, tmp_path: Path) -> Iterator[World]:
    file = tmp_path / "app.db"
    with (
        connected(NodeAccess(address, tenant=f"reconciled-{next(_TENANTS)}", timeout_s=PATIENCE_S)) as node,
        closing(sqlite3.connect(file, isolation_level=None, check_same_thread=False)) as connection,
    ):
        request = pb.SchemaWriteRequest(tenant_id=node.tenant, schema=SCHEMA)
        node.call("/base.v1.Schema/Write", request, pb.SchemaWriteResponse)
        connection.executescript(
            "PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL; CREATE TABLE facts (id, name, v)"
        )
        yield World(node, file, connection)


def change_at_each_step(
    world: World, name: str, *, row: str | None, stored: str | None, new: str | None
) -> dict[Fact, Any]:
    """Have four facts change before each step: in both orders, with the shortest gap and the longest."""
    steps = deque(
        [((f"{step}-{way}", name), *how) for way, how in enumerate(product((True, False), (0, SETTLE)))]
        for step in range(12)
    )
    facts = [fact for step in steps for fact, _, _ in step]
    for fact in facts:
        world.set_row(fact, row)
        world.set_stored(fact, stored)
    expected = dict.fromkeys(facts, row)

    def on_step() -> None:
        for fact, is_row_first, gap in steps.popleft() if steps else ():
            world.change(fact, new, is_row_first=is_row_first, gap=gap)
            expected[fact] = new

    world.on_step = on_step
    return expected


@pytest.mark.parametrize("repair", [False, True])
@pytest.mark.parametrize(("name", "old", "new"), [("owner", None, ""), ("owner", "", None), ("size", "1", "2")])
def test_a_change_at_any_step_is_neither_reported_nor_written(
    world: World, name: str, old: str | None, new: str | None, repair: bool
) -> None:
    change_at_each_step(world, name, row=old, stored=old, new=new)
    report = world.reconcile(repair=repair)
    assert report == ReconcileReport(compared=report.compared)
    assert world.stored() == world.rows()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "row", "stored", "new"),
    [("owner", "", None, None), ("owner", None, "", ""), ("size", "1", "2", "3"), ("size", "1", "2", None)],
)
def test_a_concurrent_change_wins_over_the_repair_of_the_same_row(
    world: World, name: str, row: str | None, stored: str | None, new: str | None
) -> None:
    expected = change_at_each_step(world, name, row=row, stored=stored, new=new)
    assert world.reconcile(repair=True, allow_mass_deletion=True).unsettled == 0
    assert world.stored() == {fact: value for fact, value in expected.items() if value is not None}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_both_sides_are_equal_after_a_concurrent_history(
    world: World, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reconciling, "_BATCH_SIZE", 4)
    monkeypatch.setattr(reconciling, "_MAX_WAITING", 3)
    chance = seeded(seed)
    values = {"owner": [None, ""], "size": [None, "1", "2"]}
    free_at = dict.fromkeys(product(map(str, range(20)), values), 0.0)  # changes of one fact do not overlap
    for fact in free_at:
        world.set_row(fact, chance.choice(values[fact[1]]))
        world.set_stored(fact, chance.choice(values[fact[1]]))

    def on_step() -> None:
        for fact in chance.sample([*free_at], 3):
            if free_at[fact] < world.now:
                gap = chance.choice([0, 2, SETTLE])
                free_at[fact] = world.now + gap
                world.change(fact, chance.choice(values[fact[1]]), is_row_first=chance.random() < 0.5, gap=gap)

    world.on_step = on_step
    assert world.reconcile(repair=True, allow_mass_deletion=True).unsettled == 0
    assert world.stored() == world.rows()


def test_a_row_that_keeps_changing_is_unsettled(world: World) -> None:
    world.on_step = lambda: world.set_row(("1", "size"), str(int(world.now)))
    assert world.reconcile(repair=True).unsettled == 1


def test_rows_that_vanish_during_the_run_count_against_the_cap(world: World) -> None:
    world.set_row(("1", "size"), "1")
    world.set_stored(("1", "size"), "2")
    world.on_step = lambda: world.now > SETTLE and world.set_row(("1", "size"), None)
    with pytest.raises(RepairRefused, match="vanished"):
        world.reconcile(repair=True, max_deletions=0)
    assert world.stored() == {("1", "size"): "2"}


@pytest.mark.slow
def test_a_row_that_the_node_refuses_blocks_no_other(world: World) -> None:
    world.set_row(("1", "size"), "1")
    world.set_row(("1", "owner"), "")
    node = world.node
    request = pb.SchemaWriteRequest(
        tenant_id=node.tenant, schema="entity user {} entity document { relation owner @user }"
    )
    world.on_step = lambda: (
        world.now > SETTLE + 2 and node.call("/base.v1.Schema/Write", request, pb.SchemaWriteResponse)
    )
    report = world.reconcile(repair=True, allow_rejected_bans=True)  # a rule reads the size
    assert (report.missing, report.refused) == (1, 1)
