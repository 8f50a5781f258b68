"""Defines the types that describe a dashboard: rows of panels, each with its queries and its advice."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum

NODES = "<nodes>"
"""A placeholder among the matchers of a query, for the selected nodes: ``up{<nodes>}``."""

WHOLE_CLUSTER = "<cluster>"
"""The same for the selected cluster, in the series that alerts.yaml records."""


class Unit(Enum):
    """The unit of a value, by Grafana's id for it."""

    COUNT = "short"
    SECONDS = "s"
    BYTES = "bytes"
    RATIO = "percentunit"
    CALLS_PER_SECOND = "reqps"
    PER_SECOND = "ops"
    ROWS_PER_SECOND = "rps"
    TEXT = "none"


class PanelStyle(Enum):
    """The kind of a panel: lines over time, stacked areas, the current value, or a heatmap."""

    LINES = "lines"
    STACK = "stack"
    NUMBER = "number"
    HEATMAP = "heatmap"


@dataclass(frozen=True, slots=True)
class PanelQuery:
    """One PromQL query of a panel.

    Attributes:
        legend: The name of each series, in which ``{{label}}`` is replaced. A single number needs none.
        exemplars: Whether to show exemplars, which link to the traces of single calls.
    """

    expression: str
    legend: str = ""
    exemplars: bool = False


@dataclass(frozen=True, slots=True)
class Panel:
    """One graph or number of a dashboard.

    Attributes:
        healthy: What the panel looks like when all is well.
        otherwise: What to do if it doesn't.
        width: In columns; a row has 24.
        warns_at: The threshold between green and amber.
        alarms_at: The threshold at which red begins.
        is_low_bad: Whether the bad values lie below the thresholds, and not above them.
        highest: The maximum of the y-axis, if there is a natural one.
    """

    title: str
    healthy: str
    otherwise: str
    queries: tuple[PanelQuery, ...]
    unit: Unit = Unit.COUNT
    form: PanelStyle = PanelStyle.LINES
    width: int = 8
    warns_at: float | None = None
    alarms_at: float | None = None
    is_low_bad: bool = False
    highest: float | None = None


@dataclass(frozen=True, slots=True)
class PanelRow:
    """Panels that answer one question."""

    title: str
    panels: tuple[Panel, ...]


@dataclass(frozen=True, slots=True)
class Dashboard:
    """One Grafana dashboard.

    Attributes:
        name: Used in its file name and in its URL.
        picks_rpc: Whether it has the variable ``$rpc``, with which the reader selects RPCs.
    """

    name: str
    title: str
    purpose: str
    rows: tuple[PanelRow, ...]
    picks_rpc: bool = False


def summed_rate(counter: str, *by: str) -> str:
    """Return the query for a counter's rate on the selected nodes, summed by the given labels."""
    rate = f"(rate({counter}{{<nodes>}}[$__rate_interval]))"
    return f"sum by ({', '.join(by)}) {rate}" if by else f"sum{rate}"
