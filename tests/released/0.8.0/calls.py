"""What 0.8.0 added to the API: harmless fields, comments in bundles, codes of refused tokens, reflection, metrics."""

import json
import os
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import grpc
from grpc_reflection.v1alpha.reflection_pb2 import ServerReflectionRequest
from grpc_reflection.v1alpha.reflection_pb2_grpc import ServerReflectionStub

from ringward_client import Client

SCHEMA = "entity user {} entity doc { relation owner @user }"
ROW = {"entity": {"type": "doc", "id": "1"}, "relation": "owner", "subject": {"type": "user", "id": "ann"}}
DOCS = {"entity": {"type": "doc"}}
QUESTION = ("user:ann", "owner", "doc:1")


def call(path, body, *, status=200, method="POST"):
    request = Request(f"{os.environ['REST']}/v1/tenants/{path}", json.dumps(body).encode(), method=method)
    try:
        response = urlopen(request)
    except HTTPError as error:
        response = error
    with response:
        text = response.read()
    assert response.status == status, text
    return json.loads(text)


version = call("t1/schemas/write", {"schema": SCHEMA, "_comment": "first"})["schema_version"]
metadata = {"schemaVersion": version, "snap_token": "", "depth": 20}
call("t1/data/write", {"metadata": metadata, "tuples": [ROW], "note": None})
call("t1/data/write", {"metadata": {}, "tuples": [ROW], "note": "unknown"}, status=400)

with Client(os.environ["GRPC"], timeout=120) as client:
    call("t1/data/delete", {"tupleFilter": DOCS, "attribute_filter": {}}, status=400)
    call("t1/data/delete", {"tuple_filter": {"entity": {"type": "doc", "id": ""}}, "attribute_filter": {}}, status=400)
    assert client.check(*QUESTION)
    call("t1/data/delete", {"metadata": {"snap_token": "any"}, "tuple_filter": DOCS, "attribute_filter": {}})
    assert not client.check(*QUESTION)

    operation = {"relationships_write": ["doc:{{.id}}#owner@user:ann{{/* the creator */}}"]}
    call("t1/bundle/write", {"bundles": [{"name": "create", "arguments": ["id"], "operations": [operation]}]})
    call("t1/data/run-bundle", {"name": "create", "arguments": {"id": "1"}})
    assert client.check(*QUESTION)

call("gone/schemas/write", {"schema": SCHEMA})
token = call("gone/data/write", {"metadata": {}, "tuples": [ROW]})["snap_token"]
call("gone", {}, method="DELETE")
call("gone/schemas/write", {"schema": SCHEMA})
refusal = call("gone/data/relationships/read", {"metadata": {"snap_token": token}, "filter": DOCS}, status=400)
assert refusal["details"][0]["metadata"]["code"] == "TOKEN_ERASED", refusal

with grpc.insecure_channel(os.environ["GRPC"]) as channel:
    reflect = ServerReflectionStub(channel).ServerReflectionInfo
    (listed,) = reflect(iter([ServerReflectionRequest(list_services="")]))
    names = [service.name for service in listed.list_services_response.service]
    assert "base.v1.Permission" in names
    described = reflect(ServerReflectionRequest(file_containing_symbol=name) for name in names)
    assert [each.HasField("file_descriptor_response") for each in described] == [True] * len(names)

with urlopen(f"{os.environ['METRICS']}/metrics") as response:
    metrics = response.read().decode()
for series in ("busy ", "traces_left_out_total "):
    assert f"\nringward_{series}" in metrics, series
