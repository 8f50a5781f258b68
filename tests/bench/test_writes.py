"""Each write of ``--writes`` changes data, commits wait for a standby, and imports are verified."""

from __future__ import annotations

import signal
from array import array
from collections import Counter
from itertools import islice
from pathlib import Path
from unittest.mock import AsyncMock, Mock, call
from uuid import UUID

import pytest
from click.testing import CliRunner

from ringward.bench.load.load import LoadResult
from ringward.bench.operations import Check, RequestFailed, Write
from ringward.bench.options import BenchOptions
from ringward.bench.report.figures import figures_of
from ringward.bench.report.targets import read_targets
from ringward.bench.results import from_json
from ringward.bench.systems.choice import choose_systems
from ringward.bench.systems.distant_database import distant_database
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.systems.system import durable_server
from ringward.bench.workloads.catalogue import choose_workloads
from ringward.bench.workloads.drive import DriveData
from ringward.bench.write_loads import ImportLoad, count_round_trips
from ringward.cli.bench_commands.bench import bench
from ringward.model.check import Question
from ringward.model.tuples import RelationTuple
from ringward.tools.local.programs import NotStarted

WORKLOADS = choose_workloads(BenchOptions(writes=True, tuples=(200,)))


def test_writes_add_new_tuples_and_deletes_remove_stored_ones() -> None:
    stored = set(WORKLOADS[0].dataset.tuples())
    sources = [each.source for each in WORKLOADS if not each.is_import]  # an import has its own tenant
    for write in (each for source in sources for part in (0, 1) for each in islice(source.operations(part, 2), 120)):
        assert write.tuples or write.deletes in stored
        assert stored.isdisjoint(write.tuples)
        stored.update(write.tuples)
        stored.discard(write.deletes)


def test_an_import_has_distinct_rows_with_uuids() -> None:
    (workload,) = (each for each in WORKLOADS if each.is_import)
    # More than the 2 000 rows of one copy of the drive.
    rows = [each for write in islice(workload.source.operations(0, 1), 6) for each in write.tuples]
    assert len(set(rows)) == 3_000
    assert {UUID(each.entity_id).hex for each in rows} & {UUID(each.subject_id).hex for each in rows}
    assert not list(workload.dataset.tuples())


async def test_an_import_that_loses_a_row_fails() -> None:
    bulk_import = Mock(count=AsyncMock(return_value=1_999))
    load = ImportLoad(WORKLOADS[-1], running=Mock(), bulk_import=bulk_import)
    with pytest.raises(RequestFailed, match="2000 rows were imported, but 1999 are stored"):
        await load.verify()


@pytest.fixture
def kill(monkeypatch: pytest.MonkeyPatch) -> Mock:
    monkeypatch.setattr("os.kill", kill := Mock())
    return kill


@pytest.mark.parametrize(("latencies_s", "trips"), [((0.16, 0.054, 0.09), 1), ((0.31, 0.156, 0.158), 3)])
async def test_round_trips_are_the_whole_delays_in_the_median_write(
    kill: Mock, latencies_s: tuple[float, ...], trips: int
) -> None:
    async def measure() -> LoadResult:
        assert kill.mock_calls == [call(7, signal.SIGUSR1)]
        return LoadResult(0, 1, latencies_s=array("d", latencies_s))

    assert await count_round_trips(AsyncMock(measure=measure), 7) == trips
    assert kill.mock_calls[1:] == [call(7, signal.SIGUSR2)]


@pytest.mark.usefixtures("kill")
async def test_failed_writes_give_no_count_of_round_trips() -> None:
    result = LoadResult(0, 1, errors=Counter({"UNAVAILABLE": 1}), latencies_s=array("d", [0.06]))
    with pytest.raises(RequestFailed, match="UNAVAILABLE"):
        await count_round_trips(AsyncMock(measure=AsyncMock(return_value=result)), 7)


def test_a_local_database_has_its_own_targets() -> None:
    local = BenchOptions(writes=True, database_delay=0)
    workloads = {each.workload for each in read_targets().of_benchmark(local.benchmark).target}
    assert workloads == {"import", "bulk-write", "single-write-one-caller"}


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("--database-delay=0", "needs --writes"),
        ("--postgres-setting=max_wal_size", "expected NAME=VALUE"),
        ("--postgres-setting=a;b=1", "expected NAME=VALUE"),
        ("--postgres-setting=Port=1", "sets port itself"),
        ("--postgres-setting=work_mem=8MB --jobs", "excludes --large and --jobs"),
    ],
)
def test_database_options_that_cannot_apply_are_rejected(options: str, said: str) -> None:
    result = CliRunner().invoke(bench, ["--list", *options.split()])
    assert result.exit_code == 2
    assert said in result.output


@pytest.mark.extended
@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({"max_wal_sise": "1GB"}, "refuses the setting max_wal_sise=1GB: unrecognized"),
        ({"max_wal_size": "it's large"}, "invalid value"),
        ({"wal_level": "minimal"}, "does not start with the given wal_level: .*max_wal_senders"),
    ],
)
def test_a_wrong_setting_is_reported_with_its_reason(settings: dict[str, str], said: str) -> None:
    with pytest.raises(NotStarted, match=said), durable_server(settings):
        pytest.fail("the server has started")


@pytest.mark.extended
def test_imports_run_on_a_local_server_with_the_given_settings(tmp_path: Path) -> None:
    # With so small a limit, each import needs a checkpoint.
    settings = ("--postgres-setting=max_wal_size=32MB", "--postgres-setting=min_wal_size=32MB")
    systems = ("-s", "ringward-postgres", "-s", "ringward", "--database-delay=0")
    sizes = ("--tuples=3000", "--runs=2")
    result = CliRunner().invoke(bench, ["--writes", "-w", "import", *systems, *settings, *sizes, "-o", str(tmp_path)])
    assert result.exit_code == 0, result.output
    run = from_json((tmp_path / "results.json").read_text(encoding="utf-8"))
    assert "on the same machine" in run.conditions["database"]
    assert "max_wal_size=32MB" in run.conditions["database settings"]
    postgres, sqlite = map(figures_of, run.rows)
    assert (
        min(*postgres["client_cpu_us"], *sqlite["client_cpu_us"], *postgres["checkpoints"], *postgres["row_bytes"]) > 0
    )
    assert "wal_mb" not in sqlite
    assert "Import as the database grows" in result.output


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
    trips = {row.workload: counts[0] for row in rows if (counts := figures_of(row).get("write_round_trips"))}
    assert trips.keys() == {"single-write-one-caller", "single-delete-one-caller"}
    assert min(trips.values()) >= 1
