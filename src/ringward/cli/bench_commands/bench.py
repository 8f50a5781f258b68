"""``ringward bench``: measures how fast Ringward is on this machine, and compares it with other systems and builds.

The package ``ringward.bench`` needs the extra ``bench``. So each command imports it only when it runs.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from ringward.cli.bench_commands.bench_cluster import checks, load
from ringward.cli.bench_commands.extra import give_up_without
from ringward.cli.terminal import give_up
from ringward.text.encoding import decode_text
from ringward.text.limits import read_limited

_EPILOG = """\b
Examples:
  ringward bench                                          all workloads, in about 40 minutes
  ringward bench --list                                   show workloads and systems
  ringward bench -w cached -w 'nesting depth=*' --runs 5
  ringward bench --openfga ~/go/bin/openfga --check       with OpenFGA, and compare with the built-in targets
  ringward bench -s ringward-postgres-away -w sessions --baseline ../before/.venv/bin/ringward
  ringward bench -s ringward-postgres -w '* schema=*'     all request shapes, on three schemas
  ringward bench -w never-seen --p99 30                   the most new checks a second with a p99 under 30 ms
  ringward bench --curve --permify ~/go/bin/permify       latency against load, with a distant database
  ringward bench --scale-out                              three and six nodes, with and without a ring
  ringward bench --overload --check                       up to four times the capacity, with deadlines
  ringward bench --company --check                        folders shared with 20 000 people, and lists in pages
  ringward bench --writes --permify ~/go/bin/permify      writes to a distant database with a standby
  ringward bench --writes --database-delay 0 -w import    an import into a local database
  ringward bench --large --keep /var/tmp/large            one tenant of 5 and 50 million relationships
  ringward bench --jobs --check                           checks beside imports, exports and large deletes
  ringward bench --tenants 10000 --check                  the cost of a check with many tenants, and with one
  ringward bench --lease --check                          a distant database, with and without the read lease
  ringward bench --telemetry --check                      the cost of TLS, a key, tracing and the decision log
  ringward bench --aged --check                           a database with a long past, and a young one
  ringward bench compare before/ after/
  ringward bench load --address node1:3478 --rate 2000    load a running cluster
  ringward bench checks questions.txt --p99 30ms          test a running cluster with your own checks

