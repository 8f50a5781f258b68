"""Programs run while a context lasts, and datasets are loaded into databases of their own."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from pathlib import Path

import asyncpg
import pytest

from ringward.bench.operations import BATCH, Reply, Request, RequestFailed
from ringward.bench.systems.system import (
    BenchDatabase,
    _go_version,
    batches,
    new_database,
    run_program,
    run_server,
    store,
)
from ringward.model.tuples import RelationTuple
from ringward.tools.local.ports import free_port
from ringward.tools.local.postgres_server import PostgresServer
from ringward.tools.local.programs import NotStarted
from tests.bench.systems.small_dataset import SmallDataset
from tests.support.eventually import eventually

SERVE = """
import http.server, os, sys
print(os.environ.get("WORD"), flush=True)
http.server.HTTPServer(("127.0.0.1", int(sys.argv[1])), http.server.SimpleHTTPRequestHandler).serve_forever()
"""
IGNORES_SIGINT = "import signal\nsignal.signal(signal.SIGINT, signal.SIG_IGN)\n" + SERVE


def program(code: str, *arguments: object) -> list[str]:
    return [sys.executable, "-c", code, *map(str, arguments)]


def is_running(pid: int) -> bool:
    return Path(f"/proc/{pid}").exists()


async def ended(pid: int) -> bool:
    return not is_running(pid)


async def test_a_server_runs_while_the_context_lasts(tmp_path: Path) -> None:
    port, log = free_port(), tmp_path / "log"
    async with run_server(program(SERVE, port), port=port, log=log, environment={"WORD": "hello"}) as pid:
        _, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.close()
        assert is_running(pid)
        assert os.getpgid(pid) != os.getpgid(0)  # so that Ctrl-C on the terminal does not reach it
    assert not is_running(pid)
    assert "hello" in log.read_text()


async def test_a_server_ends_when_the_context_fails(tmp_path: Path) -> None:
    port, pids = free_port(), list[int]()

    async def serve() -> None:
        async with run_server(program(SERVE, port), port=port, log=tmp_path / "log") as pid:
            pids.append(pid)
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        await serve()
    assert not is_running(*pids)


async def test_a_server_that_ignores_the_interrupt_is_killed_when_cancelled_again(tmp_path: Path) -> None:
    port, pids, is_serving = free_port(), list[int](), asyncio.Event()

    async def serve() -> None:
        async with run_server(program(IGNORES_SIGINT, port), port=port, log=tmp_path / "log") as pid:
            pids.append(pid)
            is_serving.set()
            await asyncio.Event().wait()

    task = asyncio.create_task(serve())
    await is_serving.wait()
    task.cancel()
    await asyncio.sleep(0.05)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    await eventually(lambda: ended(*pids))


async def test_a_server_that_ends_early_is_an_error_with_its_last_output(tmp_path: Path) -> None:
    with pytest.raises(NotStarted, match=r"does not serve: .*no such database"):
        async with run_server(program("raise SystemExit('no such database')"), port=free_port(), log=tmp_path / "log"):
            pytest.fail("it does not serve")


async def test_a_missing_program_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(NotStarted, match="/nowhere/openfga is not an executable program"):
        async with run_server(("/nowhere/openfga",), port=1, log=tmp_path / "log"):
            pytest.fail("it does not serve")


async def test_a_program_runs_to_its_end(tmp_path: Path) -> None:
    await run_program(program("print('migrated')"), log=tmp_path / "log")
    assert (tmp_path / "log").read_text() == "migrated\n"


async def test_a_program_that_fails_is_an_error_with_its_last_output(tmp_path: Path) -> None:
    with pytest.raises(NotStarted, match="failed: no such table"):
        await run_program(program("raise SystemExit('no such table')"), log=tmp_path / "log")


async def test_a_server_ends_with_the_process_that_started_it(tmp_path: Path) -> None:
    port = free_port()
    parent = f"""
import asyncio, sys
from pathlib import Path
from ringward.bench.systems.system import run_server
async def main():
    command = [sys.executable, "-c", {SERVE!r}, "{port}"]
    async with run_server(command, port={port}, log=Path({str(tmp_path / "log")!r})) as pid:
        print(pid, flush=True)
        await asyncio.Event().wait()
