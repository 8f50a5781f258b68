"""The REST calls that 0.6.0 added: questions about the past, undo, and the verdict on the cluster."""

import json
import os
from datetime import UTC, datetime
from urllib.error import HTTPError
from urllib.request import Request, urlopen

DOC = {"type": "doc", "id": "eu-1"}
ANN = {"type": "user", "id": "ann"}
ROWS = [{"entity": DOC | {"id": name}, "relation": "owner", "subject": ANN} for name in ("eu-1", "us-1")]
DOCS = {"filter": {"entity": {"type": "doc"}}}
QUESTION = {"metadata": {"depth": 20}, "permission": "owner", "subject": ANN}


def post(path, body, *, status=200, request_id="test", prefix="tenants/t1"):
    """Return the response, or the last line of a stream."""
    url = f"{os.environ['REST']}/v1/{prefix}/{path}"
    try:
        response = urlopen(Request(url, json.dumps(body).encode(), {"x-request-id": request_id}))
    except HTTPError as error:
        response = error
    with response:
        text = response.read()
    assert response.status == status, text
    return json.loads(text.splitlines()[-1])


version = post("schemas/write", {"schema": "entity user {} entity doc { relation owner @user }"})["schema_version"]
token = post("data/write", {"metadata": {}, "tuples": ROWS})["snap_token"]
before = datetime.now(UTC).isoformat()
post("changes/delete", {"filters": [{"tuple": row} for row in ROWS]}, request_id="cleanup-17")

for moment in ({"time": before}, {"snap_token": token}):
    answer = post("past", moment | {"check": QUESTION | {"entity": DOC}})
    assert answer["check"]["can"] == "CHECK_RESULT_ALLOWED"
    assert answer["moment"]["schema_version"] == version
    answer = post("past", moment | {"lookup_entity": QUESTION | {"entity_type": "doc"}})
    assert sorted(answer["lookup_entity"]["entity_ids"]) == ["eu-1", "us-1"]
    answer = post("past", moment | {"count_relationships": DOCS | {"entity_id_prefix": "eu-"}})
    assert answer["count_relationships"]["count"] == "1"
post("past", {"time": "2020-01-01T00:00:00Z", "count_relationships": {}}, status=404)

first = post("past", {"time": before, "read_relationships": DOCS | {"page_size": 1}})
page = DOCS | {"continuous_token": first["read_relationships"]["continuous_token"]}
second = post("past", {"time": first["moment"]["time"], "read_relationships": page})
assert len(second["read_relationships"]["relationships"]) == 1

plan = post("undo/plan", {"request_id": "cleanup-17"})["result"]["summary"]
assert (plan["restored"], plan["removed"], plan["left"]) == (2, 0, 0)
assert post("relationships/count", DOCS)["count"] == "0"
post("undo/apply", {"request_id": "cleanup-17", "plan_id": plan["plan_id"], "since": plan["since"]})
assert post("relationships/count", DOCS)["count"] == "2"

# A misspelt filter is refused, unless the right field is set too. Other unknown names are ignored.
post("relationships/list", DOCS | {"id_prefix": "eu-"}, status=400)
both = {"entityIdPrefix": "eu-", "entity_id_prefix": "eu-"}
assert len(post("relationships/list", DOCS | both)["relationships"]) == 1
assert len(post("relationships/list", DOCS | {"pageSize": 100, "tenantId": "t1"})["relationships"]) == 2

assert post("describe", {}, prefix="cluster")["verdict"]["state"] in ("healthy", "unknown", "degraded", "failing")
