"""Measures a SQLAlchemy application that uses Ringward's client, for ``ringward bench application``.

It times the first copy of the application's rows to Ringward, the outbox that delivers later changes, and
list pages that are filtered by permission.

The application has documents in folders of a hundred, on the PostgreSQL server of the node. The user
``small`` owns 50 documents, ``medium`` may view a fortieth of the folders, and ``large`` half of them.
The two sides of each comparison take turns.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from statistics import median
from subprocess import DEVNULL, PIPE, CalledProcessError, run
from time import perf_counter
from typing import Any, NamedTuple

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncEngine, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from ringward.bench.systems.system import run_server
from ringward.sdk import AsyncClient, Entity, Related
from ringward.sdk.sqlalchemy import AsyncOutbox, permitted_async
from ringward.tools.local.ports import free_port
from ringward.tools.local.postgres_server import PostgresServer, postgres_server
from ringward.tools.local.processes import cpu_s

_SCHEMA = """
entity user {}
entity folder { relation parent @folder  relation viewer @user  permission view = viewer or parent.view }
entity document {
  relation parent @folder  relation owner @user  relation blocked @user
  permission view = (owner or parent.view) not blocked
}
"""
_FILL = """
INSERT INTO documents (id, folder, owner, created)
SELECT n, n % {folders}, CASE WHEN n <= 50 THEN 'small' ELSE 'u' || n % 1000 END, n::bigint * 7919 % 1000003
FROM generate_series(1, {rows}) AS n
"""
_IMPORT = "from ringward.sdk.sqlalchemy import AsyncOutbox"
_ROUNDS = 150
_LOOKUP_ROUNDS = 3


class ApplicationFigure(NamedTuple):
    """A measured value, and the limit of its target if it has one."""

    name: str
    value: float
    at_least: float | None = None
    at_most: float | None = None

    @property
    def is_met(self) -> bool:
        """Whether the value is within its limit."""
        return self.value >= (self.at_least or 0) and (self.at_most is None or self.value <= self.at_most)


class _ApplicationBase(DeclarativeBase):
    pass


class _Document(_ApplicationBase):
    __tablename__ = "documents"
    id: Mapped[int] = mapped_column(primary_key=True)
    folder: Mapped[int] = mapped_column(index=True)
    owner: Mapped[str] = mapped_column(index=True)
    created: Mapped[int] = mapped_column(index=True)
    __ringward__ = Entity(
        "document", relations={"parent": Related("folder", type="folder"), "owner": Related("owner", type="user")}
    )


class _NodeProcess(NamedTuple):
    client: AsyncClient
    pid: int
    address: str


async def measure(folder: Path, *, rows: int, baseline: Path | None = None) -> AsyncGenerator[ApplicationFigure]:
    """Run the application and yield its figures.

    Args:
        folder: A folder for the logs of the nodes.
        rows: The number of documents.
        baseline: The ``ringward`` program of another build to compare with; None to compare with this build.

    Raises:
        NotStarted: A node failed to start.
    """
    async with AsyncExitStack() as stack:
        server = stack.enter_context(postgres_server())
        server.execute("CREATE DATABASE application")
        engine = create_async_engine(server.uri("application").replace("postgresql:", "postgresql+asyncpg:"))
        stack.push_async_callback(engine.dispose)
        # As in a rolling upgrade, the baseline goes first: it may not start on the tables of this build.
        other = await stack.enter_async_context(_node(baseline, server.uri(), folder)) if baseline else None
        node = await stack.enter_async_context(_node(Path(sys.executable).with_name("ringward"), server.uri(), folder))
        outbox = AsyncOutbox(node.client, engine, _ApplicationBase)
        stack.callback(outbox.close)
        async for figure in _synchronizing(engine, outbox, node.client, rows):
            yield figure
        for database in ("postgres", "application"):
            server.execute("VACUUM ANALYZE", database)
        async for figure in _listing(engine, node, other or node, rows // 100):
            yield figure
        async for figure in _writing(stack, server, node, baseline, members=rows * 3 // 20):
            yield figure


async def _synchronizing(
    engine: AsyncEngine, outbox: AsyncOutbox, client: AsyncClient, rows: int
) -> AsyncIterator[ApplicationFigure]:
    """Yield the rates of the first load and of one outbox worker."""
    await client.write_schema(_SCHEMA)
    async with engine.begin() as connection:
        await connection.run_sync(_ApplicationBase.metadata.create_all)
        await connection.execute(sa.text(_FILL.format(rows=rows, folders=rows // 100)))
        await connection.execute(sa.text("TRUNCATE ringward_outbox"))  # as if the rows were older than the triggers
    # Each row gives two relationships: its parent and its owner.
    yield ApplicationFigure(
        "first load, relationships a second", 2 * rows / await _seconds(partial(outbox.reconcile, repair=True))
    )
    # Change rows outside a session, so that the worker has to deliver all changes.
    async with engine.begin() as connection:
        updated = await connection.execute(sa.update(_Document).where(_Document.id > rows * 0.9).values(owner="new"))
        changes = updated.rowcount
    yield ApplicationFigure("one worker, changes a second", changes / await _seconds(outbox.deliver), at_least=1000)
    if (await outbox.reconcile()).differences:
        raise RuntimeError("the worker has left differences")


async def _writing(
    stack: AsyncExitStack, server: PostgresServer, node: _NodeProcess, baseline: Path | None, *, members: int
) -> AsyncIterator[ApplicationFigure]:
    """Yield the time of each kind of write, also relative to the baseline's client.

    Each build's client has a database and a tenant of its own, on the same node.
    """
    sides: list[Callable[[str], Awaitable[float]]] = []
    for python in (sys.executable, *_python_of(baseline)):
        name = f"writes{len(sides)}"
        server.execute(f"CREATE DATABASE {name}")
        uri = server.uri(name).replace("postgresql:", "postgresql+asyncpg:")
        arguments = (Path(__file__).with_name("application_writer.py"), uri, node.address, name, str(members))
        sides.append(await stack.enter_async_context(_writer(python, "-P", *arguments)))
        server.execute("VACUUM ANALYZE", name)
    row_kinds = {each: f"{each} of a declared row" for each in ("insert", "update", "delete")}
    for kind, name in (row_kinds | {"join": f"new member of a team of {members}"}).items():
        times: dict[Any, list[float]] = {side: [] for side in sides}
        rounds = _ROUNDS if kind in row_kinds else _ROUNDS // 10 + 1
        for number in range(1, rounds + 1):
            # Reverse the order in every other round, so that neither side always goes first.
            for side in reversed(sides) if number % 2 else sides:
                times[side].append(await side(f"{kind} {number}\n"))
        ours, *theirs = map(median, times.values())
        yield ApplicationFigure(f"{name}, ms", 1000 * ours)
        if theirs:
            yield ApplicationFigure("  relative to the baseline", ours / theirs[0], at_most=1)


def _python_of(baseline: Path | None) -> list[str]:
    """Return the baseline's Python as a list of one; empty if it has none, or if that cannot import the outbox."""
    if baseline is None:
        return []
    python = str(baseline.resolve().with_name("python"))
    with suppress(OSError, CalledProcessError):
        run([python, "-Pc", _IMPORT], stderr=DEVNULL, check=True)  # noqa: S603 - the user's program
        return [python]
    print(f"writes are not compared: {python} cannot run {_IMPORT!r}", file=sys.stderr)
    return []


