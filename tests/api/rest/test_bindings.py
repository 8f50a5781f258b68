"""Every RPC answers at the path the contract binds it to, by the request that the document shows for it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from google.api import annotations_pb2
from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool

from ringward.api.rest.calls import Binding
from ringward.node.node import open_services
from ringward.node.settings import NodeSettings
from ringward.proto.openapi.examples import EXAMPLES
from ringward.proto.served import SERVICE_FILES
from tests.support.patience import PATIENCE_S
from tests.support.rest import Rest, node_serving_all, own_fields

RPCS = {
    method.full_name: method
    for file in SERVICE_FILES
    for service in file.services_by_name.values()
    for method in service.methods
}
IN_ORDER = [name for name in EXAMPLES if name in RPCS] + [name for name in RPCS if name not in EXAMPLES]


@pytest.fixture
async def rest(tmp_path: Path) -> AsyncIterator[Rest]:
    async with node_serving_all(tmp_path) as client:
        yield client


async def answer_to_example(rest: Rest, rpc: MethodDescriptor) -> Any:
    """The answer to the example of an RPC; of a stream, that it has begun."""
    binding = Binding.of(rpc)
    path = binding.path.replace("{tenant_id}", "t1").replace("{id}", EXAMPLES["base.v1.TenantDeleteRequest.id"])
    body = EXAMPLES.get(rpc.full_name)
    if changed := await own_fields(rest, path):
        body = {**body, **changed}
    async with rest.session.request(binding.method, rest.url + path, json=body) as response:
        assert response.status == 200, (rpc.full_name, await response.text())
        assert response.headers["Grpc-Metadata-Content-Type"] == "application/grpc"
        assert response.headers["Cache-Control"] == "no-store"
        if rpc.server_streaming:
            return None
        return await response.json()


@pytest.mark.slow
async def test_every_rpc_that_is_served_answers_its_example(rest: Rest) -> None:
    async with open_services(NodeSettings()) as services:
        served = {endpoint.rpc.descriptor.full_name for endpoint in services.endpoints.values()}
    served.remove("ringward.v1.Cluster.Drain")  # it succeeds only by stopping a node of a cluster
    answers = {}
    for name in [name for name in IN_ORDER if name in served]:
        async with asyncio.timeout(PATIENCE_S):
            answers[name] = await answer_to_example(rest, RPCS[name])
    assert answers["base.v1.Permission.Check"]["can"] == "CHECK_RESULT_ALLOWED"
    assert [result["can"] for result in answers["base.v1.Permission.BulkCheck"]["results"]] == [
        "CHECK_RESULT_ALLOWED",
        "CHECK_RESULT_DENIED",
    ]
    assert len(answers["base.v1.Data.ReadRelationships"]["tuples"]) == 3
    assert answers["ringward.v1.Insight.Explain"]["sentence"] == (
        "troll is blocked on document plan, is not owner of document plan, nor viewer of folder plans,"
        " nor member of group sales, and public is not set for document plan"
    )
    assert answers["base.v1.Tenancy.Delete"] == {"tenant_id": "acme"}
    for name, message in answers.items():
        if message is not None:
            assert_every_field_is_there(RPCS[name], message)


async def test_authzen_answers_the_examples_of_the_document(rest: Rest) -> None:
    for name in ("base.v1.Schema.Write", "base.v1.Data.Write"):
        await answer_to_example(rest, RPCS[name])
    answers = {}
    for path, item in (await rest.call("GET", "/openapi.json")).body["paths"].items():
        if "/access/v1/" in path:
            example = item["post"]["requestBody"]["content"]["application/json"]["example"]
            async with rest.session.post(rest.url + path.format(tenant="t1"), json=example) as response:
                answers[path.partition("/access/v1/")[2]] = await response.json()
    assert answers == {
        "evaluation": {"decision": True},
        "evaluations": {"evaluations": [{"decision": True}, {"decision": False}]},
        "search/subject": {"results": [{"type": "user", "id": "ana"}, {"type": "user", "id": "eva"}]},
        "search/resource": {"results": [{"type": "document", "id": name} for name in ("handbook", "plan")]},
        "search/action": {"results": [{"name": "view"}]},
    }


async def test_explain_refuses_a_misspelt_field(rest: Rest) -> None:
    body = {"permission": "view", "witout": []}
    async with rest.session.post(f"{rest.url}/v1/tenants/t1/permissions/explain", json=body) as response:
        assert response.status == 400
        assert "has no field 'witout'" in await response.text()


def assert_every_field_is_there(rpc: MethodDescriptor, message: Any) -> None:
    fields = [field for field in rpc.output_type.fields if field.name in message or field.containing_oneof is None]
    assert set(message) == {field.name for field in fields}, rpc.full_name


def test_every_binding_of_the_contract_is_understood() -> None:
    bindings = [Binding.of(rpc) for rpc in RPCS.values()]
    assert len(set(bindings)) == len(RPCS) == 67
    assert Binding("POST", "/v1/tenants/{tenant_id}/permissions/check") in bindings
    assert Binding("DELETE", "/v1/tenants/{id}") in bindings


ODD_RULES: list[dict[str, Any]] = [
    {},
    {"post": "/v1/{name=shelves/*}", "body": "*"},
    {"post": "/v1/x", "body": "part"},
    {"post": "/v1/x", "body": "*", "additional_bindings": [{"get": "/v1/y"}]},
]


@pytest.mark.parametrize("rule", ODD_RULES, ids=str)
def test_a_binding_the_contract_does_not_use_is_refused(rule: dict[str, Any]) -> None:
    file = FileDescriptorProto(name="odd.proto", package="odd", syntax="proto3")
    file.message_type.add(name="M")
    method = file.service.add(name="S").method.add(name="Do", input_type=".odd.M", output_type=".odd.M")
    target: Any = method.options.Extensions[annotations_pb2.http]
    target.CopyFrom(type(target)(**rule))
    pool = DescriptorPool()
    pool.Add(file)
    with pytest.raises(NotImplementedError, match=r"odd\.S\.Do"):
        Binding.of(pool.FindServiceByName("odd.S").methods_by_name["Do"])
