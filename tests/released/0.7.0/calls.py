"""The calls and metrics that 0.7.0 added: the read lease, background calls, plan tokens and findings."""

import json
import os
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from ringward_client import Client

ROW = {"entity": {"type": "doc", "id": "1"}, "relation": "owner", "subject": {"type": "user", "id": "ann"}}


def post(path, body, *, status=200, headers=None):
    """Return the response, or the last line of a stream."""
    try:
        response = urlopen(Request(f"{os.environ['REST']}/v1/{path}", json.dumps(body).encode(), headers or {}))
    except HTTPError as error:
        response = error
    with response:
        text = response.read()
    assert response.status == status, text
    return json.loads(text.splitlines()[-1])


lease = post("lease/show", {})["lease"]
assert (lease["lease_ms"], lease["wait_ms"]) == (0, 0)
assert post("lease/set", {"lease_ms": 0})["lease"] == lease
post("lease/set", {}, status=400)
post("lease/wait", {})

post("tenants/t1/schemas/write", {"schema": "entity user {} entity doc { relation owner @user }"})
marked = {"ringward-background": "true", "x-request-id": "job"}
post("tenants/t1/data/write", {"metadata": {}, "tuples": [ROW]}, headers=marked)

with Client(os.environ["GRPC"], timeout=120) as client:
    client.using(background=True).write("doc:1#owner@user:ben")
    assert client.check("user:ann", "owner", "doc:1")
    plan = post("tenants/t1/undo/plan", {"request_id": "job"})["result"]["summary"]
    planned = {key: plan[key] for key in ("plan_id", "plan_token", "since")}
    post("tenants/t1/undo/apply", {"request_id": "job"} | planned)
    assert not client.check("user:ann", "owner", "doc:1")
    assert client.check("user:ben", "owner", "doc:1")

with urlopen(f"{os.environ['METRICS']}/metrics") as response:
    metrics = response.read().decode()
for series in (
    "background_paused_seconds_total ",
    "background_share_ratio ",
    "finding{kind=",
    "follower_lag_seconds 0",
    "follower_missing_schemas 0",
    "memory_collections_total ",
    "memory_freed_bytes_total ",
):
    assert f"\nringward_{series}" in metrics, series
