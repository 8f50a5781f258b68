"""``ringward bench checks`` and ``bench load``: put load on a running cluster, and compare it with targets.

The package ``ringward.bench`` needs the extra ``bench``. So each command imports it only when it runs.
"""

from __future__ import annotations

import math
import re
import secrets
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from ringward.cli.addresses import is_same_address, refuse_urls
from ringward.cli.arguments import DOCUMENT_PATH
from ringward.cli.bench_commands.extra import give_up_without
from ringward.cli.exit_codes import common_exit_codes
from ringward.cli.node_commands.command import FAILED, ClientCommand, connection_flags, read_duration
from ringward.cli.node_commands.questions import context_of, context_options
from ringward.tools.client.connection import NodeAccess, NodeClient

_CHECKS_EPILOG = """\b
Examples:
  ringward bench checks questions.txt --tenant acme --rate 2000 --p50 12ms --p99 30ms
  ringward bench checks decisions.jsonl* --context staging --p99 30ms --find-rate -o report
  ringward bench checks questions.txt --rest http://localhost:3476 --p99 30ms

Exit code: 0 if the targets are met, 1 if one is missed, 2 if there is no verdict, 130 after Ctrl-C. Without targets,
every call must be answered within --timeout."""

_LOAD_EPILOG = """\b
Examples:
  ringward bench load --address node1:3478
  ringward bench load --context staging --node node2:3478 --node node3:3478 --callers 32
  ringward bench load -w mixed --rate 500 --duration 600
  ringward bench load -w never-seen --p50 12ms --p99 30ms --find-rate

Exit code: 0 if all requests were answered and no answer was wrong, 1 if not, 130 after Ctrl-C. With targets: 0 if
they are met, 1 if one is missed or an answer was wrong, 2 if there is no verdict."""

_DEFAULT_RATE = 1_000.0
_PERCENTILES = {"p50": 50.0, "p90": 90.0, "p95": 95.0, "p99": 99.0, "p999": 99.9}  # by option
_REST_URL = re.compile(r"(?P<scheme>https?)://(?P<host>\[[0-9a-f:.]+]|[\w.-]+)(?::(?P<port>\d{1,5}))?/?", re.ASCII)


def _read_target(context: click.Context, option: click.Parameter, text: str | None) -> float | None:
    if text is None:
        return None
    limit_s = read_duration(context, option, text)
    if not limit_s:
        raise click.BadParameter(f"expected a latency above 0, such as 30ms, got {text!r}")
    return limit_s


def _load_options[F: Callable[..., Any]](command: F) -> F:
    """Add the options that both commands have."""
    rate = click.FloatRange(1, 1e6)
    options = (
        click.option("--rate", type=rate, metavar="PER_S", help="Requests a second; default 1000."),
        *(
            click.option(
                f"--{name}", callback=_read_target, metavar="DURATION", help=f"Target for {each:g} % of the calls."
            )
            for name, each in _PERCENTILES.items()
        ),
        click.option("--find-rate", is_flag=True, help="Search from --rate for the highest that meets the targets."),
        click.option("--max-rate", type=rate, metavar="PER_S", help="The most that --find-rate may try."),
        click.option(
            "--duration",
            type=click.FloatRange(0.1, 3600),
            default=10,
            metavar="S",
            help="Of each measurement; default 10.",
        ),
        click.option(
            "--warm-up", type=click.FloatRange(0, 3600), default=2, metavar="S", help="Before each; default 2."
        ),
        click.option(
            "--generators", type=click.IntRange(1), default=1, metavar="N", help="Processes that send; default 1."
        ),
        click.option(
            "--node", "more_addresses", multiple=True, metavar="HOST:PORT", help="Another node to share the load."
        ),
        click.option(
            "-o",
            "--output",
            type=click.Path(file_okay=False, path_type=Path),
            metavar="FOLDER",
            help="For a report, as HTML, Markdown and JSON.",
        ),
    )
    for option in reversed(options):
        command = option(command)
    return command


@click.command(cls=ClientCommand, epilog=_CHECKS_EPILOG, short_help="Test a running cluster with your own checks.")
@click.argument("places", nargs=-1, required=True, type=DOCUMENT_PATH, metavar="FILE...")
@_load_options
@click.option("--rest", "urls", multiple=True, metavar="URL", help="Call over REST instead. Repeat it for more nodes.")
@click.option("--log-tenant", default="", metavar="ID", help="Whose records of a log to send; else those of --tenant.")
@context_options
def checks(
    node: NodeClient,
    *,
    places: Sequence[str],
    urls: Sequence[str],
    more_addresses: Sequence[str],
    output: Path | None,
    **given: Any,
) -> None:
    """Send your own checks to a running cluster at a fixed rate, and compare their latency with targets.

    FILE has one question on each line, as `ringward check -` reads them, or is a decision log; `-` is standard input.
    The command only reads, and needs only the role `check`.
    """
    limits_s = _targets(given)
    given["rate"] = _first_rate(given)
    refuse_urls(*more_addresses)
    access = node.access
    addresses = [node.address, *more_addresses]
    if urls:
        if more_addresses or "address" in connection_flags():
            raise click.UsageError("--rest excludes --address and --node, which name gRPC ports")
        access, addresses = _rest_nodes(access, urls)
    with _errors_give_no_verdict():
        try:
            from ringward.cli.bench_commands import trial_run  # noqa: PLC0415 - see above
        except ModuleNotFoundError as error:
            give_up_without(error)
        code = trial_run.run_checks(
            trial_run.plan_of(limits_s, given, timeout_s=access.timeout_s),
            trial_run.endpoint_of(access, addresses, is_rest=bool(urls)),
            places=places,
            log_tenant=given["log_tenant"],
            context=context_of(node, given),
            output=output,
        )
    raise click.exceptions.Exit(code)


