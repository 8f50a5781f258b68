"""Options choose the systems that a run measures."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import pytest

from ringward.bench.options import BenchOptions
from ringward.bench.systems.choice import choose_systems
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.systems.system import PeerProgram

PEERS = {"openfga": "/opt/openfga", "permify": "permify.example:3478", "spicedb": "./spicedb"}
FILE, POSTGRES = RingwardSystem(), RingwardSystem(has_postgres=True)
PROGRAM = Path("/opt/ringward")


def chosen(*systems: str, **options: Any) -> list[object]:
    return list(choose_systems(BenchOptions(systems=systems, **options)))


def names(*systems: str, **options: Any) -> list[str]:
    return [system.name for system in choose_systems(BenchOptions(systems=systems, **options))]


def test_by_default_one_node_is_measured_over_either_store() -> None:
    assert chosen() == [FILE, POSTGRES]


def test_each_peer_that_is_given_is_measured_as_a_program_or_at_an_address() -> None:
    peers = chosen(**PEERS, spicedb_key="sesame")[2:]
    assert all(isinstance(peer, PeerProgram) for peer in peers)
    assert [(peer.name, peer.where) for peer in peers if isinstance(peer, PeerProgram)] == [
        ("permify", "permify.example:3478"),
        ("spicedb", Path("spicedb")),
        ("openfga", Path("/opt/openfga")),
    ]


def test_named_systems_are_measured_in_that_order() -> None:
    assert names("openfga", "ringward", openfga="/opt/openfga") == ["openfga", "ringward"]


def test_a_cluster_is_measured_in_each_size_and_options_are_for_all_nodes() -> None:
    options = ("--grpc-transport=native", "--more")
    systems = choose_systems(
        BenchOptions(
            systems=("ringward", "ringward-cluster"), nodes=(2, 3), transport="native", serve_options=("--more",)
        )
    )
    assert systems == [
        RingwardSystem(options=options),
        RingwardSystem(has_postgres=True, cluster_size=2, options=options),
        RingwardSystem(has_postgres=True, cluster_size=3, options=options),
    ]
    assert [system.parameters for system in systems] == [{}, {"nodes": 2}, {"nodes": 3}]


def test_another_build_is_measured_beside_each_single_node_unless_a_baseline_is_named() -> None:
    assert chosen(baseline=PROGRAM) == [
        *(FILE, RingwardSystem(baseline=PROGRAM)),
        *(POSTGRES, RingwardSystem(has_postgres=True, baseline=PROGRAM)),
    ]
    assert names("ringward-cluster", "ringward-postgres", nodes=(2,), baseline=PROGRAM) == [
        *("ringward-cluster", "ringward-postgres", "ringward-postgres-baseline")
    ]
    assert chosen("ringward", "ringward-cluster-away-baseline", nodes=(2,), baseline=PROGRAM) == [
        FILE,
        RingwardSystem(has_postgres=True, cluster_size=2, database_delay_ms=1.0, baseline=PROGRAM),
    ]


def test_the_delay_of_the_database_can_be_chosen() -> None:
    systems = ("ringward-postgres-away", "ringward-cluster-away")
    assert names(*systems, nodes=(3,)) == list(systems)
    assert chosen(*systems, nodes=(3,), database_delay=2.5) == [
        RingwardSystem(has_postgres=True, database_delay_ms=2.5),
        RingwardSystem(has_postgres=True, cluster_size=3, database_delay_ms=2.5),
    ]


@pytest.mark.parametrize(
    ("system", "message"),
    [
        ("ringwart", "no system 'ringwart'; there are ringward, "),
        ("ringward-baseline", "ringward-baseline needs the program of another build"),
        ("openfga-baseline", "no system 'openfga-baseline'"),
        ("permify", "permify is measured if its program or its address is given"),
    ],
)
def test_a_wrong_choice_is_an_error(system: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        chosen(system)


@pytest.mark.parametrize(("peer", "client"), [("openfga", "openfga_sdk"), ("spicedb", "authzed")])
def test_a_peer_needs_its_client(peer: str, client: str, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in sys.modules if name.startswith(("ringward.bench.systems.", client))]:
        monkeypatch.delitem(sys.modules, name)
    monkeypatch.setitem(sys.modules, client, None)
    with pytest.raises(ValueError, match=rf"{peer} needs {client}.*: .*pip install .*\[bench\]'"):
        chosen(**{peer: "somewhere:1"})


def test_spicedb_is_measured_with_stale_answers_only_if_named_and_as_a_program():
    assert names("spicedb-stale", spicedb="./spicedb") == ["spicedb-stale", "spicedb"]
    with pytest.raises(ValueError, match="needs a server of its own"):
        chosen("spicedb-stale", spicedb="localhost:50051")
