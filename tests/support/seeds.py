"""A pytest plugin: ``--seed N`` changes the order of tests, the examples of properties, and fuzzers and histories.

Without the option every run is the same.
"""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import settings

_run_seed: list[int] = []


def seeded(seed: int | str) -> Random:
    """``Random(seed)``, which ``--seed`` varies. For tests that must pass with any seed."""
    return Random(f"{_run_seed[0]} {seed}" if _run_seed else seed)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--seed", type=int, metavar="N", help="vary the order, properties, fuzzers and histories")


@pytest.hookimpl(tryfirst=True)  # before the plugins whose options it sets
def pytest_configure(config: pytest.Config) -> None:
    if (seed := config.getoption("seed")) is not None:
        _run_seed[:] = [seed]
        settings.register_profile("seeded", settings(), derandomize=False)
        vars(config.option).update(randomly_seed=seed, hypothesis_seed=str(seed), hypothesis_profile="seeded")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if _run_seed:
        terminalreporter.write_line(f"To repeat this run, pass --seed {_run_seed[0]} and the same --examples.")
