"""Has promtool evaluate the error budget over given series."""

import json

from tests.support.alert_rules import groups_for, written
from tests.support.prometheus import promtool

SHARE = "namespace_job:ringward_requests_failed:ratio_rate%s"
FAILURES = "namespace_job:ringward_requests_failed:increase1h"


def verify_budget(folder, series, bounds, *, step_s, steps):
    """Verify that after so many steps each expression of ``bounds`` lies between its lowest and its highest value.

    series: the values of each, in promtool's notation.
    """
    groups = groups_for("ringward-availability")
    # A query has a result only if the value is wrong or missing, and promtool then prints it.
    queries = [
        {
            "expr": f"({value}) < {low - 1e-9} or ({value}) > {high + 1e-9} or absent(({value}) >= 0)",
            "eval_time": f"{steps * step_s}s",
        }
        for value, (low, high) in bounds.items()
    ]
    given = [{"series": name, "values": values} for name, values in series.items()]
    content = {
        "rule_files": [str(written(groups, folder))],
        "evaluation_interval": f"{step_s}s",
        "group_eval_order": [group["name"] for group in groups],
        "tests": [{"interval": f"{step_s}s", "input_series": given, "promql_expr_test": queries}],
    }
    file = folder / "budget.json"
    file.write_text(json.dumps(content))
    promtool("test", "rules", file)
