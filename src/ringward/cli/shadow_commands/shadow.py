"""``ringward shadow``: relays calls to a running system, and compares its answers with those of a second one."""

from __future__ import annotations

import asyncio
import socket
import ssl
import sys
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import click
import msgpack

from ringward.cli.ignored_options import is_given, warn_of_ignored
from ringward.cli.node_commands.command import FAILED, ClientCommand, read_duration
from ringward.cli.node_commands.output import format_options
from ringward.cli.running import nonblocking_output, raise_open_file_limit, run_until_signal
from ringward.cli.shadow_commands.shadow_process import DIFFERENT
from ringward.cli.terminal import give_up, require_unix, say_line
from ringward.model.client_tls import client_context
from ringward.tools.client.connection import NodeAccess, NodeClient
from ringward.tools.shadow.comparing import ComparisonSettings
from ringward.tools.shadow.observed import ComparisonQueue
from ringward.tools.shadow.relay import Relay, RelayRoute
from ringward.tools.shadow.token_filter import LOOPBACK, grpc_filter, http_filter

_EPILOG = """\b
Examples:
  ringward shadow --host :: --primary permify:3478 --address ringward:3478
  ringward shadow --host :: --primary ringward:3478 --address permify:3478 --take-over     to swap the two
  ringward shadow --host localhost --primary localhost:3478 --grpc-port 4478 --http-port 4476 --address localhost:5478

Exit code: 0 no difference without an explanation, 1 there is one, 2 it cannot start or could compare no call."""

_HTTP_PORT = 3476
_FILE = click.Path(path_type=Path, dir_okay=False, exists=True)
_COUNTS_EVERY_S = 0.5
_ENDING_S = 60.0  # how long the comparing process may take to finish, on top of --lag
_THIS_MACHINE = {socket.gethostname(), "localhost", "127.0.0.1", "::1"}

Address = tuple[str, int]


def _address(_context: click.Context, _option: click.Parameter, text: str) -> Address | None:
    host, _, port = text.rpartition(":")
    if not text:
        return None
    if "://" in text or not (host and port.isdecimal() and 0 < int(port) < 2**16):
        raise click.BadParameter(f"expected HOST:PORT, got {text!r}")
    return host.strip("[]"), int(port)


def _host(_context: click.Context, _option: click.Parameter, text: str | None) -> str:
    """Return the host of a ``RelayRoute``, for which an empty text means every interface."""
    if not text:
        raise click.UsageError(
            "--host must be given, since whoever reaches this command reaches the --primary:"
            " 127.0.0.1 for this machine alone, or :: for every interface"
        )
    return "" if text == "::" else text


@click.command(cls=ClientCommand, takes_tenant=False, epilog=_EPILOG, short_help="Compare two systems on real calls.")
@click.option(
    "--primary", required=True, callback=_address, metavar="HOST:PORT", help="gRPC port of the system that answers."
)
@click.option(
    "--primary-http", callback=_address, default="", metavar="HOST:PORT", help="Its REST port; else 3476 of the host."
)
@click.option(
    "--primary-ca", type=_FILE, metavar="FILE", help="CA that signed its certificates; else one trusted here."
)
@click.option("--primary-name", default="", metavar="NAME", help="Whom they are made out to, if not to its HOST.")
@click.option("--host", callback=_host, help="Address to listen on, which is required; :: means every interface.")
@click.option("--grpc-port", type=click.IntRange(0, 65535), default=3478, show_default=True, help="Where callers come.")
@click.option("--http-port", type=click.IntRange(0, 65535), default=_HTTP_PORT, show_default=True, help="For REST.")
@click.option(
    "--take-over",
    is_flag=True,
    help="Listen on the ports of a `ringward shadow` that still runs and is to be ended now.",
)
@click.option("--drop-tokens", is_flag=True, help="Remove Ringward's snap tokens from calls, to go back to Permify.")
@click.option("--grpc-tls-cert-path", type=_FILE, metavar="FILE", help="Certificate to show to callers over gRPC.")
@click.option("--grpc-tls-key-path", type=_FILE, metavar="FILE", help="Key of that certificate.")
@click.option("--http-tls-cert-path", type=_FILE, metavar="FILE", help="Certificate to show to callers over REST.")
@click.option("--http-tls-key-path", type=_FILE, metavar="FILE", help="Key of that certificate.")
@click.option(
    "--lag", default="5s", callback=read_duration, show_default=True, help="How far the second system may be behind.",
    metavar="DURATION",
)  # fmt: skip
@click.option(
    "--every", default="1m", callback=read_duration, show_default=True, help="Time between summaries; 0: at the end.",
    metavar="DURATION",
)  # fmt: skip
@click.option(
    "--save", default="differences", show_default=True, type=click.Path(file_okay=False), metavar="FOLDER",
    help="Where differences are saved, as files for `ringward validate`.",
)  # fmt: skip
@format_options(["text", "json"], "Lines for people, or a JSON value on each line.")
def shadow(node: NodeClient, primary: Address, primary_http: Address | None, **given: Any) -> None:
    """Pass calls on to a running system, and compare its answers with those of a second one.

    It listens on Permify's two ports. Callers get the answers of the --primary, byte for byte and without waiting for
    the other. The system at --address is asked afterwards whatever asks who may do what: checks, lookups and Expand.
    Writes go to the primary alone; those that Ringward would refuse are reported, and don't change the exit code.
    The other options about a connection, such as --token, are for --address.
    """
    http = primary_http or (primary[0], _HTTP_PORT)
    own = {given["grpc_port"], given["http_port"]}
    second_host, _, second_port = node.address.rpartition(":")
    # A target on one of this command's own ports would send each call back to the relay.
    for host, port in (primary, http, (second_host, second_port)):
        if host.strip("[]") in _THIS_MACHINE and int(port or 0) in own:
            raise click.UsageError(f"{host}:{port} is where this command listens; choose other ports for it")
    if not (given["grpc_tls_cert_path"] or given["http_tls_cert_path"]):
        warn_of_ignored("primary_ca", "primary_name", reason="without --grpc-tls-cert-path or --http-tls-cert-path")
    has_timeout = is_given(click.get_current_context(), "timeout")
    shared = {"shares_port": given["take_over"]}
    try:
        routes = [
            RelayRoute(given["host"], given["grpc_port"], *primary, *_tls_arguments("grpc", "h2", given), **shared),
            RelayRoute(given["host"], given["http_port"], *http, *_tls_arguments("http", "http/1.1", given), **shared),
        ]
    except OSError as error:
        give_up(f"the certificate, its key or the CA cannot be used: {error}", code=FAILED)
    settings = ComparisonSettings(
        primary=NodeAccess(
            address=routes[0].target,
            is_encrypted=routes[0].target_tls is not None,
            server_name=given["primary_name"],
            ca=given["primary_ca"].read_bytes() if given["primary_ca"] else None,
            # Only the flag --timeout applies to the primary too. A variable or a context applies to --address alone.
            timeout_s=(node.access if has_timeout else NodeAccess()).timeout_s,
        ),
        second=node.access,
        folder=given["save"],
        lag_s=given["lag"],
        summary_every_s=given["every"],
        is_json=given["output"] == "json",
    )
    require_unix("relaying calls", code=FAILED)
    codes: list[int] = []

    async def run(stop: asyncio.Event) -> None:
        try:
            codes.append(await _relay_and_compare(routes, settings, stop, drops_tokens=given["drop_tokens"]))
        except OSError as error:
            say_line(f"error: {error}", style="red", is_error=True)
            codes.append(FAILED)

    with nonblocking_output():
        raise_open_file_limit()
        run_until_signal(run)
    raise click.exceptions.Exit(*codes)


