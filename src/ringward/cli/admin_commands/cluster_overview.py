"""Formats what ``ringward cluster status`` says of the whole cluster: its verdict, busiest tenants and read lease."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime

from ringward.cli.terminal import TextTable, say_line
from ringward.proto.ringward.v1.inspect_pb2 import BusiestTenants, ClusterNode, DescribeClusterResponse, NodeLoad

_STYLES = {"failing": "red", "degraded": "yellow", "healthy": "green"}


def print_verdict(found: DescribeClusterResponse, *, at: datetime, length_s: float | None) -> None:
    """Print the verdict and its reasons.

    Args:
        at: When the reports arrived.
        length_s: The period that they cover; None if no node reports one.
    """
    verdict = found.verdict
    period = "" if length_s is None else f" from the last {length_s:.0f} s"
    style = f"bold {_STYLES.get(verdict.state, '')}".strip()
    say_line(f"Verdict: {verdict.state} (by {found.nodes[0].address}{period}, at {at:%F %T %Z})", style=style)
    # node_warning repeats a later finding, which also has advice.
    by_text = {finding.text: finding for finding in verdict.findings}
    for finding in by_text.values():
        say_line(f"  {finding.severity}: {finding.text}", style=_STYLES.get(finding.severity, ""))
        if finding.cause:
            say_line(f"    Cause: {finding.cause}")
        if finding.advice:
            say_line(f"    {finding.advice}")


def verdict_json(found: DescribeClusterResponse, *, at: datetime, length_s: float | None) -> Mapping[str, object]:
    """Return the verdict as a JSON value; see ``print_verdict``."""
    verdict = found.verdict
    findings = [
        {
            "severity": each.severity,
            "kind": each.kind,
            "text": each.text,
            "cause": each.cause,
            "advice": each.advice,
            "nodes": list(each.nodes),
        }
        for each in verdict.findings
    ]
    return {"state": verdict.state, "findings": findings, "at": at.isoformat(timespec="seconds"), "length_s": length_s}


def busiest_table(busiest: BusiestTenants) -> TextTable:
    """Return a table of the busiest tenants, without rows if they are unknown."""
    heading = ("BUSIEST TENANT", "LAST", "CALLS", "ERRORS", "SECONDS")
    # A node that met too many tenants has counted some of their calls only.
    at_least = ">=" if busiest.partial else ""
    rows = [
        (
            each.tenant_id,
            f"{busiest.length_s:.0f}s",
            *(f"{at_least}{figure}" for figure in (each.calls, each.errors, f"{each.time_s:.2f}")),
        )
        for each in busiest.tenants
    ]
    return TextTable(heading, rows, right_aligned=frozenset(range(1, len(heading))))


def busiest_json(of: DescribeClusterResponse | NodeLoad) -> Mapping[str, object] | None:
    """Return the busiest tenants of a cluster or a node as a JSON value, or None if they are unknown."""
    if not of.HasField("busiest_tenants"):
        return None
    busiest = of.busiest_tenants
    tenants = [
        {"tenant_id": each.tenant_id, "calls": each.calls, "errors": each.errors, "time_s": each.time_s}
        for each in busiest.tenants
    ]
    return {"tenants": tenants, "partial": busiest.partial, "length_s": busiest.length_s}


def lease_table(reports: Sequence[ClusterNode]) -> TextTable:
    """Return a table of each node's read lease, without rows unless a node has read that it is on."""
    heading = ("NODE", "READ LEASE", "WRITES WAIT", "LAST", "CHECKS", "STILL WAITED")
    is_on = any(one.load.lease.stored.wait_ms for one in reports)
    rows = [(one.address, *_lease_cells(one.load)) for one in reports] if is_on else []
    return TextTable(heading, rows, right_aligned=frozenset(range(1, len(heading))))


def lease_json(load: NodeLoad) -> Mapping[str, float | None]:
    """Return a node's read lease with its counts of the last minute."""
    is_known = load.lease.HasField("stored")
    calls = sum(step.lease_calls for step in load.intervals)
    waited = sum(step.lease_waits for step in load.intervals)
    return {
        "lease_ms": load.lease.stored.lease_ms if is_known else None,
        "wait_ms": load.lease.stored.wait_ms if is_known else None,
        "needed_ms": load.lease.needed_ms or None,
        "length_s": sum(step.length_s for step in load.intervals),
        "calls": calls,
        "waited": waited,
        "waited_ratio": waited / calls if calls else None,
    }


def _lease_cells(load: NodeLoad) -> tuple[str, ...]:
    lease = lease_json(load)
    return (
        *("?" if lease[name] is None else f"{lease[name]}ms" for name in ("lease_ms", "wait_ms")),
        f"{lease['length_s']:.0f}s",
        str(lease["calls"]),
        f"{lease['waited_ratio']:.1%}" if lease["calls"] else "-",
    )
