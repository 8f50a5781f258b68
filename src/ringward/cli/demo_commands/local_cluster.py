"""``ringward local-cluster``: runs a demo cluster on this machine; ``make cluster`` calls it."""

from __future__ import annotations

import asyncio
import os
import shlex
import signal
import sys
import sysconfig
import tempfile
from contextlib import AbstractAsyncContextManager, AsyncExitStack, suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click
import grpc.aio

from ringward.cli.admin_commands.cluster_report import members_table, print_status_verdict, status_tables
from ringward.cli.demo_commands.sample import demonstrate, read_sample
from ringward.cli.running import run_until_signal
from ringward.cli.terminal import give_up, require_unix, say
from ringward.model.errors import Misconfigured, Unavailable
from ringward.proto.ringward.v1.inspect_pb2 import DescribeClusterRequest, DescribeClusterResponse
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.local.programs import ChildProcess, Command, as_plain_user, give_to_plain_user, last_lines, running
from ringward.tools.validation.clients import GrpcClient
from ringward.tools.validation.file import ValidationFile

if TYPE_CHECKING:
    from ringward.tools.demo.layout import ClusterLayout, NodeLayout
    from ringward.tools.demo.programs import Programs

# How long to wait for a server to listen, for a node to listen, and for the ring to be complete.
_SERVER_S = 30.0
_NODE_S = 60.0  # nodes first migrate the database and find each other
_RING_S = 30.0
_POLL_INTERVAL_S = 0.2
# Runs this installation, not whichever `ringward` is on the path.
_RINGWARD = (sys.executable, "-c", "from ringward.cli.main import main; main()")


@click.command("local-cluster", hidden=True)
@click.option("--once", is_flag=True, help="Stop after the first answers instead of serving on.")
def local_cluster(once: bool) -> None:
    """Run three nodes in two zones on loopback, with PostgreSQL, Redis and a load balancer.

    The nodes find each other with serf if it is installed, or else through Redis. The load balancer is HAProxy if it is
    installed, or else Traefik.

    Exit code: 0 after an orderly stop, also by Ctrl-C or SIGTERM; 1 on error.
    """
    require_unix("running a node")
    from ringward.tools.demo.layout import ClusterLayout  # noqa: PLC0415 - needs Unix, and --help imports this module
    from ringward.tools.demo.programs import Programs  # noqa: PLC0415 - likewise

    try:
        file = read_sample()
        programs = Programs.found()
    except UnusableFile as error:
        give_up(*error.problems)
    except Misconfigured as error:
        give_up(str(error))
    # The cluster has a database of its own. Variables that are meant for another, such as PGSSLROOTCERT, would stop it.
    for name in [name for name in os.environ if name.startswith("PG")]:
        del os.environ[name]
    with tempfile.TemporaryDirectory(prefix="ringward-cluster-", ignore_cleanup_errors=True) as folder:
        run_until_signal(partial(_run_until_stopped, file, programs, ClusterLayout.of(Path(folder)), once))


async def _run_until_stopped(
    file: ValidationFile, programs: Programs, layout: ClusterLayout, once: bool, stop: asyncio.Event
) -> None:
    """Run the cluster until it ends or a signal arrives, which may be during its start.

    All child processes have ended when this returns.
    """
    async with asyncio.TaskGroup() as group:
        stopping = group.create_task(stop.wait())
        cluster = group.create_task(_run_cluster(file, programs, layout, once))
        await asyncio.wait((stopping, cluster), return_when=asyncio.FIRST_COMPLETED)
        stopping.cancel()
        cluster.cancel()


