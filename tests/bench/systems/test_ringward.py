"""Real nodes are measured, and Permify's client works with them, since both have the same API."""

from __future__ import annotations

import asyncio
import os
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack
from dataclasses import replace
from itertools import islice
from pathlib import Path

import pytest

from ringward.bench.node_metrics import read_check_counts, read_metric
from ringward.bench.operations import BenchEndpoint, Check, Dataset, RequestStyle, Write
from ringward.bench.options import BenchOptions
from ringward.bench.systems.choice import choose_systems
from ringward.bench.systems.openfga import openfga
from ringward.bench.systems.permify import permify
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.systems.system import BenchSystem
from ringward.bench.workloads.answers import compare_answers, styled_endpoint
from ringward.bench.workloads.catalogue import all_workloads, choose_workloads
from ringward.bench.workloads.company import ChangedCompanyData
from ringward.bench.workloads.long_lists import LongListData, LongLookups, root_changes
from ringward.bench.workloads.workload import Workload
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.tools.local.postgres_server import PostgresServer
from ringward.tools.local.programs import NotStarted
from tests.bench.systems.answering import ANN, agrees, answers_all, takes_writes
from tests.bench.systems.small_dataset import SmallDataset
from tests.support.patience import PATIENCE_S

OPENFGA = os.environ.get("OPENFGA") or shutil.which("openfga")
TINY = BenchOptions(tuples=(400,), depths=(3, 30), members=(10,), widths=(10,))
CLUSTER = RingwardSystem(has_postgres=True, cluster_size=2)
TOP = EntityRef("folder", "top")

StartPostgres = Callable[[], PostgresServer]


def no_postgres() -> PostgresServer:
    pytest.fail("it needs no PostgreSQL")


@pytest.fixture
def start_postgres(postgres: PostgresServer) -> StartPostgres:
    return lambda: postgres


def is_running(pid: int) -> bool:
    return Path(f"/proc/{pid}").exists()


@pytest.mark.parametrize(
    "system", [RingwardSystem(), RingwardSystem(has_postgres=True), CLUSTER], ids=lambda each: each.name
)
async def test_ringward_answers_checks_lookups_and_writes(
    system: RingwardSystem, tmp_path: Path, start_postgres: StartPostgres
) -> None:
    async with system.start(tmp_path, start_postgres) as running:
        endpoint = await answers_all(running.load)
        await takes_writes(endpoint)
        nodes = system.cluster_size or 1
        assert len(endpoint.addresses) == nodes
        assert len(running.processes) == nodes + system.has_postgres
        assert all(map(is_running, running.processes.values()))
        if nodes == 1:
            assert 0 < running.measures["start to ready, s"] < 30
            assert 20 < running.measures["memory when idle, MB"] < 500
    servers = [pid for name, pid in running.processes.items() if name != "database"]
    assert len(servers) == nodes
    assert not any(map(is_running, servers))


async def test_nodes_count_checks_and_reads(tmp_path: Path, start_postgres: StartPostgres) -> None:
    async with CLUSTER.start(tmp_path, start_postgres) as running:
        endpoint = await running.load(SmallDataset())
        before = await read_check_counts(running.metrics)
        check = Check(Question(TOP, "view", ANN))
        await agrees(endpoint, [check, check], [True, True])
        counted = (await read_check_counts(running.metrics)).since(before)
        assert (counted.asked, counted.evaluated) == (2, 1)
        assert counted.rounds >= 1


async def test_another_build_can_be_measured_with_database_latency(
    tmp_path: Path, start_postgres: StartPostgres
) -> None:
    program = tmp_path / "another"
    program.symlink_to(Path(sys.executable).with_name("ringward"))
    system = RingwardSystem(has_postgres=True, baseline=program, database_delay_ms=20)
    assert system.name == "ringward-postgres-away-baseline"
    async with system.start(tmp_path, start_postgres) as running:
        endpoint = await running.load(SmallDataset())
        began_s = time.monotonic()
        await agrees(endpoint, [Check(Question(TOP, "view", ANN))], [True])
        assert time.monotonic() - began_s > 0.02
        assert f"database 20 ms away; the program {program}" in running.note


async def test_a_baseline_reports_its_own_version(tmp_path: Path) -> None:
    program = tmp_path / "another"
    code = "from ringward import version; version._VERSION = '0.0.7'; from ringward.cli.main import main; main()"
    program.write_text(f"#!{sys.executable}\n{code}\n")
    program.chmod(0o755)
    async with RingwardSystem(baseline=program).start(tmp_path, no_postgres) as running:
        assert running.version == "0.0.7"


async def test_each_dataset_has_a_tenant_and_a_file_needs_no_postgresql(tmp_path: Path) -> None:
    async with RingwardSystem().start(tmp_path, no_postgres) as running:
        assert list(running.processes) == ["server"]
        first = await running.load(SmallDataset())
        second = await running.load(SmallDataset((RelationTuple("folder", "top", "owner", "user", "dan"),)))
        checks = [Check(Question(TOP, "view", SubjectRef("user", name))) for name in ("dan", "ann")]
        await agrees(first, checks, [False, True])
        await agrees(second, checks, [True, False])


async def test_permifys_client_works_with_ringward(tmp_path: Path) -> None:
    async with RingwardSystem().start(tmp_path, no_postgres) as node:
        (address,) = (await node.load(SmallDataset())).addresses
        async with permify(address).start(tmp_path, no_postgres) as running:
            assert not running.processes
            await takes_writes(await answers_all(running.load))


