"""Files of targets are read, and errors name the place of a wrong value."""

from __future__ import annotations

from pathlib import Path

import pytest

from ringward.bench.options import BenchOptions
from ringward.bench.report.targets import TARGETS, InvalidTargets, Targets, read_targets
from ringward.bench.systems.choice import PEERS, RINGWARD
from ringward.bench.workloads.catalogue import choose_workloads
from tests.support.bench_results import row

GOOD = """
[[target]]
workload = "mixed"
system = "ringward"
parameters = { writes = 0 }
loop = "open"
rate_per_s = 1_000
at_most = { p99_ms = 7 }
at_least = { per_s = 900 }
against = [{ system = "openfga", figure = "cpu_us", at_most = 0.5 }]
source = "a reason"

[[measure]]
measure = "ringward: start to ready, s"
at_most = 1.5
source = "another"
"""


def read(folder: Path, text: str) -> Targets:
    path = folder / "targets.toml"
    path.write_text(text, encoding="utf-8")
    return read_targets(path)


def complaint(folder: Path, text: str) -> str:
    with pytest.raises(InvalidTargets) as caught:
        read(folder, text)
    return str(caught.value)


def test_all_target_fields_are_parsed(tmp_path: Path) -> None:
    found = read(tmp_path, GOOD)
    (target,), (measure,) = found.target, found.measure
    assert (target.workload, target.system, target.rate_per_s) == ("mixed", "ringward", 1_000.0)
    assert (target.at_most, target.at_least) == ({"p99_ms": 7.0}, {"per_s": 900.0})
    assert (target.against[0].system, target.against[0].at_most, target.against[0].otherwise) == ("openfga", 0.5, None)
    assert (measure.measure, measure.at_most) == ("ringward: start to ready, s", 1.5)


def test_an_empty_target_list_is_valid(tmp_path: Path) -> None:
    assert read(tmp_path, "") == Targets([], [])


@pytest.mark.parametrize(
    ("replaced", "by", "said"),
    [
        ('workload = "mixed"', "", "target 1 (ringward): missing 'workload'"),
        ('source = "a reason"', "", "target 1 (mixed, ringward): missing 'source'"),
        ("rate_per_s = 1_000", 'rate_per_s = "fast"', "target 1 (mixed, ringward).rate_per_s: expected"),
        ('loop = "open"', 'loop = "ajar"', "target 1 (mixed, ringward).loop: expected 'open' or 'closed'"),
        ("p99_ms", "p98_ms", "target 1 (mixed, ringward).at_most.p98_ms: expected one of p50_ms, p90_ms"),
        ("p99_ms = 7", "p99_ms = 0", "target 1 (mixed, ringward).at_most.p99_ms: expected more than 0, got 0.0"),
        ("p99_ms = 7", "per_s = 7", "target 1 (mixed, ringward).at_most.per_s: expected one of p50_ms"),
        ("per_s = 900", "p50_ms = 9", "target 1 (mixed, ringward).at_least.p50_ms: expected one of per_s"),
        ("per_s = 900", "per_s = inf", "target 1 (mixed, ringward).at_least.per_s: expected a finite number"),
        ('"cpu_us"', '"cpu"', "target 1 (mixed, ringward).against[0].figure: expected one of"),
        ("at_most = 0.5 }", "at_most = -1 }", "target 1 (mixed, ringward).against[0].at_most: expected more than 0"),
        ("at_most = 0.5 }", "at_most = 0.5, otherwise = 0 }", "against[0].otherwise: expected more than 0"),
        ("at_most = 0.5 }", "atmost = 0.5 }", "target 1 (mixed, ringward).against[0]: unknown 'atmost'"),
        ("at_most = 0.5 }", "at_least = 2 }", "against[0].figure: expected one of per_s"),
        ("at_most = 0.5 }", "at_most = 3, at_least = 2 }", "against[0]: give at_most or at_least, not both"),
        (", at_most = 0.5 }", " }", "against[0].at_most: expected more than 0"),
        ("at_most = 1.5", "at_most = -1", "measure 1 (ringward: start to ready, s).at_most: expected at least 0"),
        ("at_most = 1.5", "", "measure 1 (ringward: start to ready, s): missing 'at_most'"),
        ("[[measure]]", "[[measures]]", "unknown 'measures'; there are [[target]] and [[measure]]"),
        ("[[measure]]", "[measure]", "measure: expected [[measure]], got"),
        ("[[measure]]", "[[measure", "targets.toml: "),
    ],
)
def test_errors_name_their_location(tmp_path: Path, replaced: str, by: str, said: str) -> None:
    assert replaced in GOOD
    message = complaint(tmp_path, GOOD.replace(replaced, by, 1))
    assert said in message
    assert str(tmp_path / "targets.toml") in message


