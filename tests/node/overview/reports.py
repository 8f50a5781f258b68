"""Builds the reports of nodes."""

from ringward.proto.ringward.v1.inspect_pb2 import ClusterNode, LoadInterval, NodeLoad
from ringward.telemetry.call_outcomes import KINDS
from ringward.telemetry.histogram import SECONDS

GIB = 2**30


def step(*, slow=0, check=None, write=None, other=None, **more):
    """Five seconds with 1000 good checks, unless told otherwise."""
    outcomes = dict(zip(KINDS, (check or {"ok": 1000}, write or {}, other or {}), strict=True))
    calls = [1000 - slow if bound <= 1 else 1000 for bound in (*SECONDS, 99)]
    return LoadInterval(**{"length_s": 5, "calls": calls, "checks": 1000, "outcomes": outcomes, **more})


def node(address="a", *, now=None, earlier=None, latest=(), state="serving", own=(), **more):
    """now: each of the last two intervals. earlier: one interval before them."""
    intervals = [*[step()] * 9, earlier or step(), *[now or step()] * 2]
    calls = [dict(zip(("kind", "outcome", "age_s", "cause"), each, strict=False)) for each in latest]
    fields = {"health": "serving", "bounds_s": SECONDS, "intervals": intervals, "memory_limit_bytes": GIB, **more}
    fields.setdefault("own_findings", {"findings": own})
    return ClusterNode(address=address, state=state, load=NodeLoad(latest_calls=calls, **fields))