@click.command(
    cls=ClientCommand, takes_tenant=False, changes=True, epilog=_LOAD_EPILOG, short_help="Load a running cluster."
)
@click.option(
    "-w",
    "--workload",
    "workloads",
    type=click.Choice(("cached", "never-seen", "mixed")),
    multiple=True,
    help="Repeated checks, new checks, or both with 1 % of writes; default all three in turn.",
)
@_load_options
@click.option("--callers", type=click.IntRange(1), metavar="N", help="In place of a rate: N concurrent callers.")
@click.option("--tuples", type=click.IntRange(1_000), default=100_000, metavar="N", help="Data size; default 100000.")
@click.option("--tenant", "tenant_id", default="", metavar="ID", help="A new tenant; default bench-RANDOM.")
def load(
    node: NodeClient, *, more_addresses: tuple[str, ...], tenant_id: str, tuples: int, output: Path | None, **given: Any
) -> None:
    """Load a running cluster over gRPC, verify its answers, and print throughput and latency.

    The data goes into a new tenant, which is deleted at the end, also after Ctrl-C. Other tenants are not touched.
    """
    if given["rate"] and given["callers"]:
        raise click.UsageError("--rate and --callers exclude each other")
    limits_s = _targets(given)
    if limits_s and given["callers"]:
        raise click.UsageError("targets exclude --callers, which hides stalls; use --rate or --find-rate")
    given["rate"] = None if given["callers"] else _first_rate(given)
    refuse_urls(*more_addresses)
    with _errors_give_no_verdict() if limits_s else nullcontext():
        try:
            from ringward.bench.options import BenchOptions  # noqa: PLC0415 - see above
            from ringward.bench.systems.running_cluster import RunningCluster  # noqa: PLC0415 - see above
            from ringward.cli.bench_commands import bench_run, trial_run  # noqa: PLC0415 - see above
        except ModuleNotFoundError as error:
            give_up_without(error)
        cluster = RunningCluster(node, tenant_id or f"bench-{secrets.token_hex(6)}", more_addresses)
        if limits_s:
            plan = trial_run.plan_of(limits_s, given, timeout_s=node.access.timeout_s)
            code = trial_run.run_workloads(plan, cluster, names=given["workloads"], tuples=tuples, output=output)
        else:
            names = ("workloads", "rate", "callers", "duration", "warm_up", "generators")
            options = BenchOptions(tuples=(tuples,), runs=1, **{name: given[name] for name in names})
            code = bench_run.load_cluster(options, cluster, output=output)
    raise click.exceptions.Exit(code)


def _targets(given: Mapping[str, Any]) -> dict[float, float]:
    """Return the targets in seconds by percentile; raise UsageError if the options of the load don't fit together."""
    limits_s = {percentile: given[name] for name, percentile in _PERCENTILES.items() if given[name]}
    if given["find_rate"] and not limits_s:
        raise click.UsageError("--find-rate needs a target, such as --p99 30ms")
    if given["max_rate"] and not given["find_rate"]:
        raise click.UsageError("--max-rate needs --find-rate")
    # click's ranges accept nan.
    for name in ("rate", "max_rate", "duration", "warm_up"):
        if math.isnan(given[name] or 0):
            raise click.UsageError(f"--{name.replace('_', '-')} must be a number, got nan")
    return limits_s


def _first_rate(given: Mapping[str, Any]) -> float:
    max_per_s = given["max_rate"] or math.inf
    rate_per_s: float = given["rate"] or min(_DEFAULT_RATE, max_per_s)
    if rate_per_s > max_per_s:
        raise click.UsageError(f"--rate {rate_per_s:g} is above --max-rate {max_per_s:g}")
    return rate_per_s


def _rest_nodes(access: NodeAccess, urls: Sequence[str]) -> tuple[NodeAccess, list[str]]:
    """Return the access for the URLs of --rest and their addresses, or raise UsageError."""
    is_encrypted = access.is_encrypted or any(url.lower().startswith("https:") for url in urls)
    source_of = click.get_current_context().get_parameter_source
    has_saved_key = ParameterSource.DEFAULT_MAP in (source_of("token"), source_of("tls_key"))
    addresses = []
    for url in urls:
        found = _REST_URL.fullmatch(url.lower())
        if found is None or int(found["port"] or 0) > 65_535:
            # The URL is not quoted, since it may have a password.
            raise click.UsageError("--rest expects a URL without user and path, such as http://localhost:3476")
        if is_encrypted and found["scheme"] == "http":
            raise click.UsageError(f"{url} is not encrypted, but other options or the context ask for TLS; use https")
        # As with --address, a saved key goes to another host only if the user names its context.
        is_saved_host = is_same_address(found["host"], access.address.rpartition(":")[0])
        if has_saved_key and not is_saved_host and "context" not in connection_flags():
            raise click.UsageError(f"the saved key is for {access.address}; to send it to {url}, give --context")
        addresses.append(f"{found['host']}:{found['port'] or (443 if is_encrypted else 80)}")
    return replace(access, is_encrypted=is_encrypted), addresses


@contextmanager
def _errors_give_no_verdict() -> Iterator[None]:
    """Exit with FAILED where an error would exit with 1, which here means a missed target."""
    try:
        with common_exit_codes():
            yield
    except click.exceptions.Exit as ended:
        raise click.exceptions.Exit(FAILED if ended.exit_code == 1 else ended.exit_code) from None
    except click.UsageError:
        raise
    except Exception as error:
        traceback.print_exc()
        raise click.exceptions.Exit(FAILED) from error