def test_a_target_without_a_limit_is_rejected(tmp_path: Path) -> None:
    text = '[[target]]\nworkload = "cached"\nsystem = "ringward"\nsource = "why"\n'
    assert "target 1 (cached, ringward): sets no limit" in complaint(tmp_path, text)


def test_a_number_instead_of_a_table_is_rejected(tmp_path: Path) -> None:
    assert "target 1: expected a table, got 3" in complaint(tmp_path, "target = [3]")


def test_invalid_utf8_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "targets.toml"
    path.write_bytes(b"\xff\xfe")
    with pytest.raises(InvalidTargets, match=r"targets\.toml"):
        read_targets(path)


def test_a_missing_file_raises_file_not_found(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        read_targets(tmp_path / "none.toml")


def test_a_target_selects_rows_only_by_its_given_fields(tmp_path: Path) -> None:
    (target,) = read(tmp_path, GOOD).target
    parameters = {"writes": 0, "tuples": 10}
    assert target.applies_to(row("mixed", parameters=parameters, loop="open", rate_per_s=1_000.0))
    assert target.applies_to(row("mixed", parameters={"writes": 0.0}, loop="open", rate_per_s=1_000.0))
    assert not target.applies_to(row("mixed", "openfga", parameters=parameters, loop="open", rate_per_s=1_000.0))
    assert not target.applies_to(row("cached", parameters=parameters, loop="open", rate_per_s=1_000.0))
    assert not target.applies_to(row("mixed", parameters={"writes": 0.01}, loop="open", rate_per_s=1_000.0))
    assert not target.applies_to(row("mixed", parameters={}, loop="open", rate_per_s=1_000.0))
    assert not target.applies_to(row("mixed", parameters=parameters, loop="open", rate_per_s=2_000.0))
    assert not target.applies_to(row("mixed", parameters=parameters, rate_per_s=1_000.0))


def test_shipped_targets_are_valid_and_name_known_systems() -> None:
    found = read_targets()
    others = {against.system for target in found.target for against in target.against}
    assert {target.system for target in found.target} <= set(RINGWARD)
    of_telemetry = ("unsampled", "production")
    assert {each.measure.partition(":")[0] for each in found.measure} <= {*RINGWARD, "ringward-*", *of_telemetry}
    assert others <= {*RINGWARD, *(f"{name}-baseline" for name in RINGWARD), *PEERS}


@pytest.mark.parametrize("name", [None, "scale-out", "overload", "company", "writes", "local-writes"])
def test_each_of_our_targets_selects_something_a_run_measures(name: str | None) -> None:
    flags = [name.removeprefix("local-").replace("-", "_")] if name else []
    options = BenchOptions(tuples=(100_000, 10_000_000), **dict.fromkeys(flags, True))
    rows = [
        row(
            each.name,
            target_system,
            parameters={**each.parameters, "nodes": nodes} if "cluster" in target_system else each.parameters,
            loop="closed" if each.rate_per_s is None else "open",
            rate_per_s=each.rate_per_s,
            callers=each.callers,
        )
        for each in choose_workloads(options)
        for nodes in (3, 6)
        for target_system in RINGWARD
    ]
    idle = [target for target in read_targets().of_benchmark(name).target if not any(map(target.applies_to, rows))]
    assert idle == []


def test_our_targets_are_shipped_beside_the_benchmarks() -> None:
    assert TARGETS.name == "targets.toml"
    assert TARGETS.parent.name == "bench"


def test_a_file_that_names_no_benchmark_applies_to_each(tmp_path: Path) -> None:
    assert read(tmp_path, GOOD).of_benchmark("scale-out") == read(tmp_path, GOOD)
