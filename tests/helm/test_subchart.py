"""The chart as a dependency of another one, with all that Helm passes to it."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.chart import CHART, Refused, copied, rendered, values_file

pytestmark = pytest.mark.extended


def parent_chart(folder: Path, **dependency: Any) -> Path:
    copied(CHART, folder / "charts" / "ringward")
    ours = {"name": "ringward", "version": "*", **dependency}
    chart = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [ours]}
    aurora = yaml.safe_load(values_file("aurora").read_text()) | {"authn": {"method": "none"}}
    values = {dependency.get("alias", "ringward"): aurora}
    (folder / "Chart.yaml").write_text(yaml.safe_dump(chart))
    (folder / "values.yaml").write_text(yaml.safe_dump(values))
    return folder


def test_a_condition_or_a_tag_switches_the_chart(tmp_path: Path) -> None:
    chart = parent_chart(tmp_path, condition="ringward.enabled", tags=["authz"])
    shared = {"global": {"enabled": False, "registry": {"secrets": [{"name": "a"}], "url": None}}}
    assert rendered(chart=chart, ringward__enabled=True, **shared).objects == rendered("aurora").objects
    assert not rendered(chart=chart, ringward__enabled=False).objects
    assert not rendered(chart=chart, tags__authz=False).objects


def test_a_chart_that_is_disabled_without_a_condition_is_refused(tmp_path: Path) -> None:
    with pytest.raises(Refused, match=r"condition: ringward\.enabled"):
        rendered(chart=parent_chart(tmp_path), ringward__enabled=False)


@pytest.mark.parametrize(("alias", "name"), [("authz", "ringward-authz"), ("shop_AuthZ", "ringward-shop-authz")])
def test_an_alias_gives_valid_names(tmp_path: Path, alias: str, name: str) -> None:
    assert rendered(chart=parent_chart(tmp_path, alias=alias)).one("Deployment")["metadata"]["name"] == name
