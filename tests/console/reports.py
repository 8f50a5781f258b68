"""Prepared answers of DescribeCluster. Counts are text, as in the JSON of the API."""

COUNTS = ("checks", "forwarded", "answered_for_peers", "cache_lookups", "cache_hits", "lease_calls", "lease_waits")
DESCRIBE = "**/cluster/describe"


def ended(ok=0, failed=0, refused=0, invalid=0):
    return {"ok": str(ok), "failed": str(failed), "refused": str(refused), "invalid": str(invalid)}


def step(calls=0, *, check=None, write=None, other=None, **more):
    """Five seconds, by default of checks that succeed."""
    counts = {"checks": calls, "memory_bytes": 2**27} | {name: more.pop(name) for name in COUNTS if name in more}
    texts = {name: str(count) for name, count in (dict.fromkeys(COUNTS, 0) | counts).items()}
    outcomes = {"check": check or ended(calls), "write": write or ended(), "other": other or ended()}
    return {"length_s": 5, "calls": [str(calls)] * 2, "outcomes": outcomes, "cpu_s": 0.5, **texts, **more}


def node(address, steps, **more):
    sizes = {"memory_limit_bytes": str(2**30), "index_bytes": "1024", "index_limit_bytes": str(2**29)}
    load = {"health": "serving", "bounds_s": [0.01], "tenants": [], "tenant_count": 0, "intervals": steps, **sizes}
    load |= {"partial_tenants": [], "partial_tenant_count": 0, "index_needed_bytes": "0"}
    load |= {"busiest_tenants": None, "lease": {"stored": None}}
    return {"address": address, "zone": "", "share": 0.3, "state": "serving", "problem": "", "load": load | more}


def finding(severity, kind, *nodes, **more):
    return {"severity": severity, "kind": kind, "text": "It is so.", "cause": "", "advice": "", "nodes": nodes} | more


def cluster(*nodes, state="healthy", findings=(), **more):
    return {"distributed": True, "nodes": nodes, "verdict": {"state": state, "findings": findings}} | more


def busiest(tenants, *, partial=False):
    """tenants: calls, errors and seconds, by id."""
    listed = [
        {"tenant_id": name, "calls": str(calls), "errors": str(errors), "time_s": time_s}
        for name, (calls, errors, time_s) in tenants.items()
    ]
    return {"tenants": listed, "partial": partial, "length_s": 60}


async def report(page, *nodes, **more):
    await page.route(DESCRIBE, lambda route: route.fulfill(json=cluster(*nodes, **more)))
