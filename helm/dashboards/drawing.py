"""Converts dashboards to Grafana's JSON, with Grafana's own typed builders.

This module adds what all dashboards share: variables that select the data source and the nodes, legends as tables, and
links to the other dashboards. The output is for Grafana 11, and for later versions that accept its format.
"""

from __future__ import annotations

import json
from collections.abc import Iterator

from grafana_foundation_sdk.builders import common, heatmap, prometheus, stat, timeseries
from grafana_foundation_sdk.builders import dashboard as page
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.models import common as common_models
from grafana_foundation_sdk.models import dashboard as models
from grafana_foundation_sdk.models import heatmap as heatmap_models
from grafana_foundation_sdk.models import prometheus as prometheus_models

from helm.dashboards.calls import OF_CLIENTS
from helm.dashboards.panels import NODES, WHOLE_CLUSTER, Dashboard, Panel, PanelQuery, PanelRow, PanelStyle

SOURCE = models.DataSourceRef(type_val="prometheus", uid="${datasource}")
TAG = "ringward"

_CLUSTER_MATCHERS = 'namespace=~"$namespace", job="$job"'
_MATCHERS = f'{_CLUSTER_MATCHERS}, instance=~"$instance"'
_GREEN = "green"
_AMBER = "orange"
_RED = "red"
_GREY = "#8e8e8e"
_NUMBER_HEIGHT = 4
_GRAPH_HEIGHT = 8

type _PanelBuilder = timeseries.Panel | stat.Panel | heatmap.Panel


def draw(dashboard: Dashboard) -> str:
    """Return the dashboard as JSON, with a final line feed."""
    return json.dumps(_page_of(dashboard).build(), cls=JSONEncoder, indent=2, ensure_ascii=False) + "\n"


def expression_of(query: PanelQuery) -> str:
    """Return the PromQL of a query, with its placeholders replaced by matchers on the dashboard's variables."""
    return query.expression.replace(NODES, _MATCHERS).replace(WHOLE_CLUSTER, _CLUSTER_MATCHERS)


def _page_of(dashboard: Dashboard) -> page.Dashboard:
    drawn = (
        page.Dashboard(dashboard.title)
        .uid(f"ringward-{dashboard.name}")
        .description(dashboard.purpose)
        .tags([TAG])
        .timezone("browser")
        .time("now-1h", "now")
        .refresh("30s")
        .tooltip(models.DashboardCursorSync.CROSSHAIR)
        .variables(list(_variables(picks_rpc=dashboard.picks_rpc)))
        .link(_link_to_others())
    )
    number = 0
    for row in dashboard.rows:
        number += 1
        drawn = drawn.with_row(_row_of(row).id(number))
        for panel in row.panels:
            number += 1
            drawn = drawn.with_panel(_panel_of(panel).id(number))
    return drawn


def _link_to_others() -> page.DashboardLink:
    others = page.DashboardLink("Ringward").type(models.DashboardLinkType.DASHBOARDS).tags([TAG])
    return others.as_dropdown(False).include_vars(True).keep_time(True)


def _variables(*, picks_rpc: bool) -> Iterator[page.DatasourceVariable | page.QueryVariable]:
    """Yield the variables of a dashboard.

    Outside Kubernetes, series have no namespace label. The value of "All" is ``.*``, which matches them too.
    """
    yield page.DatasourceVariable("datasource").label("Data source").type("prometheus")
    yield _multi_select("namespace", "label_values(ringward_build_info, namespace)").label("Namespace").all_value(".*")
    yield _single_select("job", 'label_values(ringward_build_info{namespace=~"$namespace"}, job)').label("Job")
    nodes = 'ringward_build_info{namespace=~"$namespace", job="$job"}'
    yield _multi_select("instance", f"label_values({nodes}, instance)").label("Node").all_value(".*")
    if picks_rpc:
        calls = f"ringward_requests_total{{{_MATCHERS}, {OF_CLIENTS}}}"
        yield _multi_select("rpc", f"label_values({calls}, rpc)").label("RPC").all_value(".+")


def _single_select(name: str, query: str) -> page.QueryVariable:
    variable = page.QueryVariable(name).datasource(SOURCE).query({"query": query, "refId": name})
    return variable.refresh(models.VariableRefresh.ON_TIME_RANGE_CHANGED).sort(models.VariableSort.ALPHABETICAL_ASC)


def _multi_select(name: str, query: str) -> page.QueryVariable:
    everything = models.VariableOption(selected=True, text="All", value="$__all")
    return _single_select(name, query).multi(True).include_all(True).current(everything)


def _row_of(row: PanelRow) -> page.Row:
    return page.Row(row.title)