Exit code: 0 if everything was measured (and, with --check, every target is met), 1 if not, 130 after Ctrl-C. An
interrupted run has a report of what was measured."""

_RUN = "run"
_MIN_CPU_LIMIT = 0.01  # the smallest quota of Linux, 1 ms
_MIN_AGED_TUPLES = 1_000
_COMPANY_DEFAULTS = {"systems": ("ringward-postgres",), "runs": 7, "duration": 1.0, "warm_up": 0.2, "generators": 1}
_LARGE_DEFAULTS = {"systems": ("ringward-postgres",), "tuples": (100_000, 5_000_000, 50_000_000), "runs": 5}
_JOBS_DEFAULTS = {
    "systems": ("ringward-postgres", "ringward-cluster"),
    "nodes": (3,),
    "tuples": (1_100_000,),
    "runs": 5,
}
_TENANTS_DEFAULTS = {"systems": ("ringward-postgres",), "runs": 5, "duration": 10.0, "warm_up": 2.0, "generators": 1}
_LEASE_DEFAULTS = {
    "systems": ("ringward-postgres", "ringward-cluster"),
    "nodes": (3,),
    "duration": 5.0,
    "generators": 1,
}
_NOT_WITH_SMALL_TENANTS = (
    *("large", "jobs", "writes", "company", "overload", "scale_out", "cpu_limit", "p99", "callers", "min_requests"),
    *("generators", "depths", "members", "widths"),
)
_NOT_WITH_TENANTS = (*_NOT_WITH_SMALL_TENANTS, "workloads", "tuples", "nodes")
_NOT_WITH_LEASE = (*_NOT_WITH_SMALL_TENANTS, "baseline", "database_delay")
_NOT_WITH_TELEMETRY = (
    *("large", "jobs", "writes", "company", "overload", "scale_out", "curve", "lease", "tenants", "cpu_limit", "p99"),
    *("min_requests", "generators", "depths", "members", "widths", "workloads", "nodes", "database_delay", "transport"),
)
_TELEMETRY_DEFAULTS = {"systems": ("ringward-postgres",), "runs": 5, "warm_up": 2.0, "generators": 1}
_AGED_DEFAULTS = {"systems": ("ringward-postgres", "ringward"), "tuples": (50_000,), "runs": 5}
_NOT_WITH_AGED = (*_NOT_WITH_TELEMETRY, "telemetry", "baseline", "duration", "warm_up", "rate", "callers", "arrivals")
_WRITES_DEFAULTS = {"systems": ("ringward-postgres", "ringward-cluster"), "nodes": (3,), "generators": 1}
_CURVE_DEFAULTS = {"systems": ("ringward-postgres", "ringward-postgres-lease"), "duration": 8.0, "generators": 1}
_NOT_WITH_CURVE = (
    *("large", "jobs", "writes", "company", "overload", "scale_out", "lease", "tenants"),
    *("rate", "p99", "callers", "min_requests", "depths", "members", "widths", "check", "targets"),
)
_OWN_SETTINGS = ("port", "listen_addresses", "synchronous_standby_names")


class _RunByDefault(click.Group):
    """A group whose command is ``run`` if none is given, or ``load`` if the arguments name a cluster."""

    def parse_args(self, context: click.Context, args: list[str]) -> list[str]:
        """Add the name of the command if it is missing."""
        if not args or (args[0].startswith("-") and args[0] not in context.help_option_names):
            names_cluster = any(word.partition("=")[0] in ("--address", "--context") for word in args)
            args = ["load" if names_cluster else _RUN, *args]
        return super().parse_args(context, args)


def _parse_settings(_context: click.Context, _option: click.Parameter, texts: tuple[str, ...]) -> Mapping[str, str]:
    """Return the settings of PostgreSQL by name; of two with the same name, the later one counts."""
    settings = {}
    for text in texts:
        found = re.fullmatch(r"([A-Za-z_][A-Za-z0-9_.]*)=(.*)", text)
        if found is None:
            raise click.BadParameter(f"expected NAME=VALUE, such as max_wal_size=16GB, got {text!r}")
        name = found[1].lower()
        if name in _OWN_SETTINGS:
            raise click.BadParameter(f"the benchmark sets {name} itself; leave it out")
        settings[name] = found[2]
    return settings


@click.group(cls=_RunByDefault, no_args_is_help=False, epilog=_EPILOG, short_help="Measure how fast it is.")
def bench() -> None:
    """Measure how fast Ringward is on this machine, alone or compared with other systems.

    Systems are started, loaded with the same data, and get the same requests in turns. Without a command, `bench run`
    is run.
    """


@bench.command(_RUN, short_help="Measure, and write a report.")
@click.option(
    "-w",
    "--workload",
    "workloads",
    multiple=True,
    metavar="PATTERN",
    help="Only workloads whose name, or name with sizes, fits.",
)
@click.option("-s", "--system", "systems", multiple=True, metavar="NAME", help="Only these systems, in this order.")
@click.option(
    "--tuples", type=click.IntRange(100), multiple=True, metavar="N", help="Size of the data; default 100000."
)
@click.option(
    "--depth", "depths", type=click.IntRange(1, 30), multiple=True, metavar="N", help="Levels of nested folders."
)
@click.option("--members", type=click.IntRange(1), multiple=True, metavar="N", help="Members of wide groups.")
@click.option(
    "--width", "widths", type=click.IntRange(1), multiple=True, metavar="N", help="Groups that a folder is shared with."
)
@click.option(
    "--nodes", type=click.IntRange(1, 16), multiple=True, metavar="N", help="Sizes of ringward-cluster; default 1 2 3."
)
@click.option(
    "--curve",
    is_flag=True,
    help="Plot latency against load, doubling the rate until each system is overloaded; by default 3 runs of 8 s.",
)
@click.option("--scale-out", is_flag=True, help="Compare one node with 3 and 6, with and without a ring.")
@click.option(
    "--overload", is_flag=True, help="Offer multiples of the capacity to one node and 3; by default one run of 12 s."
)
@click.option(
    "--company",
    is_flag=True,
    help="Compare wide groups with one team, and small pages with a large one; by default 7 runs of 1 s.",
)
@click.option(
    "--writes", is_flag=True, help="Measure writes of one node and 3 to a distant database with a synchronous standby."
)
@click.option("--large", is_flag=True, help="Measure one tenant with UUIDs; by default 0.1, 5 and 50 million tuples.")
@click.option(
    "--jobs",
    is_flag=True,
    help="Measure checks of one node and 3 beside large jobs; by default 5 runs with 1.1 million tuples, and checks "
    "that take half of a core.",
)
@click.option(
    "--tenants",
    type=click.IntRange(2),
    metavar="N",
    help="Compare a node that holds N small tenants with a node that holds one; by default 5 runs of 10 s.",
)
@click.option(
    "--lease",
    is_flag=True,
    help="Measure one node and 3 with and without the read lease, up to 70 ms from the database; by default 3 runs "
    "of 5 s. With --tenants, the nodes hold that many.",
)
@click.option(
    "--telemetry",
    is_flag=True,
    help="Compare a bare node with nodes that have the tracer, TLS, a key and the decision log; by default 5 runs.",
)
@click.option(
    "--aged",
    is_flag=True,
    help="Compare a database that has a long past with a young one; by default 5 runs with 50000 tuples.",
)
@click.option(
    "--keep",
    type=click.Path(file_okay=False, path_type=Path),
    metavar="FOLDER",
    help="Keep the databases of --large here, and reuse them.",
)
@click.option(
    "--cpu-limit",
    type=click.FloatRange(0, 1_024),
    default=0.0,
    metavar="CORES",
    help="For each server, by cgroups; 0 for none. Default 0.2 with --scale-out and --overload, else none.",
)
@click.option(
    "--baseline",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    metavar="PROGRAM",
    help="Another build of ringward to compare with: bin/ringward of its environment.",
)
@click.option(
    "--database-delay",
    type=click.FloatRange(0),
    default=1.0,
    show_default=True,
    metavar="MS",
    help="Delay of each round trip to the database of systems named …-away, or of all with --writes or --curve. "
    "With these, 0 means a local database without a standby.",
)
@click.option(
    "--postgres-setting",
    "postgres_settings",
    multiple=True,
    callback=_parse_settings,
    metavar="NAME=VALUE",
    help="Setting of the PostgreSQL server, such as max_wal_size=16GB.",
)
@click.option(
    "--openfga", default="", metavar="WHERE", help="OpenFGA: its program, or host:port of a running server (HTTP)."
)
@click.option("--spicedb", default="", metavar="WHERE", help="SpiceDB, likewise (gRPC).")
@click.option("--spicedb-key", default="", metavar="KEY", help="Preshared key of a running SpiceDB.")
@click.option("--permify", default="", metavar="WHERE", help="Permify, likewise (gRPC).")
@click.option(
    "--transport", default="", metavar="NAME", help="gRPC transport of Ringward: see `ringward serve --help`."
)
@click.option("--serve-option", "serve_options", multiple=True, metavar="OPTION", help="Option of `ringward serve`.")
@click.option(
    "--runs", type=click.IntRange(1), default=3, show_default=True, help="Samples of each workload and system."
)
@click.option(
    "--duration", type=click.FloatRange(0.1), default=3.0, show_default=True, metavar="S", help="Length of a sample."
)
@click.option(
    "--min-requests",
    type=click.IntRange(0),
    default=0,
    metavar="N",
    help="Extend each sample of a closed loop until it has N requests. A p99 needs 1000.",
)
@click.option(
    "--warm-up", type=click.FloatRange(0), default=1.0, show_default=True, metavar="S", help="Load before each sample."
)
@click.option(
    "--rate",
    type=click.FloatRange(0, min_open=True),
    metavar="PER_S",
    help="Send all workloads at this rate (open loop).",
)
@click.option("--callers", type=click.IntRange(1), metavar="N", help="Concurrent callers of closed loops.")
@click.option(
    "--p99",
    type=float,
    metavar="MS",
    help="After each sample of a closed loop, search for the highest rate with a p99 under MS.",
)
@click.option(
    "--arrivals", type=click.Choice(("poisson", "constant")), default="poisson", help="Arrivals of open loops."
)
@click.option(
    "--generators", type=click.IntRange(1), default=2, show_default=True, help="Processes that generate load."
)
@click.option("--peaks/--no-peaks", default=True, help="Measure peak rates with h2load.")
@click.option(
    "--targets",
    type=click.Path(dir_okay=False, path_type=Path),
    metavar="FILE",
    help="Targets to use instead of the built-in ones.",
)
@click.option("--check", is_flag=True, help="Fail if a target is missed or not measured.")
@click.option("--list", "is_list", is_flag=True, help="Show what would be measured, and exit.")
@click.option(
    "-o",
    "--output",
    type=click.Path(file_okay=False, path_type=Path),
    default=Path("bench-results"),
    show_default=True,
    metavar="FOLDER",
    help="For results.json, report.md, report.html and overview.svg.",
)
def run(*, output: Path, targets: Path | None, check: bool, is_list: bool, **given: Any) -> None:
    """Measure workloads on systems, and write results.json, report.md and report.html.

    By default Ringward is measured over a file and over PostgreSQL, with each peer whose program or address is given.

    Exit code: 0 if everything was measured and, with --check, every target is met; 1 if not.
    """
    _refuse_conflicts(given)
    _refuse_bad_p99(given)
    if given["aged"]:
        _refuse_unused("--aged", _NOT_WITH_AGED)
        if len(given["tuples"]) > 1 or min(given["tuples"], default=_MIN_AGED_TUPLES) < _MIN_AGED_TUPLES:
            raise click.UsageError(f"--aged takes one --tuples of at least {_MIN_AGED_TUPLES}")
    elif given["telemetry"]:
        _refuse_unused("--telemetry", _NOT_WITH_TELEMETRY)
    elif given["curve"]:
        _refuse_unused("--curve", _NOT_WITH_CURVE)
        if len(given["tuples"]) > 1:
            raise click.UsageError("--curve takes only one --tuples")
    elif given["lease"]:
        _refuse_unused("--lease", _NOT_WITH_LEASE)
    elif given["tenants"]:
        _refuse_unused("--tenants", _NOT_WITH_TENANTS)
    try:
        from ringward.bench.options import BenchOptions  # noqa: PLC0415 - see above
        from ringward.bench.report import overload, scale_out  # noqa: PLC0415 - see above
        from ringward.cli.bench_commands.bench_run import run_bench  # noqa: PLC0415 - see above
    except ModuleNotFoundError as error:
        give_up_without(error)
    benchmarks: dict[str, Mapping[str, Any]] = {
        "scale_out": scale_out.DEFAULTS,
        "overload": overload.DEFAULTS,
        "curve": _CURVE_DEFAULTS,
        "company": _COMPANY_DEFAULTS,
        "writes": _WRITES_DEFAULTS,
        "large": _LARGE_DEFAULTS,
        "jobs": _JOBS_DEFAULTS,
        "lease": _LEASE_DEFAULTS,
        "telemetry": _TELEMETRY_DEFAULTS,
        "aged": _AGED_DEFAULTS,
        "tenants": _TENANTS_DEFAULTS,
    }
    # A named benchmark has its own defaults. They replace only the options that the user did not give.
    defaults = next((each for name, each in benchmarks.items() if given[name]), {})
    source_of = click.get_current_context().get_parameter_source
    given |= {name: value for name, value in defaults.items() if source_of(name) is ParameterSource.DEFAULT}
    # click gives None or () for an option that is absent. Leave it out, so that the default of BenchOptions applies.
    options = BenchOptions(**{name: value for name, value in given.items() if value not in (None, ())})
    code = run_bench(options, output=output, targets_file=targets, is_check=check, is_list=is_list)
    raise click.exceptions.Exit(code)


@bench.command(short_help="Measure the outbox and list pages of an application.")
@click.option("--rows", type=click.IntRange(4_000), default=200_000, metavar="N", help="Documents; default 200000.")
@click.option(
    "--baseline",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    metavar="PROGRAM",
    help="Another build of ringward, whose lookups and writes are compared with.",
)
def application(*, rows: int, baseline: Path | None) -> None:
    """Measure the first load, the outbox and list pages of a SQLAlchemy application.

    It starts PostgreSQL and a node, and takes about three minutes.

    Exit code: 0 if every target is met, 1 if not.
    """
    try:
        from ringward.cli.bench_commands.bench_run import run_application  # noqa: PLC0415 - see above
    except ModuleNotFoundError as error:
        give_up_without(error)
    raise click.exceptions.Exit(run_application(rows=rows, baseline=baseline))


bench.add_command(checks)
bench.add_command(load)


@bench.command(short_help="Show what changed between two runs.")
@click.argument("before", type=click.Path(exists=True, path_type=Path))
@click.argument("after", type=click.Path(exists=True, path_type=Path))
def compare(before: Path, after: Path) -> None:
    """Show as Markdown which figures changed between two runs by more than noise.

    BEFORE and AFTER are folders written by `bench`, or files results.json.

    Exit code: 0 whether or not figures changed, 1 if a file cannot be read.
    """
    try:
        from ringward.bench.report.compare import compare_runs  # noqa: PLC0415 - see above
        from ringward.bench.results import InvalidResults, from_json  # noqa: PLC0415 - see above
    except ModuleNotFoundError as error:
        give_up_without(error)
    problems: list[str] = []
    runs = []
    for path in (before, after):
        file = path / "results.json" if path.is_dir() else path
        try:
            runs.append(from_json(decode_text(read_limited(file))))
        except (InvalidResults, OSError, ValueError) as error:
            problems.append(f"{file}: {error}")
    if problems:
        give_up(*problems)
    click.echo(compare_runs(*runs))


def _refuse_conflicts(given: Mapping[str, Any]) -> None:
    """Raise UsageError if the options of ``run`` don't fit together."""
    if given["overload"] and (given["scale_out"] or given["rate"]):
        raise click.UsageError("--overload excludes --scale-out and --rate")
    if given["company"] and (given["overload"] or given["scale_out"]):
        raise click.UsageError("--company excludes --overload and --scale-out")
    if given["writes"] and (given["company"] or given["overload"] or given["scale_out"]):
        raise click.UsageError("--writes excludes --company, --overload and --scale-out")
    others = ("writes", "company", "overload", "scale_out", "cpu_limit")
    if given["large"] and any(given[name] for name in others):
        raise click.UsageError("--large excludes --writes, --company, --overload, --scale-out and --cpu-limit")
    if given["jobs"] and any(given[name] for name in ("large", *others)):
        raise click.UsageError("--jobs excludes --large, --writes, --company, --overload, --scale-out and --cpu-limit")
    if given["keep"] and not given["large"]:
        raise click.UsageError("--keep needs --large")
    if given["postgres_settings"] and (given["large"] or given["jobs"]):
        raise click.UsageError("--postgres-setting excludes --large and --jobs, which set up their own servers")
    if given["database_delay"] == 0 and not (given["writes"] or given["curve"]):
        raise click.UsageError(
            "--database-delay 0 needs --writes or --curve; for a local database, name a system without -away"
        )
    # "not >=" rather than "<", so that nan is refused too.
    if given["cpu_limit"] and not given["cpu_limit"] >= _MIN_CPU_LIMIT:
        raise click.UsageError(f"--cpu-limit must be 0 or at least {_MIN_CPU_LIMIT}, got {given['cpu_limit']}")


def _refuse_bad_p99(given: Mapping[str, Any]) -> None:
    """Raise UsageError if ``--p99`` is no limit, or is given with an option that shapes the load in another way."""
    if given["p99"] is None:
        return
    # "not >" rather than "<=", so that nan is refused too.
    if not given["p99"] > 0:
        raise click.UsageError(f"--p99 must be above 0, got {given['p99']}")
    for name in ("rate", "cpu_limit", "large", "jobs", "writes", "company", "overload", "scale_out"):
        if given[name]:
            raise click.UsageError(f"--p99 excludes --{name.replace('_', '-')}")


def _refuse_unused(benchmark: str, unused: tuple[str, ...]) -> None:
    """Raise UsageError if an option is given that the benchmark would ignore."""
    context = click.get_current_context()
    for option in context.command.params:
        if option.name not in unused:
            continue
        if context.get_parameter_source(option.name) is not ParameterSource.DEFAULT:
            raise click.UsageError(f"{benchmark} excludes {option.opts[-1]}")