async def _run_cluster(file: ValidationFile, programs: Programs, layout: ClusterLayout, once: bool) -> None:
    from ringward.tools.demo.balancers import configure_balancer  # noqa: PLC0415 - needs Unix, like the layout

    # A temporary folder is private, but under root PostgreSQL runs as nobody and must reach its subfolder.
    layout.folder.chmod(0o755)
    layout.write(programs.serf)
    balancer = configure_balancer(programs, layout)
    membership = "with a serf agent each" if programs.serf else "that find each other through Redis"
    say(f"starting PostgreSQL, Redis, three nodes {membership}, and {balancer.name}")
    async with AsyncExitStack() as stack:
        await _start_servers(stack, programs, layout)
        nodes = [await stack.enter_async_context(_node(layout, node)) for node in layout.nodes]
        # The stack would stop the nodes one after the other. This callback runs first, and signals them all.
        stack.callback(_request_stop_of_all, nodes)
        for node, started in zip(layout.nodes, nodes, strict=True):
            await started.wait_until_listening(node.ports.grpc, within_s=_NODE_S)
        await _wait_for_ring(layout)
        balancing = await stack.enter_async_context(_running(balancer.name.lower(), balancer.command, layout))
        await balancing.wait_until_listening(layout.grpc, within_s=_SERVER_S)
        address = f"127.0.0.1:{layout.grpc}"
        async with grpc.aio.insecure_channel(address) as channel:
            await _wait_for_routes(channel, balancing)
            await demonstrate(GrpcClient(channel), file, address=address)
        found = await _describe_cluster(layout.nodes[0])
        options = f"--address {address}"
        say(f"\n$ ringward cluster members {options}", style="bold")
        members_table(found).print()
        say(f"\n$ ringward cluster status {options}", style="bold")
        print_status_verdict(found, datetime.now(UTC))
        say()
        status_tables(found)[0].print()
        if not once:
            _print_guide(layout, nodes)
            await _report_exits(nodes)


