"""Plans load at a multiple of a system's capacity, and computes what was answered in time and how fast it recovered.

An overload is one open loop in three phases: half of the capacity, which shows the usual latency; the overload; and
half of the capacity again. There is no pause between them, so the last phase meets the queues that the overload left.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from statistics import median

from ringward.bench.load.latency import encode_latencies
from ringward.bench.load.load import REFUSED, TIMED_OUT, CallResult, Phase, Schedule
from ringward.bench.report.figures import figure_cells, load_text, system_text
from ringward.bench.report.tables import ReportTable
from ringward.bench.results import ResultRow, Sample

DEFAULTS = {
    "systems": ("ringward-postgres", "ringward-cluster", "ringward-cluster-auto"),
    "nodes": (3,),
    "cpu_limit": 0.2,
    "runs": 1,
    "duration": 12.0,
    "generators": 1,
}
"""The options that ``--overload`` sets, unless they are given."""

CAPACITY_S = 3.0
"""The length of the closed loop that measures the capacity, and of a load below the capacity."""

_DEADLINE_S = 1.0
_USUAL_LOAD = 0.5
_BEFORE_S = 2.0
_AFTER_S = 4.0
_WINDOW_S = 0.5
_SLACK_S = 0.05  # half a period of the CPU limit: a throttled node pauses that long without any queue
_COLUMNS = {
    "capacity_per_s": "capacity",
    "goodput": "answered",
    "p50_ms": "p50, ms",
    "refused": "refused",
    "timed_out": "timed out",
    "recovery_s": "recovery, s",
    "quiet_answered": "quiet tenant",
    "cpu_used": "CPU used",
    "idle_cores": "idle cores",
}
_TEXT = (
    "A line for each sample. Capacity is checks a second in a closed loop just before it; offered and answered are "
    f"relative to that. Refused and timed out are shares of the calls. A recovery of {_AFTER_S:g} s means that latency "
    "was not usual again by the end. CPU used is a share of the limit, over all phases. Late is the delay of the load "
    "generator at p99, which counts as latency."
)


def overload_schedule(schedule: Schedule, *, offered: float, capacity_per_s: float) -> Schedule:
    """Return the schedule as an open loop with deadlines, at ``offered`` times the capacity."""
    schedule = replace(schedule, rate_per_s=offered * capacity_per_s, deadline_s=_DEADLINE_S)
    # A load within the capacity leaves nothing to recover from, so it needs no phases before and after.
    if offered <= 1:
        return replace(schedule, duration_s=min(schedule.duration_s, CAPACITY_S))
    usual_per_s = _USUAL_LOAD * capacity_per_s
    return replace(schedule, before=Phase(_BEFORE_S, usual_per_s), after=Phase(_AFTER_S, usual_per_s))


def overload_sample(
    sample: Sample, calls: Sequence[CallResult], *, schedule: Schedule, capacity_per_s: float
) -> Sample:
    """Return the sample with the figures and latencies of the overload phase.

    Its counts and CPU time remain those of all phases.
    """
    began_s = schedule.before.duration_s if schedule.before else 0.0
    ended_s = began_s + schedule.duration_s
    during = [call for call in calls if began_s <= call.start_s < ended_s]
    errors = Counter(call.error for call in during)
    # Count answers by their arrival. Counting by their start would include queued work that is done after the end.
    answered = sum(not call.error and began_s <= call.start_s + call.latency_s < ended_s for call in calls)
    figures = {
        "capacity_per_s": capacity_per_s,
        "goodput": answered / schedule.duration_s / capacity_per_s,
        "refused": errors[REFUSED] / len(during),
        "timed_out": errors[TIMED_OUT] / len(during),
    }
    if usual_s := [call.latency_s for call in calls if call.start_s < began_s and not call.error]:
        figures["recovery_s"] = _recovery_s(calls, ended_s=ended_s, usual_s=median(usual_s))
    # Tenant 0 sends the flood; the other one is the quiet tenant.
    if quiet := [call for call in during if call.tenant]:
        figures["quiet_answered"] = _answered_share(quiet)
    latency = encode_latencies(call.latency_s for call in during if not call.error)
    return replace(sample, latency=latency, figures={**sample.figures, **figures})


def overload_table(rows: Sequence[ResultRow]) -> ReportTable | None:
    """Return a table with a line for each overload sample, or None if there is no such sample."""
    lines = []
    for row in sorted((row for row in rows if "offered" in row.parameters), key=system_text):
        load = load_text(row.workload, {"offered": row.parameters["offered"]}, None)
        lines += [
            (load, system_text(row), *figure_cells(sample, _COLUMNS), f"{sample.lateness_p99_ms:.0f}")
            for sample in row.samples
        ]
    return ReportTable("Overload", ("load", "system", *_COLUMNS.values(), "late, ms"), lines, _TEXT) if lines else None


def _recovery_s(calls: Sequence[CallResult], *, ended_s: float, usual_s: float) -> float:
    """Return how long after the overload calls still failed or were slow, in whole windows of ``_WINDOW_S``.

    Args:
        ended_s: The end of the overload, counted from the start of the load.
        usual_s: The median latency before the overload.
    """
    for number in reversed(range(round(_AFTER_S / _WINDOW_S))):
        window = [call for call in calls if (call.start_s - ended_s) // _WINDOW_S == number]
        if not window:
            continue
        slow_s = 2 * usual_s + _SLACK_S
        if _answered_share(window) < 0.99 or median(call.latency_s for call in window) > slow_s:
            return (number + 1) * _WINDOW_S
    return 0.0


def _answered_share(calls: Sequence[CallResult]) -> float:
    return sum(not call.error for call in calls) / len(calls)
