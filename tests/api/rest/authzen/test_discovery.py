"""The discovery document, and the hint for paths without a tenant."""

from __future__ import annotations

from ringward.api.settings import RestSettings
from tests.api.rest.authzen.pdp import ask, serving

PATH = "/.well-known/authzen-configuration"


async def test_the_document_lists_working_endpoints(pdp):
    for tenant in ("", "/t1"):
        document = (await pdp.rest.call("GET", PATH + tenant)).body
        assert document.pop("policy_decision_point") == pdp.rest.url + tenant
        assert len(document) == 5
        for url in document.values():
            async with pdp.rest.session.post(url, json=ask("user:alice", "read", "record:record-1")) as response:
                assert response.status == 200
    assert (await pdp.rest.call("GET", PATH + "/a%22b")).status == 400


async def test_a_foreign_host_is_never_reflected(pdp):
    for host in ("other.example", "localhost.other.example"):
        answer = await pdp.rest.call("GET", PATH, headers={"host": host, "x-request-id": "7"})
        assert (answer.status, answer.headers["x-request-id"]) == (400, "7")
        assert "server.http.public_url" in answer.body
    assert (await pdp.rest.call("GET", PATH, headers={"host": "localhost:1@other.example"})).status == 400
    async with serving(http=RestSettings(port=0, public_url="https://authz.example/")) as public:
        document = (await public.rest.call("GET", PATH + "/acme", headers={"host": "other.example"})).body
    assert document["access_evaluation_endpoint"] == "https://authz.example/acme/access/v1/evaluation"


async def test_path_without_a_tenant_gets_a_hint(pdp):
    for start in ("/v1/", "/v1/tenants/", "/v1/tenants//"):
        for end in ("permissions/check", "permissions/lookup-entity", "data/write", "schemas/write"):
            answer = await pdp.rest.post(start + end)
            assert (answer.status, f"use /v1/tenants/{{tenant_id}}/{end}," in answer.body["message"]) == (404, True)
    assert (await pdp.rest.post("/v1/permissions/nothing")).body["message"] == "Not Found"