async def _start_servers(stack: AsyncExitStack, programs: Programs, layout: ClusterLayout) -> None:
    """Start PostgreSQL and Redis with data that is not kept."""
    from ringward.tools.local.postgres_server import INITDB_OPTIONS  # noqa: PLC0415 - needs Unix, like the layout

    folder = layout.folder / "postgres"
    folder.mkdir()
    give_to_plain_user(folder)
    async with _running("initdb", [*as_plain_user(), programs.initdb, "-D", folder, *INITDB_OPTIONS], layout) as initdb:
        await initdb.wait_for_success(within_s=_NODE_S)
    settings = {
        "port": layout.postgres,
        "listen_addresses": "127.0.0.1",
        "unix_socket_directories": "",
        "fsync": "off",
    }
    options = (f"--{name}={value}" for name, value in settings.items())
    # pg_ctl would detach the server, which could then outlive this process.
    command = [*as_plain_user(), programs.postgres, "-D", str(folder), *options]
    database = await stack.enter_async_context(_running("postgres", command, layout))
    command = [programs.redis, "--port", str(layout.redis), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"]
    redis = await stack.enter_async_context(_running("redis", command, layout))
    await redis.wait_until_listening(layout.redis, within_s=_SERVER_S)
    await database.wait_until_listening(layout.postgres, within_s=_SERVER_S)


def _running(name: str, command: Command, layout: ClusterLayout) -> AbstractAsyncContextManager[ChildProcess]:
    return running(name, command, log=layout.folder / f"{name}.log", folder=layout.folder)


def _node(layout: ClusterLayout, node: NodeLayout) -> AbstractAsyncContextManager[ChildProcess]:
    return _running(node.name, [*_RINGWARD, "serve", "--config", layout.file_of(node)], layout)


def _request_stop_of_all(nodes: list[ChildProcess]) -> None:
    """Signal all nodes, so that they stop concurrently."""
    for node in nodes:
        node.request_stop()


async def _wait_for_ring(layout: ClusterLayout) -> None:
    """Wait until each node has all nodes in its ring.

    Raises:
        Unavailable: That takes too long.
    """
    try:
        async with asyncio.timeout(_RING_S):
            for node in layout.nodes:
                while not await _sees_all(layout, node):  # noqa: ASYNC110 - it is another process that knows
                    await asyncio.sleep(_POLL_INTERVAL_S)
    except TimeoutError:
        raise Unavailable(f"the nodes have not found each other within {_RING_S:g} s") from None


async def _wait_for_routes(channel: grpc.aio.Channel, balancer: ChildProcess) -> None:
    """Wait until a call through the load balancer reaches a node. Traefik listens before it has read its routes.

    Raises:
        Unavailable: That takes too long.
    """
    check_health: grpc.aio.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary("/grpc.health.v1.Health/Check")
    try:
        async with asyncio.timeout(_SERVER_S):
            while True:
                with suppress(grpc.aio.AioRpcError):
                    await check_health(b"")
                    return
                await asyncio.sleep(_POLL_INTERVAL_S)
    except TimeoutError:
        output = last_lines(balancer.log)
        raise Unavailable(f"{balancer.name} reaches no node after {_SERVER_S:g} s: {output}") from None


async def _sees_all(layout: ClusterLayout, node: NodeLayout) -> bool:
    try:
        found = await _describe_cluster(node)
    except grpc.aio.AioRpcError:
        return False
    return len(found.nodes[0].details.members) == len(layout.nodes)


async def _describe_cluster(node: NodeLayout) -> DescribeClusterResponse:
    """Return the cluster as a node sees it."""
    async with grpc.aio.insecure_channel(f"127.0.0.1:{node.ports.grpc}") as channel:
        describe: grpc.aio.UnaryUnaryMultiCallable[bytes, bytes]
        describe = channel.unary_unary("/ringward.v1.Inspect/DescribeCluster")
        request = DescribeClusterRequest(with_details=True)
        return DescribeClusterResponse.FromString(await describe(request.SerializeToString()))


def _print_guide(layout: ClusterLayout, nodes: list[ChildProcess]) -> None:
    """Print the addresses of the cluster, and some commands to try."""
    _, second, third = layout.nodes
    say("\nWhere it is:", style="bold")
    say(f"  gRPC      127.0.0.1:{layout.grpc} (balanced over the nodes)")
    say(f"  HTTP      http://127.0.0.1:{layout.rest}/v1 (browse http://127.0.0.1:{layout.rest}/docs)")
    say(f"  console   http://127.0.0.1:{layout.rest}/console#/cluster")
    say(f"  balancer  http://127.0.0.1:{layout.page}/")
    for node, started in zip(layout.nodes, nodes, strict=True):
        ports = f"peers at {node.address}, gRPC at 127.0.0.1:{node.ports.grpc}"
        say(f"  {node.name}    process {started.process.pid}, {ports}, log in {started.log}")
    say("\nTry in another terminal, and go on asking meanwhile:", style="bold")
    say(f"  export PATH={shlex.quote(sysconfig.get_path('scripts'))}:$PATH")
    say(f"  ringward check user:ben view document:budget --address 127.0.0.1:{layout.grpc}")
    say(f"  ringward cluster status --address 127.0.0.1:{layout.grpc}")
    say(f"  ringward cluster owner t1 document:budget view user:ben --address 127.0.0.1:{layout.grpc}")
    say(f"  ringward cluster drain {second.address} --address 127.0.0.1:{layout.grpc}      # {second.name} leaves")
    say(f"  kill -9 {nodes[2].process.pid}      # {third.name} crashes")
    say(f"  ringward serve -c {layout.file_of(third)}      # {third.name} is back; stop it yourself")
    say("\nserving until Ctrl-C", style="bold")


async def _report_exits(nodes: list[ChildProcess]) -> None:
    """Print a line whenever a node ends, until cancelled."""

    async def report_exit(node: ChildProcess) -> None:
        code = await node.process.wait()
        how = f"was ended by {signal.Signals(-code).name}" if code < 0 else "has stopped"
        say(f"{node.name} {how}", style="yellow")

    async with asyncio.TaskGroup() as group:
        for node in nodes:
            group.create_task(report_exit(node))
        await asyncio.Event().wait()
