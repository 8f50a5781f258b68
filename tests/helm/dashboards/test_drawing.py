from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest

from helm.dashboards.drawing import draw
from helm.dashboards.panels import Dashboard, Panel, PanelQuery, PanelRow, PanelStyle, Unit

PANEL = Panel("Nodes", "Three.", "Look for the third.", (PanelQuery("up{<nodes>}", "{{instance}}"),), Unit.BYTES)


def drawn(*panels: Panel, picks_rpc: bool = False) -> dict[str, Any]:
    page: dict[str, Any] = json.loads(
        draw(Dashboard("x", "X", "Shows x.", (PanelRow("Row", panels),), picks_rpc=picks_rpc))
    )
    return page


def only(panel: Panel) -> dict[str, Any]:
    _, found = drawn(panel)["panels"]
    return dict(found)


def steps(panel: Panel) -> list[tuple[float | None, str]]:
    return [
        (step.get("value"), step["color"]) for step in only(panel)["fieldConfig"]["defaults"]["thresholds"]["steps"]
    ]


def test_a_panel_is_described_and_queries_the_selected_nodes() -> None:
    panel = only(PANEL)
    assert panel["title"] == "Nodes"
    assert panel["description"] == "**Healthy:** Three.\n\n**Otherwise:** Look for the third."
    assert panel["fieldConfig"]["defaults"]["unit"] == "bytes"
    (target,) = panel["targets"]
    assert target["expr"] == 'up{namespace=~"$namespace", job="$job", instance=~"$instance"}'
    assert (target["legendFormat"], target["refId"], target["range"]) == ("{{instance}}", "A", True)


@pytest.mark.parametrize(
    ("form", "kind"),
    [
        (PanelStyle.LINES, "timeseries"),
        (PanelStyle.STACK, "timeseries"),
        (PanelStyle.NUMBER, "stat"),
        (PanelStyle.HEATMAP, "heatmap"),
    ],
)
def test_each_form_maps_to_a_panel_type(form: PanelStyle, kind: str) -> None:
    assert only(replace(PANEL, form=form))["type"] == kind


def test_only_the_stack_form_enables_stacking() -> None:
    modes = [
        only(replace(PANEL, form=form))["fieldConfig"]["defaults"]["custom"].get("stacking", {}).get("mode")
        for form in (PanelStyle.LINES, PanelStyle.STACK)
    ]
    assert modes == [None, "normal"]


def test_numbers_use_instant_queries_and_heatmaps_the_heatmap_format() -> None:
    (number,) = only(replace(PANEL, form=PanelStyle.NUMBER))["targets"]
    (buckets,) = only(replace(PANEL, form=PanelStyle.HEATMAP))["targets"]
    assert number["instant"] is True
    assert buckets["format"] == "heatmap"


def test_a_number_without_a_value_is_a_grey_unknown() -> None:
    panel = only(replace(PANEL, form=PanelStyle.NUMBER, warns_at=1))
    (mapping,) = panel["fieldConfig"]["defaults"]["mappings"]
    assert mapping["options"] == {"match": "null+nan", "result": {"text": "unknown", "color": "#8e8e8e"}}
    assert panel["options"]["reduceOptions"]["calcs"] == ["last"]


def test_a_number_without_thresholds_is_not_green() -> None:
    colour = only(replace(PANEL, form=PanelStyle.NUMBER))["fieldConfig"]["defaults"]["color"]
    assert colour == {"mode": "fixed", "fixedColor": "text"}


def test_legends_do_not_repeat_the_last_value_of_a_line_that_has_ended() -> None:
    assert only(PANEL)["options"]["legend"]["calcs"] == ["mean", "max"]


def test_thresholds_mark_high_values_as_bad() -> None:
    assert steps(replace(PANEL, warns_at=1, alarms_at=5)) == [(None, "green"), (1, "orange"), (5, "red")]
    assert steps(replace(PANEL, alarms_at=5)) == [(None, "green"), (5, "red")]


def test_thresholds_can_mark_low_values_as_bad() -> None:
    panel = replace(PANEL, warns_at=14, alarms_at=3, is_low_bad=True)
    assert steps(panel) == [(None, "red"), (3, "orange"), (14, "green")]


def test_the_rpc_selector_is_enabled_per_dashboard() -> None:
    picked = [
        {variable["name"] for variable in drawn(PANEL, picks_rpc=picks)["templating"]["list"]}
        for picks in (True, False)
    ]
    assert picked[0] - picked[1] == {"rpc"}


def test_panels_fill_a_line_before_they_begin_the_next() -> None:
    three = [replace(PANEL, title=title, width=12) for title in "abc"]
    _, *places = [panel["gridPos"] for panel in drawn(*three)["panels"]]
    assert [(place["x"], place["y"]) for place in places] == [(0, 1), (12, 1), (0, 9)]


def test_the_same_dashboard_is_always_drawn_the_same() -> None:
    dashboard = Dashboard("x", "X", "Shows x.", (PanelRow("Row", (PANEL,)),))
    assert draw(dashboard) == draw(dashboard)
    assert draw(dashboard).endswith("}\n")
