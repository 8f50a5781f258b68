"""``--seed`` gives other random choices, and the same ones again."""

import re
import sys

import pytest

from tests.support.installing import run
from tests.support.programs import ROOT

SAMPLE = """
import random
from hypothesis import given, settings, strategies
from tests.support.seeds import seeded

def test_draws():
    examples = []

    @settings(max_examples=5)
    @given(strategies.integers())
    def draw(number):
        examples.append(number)

    draw()
    print(f"<{examples}> <{seeded(1).random()}> <{random.random()}>")
"""


@pytest.mark.extended
def test_a_seed_varies_each_source_of_randomness_and_repeats_it(tmp_path):
    (tmp_path / "test_sample.py").write_text(SAMPLE)

    def draws(seed):
        options = ("-qs", "-c", ROOT / "pyproject.toml", "-p", "tests.conftest", "-p", "no:schemathesis")
        variables = {"CI": "true", "HYPOTHESIS_STORAGE_DIRECTORY": str(tmp_path)}
        output = run(sys.executable, "-m", "pytest", *options, f"--seed={seed}", tmp_path, **variables)
        assert f"--seed {seed}" in output
        return re.findall("<.*?>", output)

    first = draws(5)
    assert draws(5) == first
    assert len({*first, *draws(6)}) == 6