def _panel_of(panel: Panel) -> _PanelBuilder:
    drawn = _builder_of(panel).title(panel.title).datasource(SOURCE).span(panel.width)
    drawn = drawn.description(f"**Healthy:** {panel.healthy}\n\n**Otherwise:** {panel.otherwise}")
    for index, query in enumerate(panel.queries):
        target = prometheus.Dataquery().expr(expression_of(query)).legend_format(query.legend or "__auto")
        target = target.ref_id(chr(ord("A") + index)).datasource(SOURCE).exemplar(query.exemplars)
        if panel.form is PanelStyle.HEATMAP:
            target = target.format(prometheus_models.PromQueryFormat.HEATMAP)
        drawn = drawn.with_target(target.instant() if panel.form is PanelStyle.NUMBER else target.range())
    return drawn


def _builder_of(panel: Panel) -> _PanelBuilder:
    match panel.form:
        case PanelStyle.NUMBER:
            return _number(panel)
        case PanelStyle.HEATMAP:
            return _heatmap(panel)
        case PanelStyle.LINES | PanelStyle.STACK:
            return _lines(panel)


def _number(panel: Panel) -> stat.Panel:
    newest = common.ReduceDataOptions().calcs(["last"])
    drawn = stat.Panel().height(_NUMBER_HEIGHT).unit(panel.unit.value).reduce_options(newest)
    has_legend = any(query.legend for query in panel.queries)
    modes = common_models.BigValueTextMode
    drawn = drawn.text_mode(modes.VALUE_AND_NAME if has_legend else modes.VALUE)
    drawn = drawn.graph_mode(common_models.BigValueGraphMode.NONE).thresholds(_thresholds(panel))
    return drawn.mappings([_unknown_if_missing()]).color_scheme(_colour_of_number(panel))


def _unknown_if_missing() -> models.SpecialValueMap:
    """Return the mapping for a query without a result, which Grafana would draw in the lowest threshold's colour."""
    unknown = models.ValueMappingResult(text="unknown", color=_GREY)
    options = models.DashboardSpecialValueMapOptions(match=models.SpecialValueMatch.NULL_AND_NAN, result=unknown)
    return models.SpecialValueMap(options)


def _colour_of_number(panel: Panel) -> page.FieldColor:
    # Green means well, so a number that is compared with nothing has the colour of text.
    if panel.warns_at is None and panel.alarms_at is None:
        return page.FieldColor().mode(models.FieldColorModeId.FIXED).fixed_color("text")
    return page.FieldColor().mode(models.FieldColorModeId.THRESHOLDS)


def _heatmap(panel: Panel) -> heatmap.Panel:
    colours = heatmap.HeatmapColorOptions().mode(heatmap_models.HeatmapColorMode.SCHEME).scheme("Oranges").steps(64)
    axis = heatmap.YAxisConfig().unit(panel.unit.value)
    return heatmap.Panel().height(_GRAPH_HEIGHT).color(colours).y_axis(axis)


def _lines(panel: Panel) -> timeseries.Panel:
    legend = (
        common.VizLegendOptions()
        .display_mode(common_models.LegendDisplayMode.TABLE)
        .placement(common_models.LegendPlacement.BOTTOM)
        .show_legend(True)
        .calcs(["mean", "max"])  # the last value of a line that has ended would look current
        .sort_by("Max")
        .sort_desc(True)
    )
    tooltip = common.VizTooltipOptions().mode(common_models.TooltipDisplayMode.MULTI)
    drawn = timeseries.Panel().height(_GRAPH_HEIGHT).unit(panel.unit.value).min(0).legend(legend)
    drawn = drawn.tooltip(tooltip.sort(common_models.SortOrder.DESCENDING)).line_width(1)
    if panel.highest is not None:
        drawn = drawn.max(panel.highest)
    if panel.form is PanelStyle.STACK:
        stacking = common.StackingConfig().mode(common_models.StackingMode.NORMAL)
        drawn = drawn.stacking(stacking).fill_opacity(30)
    if panel.warns_at is not None or panel.alarms_at is not None:
        style = common.GraphThresholdsStyleConfig().mode(common_models.GraphThresholdsStyleMode.DASHED)
        drawn = drawn.thresholds(_thresholds(panel)).thresholds_style(style)
    return drawn


def _thresholds(panel: Panel) -> page.ThresholdsConfig:
    """Return a panel's thresholds in ascending order: green, amber, red, or the reverse if low values are bad."""
    bad = [(panel.warns_at, _AMBER), (panel.alarms_at, _RED)]
    given = [(value, colour) for value, colour in bad if value is not None]
    if not panel.is_low_bad:
        steps = [models.Threshold(value=None, color=_GREEN)]
        steps += [models.Threshold(value=value, color=colour) for value, colour in given]
    else:
        # Grafana gives a step's colour to the values above it. So a warning at 14 and an alarm at 3 become: red from
        # the bottom, amber from 3, green from 14.
        colours = [_GREEN, *(colour for _, colour in given)]
        bounds = [value for value, _ in given]
        steps = [models.Threshold(value=None, color=colours.pop())]
        steps += [models.Threshold(value=bounds.pop(), color=colours.pop()) for _ in given]
    return page.ThresholdsConfig().mode(models.ThresholdsMode.ABSOLUTE).steps(steps)
