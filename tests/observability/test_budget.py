"""The error budget counts each failed call and each outage once, and the overview shows the same number.

Each case has 100 samples, in promtool's notation: ``1x9`` stands for ten.
"""

import pytest

from helm.dashboards.overview import OVERVIEW
from tests.observability.files import queries_of
from tests.observability.stories.story import CALLS, with_nodes
from tests.support.alert_rules import RULES
from tests.support.error_budget import FAILURES, SHARE, verify_budget

PANEL = queries_of(OVERVIEW)["Budget of errors, how fast it is spent A"]
OUTAGE = "1x49 0x9 1x39"


def node(name="a", *, ready="1x99", started="0x99", **outcomes):
    calls = f'ringward_call_outcomes_total{{<{name}>, kind="check", outcome="%s"}}'
    series = {f"ringward_ready{{<{name}>}}": ready, f"process_start_time_seconds{{<{name}>}}": started}
    return series | {calls % outcome: values for outcome, values in outcomes.items()}


def at_end(count):
    return f"0x98 {count}"


GOOD = node(ok=at_end(900), failed="0x99")
CASES = {
    "no calls": (node(ok="0x99", failed="0x99"), 0, 0),
    "callers give up": (node(ok=at_end(90), failed=at_end(10)) | {CALLS % "CANCELLED": at_end(10)}, 0.1, 10),
    "statuses count no second time": (node(ok=at_end(90), failed=at_end(10)) | {CALLS % "OK": at_end(90)}, 0.1, 10),
    "refused and invalid calls": (node(ok=at_end(9), failed=at_end(1), refused="0+9x99", invalid="0+9x99"), 0.1, 1),
    "failures before the first scrape": (GOOD | node("b", ok="_x50 0x49", failed="_x50 100x49"), 0.1, 100),
    "failures of long ago": (GOOD | node("b", started="-9999x99", ok="0x99", failed="100x99"), 0, 0),
    "a restart": (node(ok="900x49 0x49", failed="10x49 90x49"), 0.1, 100),
    "missed scrapes": (GOOD | node("b", ok="0x99", failed="0x8 40 stale _x39 100x49"), 0.1, 100),
    "an outage without calls": (node(ready=OUTAGE, ok="0x99", failed="0x99"), 0.1, 0),
    "an outage behind a balancer": (node(ready=OUTAGE, ok="10+10x49 500x9 510+10x39", failed="0x99"), 0.1, 0),
    "an outage whose calls arrive": (node(ready=OUTAGE, ok=at_end(900), failed="0x49 5+10x9 100x39"), 0.1, 100),
    "an outage at the busiest time": (node(ready=OUTAGE, ok=at_end(100), failed="0x54 100x44"), 0.5, 100),
    "an outage and other failures": (node(ready=OUTAGE, ok=at_end(990), failed=at_end(10)), 0.109, 10),
    "an outage without series": (node(ready="1x49 stale", ok="0+9x49 stale", failed="0x49 stale"), 0.5, 0),
    "nodes are unready in turn": (node(ready="1x49 0x49") | node("b", ready="0x49 1x49"), 0, 0),
    "an installation": (node(ready="0x49 1x49"), 0, 0),
}


@pytest.mark.extended
@pytest.mark.parametrize(("series", "share", "failures"), CASES.values(), ids=CASES)
def test_the_rules_and_the_overview_have_the_exact_share(tmp_path, series, share, failures):
    series = {with_nodes(name): values for name, values in series.items()}
    bounds = {SHARE % "1h": (share, share), f"{PANEL} * 0.001": (share, share), FAILURES: (failures, failures)}
    verify_budget(tmp_path, series, bounds, step_s=15, steps=99)


def test_all_released_windows_have_the_same_formula():
    recorded = {rule.get("record"): rule["expr"] for rule in RULES}
    windows = ("5m", "30m", "1h", "2h", "6h", "1d", "3d")
    assert len({recorded[SHARE % window].replace(f"[{window}]", "[]") for window in windows}) == 1