async def test_options_reach_the_node(tmp_path: Path) -> None:
    with pytest.raises(NotStarted, match="there-is-no-such-flag"):
        async with RingwardSystem(options=("--there-is-no-such-flag",)).start(tmp_path, no_postgres):
            pytest.fail("it does not serve")


async def test_all_systems_give_the_same_answers_to_the_samples_of_all_workloads(
    tmp_path: Path, start_postgres: StartPostgres
) -> None:
    """One node, a cluster, and OpenFGA if its program is in the variable OPENFGA or on the path."""
    systems: list[BenchSystem] = [RingwardSystem(), CLUSTER]
    systems += [openfga(Path(OPENFGA))] if OPENFGA else []
    async with AsyncExitStack() as stack:
        running = {}
        for system in systems:
            (folder := tmp_path / system.name).mkdir()
            running[system] = await stack.enter_async_context(system.start(folder, start_postgres))
        loaded: dict[Dataset, dict[BenchSystem, BenchEndpoint]] = {}
        for workload in (each for each in all_workloads(TINY) if not each.needs):
            if workload.dataset not in loaded:
                loaded[workload.dataset] = {
                    system: await each.load(workload.dataset) for system, each in running.items()
                }
            assert await compare_answers(loaded[workload.dataset], workload) == [], str(workload)


async def test_a_restarted_node_answers_all_request_shapes_with_varied_results(tmp_path: Path) -> None:
    workloads = choose_workloads(BenchOptions(("* schema=*",), tuples=(1_000,)))
    async with RingwardSystem().start(tmp_path, no_postgres) as running:
        loaded = {dataset: await running.load(dataset) for dataset in {each.dataset for each in workloads}}
        first_pid = running.processes["server"]
        assert running.restart is not None
        await running.restart(2**20)
        assert (is_running(first_pid), is_running(running.processes["server"])) == (False, True)
        for workload in workloads:
            endpoint, answers = styled_endpoint(loaded[workload.dataset], workload), set()
            async with endpoint.connect(1) as connection:
                for operation in islice(workload.source.operations(0, 1), 100):
                    answers.add(endpoint.answer(operation, await connection.call(endpoint.request(operation))))
                    if len(answers) > 1:
                        break
            assert len(answers) == (1 if workload.name == "one-write" else 2), str(workload)


@pytest.mark.parametrize("data", [LongListData("subjects", 25), LongListData("entities", 25)], ids=lambda it: it.of)
async def test_a_lookup_reads_all_pages_with_writes_between_them(data: LongListData, tmp_path: Path) -> None:
    async with RingwardSystem().start(tmp_path, no_postgres) as running:
        style = RequestStyle(page_size=2, between_pages=root_changes("empty"))
        workload = Workload("pages", {}, data, LongLookups(data, 0), style=style)
        endpoint = styled_endpoint(await running.load(data), workload)
        assert await compare_answers({RingwardSystem(): endpoint}, workload) == []
        lookup = "Permission/LookupSubject" if data.of == "subjects" else "Permission/LookupEntity"
        for rpc, calls in {lookup: 13, "Data/Write": 2, "Data/Delete": 1}.items():  # one write is the load
            assert await read_metric(running.metrics[0], "ringward_requests_total", rpc=f"base.v1.{rpc}") == calls
        longer = replace(workload, source=LongLookups(replace(data, size=26), 0))
        assert len(await compare_answers({RingwardSystem(): endpoint}, longer)) == 1


async def test_a_deletion_follows_the_stored_token_and_a_budget_of_zero_leaves_no_index(tmp_path: Path) -> None:
    class Revoked(ChangedCompanyData):
        def writes(self) -> Iterator[Write]:
            row = RelationTuple(*TOP, "viewer", *ANN)
            yield from (Write((row,), creates=TOP), Write((), deletes=row))

    async with RingwardSystem().start(tmp_path, no_postgres) as running:
        endpoint, check = await running.load(Revoked()), Check(Question(TOP, "view", ANN))
        assert running.restart is not None
        await running.restart(0)
        await agrees(endpoint, [check], [False])
        await agrees(endpoint.with_style(RequestStyle(snapshot="entity", is_at_snapshot=True)), [check], [True])
        assert await read_metric(running.metrics[0], "ringward_index_tenants") == 0


async def test_the_system_with_a_lease_answers_checks_under_it(tmp_path, start_postgres):
    (system,) = choose_systems(BenchOptions(systems=["ringward-postgres-lease"]))
    async with system.start(tmp_path, start_postgres) as running, asyncio.timeout(PATIENCE_S):
        while not await read_metric(running.metrics[0], "ringward_read_lease_calls_total"):
            await answers_all(running.load)
    assert system.name == "ringward-postgres-lease"


async def test_the_system_on_grpcio_starts_its_node_with_that_transport(tmp_path, start_postgres):
    (system,) = choose_systems(BenchOptions(systems=["ringward-postgres-grpcio"]))
    async with system.start(tmp_path, start_postgres) as running:
        await answers_all(running.load)
        command = await asyncio.to_thread(Path(f"/proc/{running.processes['server']}/cmdline").read_bytes)
    assert b"--grpc-transport=grpcio" in command
