"""``ringward serve``: runs a node until it is stopped."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import click
import structlog

from ringward.cli.running import (
    StopRequested,
    cancel_on,
    nonblocking_output,
    raise_open_file_limit,
    run_until_signal,
)
from ringward.cli.serve_commands.hangup import on_hangup
from ringward.cli.serve_commands.setting_options import SettingsCommand, configuration_of
from ringward.cli.serve_commands.stdin import on_end_of_stdin
from ringward.cli.serve_commands.systemd import reported_as_ready
from ringward.cli.terminal import give_up, require_unix, say, takes_colour
from ringward.config.loading import Configuration, InvalidConfiguration, ValueSource, node_settings
from ringward.config.memory_budget import describe_memory
from ringward.config.security_checks import open_to_all
from ringward.node.memory import memory_trimmed, short_thread_slices
from ringward.node.node import Node, open_node
from ringward.node.settings import NodeSettings
from ringward.node.transports import chosen, describe_transport
from ringward.schema.rules.cel_library import HAS_CEL, NO_CEL
from ringward.telemetry.logs import LogLevel, LogTap, configure_logs
from ringward.telemetry.otel_environment import drop_unusable_variables
from ringward.text.memory_limit import set_memory_limit
from ringward.transport.addresses import is_every_interface, is_loopback
from ringward.version import installed_version

_EPILOG = """\b
Examples:
  ringward serve                               data in a file below your home folder
  ringward serve --database-engine memory      nothing is kept
  ringward serve -c /etc/ringward/config.yaml --log-output json
  RINGWARD_GRPC_PORT=4000 ringward serve

Flags win over RINGWARD_… variables, those over the file, and the file over defaults. PERMIFY_… variables and
configuration files of Permify are understood. `ringward config` shows what counts and why."""


@click.command(cls=SettingsCommand, epilog=_EPILOG, short_help="Run a node.")
def serve(config: Path | None, **given: Sequence[str]) -> None:
    """Run a node until it is told to stop with Ctrl-C or SIGTERM.

    It then reports not ready, leaves the cluster, finishes calls in progress and stops. A second signal ends it
    at once. SIGHUP reopens the file of the decision log, and never ends the node.
    If nobody reads its logs, lines are dropped and counted, and the node keeps serving.

    Exit code: 0 after an orderly stop, also by Ctrl-C or SIGTERM; 1 on error.
    """
    require_unix("running a node")
    configuration = configuration_of(config, given)
    try:
        settings = node_settings(configuration)
    except InvalidConfiguration as error:
        give_up(*error.problems)
    set_memory_limit(configuration.memory)
    drop_unusable_variables(os.environ)
    is_json = configuration.text("logger.output") == "json"
    with nonblocking_output():
        tap = LogTap() if settings.telemetry.logs else None
        start_logs(LogLevel.parse(configuration.text("logger.level")), is_json=is_json, tap=tap)
        raise_open_file_limit()
        run_until_signal(partial(_serve, configuration, settings, tap))


def start_logs(level: LogLevel, *, is_json: bool, tap: LogTap | None = None) -> None:
    """Send logs to the error stream, in colour if it is a terminal that allows it.

    Args:
        tap: Also receives the logs, to export them to a collector.
    """
    configure_logs(level, json=is_json, is_coloured=takes_colour(sys.stderr), tap=tap)


def describe_node(node: Node, settings: NodeSettings) -> str:
    """Return the start banner: the version, the node's addresses, data and transport, and a first command to try."""
    return "\n".join(
        [
            f"ringward {installed_version()}",
            f"  gRPC      {node.grpc_address} ({_protection(node)})",
            f"  data      {node.storage_place}",
            f"  HTTP      {describe_rest(node)}",
            *_operations(node),
            f"  listens   {describe_interfaces(node.host)}",
            f"  transport {describe_transport(settings.grpc_transport)}",
            f"  try       grpcurl {_grpcurl_options(node)} {reachable(node.grpc_address)} list",
        ]
    )


def describe_interfaces(host: str) -> str:
    """Return the banner's text about the interfaces on which a node listens.

    It has a line of its own, because programs read the addresses in the other lines and call them from this machine.
    """
    if is_every_interface(host):
        return "on every interface, so other machines can connect; --server-host 127.0.0.1 prevents that"
    return f"on {host} only"


def describe_rest(node: Node) -> str:
    """Return the banner's text with the addresses of REST and its documentation."""
    return f"{node.rest_url}/v1 (browse {node.rest_url}/docs)" if node.rest_url else "not served"


def _operations(node: Node) -> Iterator[str]:
    if node.console_url:
        yield f"  console   {node.console_url}"
    if node.operations_url:
        yield f"  metrics   {node.operations_url}/metrics (health {node.operations_url}/readyz)"
    if node.profiler_url:
        yield f"  profiles  {node.profiler_url}/debug/pprof/"


def reachable(address: str) -> str:
    """Return an address that can be called from this machine, with localhost in place of a wildcard host."""
    host, _, port = address.rpartition(":")
    return f"localhost:{port}" if host in ("", "0.0.0.0", "[::]") else address  # noqa: S104  (compared, not bound)


def _protection(node: Node) -> str:
    encryption = "encrypted" if node.is_grpc_encrypted else "no encryption"
    return f"{encryption}, {'callers show a token' if node.asks_for_tokens else 'no authentication'}"


def _grpcurl_options(node: Node) -> str:
    encryption = "-cacert ca.pem" if node.is_grpc_encrypted else "-plaintext"
    return f"{encryption} -H 'authorization: Bearer TOKEN'" if node.asks_for_tokens else encryption


def _stop_for_stdin(stop: asyncio.Event) -> None:
    structlog.get_logger().info("stopping: standard input has ended, and server.stop_with_stdin is set")
    stop.set()


async def _serve(configuration: Configuration, settings: NodeSettings, tap: LogTap | None, stop: asyncio.Event) -> None:
    log = structlog.get_logger()
    if configuration.file:
        log.info("read the configuration file", path=str(configuration.file))
    for warning in configuration.warnings:
        log.warning(warning)
    if not HAS_CEL:
        log.warning(NO_CEL)
    if configuration.values["server.stop_with_stdin"]:
        on_end_of_stdin(partial(_stop_for_stdin, stop))
    async with AsyncExitStack() as stack:
        try:
            async with cancel_on(stop):
                node = await stack.enter_async_context(open_node(settings, tap))
        except StopRequested:
            log.info("told to stop before the node was started")
            return
        if reopen := node.reopen_decision_log:
            stack.enter_context(on_hangup(partial(asyncio.get_running_loop().call_soon_threadsafe, reopen)))
        # The banner would corrupt output that is read as JSON lines.
        if configuration.text("logger.output") != "json":
            say(describe_node(node, settings))
        # Not before the start: a start that fails prints only its error.
        log.info("divided the memory", **describe_memory(configuration.values, configuration.memory))
        if openness := open_to_all(configuration.values):
            log.warning(openness)
        elif is_loopback(node.host) and configuration.origins["server.host"].source is ValueSource.DEFAULT:
            log.info("only this machine can connect; to serve others, set authn.keys_file or server.host")
        log.info(
            "node started",
            version=installed_version(),
            grpc=node.grpc_address,
            data=node.storage_place,
            http=node.rest_url or "not served",
            metrics=node.operations_url or "not served",
            listens=node.host or "every interface",
            transport=chosen(settings.grpc_transport).value,
        )
        async with memory_trimmed(), node.collector, reported_as_ready(os.environ):
            with short_thread_slices():
                await node.serve_until(stop)
    log.info("node stopped")
