"""The modelling guide quotes the examples as they are, and these pass without warnings."""

import re
from textwrap import indent

import pytest
import yaml

from tests.support.programs import ROOT
from tests.support.validation_files import run

SECTIONS = (ROOT / "docs/guides/modelling.md").read_text("utf-8").split("\n## ")
EXAMPLES = sorted((ROOT / "examples").glob("*.yaml"))
PATTERNS = [path for path in EXAMPLES if not path.name.startswith(("authzen-", "drive."))]


@pytest.mark.parametrize("path", EXAMPLES, ids=lambda path: path.stem)
def test_an_example_passes_without_warnings(path):
    result = run(path)
    assert (result.exit_code, result.stderr) == (0, ""), result.output


@pytest.mark.parametrize("path", PATTERNS, ids=lambda path: path.stem)
def test_the_guide_quotes_each_pattern_under_its_title(path):
    text = path.read_text("utf-8")
    [section] = [each for each in SECTIONS if f"(../../examples/{path.name})" in each]
    assert text.startswith(f"# {section.splitlines()[0]}\n")
    [excerpt] = re.findall(r"```perm\n(.*?)```", section, re.DOTALL)
    schema = yaml.safe_load(text)["schema"]
    assert excerpt in schema or indent(excerpt, "  ") in schema
