"""``ringward quickstart``: starts a node with sample data and shows the first answers."""

from __future__ import annotations

import asyncio
import os
import tempfile
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path

import click
import grpc.aio

from ringward.api.settings import DecisionLogSettings, RestSettings, WatchSettings
from ringward.cli.demo_commands.sample import demonstrate, read_sample
from ringward.cli.demo_commands.sample_history import write_earlier_schema, write_later_changes
from ringward.cli.running import run_until_signal
from ringward.cli.serve_commands.serve import describe_node, start_logs
from ringward.cli.terminal import give_up, require_unix, say, warn
from ringward.config.sources import from_environment
from ringward.model.errors import Unavailable
from ringward.node.node import open_node
from ringward.node.settings import DatabaseEngine, DatabaseSettings, NodeSettings
from ringward.telemetry.logs import LogLevel
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.validation.clients import GrpcClient
from ringward.tools.validation.file import ValidationFile

_HOST = "127.0.0.1"
_USUAL_PORT = 3478

_EPILOG = """\b
Examples:
  ringward quickstart          serve the sample until Ctrl-C
  ringward quickstart --once   show the first answer and stop

The data lives in a new temporary folder, which is removed at the end."""


@click.command(epilog=_EPILOG, short_help="Start a node with sample data and ask it something.")
@click.option("--once", is_flag=True, help="Stop after the first answers instead of serving on.")
def quickstart(once: bool) -> None:
    """Start a node with sample data, ask it something over gRPC, and serve until Ctrl-C.

    Exit code: 0 after an orderly stop, also by Ctrl-C or SIGTERM; 1 on error.
    """
    require_unix("running a node")
    if variables := [setting.place for setting in from_environment(os.environ).given.values()]:
        warn(f"quickstart has fixed settings, and ignores {', '.join(variables)}; `ringward serve` reads them")
    start_logs(LogLevel.WARN, is_json=False)
    try:
        file = read_sample()
    except UnusableFile as error:
        give_up(*error.problems)
    with tempfile.TemporaryDirectory(prefix="ringward-") as folder:
        settings = NodeSettings(
            host=_HOST,
            grpc_port=_USUAL_PORT,
            database=DatabaseSettings(engine=DatabaseEngine.SQLITE, path=Path(folder) / "ringward.db"),
            watch=WatchSettings(enabled=True),
            http=RestSettings(console=True),
            decisions=DecisionLogSettings(path=Path(folder) / "decisions.jsonl", sample_allowed=1.0),
        )
        run_until_signal(partial(_run, file, settings, once))


async def _run(file: ValidationFile, settings: NodeSettings, once: bool, stop: asyncio.Event) -> None:
    """Show the first answers over gRPC, then keep serving."""
    async with AsyncExitStack() as stack:
        try:
            node = await stack.enter_async_context(open_node(settings))
        except Unavailable:
            say("the usual ports are taken, so this node uses free ones", style="yellow")
            elsewhere = replace(settings, grpc_port=0, http=RestSettings(port=0, console=True))
            node = await stack.enter_async_context(open_node(elsewhere))
        say(describe_node(node, settings))
        async with grpc.aio.insecure_channel(node.grpc_address) as channel:
            await write_earlier_schema(channel, file.schema)
            await demonstrate(GrpcClient(channel), file, address=node.grpc_address)
            await write_later_changes(channel)
        if not once:
            say(f"See it in a browser: {node.console_url}")
            say(f"Try a model of your own: {node.console_url}#/playground")
            say("\nserving until Ctrl-C", style="bold")
            await node.serve_until(stop)
