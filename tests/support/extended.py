"""A pytest plugin that divides the tests into three tiers: quick (no marker), ``slow`` and ``extended``.

``--quick`` leaves out the marked tests, and gives property tests a twentieth of their examples. ``--slow`` adds the
slow tests again, and ``--examples`` sets another factor. A test with both markers is extended. A test fails when it
starts a program that its tier does not install.
"""

from __future__ import annotations

import os
import shlex
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from hypothesis import settings

_TIERS = ("quick", "slow", "extended")
PROGRAMS = {"go": "slow", "npm": "slow"} | dict.fromkeys(
    """
    actionlint buildah cargo chromedriver chromium consul debootstrap dnsmasq envoy etcd h2spec helm ip java
    kube-apiserver kubectl micromamba mvn nginx nvim pgbouncer podman prometheus promtool
    """.split(),  # noqa: SIM905 - easier to add to
    "extended",
)
"""The programs that quick tests may not start, each with the first tier that may."""

_QUICK_FACTOR = 0.05
_MIN_EXAMPLES = 2
_SETTINGS = "_hypothesis_internal_use_settings"  # profiles do not override @settings, and there is no public way
_LEFT_OUT = pytest.StashKey[dict[str, int]]()
_NOTES = {
    "extended": "Extended tests left out: {} or more. make test-all runs them.",
    "slow": "Slow tests left out: {}. make test SLOW=1 runs them.",
}

_above: list[str] = []  # the tiers above that of the running test
_factor = [1.0]


def require_marker(what: str) -> None:
    """Fail the running test unless it is marked ``extended``. what: the thing it needs, for the message."""
    if _above:
        pytest.fail(_complaint(what, "extended"))


def if_slow(*values: object) -> list[Any]:
    """Values of one parameter with which a test is slow."""
    return [pytest.param(each, marks=pytest.mark.slow) for each in values]


def if_extended(*values: object) -> list[Any]:
    """Values of one parameter with which a test is extended."""
    return [pytest.param(each, marks=pytest.mark.extended) for each in values]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--quick", action="store_true", help="leave out slow and extended tests; run fewer examples")
    parser.addoption("--slow", action="store_true", help="with --quick, keep the slow tests")
    parser.addoption("--examples", type=float, metavar="FACTOR", help="multiply the examples of properties by this")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "slow: takes seconds, or needs Node.js or Go; left to .ci/run")
    config.addinivalue_line("markers", "extended: needs other programs or root, or runs long; left to make test-all")
    _factor[:] = [config.getoption("examples") or (_QUICK_FACTOR if config.getoption("quick") else 1.0)]


@pytest.hookimpl(trylast=True)  # after -k and -m, so that only tests that were asked for count as left out
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.getoption("quick"):
        counts = config.stash[_LEFT_OUT] = getattr(config, "workeroutput", {})["left_out"] = {}
        for marker in ["extended"] if config.getoption("slow") else _NOTES:
            if left_out := [item for item in items if item.get_closest_marker(marker)]:
                items[:] = [item for item in items if not item.get_closest_marker(marker)]
                config.hook.pytest_deselected(items=left_out)
                counts[marker] = len(left_out)
    for holder, name in {place for item in items if (place := _place_of_settings(item))}:
        setattr(holder, name, scaled(getattr(holder, name)))


def scaled(full: settings) -> settings:
    """The settings of a property for this run. Only tests that call ``run_state_machine_as_test`` need to ask."""
    return settings(full, max_examples=_scaled_count(full.max_examples))


@pytest.fixture(scope="session")
def rounds() -> Callable[[int], range]:
    """``range`` for a test that repeats its steps to provoke a race: their number is scaled like that of examples."""
    return lambda full: range(_scaled_count(full))


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: Any) -> None:
    """With xdist, only the workers collect."""
    node.config.stash[_LEFT_OUT] = getattr(node, "workeroutput", {}).get("left_out", {})


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    for marker, count in config.stash.get(_LEFT_OUT, {}).items():
        terminalreporter.write_line(_NOTES[marker].format(count))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    tier = next(filter(item.get_closest_marker, reversed(_TIERS)), "quick")
    _above[:] = _TIERS[_TIERS.index(tier) + 1 :]
    try:
        return (yield)
    finally:
        _above.clear()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown() -> None:
    """Shared fixtures end with whichever test comes last, even if an extended one started them."""
    _above.clear()


@pytest.fixture(scope="session", autouse=True)
def _guarded_programs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Check each program that a test starts. What that program starts in turn finds stand-ins that fail in its PATH."""
    stand_ins = {tier: tmp_path_factory.mktemp(tier) for tier in _TIERS[1:]}
    for name, tier in PROGRAMS.items():
        (stand_ins[tier] / name).write_text(f"#!/bin/sh\necho {shlex.quote(_complaint(name, tier))} >&2\nexit 127\n")
        (stand_ins[tier] / name).chmod(0o755)
    start, usual_path = subprocess.Popen.__init__, os.environ["PATH"]

    def guarded_start(process: subprocess.Popen[Any], args: Any, *more: Any, **options: Any) -> None:
        if _above:
            program = Path(os.fsdecode(args if isinstance(args, str | bytes | os.PathLike) else args[0])).name
            if PROGRAMS.get(program) in _above:
                pytest.fail(_complaint(program, PROGRAMS[program]))
            environment = os.environ if options.get("env") is None else options["env"]
            if environment.get("PATH") == usual_path:  # a PATH of the test's own stays as it is
                path = os.pathsep.join([*(str(stand_ins[tier]) for tier in _above), usual_path])
                options["env"] = {**environment, "PATH": path}
        start(process, args, *more, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(subprocess.Popen, "__init__", guarded_start)
        yield


def _scaled_count(full: int) -> int:
    return max(min(full, _MIN_EXAMPLES), round(full * _factor[0]))


def _place_of_settings(item: pytest.Item) -> tuple[object, str] | None:
    """The object and the attribute that hold the settings of a property test or a state machine."""
    test = getattr(item, "function", None)
    if hasattr(test, _SETTINGS):
        return test, _SETTINGS
    case = getattr(item, "cls", None)
    return (case, "settings") if isinstance(getattr(case, "settings", None), settings) else None


def _complaint(what: str, tier: str) -> str:
    return f"this test needs {what}, which make test does not provide: mark it with @pytest.mark.{tier}"
