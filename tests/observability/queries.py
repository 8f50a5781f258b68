"""Queries of dashboards as Grafana sends them, once a reader has chosen nothing in particular."""

from __future__ import annotations

import json

from helm.dashboards.generate import FILES
from tests.support.prometheus import JOB

VARIABLES = {
    variable["name"]: variable
    for variable in json.loads((FILES / "overview.json").read_text(encoding="utf-8"))["templating"]["list"]
}
"""The overview's variables, which include those of the other dashboards."""

_CHOSEN = {"$job": JOB} | {f"${name}": each["allValue"] for name, each in VARIABLES.items() if "allValue" in each}


def without_variables(expression: str, rate_interval: str = "8s") -> str:
    """The query with values for the variables of its dashboard."""
    for variable, value in _CHOSEN.items():
        expression = expression.replace(variable, value)
    return expression.replace("$__rate_interval", rate_interval)
