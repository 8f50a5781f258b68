"""Each write of ``--writes`` changes data, and commits wait for a standby."""

from __future__ import annotations

from itertools import islice
from pathlib import Path

import pytest
from click.testing import CliRunner

from ringward.bench.operations import Check, RequestFailed, Write
from ringward.bench.options import BenchOptions
from ringward.bench.results import from_json
from ringward.bench.systems.choice import choose_systems
from ringward.bench.systems.distant_database import distant_database
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.workloads.catalogue import choose_workloads
from ringward.bench.workloads.drive import DriveData
from ringward.cli.bench_commands.bench import bench
from ringward.model.check import Question
from ringward.model.tuples import RelationTuple

WORKLOADS = choose_workloads(BenchOptions(writes=True, tuples=(200,)))


def test_writes_add_new_tuples_and_deletes_remove_stored_ones() -> None:
    stored = set(WORKLOADS[0].dataset.tuples())
    sources = [each.source for each in WORKLOADS if not each.is_import]  # an import has its own tenant
    for write in (each for source in sources for part in (0, 1) for each in islice(source.operations(part, 2), 120)):
        assert write.tuples or write.deletes in stored
        assert stored.isdisjoint(write.tuples)
        stored.update(write.tuples)
        stored.discard(write.deletes)


def test_a_cluster_has_a_baseline() -> None:
    options = BenchOptions(writes=True, systems=("ringward-cluster",), nodes=(3,), baseline=Path("ringward"))
    assert [each.name for each in choose_systems(options)] == ["ringward-cluster", "ringward-cluster-baseline"]


def test_a_second_delay_is_rejected() -> None:
    with pytest.raises(ValueError, match=r"use ringward-postgres$"):
        choose_systems(BenchOptions(writes=True, systems=("ringward-postgres-away",)))


@pytest.mark.extended
async def test_preconditions_and_deletes_take_effect(tmp_path: Path) -> None:
    owner = RelationTuple("document", "new", "owner", "user", "ann")
    check = Check(Question(owner.entity, "edit", owner.subject))
    async with (
        distant_database(tmp_path, 1.0) as (server, _),
        RingwardSystem(has_postgres=True).start(tmp_path, lambda: server) as running,
    ):
        server.execute("DO $$ BEGIN ASSERT (SELECT sync_state FROM pg_stat_replication) = 'sync'; END $$")
        endpoint = await running.load(DriveData(100))
        async with endpoint.connect(1) as connection:
            for delete in (Write((), deletes=owner), Write((), deletes_type="document")):
                await connection.call(endpoint.request(Write((owner,), is_conditional=True)))
                with pytest.raises(RequestFailed, match="FAILED_PRECONDITION"):
                    await connection.call(
                        endpoint.request(Write((owner._replace(subject_id="bob"),), is_conditional=True))
                    )
                await connection.call(endpoint.request(delete))
                assert endpoint.answer(check, await connection.call(endpoint.request(check))) is False


@pytest.mark.extended
def test_a_run_measures_every_workload(tmp_path: Path) -> None:
    short = ("--tuples=200", "--runs=1", "--duration=0.1", "--warm-up=0")
    result = CliRunner().invoke(bench, ["--writes", "-s", "ringward-postgres", *short, "-o", str(tmp_path)])
    assert result.exit_code == 0, result.output
    rows = from_json((tmp_path / "results.json").read_text(encoding="utf-8")).rows
    assert [row.workload for row in rows] == [each.name for each in WORKLOADS]
    assert all(sample.completed and not sample.errors for row in rows for sample in row.samples)
