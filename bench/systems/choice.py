"""Selects the systems that a run measures.

``ringward`` is one node over the embedded store, and ``ringward-postgres`` one over PostgreSQL. The suffix ``-away``
adds network latency before the database, and ``-baseline`` runs another build of the program. ``-all``, ``-auto`` and
``-costly`` set ``distributed.forward``. ``ringward-no-ring`` is several nodes over one database, in no cluster.
``-lease`` turns the read lease on, and ``-grpcio`` serves gRPC without the native transport.
``spicedb-stale`` is a second SpiceDB with its default consistency, measured only if it is named.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from ringward.bench.options import BenchOptions
from ringward.bench.systems.ringward import RingKind, RingwardSystem
from ringward.bench.systems.system import BenchSystem
from ringward.version import install_command

RINGWARD = (
    "ringward",
    "ringward-postgres",
    "ringward-postgres-away",
    "ringward-postgres-lease",
    "ringward-postgres-grpcio",
    "ringward-cluster",
    "ringward-cluster-away",
    "ringward-cluster-all",
    "ringward-cluster-auto",
    "ringward-cluster-costly",
    "ringward-no-ring",
)
PEERS = ("permify", "spicedb", "openfga")

_STALE_SPICEDB = "spicedb-stale"
_SINGLE_NODES = RINGWARD[:5]
_ADDRESS = re.compile(r"[^/\s]+:[0-9]+")
_RINGS: dict[str, RingKind] = {
    "ringward-cluster-all": "all",
    "ringward-cluster-auto": "auto",
    "ringward-cluster-costly": "costly",
    "ringward-no-ring": "none",
}


def choose_systems(options: BenchOptions) -> Sequence[BenchSystem]:
    """Return the systems that the options name, and each peer whose program or address is given.

    If the options name none, Ringward runs as a single node over each of the two stores.

    Raises:
        ValueError: A name is unknown, or a system lacks its program.
    """
    peers = [name for name in PEERS if getattr(options, name)]
    names = list(dict.fromkeys((*(options.systems or RINGWARD[:2]), *peers)))
    # Pair systems with their baselines, unless the user has named the baselines to measure.
    if options.baseline is not None and not any(name.endswith("-baseline") for name in names):
        paired = RINGWARD if options.overload or options.writes else _SINGLE_NODES
        names = [each for name in names for each in ((name, f"{name}-baseline") if name in paired else (name,))]
    return [system for name in names for system in _systems(name, options)]


def _systems(name: str, options: BenchOptions) -> Sequence[BenchSystem]:
    """Return the systems for one name: one for each cluster size, or else a single one."""
    if name in (*PEERS, _STALE_SPICEDB):
        return (_peer(name, options),)
    kind = name.removesuffix("-baseline")
    is_baseline = kind != name
    if kind not in RINGWARD:
        raise ValueError(f"there is no system {name!r}; there are {', '.join((*RINGWARD, *PEERS, _STALE_SPICEDB))}")
    if is_baseline and options.baseline is None:
        raise ValueError(f"{name} needs the program of another build: --baseline")
    # The runner then puts the delay proxy before the shared server, so an -away system would be delayed twice.
    if options.delays_all_systems and kind.endswith("-away"):
        flag = "--curve" if options.curve else "--writes"
        raise ValueError(f"with {flag}, --database-delay applies to every system; use {name.replace('-away', '')}")
    if options.transport and kind.endswith("-grpcio"):
        raise ValueError(f"{name} excludes --transport")
    transport = (f"--grpc-transport={options.transport}",) if options.transport else ()
    return [
        RingwardSystem(
            has_postgres=kind != "ringward",
            cluster_size=nodes,
            has_lease=kind.endswith("-lease"),
            uses_grpcio=kind.endswith("-grpcio"),
            ring=_RINGS.get(kind, "default"),
            database_delay_ms=options.database_delay if kind.endswith("-away") else 0.0,
            baseline=options.baseline.absolute() if options.baseline and is_baseline else None,
            options=(*transport, *options.serve_options),
        )
        for nodes in ((0,) if kind in _SINGLE_NODES else options.nodes)
    ]


def _peer(name: str, options: BenchOptions) -> BenchSystem:
    """Return a peer, importing its client only now, since that may not be installed."""
    if not (given := getattr(options, name.removesuffix("-stale"))):
        raise ValueError(f"{name} is measured if its program or its address is given")
    where = given if _ADDRESS.fullmatch(given) else Path(given)
    if name == _STALE_SPICEDB and isinstance(where, str):
        raise ValueError(f"{name} needs a server of its own: give the program, not the address {where}")
    try:
        if name == "openfga":
            from ringward.bench.systems.openfga import openfga  # noqa: PLC0415

            return openfga(where)
        if name in ("spicedb", _STALE_SPICEDB):
            from ringward.bench.systems.spicedb import spicedb  # noqa: PLC0415

            return spicedb(where, options.spicedb_key, is_exact=name == "spicedb")
    except ModuleNotFoundError as error:
        raise ValueError(f"{name} needs {error.name}: {install_command('bench')}") from error
    from ringward.bench.systems.permify import permify  # noqa: PLC0415

    return permify(where)
