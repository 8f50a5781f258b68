"""The verdict says whether slow or failing checks lack CPU, wait for the database, or both."""

import pytest

from ringward.node.overview.verdict import verdict_of
from tests.node.overview.reports import node, step

QUIET = {"saturated_s": 0, "database_wait_s": 0}
STARVED = {**QUIET, "saturated_s": 5, "cpu_wait_s": 4.5, "cpu_s": 0.25}
WAITING = {**QUIET, "database_wait_s": 4}
SYMPTOMS = {"checks_slow": {"slow": 500}, "checks_failing": {"check": {"ok": 500, "failed": 500}}}


def findings_of(*nodes):
    return {finding.kind: finding for finding in verdict_of(nodes, with_causes=True).findings}


@pytest.mark.parametrize("symptom", SYMPTOMS)
@pytest.mark.parametrize(
    ("times", "causes"),
    [
        (STARVED, {"cpu_shortage"}),
        ({**STARVED, "database_wait_s": 0.3}, {"cpu_shortage"}),
        (WAITING, {"database_slow"}),
        ({**STARVED, "database_wait_s": 4}, {"cpu_shortage", "database_slow"}),
    ],
)
def test_the_findings_and_the_advice_name_the_measured_causes(symptom, times, causes):
    found = findings_of(node(now=step(**SYMPTOMS[symptom], **times)), node("b", now=step(**QUIET)))
    assert found.keys() == {symptom, *causes}
    assert all(finding.nodes == ["a"] and finding.advice for finding in found.values())
    advice = found[symptom].advice
    assert ("CPU" in advice, "database" in advice) == ("cpu_shortage" in causes, "database_slow" in causes)


@pytest.mark.parametrize(
    ("times", "words"),
    [
        (STARVED, "CPU limit"),
        ({**STARVED, "cpu_wait_s": 0.1, "cpu_s": 4.9}, "add nodes"),
        ({**QUIET, "saturated_s": 5, "cpu_s": 4.9}, "add nodes"),
        ({**QUIET, "saturated_s": 5, "cpu_s": 0.25}, "CPU limit"),  # a system that does not report waits for a core
    ],
)
def test_the_advice_depends_on_whether_the_node_got_the_cpu_that_it_asked_for(times, words):
    assert words in findings_of(node(now=step(slow=500, **times)))["cpu_shortage"].advice


@pytest.mark.parametrize("times", [STARVED, WAITING])
def test_a_node_whose_checks_are_quick_has_no_bottleneck(times):
    assert not findings_of(node(now=step(**times)))


def test_without_a_measured_cause_nothing_is_blamed():
    (finding,) = findings_of(node(now=step(slow=500, **QUIET))).values()
    assert finding.advice == "The slow calls in the node's log show where the time went."


def test_a_ping_that_times_out_on_a_starved_node_does_not_convict_the_database():
    found = findings_of(node(health="the store does not answer", now=step(check={"failed": 9}, **STARVED)))
    assert found.keys() == {"store_failing", "checks_failing", "cpu_shortage"}
    assert all(found[kind].advice.startswith("CPU is short") for kind in ("store_failing", "checks_failing"))


def test_a_store_that_hangs_stays_the_first_thing_to_look_at():
    failing = step(check={"failed": 9}, **{**STARVED, "database_wait_s": 5})
    found = findings_of(node(health="the store does not answer", now=failing))
    assert found.keys() == {"store_failing", "checks_failing", "cpu_shortage"}
    for kind in ("store_failing", "checks_failing"):
        assert found[kind].advice.startswith("Look at the database")
        assert "CPU" in found[kind].advice