def _tls_arguments(kind: str, protocol: str, given: dict[str, Any]) -> tuple[Any, ...]:
    """Return the TLS arguments of a RelayRoute, or an empty tuple if calls pass without being decrypted.

    Args:
        kind: ``grpc`` or ``http``, as in the names of the options.
        protocol: The ALPN protocol.

    Returns:
        The context for callers, the context for the primary, and the name in the primary's certificate.

    Raises:
        OSError: A certificate, its key or the CA cannot be used.
    """
    cert = given[f"{kind}_tls_cert_path"]
    key = given[f"{kind}_tls_key_path"]
    if bool(cert) != bool(key):
        raise click.UsageError(f"--{kind}-tls-cert-path and --{kind}-tls-key-path go together")
    if not cert:
        return ()
    listening = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    listening.load_cert_chain(cert, key)
    calling = client_context(cafile=given["primary_ca"])
    for context in (listening, calling):
        context.set_alpn_protocols([protocol])
    return listening, calling, given["primary_name"] or None


async def _relay_and_compare(
    routes: Sequence[RelayRoute], settings: ComparisonSettings, stop: asyncio.Event, *, drops_tokens: bool
) -> int:
    """Start the comparing process, relay calls until ``stop`` is set, and return the exit code.

    Raises:
        OSError: A port cannot be bound.
    """
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        "-m",
        "ringward.cli.shadow_commands.shadow_process",
        stdin=asyncio.subprocess.PIPE,
        start_new_session=True,
    )
    assert process.stdin is not None
    process.stdin.write(msgpack.packb(asdict(settings)))
    queue = ComparisonQueue(process.stdin)
    try:
        async with AsyncExitStack() as stack:
            # With --drop-tokens, each relay calls a local proxy, which removes the snap tokens and calls the primary.
            hops = await _through_filters(stack, routes, settings.primary) if drops_tokens else routes
            for route, hop in zip(routes, hops, strict=True):
                port = await stack.enter_async_context(Relay(hop, queue).serving())
                say_line(f"port {port} is passed on to {route.target}", is_error=True)
            say_line(f"answers are compared with those of {settings.second.address}", is_error=True)
            async with asyncio.TaskGroup() as group:
                beside = [group.create_task(_keep_counting(queue)), group.create_task(_watch(process))]
                await stop.wait()
                for task in beside:
                    task.cancel()
        queue.put_counts()
        # The end of its input makes the comparing process finish its calls and print the summary.
        process.stdin.close()
        async with asyncio.timeout(settings.lag_s + _ENDING_S):  # a second signal ends it at once
            code = await process.wait()
            return code if code in {0, DIFFERENT} else FAILED
    except TimeoutError:
        return FAILED
    finally:
        if process.returncode is None:
            process.kill()


async def _through_filters(
    stack: AsyncExitStack, routes: Sequence[RelayRoute], primary: NodeAccess
) -> Sequence[RelayRoute]:
    """Start the token filters, and return the routes for gRPC and REST that lead to them."""
    ports = [await stack.enter_async_context(proxy) for proxy in (grpc_filter(primary), http_filter(routes[1]))]
    return [
        replace(route, target_host=LOOPBACK, target_port=port, target_tls=None, target_name=None)
        for route, port in zip(routes, ports, strict=True)
    ]


async def _keep_counting(queue: ComparisonQueue) -> None:
    while True:
        await asyncio.sleep(_COUNTS_EVERY_S)
        queue.put_counts()


async def _watch(process: asyncio.subprocess.Process) -> None:
    """Print an error if the comparing process ends early."""
    code = await process.wait()
    text = f"error: the comparing process has ended with code {code}; calls are still passed on, and no longer compared"
    say_line(text, style="red", is_error=True)
