"""The chart's generated files are up to date, and the links of its README and its values work."""

from __future__ import annotations

import json
import re
import tomllib

import pytest
import yaml

from helm import generate, values_file
from helm.schema import CONSTRAINTS, SET_BY_CHART, schema_of, settable
from helm.values_file import ChartValue, Undocumented, entries
from ringward.config.setting import Secrecy
from ringward.config.settings_table import SETTINGS
from ringward.config.sources import ENV_PREFIX
from tests.support.chart import CHART, ROOT, VALUE_FILES, rendered


def test_generated_files_are_up_to_date() -> None:
    for path, text in generate.generated().items():
        assert path.read_text(encoding="utf-8") == text, "run `python -m helm.generate`"


def test_a_value_is_read_with_its_comment_and_its_default() -> None:
    text = "# Of all.\na:\n  # One,\n  # two.\n  b: {c: 1}\n# Last.\nd: []\n"
    assert entries(text) == [
        ChartValue(("a",), "Of all.", is_section=True),
        ChartValue(("a", "b"), "One, two.", default={"c": 1}),
        ChartValue(("d",), "Last.", default=[]),
    ]


def test_a_value_without_a_comment_is_rejected() -> None:
    with pytest.raises(Undocumented, match=r"values.yaml:4: c has no comment"):
        entries("a:\n  # One.\n  b: 1\n  c: 2\n")


def test_a_list_without_constraints_is_rejected() -> None:
    with pytest.raises(ValueError, match="x: what it may be must be told"):
        schema_of([*values_file.entries(values_file.PATH.read_text("utf-8")), ChartValue(("x",), "X.", default=[])])


def test_constraints_for_unknown_values_are_rejected() -> None:
    with pytest.raises(ValueError, match="values there are not"):
        schema_of([])


def test_every_setting_is_open_to_config_or_managed_by_the_chart_or_a_secret() -> None:
    keys, managed = {setting.key for setting in SETTINGS}, set()
    for decided in SET_BY_CHART:
        matching = {key for key in keys if (key.startswith(decided) if decided.endswith(".") else key == decided)}
        assert matching, decided
        managed |= matching
    secret = {one.key: ENV_PREFIX + one.env_suffix for one in SETTINGS if one.secrecy is not Secrecy.OPEN}
    values = json.loads((CHART / "values.schema.json").read_text("utf-8"))["properties"]
    open_keys = keys.intersection(_schema_keys(values["config"]))
    assert open_keys == keys - managed - secret.keys()
    assert values["secretEnv"]["properties"].keys() == set(secret.values())
    assert {"service.watch.enabled", "database.garbage_collection.window", "distributed.weight"} <= open_keys


@pytest.mark.extended
@pytest.mark.parametrize("file", VALUE_FILES)
def test_rendered_settings_are_managed_by_the_chart_or_the_size(file: str) -> None:
    """So `config` can overrule nothing but the size."""
    by_size = {"database.max_connections"}
    by_size |= {f"service.permission.cache.{name}" for name in ("max_cost", "number_of_counters")}
    given = set(_keys(yaml.safe_load((CHART / "values" / f"{file}.yaml").read_text("utf-8")).get("config", {})))
    open_keys = {setting.key for setting in settable()}
    assert set(_keys(rendered(file).config)) & open_keys <= by_size | given


def _keys(section: dict[str, object], above: str = "") -> list[str]:
    found = []
    for name, value in section.items():
        found += _keys(value, f"{above}{name}.") if isinstance(value, dict) else [above + name]
    return found


def test_the_schema_covers_exactly_the_chart_values() -> None:
    schema = json.loads((CHART / "values.schema.json").read_text("utf-8"))
    values = yaml.safe_load((CHART / "values.yaml").read_text("utf-8"))
    assert schema["additionalProperties"] is False
    assert schema["properties"].keys() == values.keys() | {"enabled", "global"}
    assert CONSTRAINTS.keys() <= set(_schema_keys(schema))


def _schema_keys(schema: dict[str, object], above: str = "") -> list[str]:
    found = []
    properties = schema.get("properties", {})
    assert isinstance(properties, dict)
    for name, below in properties.items():
        found += [above + name, *_schema_keys(below, f"{above}{name}.")]
    return found


def test_chart_version_equals_the_package_version() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text("utf-8"))
    assert chart["appVersion"] == chart["version"] == project["version"]


def test_links_of_the_readme_and_the_values_resolve() -> None:
    readme = (CHART / "README.md").read_text("utf-8")
    headings = {
        re.sub(r"[^a-z0-9 -]", "", line.lstrip("# ").lower()).replace(" ", "-")
        for line in readme.splitlines()
        if line.startswith("#")
    }
    in_readme = re.findall(r"\]\((?!https:)([^)]+)\)", readme)
    in_values = re.findall(r"(?:README|\.\./[\w./]+)\.md(?:#[\w-]+)?", values_file.PATH.read_text("utf-8"))
    assert in_values
    for target in in_readme + [link.removeprefix("README.md") for link in in_values]:
        path, _, anchor = target.partition("#")
        if path:
            assert (CHART / path).exists(), target
        else:
            assert anchor in headings, target
