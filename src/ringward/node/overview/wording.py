"""Words findings, and formats the lists of nodes, shares and durations in them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ringward.proto.ringward.v1.inspect_pb2 import ClusterFinding, ClusterNode

_MAX_NAMED = 3


def about(
    nodes: Sequence[ClusterNode], *, severity: str, kind: str, text: str, advice: str = ""
) -> Iterator[ClusterFinding]:
    """Yield one finding for all the nodes to which it applies, if there are any."""
    if addresses := [node.address for node in nodes]:
        sentence = f"{names_of(addresses)}: {text}."
        cause = nodes[0].problem
        yield ClusterFinding(severity=severity, kind=kind, text=sentence, cause=cause, advice=advice, nodes=addresses)


def names_of(addresses: Sequence[str]) -> str:
    """Return the first few addresses, and the number of the others."""
    more = len(addresses) - _MAX_NAMED
    return ", ".join(addresses[:_MAX_NAMED]) + (f" and {more} more" if more > 0 else "")


def percent(part: int, whole: int) -> str:
    """Return a share in percent, rounded down so that only the whole is 100 %."""
    tenths = 1000 * part // whole
    return f"{tenths // 10 if tenths >= 100 else tenths / 10:g} %"


def duration(seconds: float) -> str:
    """Return a duration in whole seconds, or in minutes from two minutes on."""
    return f"{max(1, round(seconds))} s" if seconds < 120 else f"{round(seconds / 60)} minutes"
