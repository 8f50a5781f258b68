"""The kinds of findings are the same in the source, in ``FINDING_KINDS`` and in the runbook."""

import ast
import re
from itertools import product

from ringward.node.overview.call_findings import call_findings
from ringward.node.overview.kinds import FINDING_KINDS, SEVERITIES
from ringward.proto.ringward.v1.inspect_pb2 import ClusterNode
from ringward.telemetry.call_outcomes import KINDS, OUTCOMES
from tests.support.forking import ROOT

LISTED = {(kind, severity) for kind, severities in FINDING_KINDS.items() for severity in severities}


def literals(expression):
    if isinstance(expression, ast.IfExp):
        return literals(expression.body) + literals(expression.orelse)
    assert isinstance(expression, ast.Constant), f"write {ast.unparse(expression)} as a literal"
    return [expression.value]


def written_in(path):
    text = path.read_text()
    if "severity=" not in text or not re.search(r"ClusterFinding|overview\.wording", text):
        return
    for call in ast.walk(ast.parse(text)):
        given = {each.arg: each.value for each in getattr(call, "keywords", ())}
        if not {"kind", "severity"} <= given.keys():
            continue
        is_composed = path.name == "call_findings.py" and isinstance(given["kind"], ast.JoinedStr)
        if not is_composed and path.name != "wording.py":
            yield from product(literals(given["kind"]), literals(given["severity"]))


def composed_for_calls():
    for kind, outcome, calls, steps_ago in product(KINDS, OUTCOMES, (1, 100), (0, 5)):
        intervals = [{"outcomes": {kind: {"ok": 100, outcome: calls}}}, *[{}] * steps_ago]
        yield from ((each.kind, each.severity) for each in call_findings([ClusterNode(load={"intervals": intervals})]))


def test_the_list_has_exactly_the_findings_of_the_source():
    written = {pair for path in (ROOT / "src/ringward").rglob("*.py") for pair in written_in(path)}
    assert written | set(composed_for_calls()) == LISTED
    assert {severity for _, severity in LISTED} == set(SEVERITIES)


def test_the_runbook_explains_each_finding_once():
    """It introduces findings as in "`checks_refused`, `writes_refused` (failing or degraded)"."""
    runbook = " ".join((ROOT / "docs/reference/alerts.md").read_text("utf-8").split())
    severity = "|".join(SEVERITIES)
    documented = []
    for kinds, severities in re.findall(rf"((?:`\w+`(?:,| and)? )+)\(((?:{severity}| or )+)\)", runbook):
        documented += product(re.findall(r"`(\w+)`", kinds), severities.split(" or "))
    assert sorted(documented) == sorted(LISTED)