@asynccontextmanager
async def _writer(*command: str | Path) -> AsyncIterator[Callable[[str], Awaitable[float]]]:
    """Run ``application_writer.py``, and yield a function that sends it a line and returns the seconds it reports."""

    async def write(line: str) -> float:
        process.stdin.write(line.encode())
        if not (answer := await process.stdout.readline()):
            raise RuntimeError(f"the writer under {command[0]} has failed")
        return float(answer)

    process: Any = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE)
    try:
        # An empty write sends nothing, and waits for the line with which the writer reports that it is ready.
        await write("")
        yield write
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.communicate()


async def _listing(
    engine: AsyncEngine, node: _NodeProcess, other: _NodeProcess, folders: int
) -> AsyncIterator[ApplicationFigure]:
    """Yield the time of a list page for each user, and the node's CPU time for the largest filter.

    Args:
        other: The baseline's node, or ``node`` itself if there is no baseline.
    """
    shares = {"medium": range(folders // 40), "large": range(folders // 2)}
    for user, numbers in shares.items():
        for start in range(0, len(numbers), 1000):
            await node.client.write(*(f"folder:{each}#viewer@user:{user}" for each in numbers[start : start + 1000]))

    def permitted(user: str, client: AsyncClient = node.client, key: Any = _Document.id) -> Awaitable[Any]:
        return permitted_async(client, f"user:{user}", "view", "document", key)

    async def hard_coded(user: str) -> Any:
        return _Document.folder.in_(sa.bindparam(None, [*shares[user]], literal_execute=True))

    async def lookup() -> None:
        async for _ in other.client.lookup_entities("user:large", "view", "document"):
            pass

    for each in {node, other}:
        await _until_loaded(each)
    # The small user's filter is compared with a list of document ids, and those of the others with a query that has the
    # folders' ids hard-coded.
    references: dict[str, Callable[[], Awaitable[Any]]] = {
        "small": partial(permitted, "small", other.client, _Document.__table__.c.id),
        **{user: partial(hard_coded, user) for user in shares},
    }
    for user, reference in references.items():
        sides = {
            "filter": partial(_page, engine, partial(permitted, user)),
            "reference": partial(_page, engine, reference),
        }
        found = await sides["filter"]()
        if found != await sides["reference"]():
            raise RuntimeError(f"the filter selects other rows for the {user} user")
        times = await _medians(sides)
        yield ApplicationFigure(f"page and count of {found[0]} rows, ms", 1000 * times["filter"])
        kind, limit = ("listed ids", 1) if user == "small" else ("folder ids written in", 2)
        yield ApplicationFigure(f"  relative to {kind}", times["filter"] / times["reference"], at_most=limit)
    pairs = [
        (await _cpu_s(node, partial(permitted, "large"), _ROUNDS), await _cpu_s(other, lookup, 1))
        for _ in range(_LOOKUP_ROUNDS)
    ]
    yield ApplicationFigure("node's CPU for the largest filter, ms", 1000 * median(ours for ours, _ in pairs))
    yield ApplicationFigure(
        "  relative to a lookup",
        median(ours / max(theirs, 0.01) for ours, theirs in pairs),  # the divisor must not be 0
        at_most=1 / 50,
    )


async def _page(engine: AsyncEngine, condition: Callable[[], Awaitable[Any]]) -> tuple[Any, ...]:
    """Return the count, and the ids of the first page."""
    where = await condition()
    newest = sa.select(_Document.id).where(where).order_by(_Document.created.desc(), _Document.id).limit(25)
    async with engine.connect() as connection:
        count = await connection.scalar(sa.select(sa.func.count(_Document.id)).where(where))
        return count, *await connection.scalars(newest)


@asynccontextmanager
async def _node(program: Path, uri: str, folder: Path) -> AsyncIterator[_NodeProcess]:
    port = free_port()
    options = ("--server-host=127.0.0.1", "--http-enabled=false", "--log-level=error", "--server-rate-limit=0")
    command = (
        program,
        "serve",
        f"--grpc-port={port}",
        f"--database-uri={uri}",
        "--service-permission-index-max-size=2GiB",
    )
    async with (
        run_server((*command, *options), port=port, log=folder / f"ringward-{port}.log") as pid,
        AsyncClient(f"127.0.0.1:{port}", timeout=120) as client,
    ):
        yield _NodeProcess(client, pid, f"127.0.0.1:{port}")


async def _until_loaded(node: _NodeProcess) -> None:
    """Make the node load the tenant by sending a first check, and wait until the node is idle again."""
    await node.client.check("user:small", "view", "document:1")
    while await _cpu_s(node, partial(asyncio.sleep, 0.5), 1) > 0.02:
        pass


async def _medians(sides: Mapping[str, Callable[[], Awaitable[object]]]) -> dict[str, float]:
    """Return the median time of each side, over rounds in which the sides alternate in going first."""
    orders = [[*sides], [*sides][::-1]] * (_ROUNDS // 2)
    rounds = [{name: await _seconds(sides[name]) for name in order} for order in orders]
    return {name: median(each[name] for each in rounds) for name in sides}


async def _seconds(work: Callable[[], Awaitable[object]]) -> float:
    began_s = perf_counter()
    await work()
    return perf_counter() - began_s


async def _cpu_s(node: _NodeProcess, work: Callable[[], Awaitable[object]], times: int) -> float:
    """Run the work several times, and return the node's mean CPU time for one run."""
    before_s = cpu_s([node.pid])
    for _ in range(times):
        await work()
    return (cpu_s([node.pid]) - before_s) / times