asyncio.run(main())
"""
    process = await asyncio.create_subprocess_exec(*program(parent), stdout=asyncio.subprocess.PIPE)
    assert process.stdout is not None
    pid = int(await process.stdout.readline())
    process.send_signal(signal.SIGKILL)
    await process.wait()
    await eventually(lambda: ended(pid))


def test_batches_are_in_order_and_the_last_may_be_smaller() -> None:
    assert [list(batch) for batch in batches(range(BATCH + 2))] == [list(range(BATCH)), [BATCH, BATCH + 1]]
    assert list(batches(())) == []


class StubStore:
    """An endpoint and connection that count stored tuples. A request for the tuple ``refused`` fails."""

    def __init__(self, refused: str = "") -> None:
        self.stored: list[str] = []
        self._refused = refused

    def request(self, operation: object) -> Request:
        return Request("/m", " ".join(row.subject_id for row in operation.tuples).encode())  # type: ignore[attr-defined]

    async def call(self, request: Request) -> Reply:
        await asyncio.sleep(0)
        subjects = request.body.decode().split()
        if self._refused in subjects:
            raise RequestFailed("UNAVAILABLE", "full")
        self.stored += subjects
        return ()


def users(count: int) -> SmallDataset:
    return SmallDataset(tuple(RelationTuple("group", "all", "member", "user", f"u{n}") for n in range(count)))


async def test_a_database_is_analysed_after_the_first_batches_and_at_the_end(monkeypatch: pytest.MonkeyPatch) -> None:
    stub, analysed = StubStore(), list[int]()

    async def analyse(_: BenchDatabase) -> None:
        analysed.append(len(stub.stored))

    monkeypatch.setattr(BenchDatabase, "analyse", analyse)
    database = BenchDatabase(PostgresServer(Path("/nowhere"), 1), "bench")
    await store(stub, stub, users(10 * BATCH), database)  # type: ignore[arg-type]  # all that is used
    assert analysed == [4 * BATCH, 10 * BATCH]
    assert len(set(stub.stored)) == len(stub.stored)


@pytest.mark.parametrize("count", [1, 3, 4, 5, 10])
async def test_the_last_write_begins_after_all_others_have_ended(count):
    stub, stored_before = StubStore(), []
    call = stub.call

    async def note_and_call(request):
        stored_before.append(len(stub.stored))
        return await call(request)

    stub.call = note_and_call
    await store(stub, stub, users(count * BATCH), None)
    assert (stored_before[-1], len(stub.stored)) == ((count - 1) * BATCH, count * BATCH)


async def test_the_first_failure_ends_the_loading() -> None:
    stub = StubStore(refused=f"u{BATCH}")
    with pytest.raises(RequestFailed, match="UNAVAILABLE: full"):
        await store(stub, stub, users(100 * BATCH), None)  # type: ignore[arg-type]  # all that is used
    assert len(stub.stored) < 20 * BATCH


async def query(server: PostgresServer, text: str, database: str = "postgres") -> object:
    connection = await asyncpg.connect(server.uri(database))
    try:
        return await connection.fetchval(text)
    finally:
        await connection.close()


async def test_a_system_has_a_new_database_that_is_dropped_even_while_in_use(postgres: PostgresServer) -> None:
    count = "SELECT count(*) FROM pg_database WHERE datname = 'one-system'"
    for _ in range(2):
        with new_database(postgres, "one-system") as database:
            assert await query(postgres, count) == 1
            connection = await asyncpg.connect(database.uri)
            await connection.execute("CREATE TABLE notes (note text)")
            await connection.execute("INSERT INTO notes SELECT generate_series(1, 1000)")
            await database.analyse()
            statistics = "SELECT reltuples::int FROM pg_class WHERE relname = 'notes'"
            assert await query(postgres, statistics, "one-system") == 1000
        assert await query(postgres, count) == 0
        connection.terminate()


async def test_the_database_server_is_durable(postgres: PostgresServer) -> None:
    for setting in ("fsync", "synchronous_commit", "full_page_writes"):
        assert await query(postgres, f"SHOW {setting}") == "on"


BUILT = (
    b"\x00\x7fELF\x00path\tgithub.com/openfga/openfga/cmd/openfga\nmod\tgithub.com/openfga/openfga\tv1.18.1\th1:abc=\n"
)
FROM_SOURCE = b"path\texample\nmod\texample\t(devel)\t\ndep\tgithub.com/openfga/openfga\tv1.2.3-rc1\th1:abc=\n"


@pytest.mark.parametrize(
    ("content", "module", "version"),
    [
        (BUILT, "github.com/openfga/openfga", "v1.18.1"),
        (FROM_SOURCE, "github.com/openfga/openfga", "v1.2.3-rc1"),  # built into another program
        (BUILT, "github.com/authzed/spicedb", "unknown"),
        (FROM_SOURCE, "example", "unknown"),
    ],
)
def test_the_version_of_a_go_module_is_read_from_the_program(
    tmp_path: Path, content: bytes, module: str, version: str
) -> None:
    (tmp_path / "program").write_bytes(content)
    assert _go_version(tmp_path / "program", module) == version
